"""Two control planes through renewal and CA rotation, using the records' commands."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.session import Session
from tests.support.builds import make_environment, run_cli
from tests.support.e2e import control_planes
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.control_planes import KubernetesCluster
from tests.support.e2e.running_cluster import HEALTH

pytestmark = pytest.mark.long("test_control_plane.py covers renewal")

REMAINING_VALIDITY = timedelta(minutes=8)  # The first certificates are backdated so that they expire this soon.
DAY = timedelta(days=1)


@pytest.fixture(scope="module")
def running(
    make_cluster: Callable[..., BuiltCluster],
    session: Session,
    layers: tuple[Path, ...],
    binaries: Binaries,
    tmp_path_factory: pytest.TempPathFactory,
) -> KubernetesCluster:
    issue_time = int((datetime.now(UTC) - DAY + REMAINING_VALIDITY).timestamp())

    def build_backdated(args: Sequence[str], directory: Path) -> None:
        result = run_cli(directory, *args, "--source-date", env=make_environment(SOURCE_DATE_EPOCH=str(issue_time)))
        assert result.returncode == 0, result.stderr

    pki = {"encryptionAlgorithm": "ECDSA-P256", "certificateValidityPeriod": "24h"}
    cluster = make_cluster(
        "life", pki=pki, built_by=build_backdated, **control_planes.control_plane_spec_fields(binaries)
    )
    kubernetes_cluster = control_planes.boot_kubernetes_hosts(
        session, cluster, layers, binaries, tmp_path_factory.mktemp("kubectl")
    )
    control_planes.install_first_bundles(kubernetes_cluster)
    control_planes.init_and_join_control_planes(kubernetes_cluster)
    return kubernetes_cluster


def assert_api_servers_healthy(running: KubernetesCluster) -> None:
    for host in running.control_planes:
        assert "can reach etcd" in host.exec([HEALTH, "--wait", "300"], timeout=320).stdout


def test_expired_client_certificate_is_reported_and_renewed_without_a_restart(running: KubernetesCluster) -> None:
    others = [name for name in running.hosts if name != "cp0"]
    running.follow(running.cluster.renew(*others))
    output = run_cli(running.cluster.directory, "status", "life").stdout
    assert ": bundlegen renew cluster.yaml" in output
    before, cp0 = running.api_server_pids(), running.hosts["cp0"]
    assert "apiserver-etcd-client.crt expires at " in cp0.exec([HEALTH]).stdout
    deadline = time.monotonic() + REMAINING_VALIDITY.total_seconds()
    while "apiserver-etcd-client.crt expired" not in (health := cp0.exec([HEALTH], check=False)).stdout:
        assert time.monotonic() < deadline, health.stdout
        time.sleep(5)
    assert health.returncode == 14
    running.follow(running.cluster.renew("cp0"))
    assert_api_servers_healthy(running)
    assert running.api_server_pids() == before


def test_ca_rotation_restarts_api_servers_only_in_the_second_round(running: KubernetesCluster, tmp_path: Path) -> None:
    with control_planes.assert_no_lost_writes(running, tmp_path):
        before = running.api_server_pids()
        first = running.cluster.rotate_ca()
        running.follow(first)
        assert running.api_server_pids() == before
        first.import_receipts(running.hosts)
        second = running.cluster.rotate_ca()
        restarts = [
            command for command in control_planes.post_install_commands(second) if command.text.endswith(" link")
        ]
        assert [command.host for command in restarts] == list(control_planes.CONTROL_PLANE_ADDRESSES)
        running.follow(second)
        second.import_receipts(running.hosts)
        assert_api_servers_healthy(running)
        assert not {*before} & {*running.api_server_pids()}
