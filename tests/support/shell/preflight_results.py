"""Results of individual preflight checks."""

import json


def preflight_verdict(host, payload, check="data-dir"):
    result = host.install(payload, "preflight", "--json")
    (check_result,) = [entry for entry in json.loads(result.stdout)["checks"] if entry["name"] == check]
    return check_result["verdict"]
