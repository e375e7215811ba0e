"""Checks that kubelet starts at boot, which a successful `systemctl enable` does not guarantee."""

import json

import pytest

from tests.support.parametrization import LONG, mark_long_except_sample
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, Payload

HINT_BY_UNIT_STATE = {
    "masked": "systemctl unmask kubelet.service",
    "masked-runtime": "systemctl unmask kubelet.service",
    "static": "WantedBy=multi-user.target",
    "linked": "WantedBy=multi-user.target",
    "linked-runtime": "WantedBy=multi-user.target",
    "indirect": "WantedBy=multi-user.target",
    "generated": "WantedBy=multi-user.target",
    "alias": "WantedBy=multi-user.target",
    "transient": "WantedBy=multi-user.target",
    "bad": "systemctl enable kubelet.service",
}


@pytest.mark.long("it shows the refusal for each state of the unit; the install would otherwise roll back")
@pytest.mark.parametrize("state", mark_long_except_sample(HINT_BY_UNIT_STATE, 1))
def test_preflight_fails_when_kubelet_cannot_start_at_boot(host, state):
    host.set_stub("enabled", f"{state}\n")
    before = host.tree(times=True)
    for _ in range(2):
        result = host.install(Payload())
        assert result.returncode == 11, result.stdout
        assert HINT_BY_UNIT_STATE[state] in result.stderr
        assert host.tree(times=True) == before


@pytest.mark.parametrize("state", ["masked", pytest.param("enabled-runtime", marks=LONG)])
def test_install_rolls_back_when_enable_has_no_effect(host, state):
    """The preflight check is ignored here, but the unit's state could also change after it has passed."""
    host.set_stub("enabled", f"{state}\n")
    host.set_stub("bin/systemctl.real", host.read_stub("bin/systemctl"))
    host.set_stub(
        "bin/systemctl", '#!/bin/bash\n[[ $1 != enable ]] || exit 0\nexec /var/stub/bin/systemctl.real "$@"\n'
    )
    host.path("/var/stub/bin/systemctl.real").chmod(0o755)
    before = host.tree()
    result = host.install(Payload(), "--ignore", "kubelet")
    assert result.returncode == 13, result.stdout
    assert "cannot enable kubelet" in result.stderr
    # The state directory remains because it holds the receipt.
    assert {
        name: attributes for name, attributes in host.tree().items() if not CLUSTER_STATE_DIR.startswith(f"/{name}")
    } == before


@pytest.mark.long("kubelet is rarely started as a dependency of another unit")
@pytest.mark.parametrize(("state", "dependency"), [("static", "WantedBy"), ("linked", "RequiredBy")])
def test_kubelet_pulled_in_by_another_unit_is_not_enabled(host, state, dependency):
    host.set_stub("enabled", f"{state}\n")
    host.set_stub(dependency, "multi-user.target\n")
    result = host.install(Payload())
    assert result.returncode == 0, result.stderr
    assert "enable kubelet.service" not in result.stdout
    before = host.tree(times=True)
    result = host.install(Payload())
    assert result.returncode == 0
    assert host.tree(times=True) == before
    assert host.read_stub("enabled") == f"{state}\n"


@pytest.mark.long("only a warning")
def test_health_warns_when_kubelet_is_masked(host):
    host.ensure_installed(Payload())
    host.set_stub("enabled", "masked\n")
    result = host.execute(HEALTH, "--json")
    assert result.returncode == 0
    (check,) = (check for check in json.loads(result.stdout)["checks"] if check["name"] == "kubelet")
    assert check["verdict"] == "warning"
    assert HINT_BY_UNIT_STATE["masked"] in check["hint"]
