"""The installation of a renewed CA certificate, which needs no confirmation but checks the members' certificates."""

import pytest

from tests.support.shell.change_payloads import rotate_ca_payload
from tests.support.shell.members import PEER_NAMES
from tests.support.shell.operation_scenarios import simulate_peer_rotation
from tests.support.shell.payload import PKI


@pytest.mark.long("a CA renewal runs the code of a rotation's second round, which the default run covers")
def test_renewal_restarts_etcd_only_if_every_member_is_valid_under_the_new_certificate(three):
    three.ensure_installed(rotate_ca_payload("1"))
    renewal = rotate_ca_payload("2", conf={"CA_ROUND": "renewal"})
    three.expect_refusal(renewal, "--no-snapshot")

    for name in PEER_NAMES:
        simulate_peer_rotation(three, name, "1")
    pid = three.read_stub("etcd-pid")
    three.expect_exit(0, renewal, "--no-snapshot")
    assert three.path(f"{PKI}/etcd/ca.crt").read_bytes() == renewal.files[f"{PKI}/etcd/ca.crt"][1]
    assert three.read_stub("etcd-pid") != pid
