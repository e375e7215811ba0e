"""Host keys on a single member: renewal after expiry, and every algorithm with OpenSSL 1.1.1 and 3."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import get_args

import pytest
from cryptography import x509

from bundlegen.pki.issuance import key_algorithm
from bundlegen.spec.model import EncryptionAlgorithm
from tests.e2e.rig.host import Host
from tests.e2e.rig.rootfs import rootfs
from tests.e2e.rig.session import Session
from tests.support.builds import make_environment, run_cli
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.host_keys import HOST_KEYS, HostKeyCluster, only_write_spec
from tests.support.e2e.running_cluster import HEALTH, PKI, assert_clean, installed_cert_serials, served_cert_serials

pytestmark = pytest.mark.long("waits for certificates to expire, and generates large RSA keys")

PKI_SECTION = HOST_KEYS | {"certificateValidityPeriod": "24h"}
REMAINING_VALIDITY = timedelta(minutes=2)  # Counted from the build of the first certificates.
KUBEADM_PHASES = ("etcd-server", "etcd-peer", "etcd-healthcheck-client", "apiserver-etcd-client")
OLD_OPENSSL_DIR = "/opt/openssl-1.1.1"
OPENSSL_WRAPPER = "/usr/local/sbin/openssl"  # This directory comes first in the installer's PATH.


@pytest.fixture(scope="module")
def cluster(
    make_cluster: Callable[..., BuiltCluster], boot: Callable[..., list[Host]], session: Session
) -> HostKeyCluster:
    """Start a member whose backdated certificates are about to expire."""
    spec = make_cluster("algorithms", addresses=["10.0.0.6"], pki=PKI_SECTION, built_by=only_write_spec)
    cluster = HostKeyCluster(spec, {"infra0": boot(spec)[0]}, session)
    cluster.enroll("infra0")
    issue_time = int((datetime.now(UTC) - timedelta(hours=24) + REMAINING_VALIDITY).timestamp())
    environment = make_environment(SOURCE_DATE_EPOCH=str(issue_time))
    result = run_cli(spec.directory, "build", "cluster.yaml", "--source-date", env=environment)
    assert result.returncode == 0, result.stderr
    cluster.run("infra0")
    return cluster


def read_peer_certificate(host: Host) -> x509.Certificate:
    return x509.load_pem_x509_certificate(host.read(f"{PKI}/etcd/peer.crt").encode())


def test_expired_certificates_are_renewed_without_any_receipt(cluster: HostKeyCluster) -> None:
    host = cluster.hosts["infra0"]
    expired = read_peer_certificate(host)
    time.sleep(max(0, (expired.not_valid_after_utc - datetime.now(UTC)).total_seconds() + 2))
    assert " expired at " in host.exec([HEALTH], check=False).stdout
    assert "certifies the current keys of infra0 again" in cluster.build("renew")
    cluster.run("infra0")
    assert read_peer_certificate(host).public_key() == expired.public_key()
    cluster.assert_healthy()
    assert_clean([host])


@pytest.fixture(scope="module", params=["1.1.1", "3."])
def openssl_version(request: pytest.FixtureRequest, cluster: HostKeyCluster) -> Iterator[str]:
    """Make the host use an OpenSSL whose version starts with the parameter. Debian 11 provides OpenSSL 1.1.1."""
    host = cluster.hosts["infra0"]
    if request.param == "1.1.1":
        debian_11 = rootfs("bullseye")
        host.path(OLD_OPENSSL_DIR).mkdir(parents=True)
        for file in (debian_11 / "usr/bin/openssl", *debian_11.glob("usr/lib/*/lib*.so.1.1")):
            shutil.copy(file, host.path(OLD_OPENSSL_DIR))
        command = f'OPENSSL_CONF=/dev/null LD_LIBRARY_PATH={OLD_OPENSSL_DIR} exec {OLD_OPENSSL_DIR}/openssl "$@"'
        host.write(OPENSSL_WRAPPER, f"#!/bin/sh\n{command}\n", 0o755)
    yield request.param
    host.path(OPENSSL_WRAPPER).unlink(missing_ok=True)


@pytest.mark.parametrize("algorithm", get_args(EncryptionAlgorithm))
def test_generated_keys_are_accepted_by_etcd_and_kubeadm(
    cluster: HostKeyCluster, openssl_version: str, algorithm: str
) -> None:
    host = cluster.hosts["infra0"]
    cluster.change.edit(pki=PKI_SECTION | {"encryptionAlgorithm": algorithm})
    cluster.enroll("infra0")
    with cluster.assert_all_keys_are_replaced():
        is_new_algorithm = key_algorithm(read_peer_certificate(host).public_key()) != algorithm
        cluster.build("build" if is_new_algorithm else "renew")
        cluster.run("infra0")
    cluster.import_receipts()

    receipt = max(host.path(f"{cluster.state_dir}/receipts").iterdir()).read_text()
    assert f'"openssl": "OpenSSL {openssl_version}' in receipt
    assert '"nextKeys"' in receipt
    assert key_algorithm(read_peer_certificate(host).public_key()) == algorithm
    assert served_cert_serials(host) == installed_cert_serials(host)
    for phase in KUBEADM_PHASES:
        result = host.exec(["kubeadm", "init", "phase", "certs", phase, "--config", "/etc/kubernetes/kubeadmcfg.yaml"])
        assert "certificate and key on disk" in result.stdout
