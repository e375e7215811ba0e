"""Whether kubelet starts at boot is asked before and after: that `systemctl enable` ends well says nothing."""

import json

import pytest

from tests.support.parametrization import LONG, mark_long_except_sample
from tests.support.shell.payload import CLUSTER_STATE_DIR, HEALTH, Payload

NEVER = {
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


@pytest.mark.long("test_an_exit_status_is_no_effect")
@pytest.mark.parametrize("state", mark_long_except_sample(NEVER, 1))
def test_a_kubelet_that_would_not_start_at_boot_is_said_before_anything_is_changed(host, state):
    host.set_stub("enabled", f"{state}\n")
    before = host.tree(times=True)
    for _ in range(2):
        done = host.install(Payload())
        assert done.returncode == 11, done.stdout
        assert NEVER[state] in done.stderr
        assert host.tree(times=True) == before


@pytest.mark.parametrize("state", ["masked", pytest.param("enabled-runtime", marks=LONG)])
def test_an_exit_status_is_no_effect(host, state):
    """The check is ignored, or it became so since: the run ends where systemd does not do what it said."""
    host.set_stub("enabled", f"{state}\n")
    host.set_stub("bin/systemctl.real", host.read_stub("bin/systemctl"))
    host.set_stub(
        "bin/systemctl", '#!/bin/bash\n[[ $1 != enable ]] || exit 0\nexec /var/stub/bin/systemctl.real "$@"\n'
    )
    host.path("/var/stub/bin/systemctl.real").chmod(0o755)
    before = host.tree()
    done = host.install(Payload(), "--ignore", "kubelet")
    assert done.returncode == 13, done.stdout
    assert "enabled kubelet" not in done.stdout
    # the receipt stays
    assert {
        name: facts for name, facts in host.tree().items() if not CLUSTER_STATE_DIR.startswith(f"/{name}")
    } == before


@pytest.mark.long("few units want kubelet")
@pytest.mark.parametrize(("state", "wanted"), [("static", "WantedBy"), ("linked", "RequiredBy")])
def test_a_kubelet_that_another_unit_wants_is_left_as_it_is(host, state, wanted):
    host.set_stub("enabled", f"{state}\n")
    host.set_stub(wanted, "multi-user.target\n")
    done = host.install(Payload())
    assert done.returncode == 0, done.stderr
    assert "enabled kubelet" not in done.stdout
    before = host.tree(times=True)
    done = host.install(Payload())
    assert done.returncode == 0
    assert host.tree(times=True) == before
    assert host.read_stub("enabled") == f"{state}\n"


@pytest.mark.long("a warning")
def test_health_warns_of_a_kubelet_that_would_not_start_again(host):
    host.ensure_installed(Payload())
    host.set_stub("enabled", "masked\n")
    done = host.execute(HEALTH, "--json")
    assert done.returncode == 0
    (check,) = (one for one in json.loads(done.stdout)["checks"] if one["name"] == "kubelet")
    assert check["verdict"] == "warning"
    assert NEVER["masked"] in check["hint"]
