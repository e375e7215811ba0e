"""Default output and HTTP responses of the fake etcd."""

# The output of etcd for an unknown flag.
UNKNOWN_FLAG_ERROR = """flag provided but not defined: -{}
Usage:

  etcd [OPTIONS]
    Start an etcd server.

  etcd --version
    Show the version of etcd.

  etcd gateway
    Run the stateless pass-through etcd TCP connection forwarding proxy."""

DEFAULT_STATUS = (
    '{"header":{"cluster_id":"77","member_id":"1","revision":"42"},"version":"3.5.15","dbSize":"20480",'
    '"leader":"1234","raftIndex":"70"}'
)
DEFAULT_VERSION = '{"etcdserver":"3.5.15","etcdcluster":"3.5.0"}'
REASONS = {200: "OK", 400: "Bad Request", 404: "Not Found", 503: "Service Unavailable"}
# For each path: the stub file that overrides the response, and the default response.
DEFAULT_RESPONSES = {
    "/v3/maintenance/status": ("status", DEFAULT_STATUS),
    "/v3/maintenance/hashkv": ("hash", '{"header":{"revision":"42"},"hash":111,"compact_revision":"5"}'),
    "/v3/maintenance/defragment": ("defragment", "404"),
    "/v3/kv/compaction": ("compaction", "404"),
}


def convert_to_release(response, release):
    """Return a parsed response of etcd 3.5 with the differences that were seen in etcd 3.6.14 and 3.7.1."""
    minor = f"{release.rpartition('.')[0]}.0"
    if "etcdserver" in response:
        return {"etcdserver": release, "etcdcluster": minor, "storage": minor}
    if "dbSize" in response:
        added = {"storageVersion": minor, "dbSizeQuota": "2147483648", "downgradeInfo": {}}
        return response | {"version": release} | added
    if "hash" in response:
        return response | {"hash_revision": "42"}
    if "health" in response:
        return {"health": response["health"], "reason": response.get("reason", "")}
    if "code" in response:
        return {"code": response["code"], "message": response["message"]}
    return response
