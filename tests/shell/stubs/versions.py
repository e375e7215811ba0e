"""The cluster version and the downgrade of the fake etcd, if a test has created /var/stub/cluster-version.

This follows what etcd 3.6.14 and 3.7.1 were seen to do, and server/etcdserver/version/monitor.go:

* The cluster version changes only while every listed member answers. It is that of the oldest member, or the target of
  an enabled downgrade.
* ``downgrade enable`` succeeds even if a member is down, or if no member will ever run the target.
* The downgrade ends some seconds after every listed member answers with the target.
* A new member is rejected while a downgrade is enabled, or if it is older than the cluster version.

Files in /var/stub:
    cluster-version: JSON with ``version`` and ``target``, such as 3.6.0 and 3.5.0. ``storage`` makes the data lag.
    version-ADDRESS: The version of a member. The local one writes it, from its flag --stub-version.
"""

import contextlib
import fcntl
import json
import pathlib
import time

import member_list  # type: ignore[import-not-found]  # A sibling module in the sandbox.

STUB = pathlib.Path("/var/stub")
STATE = STUB / "cluster-version"
DOWNGRADE_CHECK_SECONDS = 2  # etcd looks every 5 seconds.


def is_active():
    return STATE.exists()


def get_minor(version):
    return int(version.split(".")[1])


def read_server_version(address):
    return (STUB / f"version-{address}").read_text()


def list_addresses():
    listed = json.loads((STUB / "members").read_text())["members"]
    return [member["peerURLs"][0].split("/")[2].rsplit(":", 1)[0] for member in listed]


@contextlib.contextmanager
def edit_state():
    """Yield the state, after the leader has looked at the members' versions, and then save it."""
    with (STUB / "members.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        state, addresses = json.loads(STATE.read_text()), list_addresses()
        is_converted = False
        if all(map(member_list.is_running, addresses)):
            minors = {get_minor(read_server_version(address)) for address in addresses}
            state["version"] = state["target"] or f"3.{min(minors)}.0"
            is_converted = bool(state["target"]) and minors == {get_minor(state["target"])}
        state["convertedAt"] = (state.get("convertedAt") or time.time()) if is_converted else 0
        if is_converted and time.time() - state["convertedAt"] >= DOWNGRADE_CHECK_SECONDS:
            state["target"] = ""
        yield state
        (STUB / "cluster-version.new").write_text(json.dumps(state))
        (STUB / "cluster-version.new").rename(STATE)


def read_state():
    with edit_state() as state:
        return state


def convert_response(response, address):
    """Return a parsed response with the versions of the member at ``address``. etcd 3.5 does not name a downgrade."""
    if "etcdserver" not in response and "dbSize" not in response:
        return response
    state, server = read_state(), read_server_version(address)
    storage, is_newer = state.get("storage", state["version"]), get_minor(server) >= 6
    if "etcdserver" in response:
        return {"etcdserver": server, "etcdcluster": state["version"]} | ({"storage": storage} if is_newer else {})
    downgrade = {"enabled": True, "targetVersion": state["target"]} if state["target"] else {}
    return (
        response | {"version": server} | ({"storageVersion": storage, "downgradeInfo": downgrade} if is_newer else {})
    )


def find_start_error(server, *, is_joining):
    """Return the error with which a member of this version exits at its start, if any."""
    state = read_state()
    is_too_old = get_minor(server) < get_minor(state["version"])
    if is_joining and (state["target"] or is_too_old):
        return '{"level":"fatal","msg":"discovery failed","error":"incompatible with current running cluster"}'
    if is_too_old:
        return '{"level":"panic","msg":"invalid downgrade; server version is lower than determined cluster version"}'
    return ""


def run_etcdctl(words, server):
    """Carry out ``downgrade`` or ``endpoint status`` with the etcdctl of this version, and return any error."""
    if words[0] == "downgrade" and get_minor(server) < 6:
        return 'Error: unknown command "downgrade" for "etcdctl"'
    with edit_state() as state:
        if words[0] == "endpoint":
            running = [address for address in list_addresses() if member_list.is_running(address)]
            for address in running:
                print(f"| {address} | {read_server_version(address)} | {state.get('storage', state['version'])} |")
            return None if running == list_addresses() else "Failed to get the status of an endpoint"
        if words[1] == "cancel":
            state["target"] = ""
        elif get_minor(words[2]) != get_minor(state["version"]) - 1:
            return "Error: etcdserver: invalid downgrade target version"
        elif state["target"]:
            return "Error: etcdserver: cluster has a downgrade job in progress"
        else:
            state["target"] = f"{words[2]}.0"
        print(f"Downgrade {words[1]} success, cluster version {state['version'].removesuffix('.0')}")
    return None
