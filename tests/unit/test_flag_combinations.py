"""etcd flags that are valid alone, but with which etcd would not start or the members would reject each other."""

import pytest

from bundlegen.spec.validate import validate_spec
from tests.support.specs import minimal_spec_data

ECDSA_128, RSA_128 = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
HOSTS = [{"name": f"db{number}", "address": f"10.0.0.{number}", "extraSANs": ["*.etcd.example"]} for number in (1, 2)]


@pytest.mark.parametrize(
    ("flags", "refused_flag"),
    [
        ({"heartbeat-interval": "200"}, None),
        ({"heartbeat-interval": "201"}, "heartbeat-interval"),
        ({"heartbeat-interval": "0"}, "heartbeat-interval"),
        ({"heartbeat-interval": "500", "election-timeout": "2500"}, None),
        ({"election-timeout": "499"}, "election-timeout"),
        ({"election-timeout": "50001"}, "election-timeout"),
        ({"cipher-suites": RSA_128}, None),
        ({"cipher-suites": "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"}, "cipher-suites"),
        ({"cipher-suites": RSA_128, "tls-min-version": "TLS1.3"}, "cipher-suites"),
        ({"cipher-suites": RSA_128, "tls-max-version": "TLS1.2"}, None),
        ({"cipher-suites": ECDSA_128, "tls-max-version": "TLS1.2"}, "cipher-suites"),
        ({"tls-min-version": "TLS1.3", "tls-max-version": "TLS1.2"}, "tls-max-version"),
        ({"peer-cert-allowed-cn": "db1,db2"}, None),
        ({"peer-cert-allowed-cn": "db1"}, "peer-cert-allowed-cn"),
        ({"peer-cert-allowed-hostname": "peers.etcd.example"}, None),
        ({"peer-cert-allowed-hostname": "etcd.example"}, "peer-cert-allowed-hostname"),
        ({"peer-cert-allowed-cn": "db1,db2", "peer-cert-allowed-hostname": "localhost"}, "peer-cert-allowed-hostname"),
    ],
)
def test_flags_that_cannot_work_are_refused_unless_the_cluster_already_has_them(flags, refused_flag):
    result = validate_spec(minimal_spec_data(hosts=HOSTS, etcd={"extraArgs": flags}))
    assert result.problems == ()
    assert [problem.path[-1] for problem in result.new_cluster_problems] == [refused_flag] * bool(refused_flag)
