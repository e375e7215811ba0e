"""Results of individual preflight checks."""

import json


def preflight_verdict(host, payload, check="data-dir"):
    done = host.install(payload, "preflight", "--json")
    (found,) = [each for each in json.loads(done.stdout)["checks"] if each["name"] == check]
    return found["verdict"]
