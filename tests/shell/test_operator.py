"""The printed steps, as the tests' operator follows them in the sandbox."""

import json

import pytest

from tests.support.builds import make_spec_data, write_spec
from tests.support.operator import Operator


@pytest.fixture
def operator(host, tmp_path):
    host.path("/var/run").symlink_to("/run")
    write_spec(tmp_path, make_spec_data(1, kubelet={"binary": "/usr/local/sbin/kubelet"}, manifest="rendered"))
    operator = Operator(tmp_path, [host])
    operator.type("bundlegen build")
    return operator


@pytest.mark.long("tests/e2e/test_renew.py has the same steps on hosts")
def test_steps_create_renew_and_roll_back_a_member_with_one_unlock_code(host, operator):
    certificate = host.path("/etc/kubernetes/pki/etcd/server.crt")
    operator.do_steps("create", operator.read_procedure("create").required_steps)
    original = certificate.read_bytes()
    operator.type("bundlegen renew cluster.yaml")
    operator.follow("2-renew")
    assert (host.codes.text, certificate.read_bytes() == original) == ("", False)
    operator.roll_back("2-renew")
    assert certificate.read_bytes() == original


def test_bundle_gets_no_unlock_code_that_the_steps_do_not_announce(operator, tmp_path):
    file = tmp_path / "out/prod/create/change.json"
    record = json.loads(file.read_text())
    record["procedure"]["preparation"] = []
    file.write_text(json.dumps(record))
    assert "unlock code" in operator.run_bundle("create", expect=2).stderr
