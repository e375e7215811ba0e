"""The member list of the fake etcd, stored in /var/stub/members if a test has created that file."""

import fcntl
import json
import pathlib
import socket

STUB = pathlib.Path("/var/stub")


def change(verb, request, members):
    """Apply a membership request and return the HTTP status and the body, in the format of grpc-gateway v1.

    ``members`` is a function that returns the current list as JSON. Status 0 means that no response is sent.
    """
    with (STUB / "members.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        refusals = STUB / f"refuse-{verb}"
        refusal, _, rest = refusals.read_text().partition("\n") if refusals.exists() else ("", "", "")
        if refusal:
            refusals.write_text(rest)
        if refusal and refusal != "drop":
            code, _, text = refusal.partition(" ")
            return 503, json.dumps({"error": text, "message": text, "code": int(code)}, separators=(",", ":"))
        response = json.loads(members())
        listed = response["members"]
        if verb != "add" and request["ID"] not in [member["ID"] for member in listed]:
            text = "etcdserver: member not found"
            return 404, json.dumps({"error": text, "message": text, "code": 5}, separators=(",", ":"))
        if verb == "add":
            # Member IDs are never reused.
            response["added"] = response.get("added", 0) + 1
            new = {"ID": str(1000 + response["added"]), "peerURLs": request["peerURLs"]}
            listed.append(new | ({"isLearner": True} if request.get("isLearner") else {}))
        elif verb == "remove":
            listed[:] = [member for member in listed if member["ID"] != request["ID"]]
        elif verb == "update":
            (target,) = [member for member in listed if member["ID"] == request["ID"]]
            target["peerURLs"] = request["peerURLs"]
        else:
            (target,) = [member for member in listed if member["ID"] == request["ID"]]
            target.pop("isLearner", None)
        # Several sandboxes can share one list through a symbolic link.
        list_file = (STUB / "members").resolve()
        new_file = list_file.with_name("members.new")
        new_file.write_text(json.dumps(response, separators=(", ", ":")))
        new_file.rename(list_file)
        with (STUB / "requests").open("a") as log:
            log.write(f"{verb} {request.get('ID', '')}\n")
        return (0, "") if refusal == "drop" else (200, members())


def has_quorum(members, local_address):
    """Return whether a majority of the voters is running. The member at ``local_address`` counts as running."""
    listed = json.loads(members())["members"]
    hosts = [member["peerURLs"][0].split("/")[2].rsplit(":", 1)[0] for member in listed if not member.get("isLearner")]
    return 2 * sum(host == local_address or is_running(host) for host in hosts) > len(hosts)


def is_running(host):
    try:
        socket.create_connection((host, 2380), timeout=1).close()
    except OSError:
        return False
    return True


def publish(name, url, members):
    """Record the name and client URLs of the member with this peer URL, as etcd does when it starts."""
    if not (STUB / "members").exists():
        return
    with (STUB / "members.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        response = json.loads(members())
        for member in response["members"]:
            if url in member["peerURLs"]:
                member |= {"name": name, "clientURLs": member["peerURLs"]}
        (STUB / "members").write_text(json.dumps(response, separators=(", ", ":")))
