"""Fake etcd, with the HTTP endpoints that the installer uses, mutual TLS and a data directory.

Like etcd, it reads its certificates at every handshake. With --stub-folder=DIR, it acts as a peer on another host:
its certificates and its `mode` file are in DIR, and it serves no metrics.
On SIGUSR1, it opens its database and its WAL and keeps them open, as etcd does from its start.

Files in /var/stub:
    etcd-mode: One of the following.
        healthy: The default.
        waiting: There is no leader.
        electing: There is no leader until one health request has been answered.
        mute: There has been no leader since the start, so client handshakes fail.
        silent: Health requests from clients get no response.
        lagging: There is a leader, but health requests end without a response, as after a timeout.
        alarm: The NOSPACE alarm is active.
        broken: The process exits at startup.
        wrong-count: The member list has an extra member.
        elects: `healthy` while a majority of the listed members is running, otherwise `mute`.
    alarms: The cluster's active alarms, one `MEMBER_ID TYPE` per line. A DEACTIVATE request removes a line.
    members: The member list, which membership requests update.
    refuse-VERB: One line per upcoming request: an error code and message, or `drop` to apply it without responding.
    auth: If it is not empty, the gateway refuses all requests, as it does after `etcdctl auth enable`.
    roles: The names in the role list, which all members share, and which requests update.
    role-changes: Gets one line, `add` or `delete`, for each such request.
    metrics: Additional lines for /metrics. The word INCREASING stands for a value that grows.
    release: A version such as 3.6.14, whose response formats all members use instead of those of 3.5.
    cluster-version: If it exists, the versions are those of versions.py.
    stale: If it exists, certificates are no longer reloaded.
    mismatches: Gets one line for each connection that failed because a key did not match its certificate.
"""

import json
import os
import pathlib
import re
import signal
import socket
import socketserver
import ssl
import sys
import threading
import time

import member_list  # type: ignore[import-not-found]  # A sibling module in the sandbox.
import versions  # type: ignore[import-not-found]  # A sibling module in the sandbox.
import wal  # type: ignore[import-not-found]  # A sibling module in the sandbox.
from etcd_responses import DEFAULT_RESPONSES, DEFAULT_VERSION, REASONS, UNKNOWN_FLAG_ERROR, convert_to_release  # type: ignore[import-not-found]  # A sibling module in the sandbox.

AUTH_REFUSAL = "CommonName of client sending a request against gateway will be ignored and not used as expected\n"
STUB = pathlib.Path("/var/stub")
ARGUMENTS = dict(
    argument[2:].split("=", 1) for argument in sys.argv[1:] if argument.startswith("--") and "=" in argument
)
address = ARGUMENTS["listen-client-urls"].removeprefix("https://").rsplit(":", 1)[0].strip("[]")
PEER_DIR = ARGUMENTS.get("stub-folder", "")
PKI = pathlib.Path(PEER_DIR or "/etc/kubernetes/pki/etcd")
MODE = pathlib.Path(PEER_DIR, "mode") if PEER_DIR else STUB / "etcd-mode"
MEMBERS = ARGUMENTS["initial-cluster"].split(",")


def setting(name):
    try:
        return pathlib.Path(PEER_DIR or STUB, name).read_text().strip()
    except FileNotFoundError:
        return ""


def mode():
    try:
        configured = MODE.read_text().strip()
    except FileNotFoundError:
        return "healthy"
    return configured if configured != "elects" else "healthy" if member_list.has_quorum(members, address) else "mute"


def in_release_format(body):
    if versions.is_active() and body.startswith("{"):
        return json.dumps(versions.convert_response(json.loads(body), address), separators=(",", ":"))
    release_file = STUB / "release"
    if not release_file.exists() or not body.startswith("{"):
        return body
    return json.dumps(convert_to_release(json.loads(body), release_file.read_text()), separators=(",", ":"))


def active_alarms():
    """Return the cluster's alarms as [member ID, type] pairs."""
    file = STUB / "alarms"
    return [line.split() for line in file.read_text().splitlines()] if file.exists() else []


def handle_alarm_request(request):
    """Return the response to an alarm request. Like the gateway, omit a member ID of zero."""
    alarms = active_alarms()
    if request["action"] == "DEACTIVATE":
        kept = [alarm for alarm in alarms if alarm != [request["memberID"], request["alarm"]]]
        (STUB / "alarms").write_text("".join(f"{member_id} {kind}\n" for member_id, kind in kept))
    entries = [{"alarm": kind} | ({"memberID": member_id} if int(member_id) else {}) for member_id, kind in alarms]
    return json.dumps({"header": {}, "alarms": entries})


def handle_role_request(action, request):
    """Return the status and the response. Like every request through Raft, it needs a leader."""
    if mode() in ("waiting", "mute", "lagging"):
        return 503, '{"message":"etcdserver: request timed out"}'
    file = STUB / "roles"
    roles = file.read_text().split() if file.exists() else []
    if action == "list":
        return 200, json.dumps({"header": {}, "roles": sorted(roles)})
    roles = [*roles, request["name"]] if action == "add" else [role for role in roles if role != request["role"]]
    file.write_text(" ".join(roles))
    with (STUB / "role-changes").open("a") as log:
        log.write(f"{action}\n")
    return 200, '{"header":{}}'


def cluster_version():
    """Return the cluster version metric. As in etcd, a previous version remains with the value 0."""
    match = re.search(r'"etcdcluster":"(3\.\d+)', in_release_format(setting("version") or DEFAULT_VERSION))
    version = 'etcd_cluster_version{cluster_version="%s"} %d\n'
    return version % ("3.4", 0) + version % (match[1], 1) if match else ""


def members():
    """Return the member list in the format of grpc-gateway v2, which puts a space after each comma."""
    try:
        return (STUB / "members").read_text()
    except FileNotFoundError:
        pass
    entries = [
        {"ID": str(number + 1), "name": name, "peerURLs": [url], "clientURLs": [url]}
        for number, (name, _, url) in enumerate(member.partition("=") for member in MEMBERS)
    ]
    if mode() == "wrong-count":
        entries.append({"ID": "99", "peerURLs": ["https://10.9.9.9:2380"]})
    return json.dumps({"header": {"cluster_id": "77"}, "members": entries}, separators=(", ", ":"))


class Handler(socketserver.StreamRequestHandler):
    """Handler for one HTTP/1.0 request. It avoids http.server, which would double the startup time."""

    def handle(self):
        if not (request_line := self.rfile.readline().decode().split()):
            return
        verb, self.path, _ = request_line
        lines = iter(lambda: self.rfile.readline().decode().strip(), "")
        headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
        if verb == "GET":
            self.get()
        else:
            self.post(self.rfile.read(int(headers.get("content-length", "0"))))

    def begin(self, status, *headers):
        self.wfile.write("\r\n".join((f"HTTP/1.0 {status} {REASONS[status]}", *headers, "", "")).encode())

    def reply(self, status, body):
        data = in_release_format(body).encode()
        self.begin(status, f"Content-Length: {len(data)}")
        self.wfile.write(data)

    def reply_to_peer(self):
        """Respond to /members on the peer port, which works without a leader."""
        cluster_file = member_dir() / "cluster" if not PEER_DIR else pathlib.Path(PEER_DIR, "cluster")
        self.begin(200, f"X-Etcd-Cluster-Id: {cluster_file.read_text().strip() if cluster_file.exists() else '4d'}")
        if (STUB / "members").exists():
            entries = [{"id": int(entry["ID"]), **entry} for entry in json.loads(members()).get("members", ())]
            for entry in entries:
                del entry["ID"]
            self.wfile.write(json.dumps(entries, separators=(",", ":")).encode() + b"\n")

    def get(self):
        if self.path in ("/health", "/health?exclude=NOSPACE"):
            excluded = self.path.partition("=")[2]
            if mode() == "silent" and isinstance(self.connection, ssl.SSLSocket):
                (STUB / "asked").touch()
                time.sleep(60)
            elif mode() == "electing":
                MODE.unlink()
                self.reply(503, '{"health":"false","reason":"RAFT NO LEADER"}')
            elif mode() == "lagging":
                return
            elif mode() in ("waiting", "mute"):
                self.reply(503, '{"health":"false","reason":"RAFT NO LEADER"}')
            elif mode() == "alarm" and not excluded:
                self.reply(503, '{"health":"false","reason":"ALARM NOSPACE"}')
            elif alarms := [alarm for alarm in active_alarms() if alarm[1] != excluded]:
                self.reply(503, f'{{"health":"false","reason":"ALARM {alarms[0][1]}"}}')
            else:
                write_published()
                self.reply(200, '{"health":"true"}')
        elif self.path == "/metrics":
            leader = f"etcd_server_has_leader {0 if mode() in ('waiting', 'mute') else 1}\n"
            extra = setting("metrics").replace("INCREASING", str(time.monotonic()))
            self.reply(200, f"# HELP x\n{cluster_version()}{leader}{extra}\n")
        elif self.path == "/members":
            self.reply_to_peer()
        elif self.path == "/downgrade/enabled" and self.server.pair == "peer":
            is_enabled = (
                versions.read_state()["target"] if versions.is_active() else "targetVersion" in setting("status")
            )
            self.reply(200, "true" if is_enabled else "false")
        elif self.path == "/version" and isinstance(self.connection, ssl.SSLSocket):
            self.reply(200, setting("version") or DEFAULT_VERSION)
        else:
            self.reply(404, "")

    def post(self, body):
        if setting("auth"):
            self.reply(400, AUTH_REFUSAL)
        elif self.path.startswith("/v3/auth/role/"):
            self.reply(*handle_role_request(self.path.rpartition("/")[2], json.loads(body)))
        elif self.path == "/v3/kv/range" and b'"key":"AA=="' in body:
            has_read = mode() not in ("waiting", "mute", "lagging")
            self.reply(*((200, '{"header":{}}') if has_read else (503, '{"message":"etcdserver: request timed out"}')))
        elif self.path == "/v3/cluster/member/list":
            # A peer returns the member list only if the test has provided one.
            self.reply(*((200, members()) if not PEER_DIR or (STUB / "members").exists() else (503, "")))
        elif self.path.startswith("/v3/cluster/member/"):
            status, text = member_list.change(self.path.rpartition("/")[2], json.loads(body), members)
            if status:
                self.reply(status, text)
        elif self.path == "/v3/maintenance/alarm" and setting("alarm") == "404":
            self.reply(404, "")
        elif self.path == "/v3/maintenance/alarm" and active_alarms():
            self.reply(200, handle_alarm_request(json.loads(body)))
        elif self.path == "/v3/maintenance/alarm":
            self.reply(
                200,
                '{"header":{},"alarms":[{"memberID":"1","alarm":"NOSPACE"}]}' if mode() == "alarm" else '{"header":{}}',
            )
        elif self.path == "/v3/maintenance/snapshot" and (STUB / "snapshot").exists():
            # The snapshot is streamed without a Content-Length, and ends when the connection closes.
            self.begin(200)
            self.wfile.write((STUB / "snapshot").read_bytes())
        elif self.path in DEFAULT_RESPONSES:
            name, default = DEFAULT_RESPONSES[self.path]
            if mode() in ("waiting", "mute"):
                # The gateway omits fields whose value is zero.
                default = default.replace('"leader":"1234",', "")
            text = setting(name) or default
            self.reply(*((404, "") if text == "404" else (200, text)))
        else:
            self.reply(404, "")


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, address, port, pair=None):
        self.address_family = socket.AF_INET6 if ":" in address else socket.AF_INET
        self.pair = pair
        self.context = pair and context(pair)
        super().__init__((address, port), Handler)

    def get_request(self):
        connection, client = super().get_request()
        if not self.pair:
            return connection, client
        try:
            if not (STUB / "stale").exists():
                self.context = context(self.pair)
            if self.pair == "server" and mode() == "mute":
                raise OSError("no leader yet")
            return self.context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False), client
        except OSError as error:
            if "KEY_VALUES_MISMATCH" in str(error):
                with (STUB / "mismatches").open("a") as file:
                    file.write(f"{self.pair}\n")
            connection.close()
            raise


CA_AT_STARTUP = (PKI / "ca.crt").read_text() if (PKI / "ca.crt").exists() else ""
LAST_CONTEXTS = {}


def context(pair):
    """Return a TLS context for the certificate and key that are on disk now.

    Like etcd, the local member reads its CA only once. Peers reread it, so that tests can change it.
    Without a peer certificate, the server certificate is used.
    """
    if not (PKI / f"{pair}.crt").exists():
        pair = "server"
    files = (PKI / f"{pair}.crt", PKI / f"{pair}.key")
    ca = (PKI / "ca.crt").read_text() if PEER_DIR else CA_AT_STARTUP
    contents = [ca, *(file.read_bytes() for file in files)]
    # Creating a context takes longer than a handshake, so the last one is reused while the files stay the same.
    if pair not in LAST_CONTEXTS or LAST_CONTEXTS[pair][0] != contents:
        LAST_CONTEXTS[pair] = contents, create_context(*files, ca)
    return LAST_CONTEXTS[pair][1]


def create_context(certificate_file, key_file, ca):
    tls_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls_context.load_cert_chain(certificate_file, key_file)
    tls_context.load_verify_locations(cadata=ca)
    tls_context.verify_mode = ssl.CERT_REQUIRED
    return tls_context


def serve(address, port, pair=None):
    # The server is never shut down, so it need not wake up to check for that.
    threading.Thread(target=Server(address, port, pair).serve_forever, args=(None,), daemon=True).start()


def member_dir():
    return pathlib.Path(ARGUMENTS["data-dir"], "member")


def create_wal(name):
    """Create the WAL unless it exists. Like etcd, fail if the member is to join a cluster but knows no peers."""
    (member_dir() / "snap").mkdir(parents=True, exist_ok=True)
    wal_dir = pathlib.Path(ARGUMENTS.get("wal-dir") or member_dir() / "wal")
    if list(wal_dir.glob("*.wal")):
        return
    # A joining member gets the list from its peers, but the manifest for later starts names no peers.
    if ARGUMENTS.get("initial-cluster-state") == "existing" and "," not in ARGUMENTS["initial-cluster"]:
        (member_dir() / "snap" / "db").touch()
        print(
            '{"level":"fatal","msg":"discovery failed","error":"cannot fetch cluster info from peer urls"}',
            file=sys.stderr,
        )
        sys.exit(1)
    wal_dir.mkdir(parents=True, exist_ok=True)
    (member_dir() / "members").write_text(ARGUMENTS["initial-cluster"])
    member_ids, cluster = wal.compute_ids(
        ARGUMENTS["initial-cluster"], ARGUMENTS.get("initial-cluster-token", "etcd-cluster")
    )
    if ARGUMENTS.get("initial-cluster-state") == "existing":
        # A joining member takes the ID that the cluster assigned when it was added.
        response, urls = json.loads(members()), dict(entry.split("=", 1) for entry in MEMBERS)
        listed_ids = [int(entry["ID"]) for entry in response["members"] if urls[name] in entry["peerURLs"]]
        member_ids[name], cluster = (
            (*listed_ids, member_ids[name])[0],
            int(response["header"].get("cluster_id", cluster)),
        )
    wal.write_header(wal_dir, member_ids[name], cluster)


def write_published():
    """Append the member's client URLs to the WAL, as etcd does once it has a leader."""
    if PEER_DIR or mode() in ("waiting", "mute"):
        return
    wal_dir = pathlib.Path(ARGUMENTS.get("wal-dir") or member_dir() / "wal")
    for log in wal_dir.glob("*.wal"):
        if b"clientURLs" not in log.read_bytes():
            with log.open("ab") as file:
                file.write(b'PUT {"clientURLs":[]}')


def open_data_files(*_):
    for file in (*member_dir().glob("wal/*.wal"), member_dir() / "snap/db"):
        os.open(file, os.O_RDONLY)


signal.signal(signal.SIGUSR1, open_data_files)
if mode() == "broken":
    sys.exit("stub: broken on purpose")
if (STUB / "breaks-for-ever").exists() and ARGUMENTS.get("broken"):
    (STUB / "etcd-mode").write_text("broken")
if ARGUMENTS.get("broken") == "later":
    time.sleep(1.5)
if ARGUMENTS.get("broken"):
    print(UNKNOWN_FLAG_ERROR.format("broken"), file=sys.stderr)
    sys.exit(2)
if "stub-version" in ARGUMENTS:
    (STUB / f"version-{address}").write_text(ARGUMENTS["stub-version"])
if versions.is_active() and not PEER_DIR:
    server = ARGUMENTS.get("stub-version") or os.environ["STUB_IMAGE"].rpartition(":")[2]
    is_joining = ARGUMENTS.get("initial-cluster-state") == "existing" and not any(member_dir().glob("wal/*.wal"))
    if error := versions.find_start_error(server, is_joining=is_joining):
        sys.exit(error)
if not PEER_DIR:
    create_wal(ARGUMENTS["name"])
    if ARGUMENTS["listen-client-urls"].endswith(":0"):
        threading.Event().wait()  # This process only creates the WAL, and the installer then stops it.
    urls = dict(entry.split("=", 1) for entry in MEMBERS)
    member_list.publish(ARGUMENTS["name"], urls[ARGUMENTS["name"]], members)
    write_published()
    MEMBERS = (member_dir() / "members").read_text().split(",")
if PEER_DIR:
    pathlib.Path(PEER_DIR, "pid").write_text(str(os.getpid()))
else:
    serve("127.0.0.1", int(ARGUMENTS.get("listen-metrics-urls", ":2381").rsplit(":", 1)[1]))
serve(address, 2379, "server")
serve(address, 2380, "peer")
threading.Event().wait()
