"""A host that has run a change and then gets the bundle that another version of bundlegen regenerated for it."""

import copy
import json

import pytest

from tests.support.parametrization import LONG
from tests.support.shell.operation_scenarios import OPERATION_SCENARIOS
from tests.support.shell.payload import HEALTH, Payload


def regenerate(payload):
    """Return the payload with another version number and a different version-dependent file."""
    regenerated = copy.deepcopy(payload)
    regenerated.conf["BUNDLEGEN_VERSION"] = "99.0.0"
    mode, content = payload.files[HEALTH]
    regenerated.files[HEALTH] = (mode, content + b"# Regenerated.\n")
    return regenerated


@pytest.mark.parametrize(
    "operation",
    [
        pytest.param(name, marks=LONG)
        for name in ("create", "configure", "renew", "upgrade", "add", "replace", "adopt", "restore", "rotate-ca")
    ],
)
def test_regenerated_bundle_updates_scripts_without_touching_etcd(host, operation):
    prepare, arguments, _ = OPERATION_SCENARIOS[operation]
    payload = prepare(host)
    host.expect_exit(0, payload, *arguments)
    data_dir = payload.conf["DATA_DIR"]

    def describe_etcd():
        data = {path: state for path, state in host.tree().items() if data_dir.lstrip("/") in str(path)}
        return host.read_stub("etcd-pid"), data

    before = describe_etcd()
    assert before[1]
    host.expect_exit(0, regenerate(payload), *arguments)
    assert host.path(HEALTH).read_bytes().endswith(b"# Regenerated.\n")
    assert describe_etcd() == before


@pytest.mark.long("hosts rarely run a change twice from different bundles")
def test_rollback_of_regenerated_bundle_reports_that_the_change_is_still_installed(host):
    host.ensure_installed(Payload())
    before = host.tree()
    regenerated = regenerate(Payload())
    host.expect_exit(0, regenerated)
    host.expect_exit(0, regenerated, "rollback")
    receipt = json.loads(host.receipts()[-1].read_text())
    assert (receipt["outcome"], receipt["undone"]) == ("repair-undone", [])
    assert host.tree() == before
