"""Two control planes through the life of their etcd cluster, by the commands of its records, while a client writes."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.host import HostSpec
from tests.e2e.rig.session import Session
from tests.support.builds import make_environment, run_cli
from tests.support.e2e import control_planes
from tests.support.e2e.clusters import BuiltCluster
from tests.support.e2e.control_planes import KubernetesCluster
from tests.support.e2e.running_cluster import HEALTH

pytestmark = pytest.mark.long("takes a quarter of an hour; test_control_plane.py renews")

LEFT = timedelta(minutes=8)  # of the first certificates' validity: they were made out for a day that is nearly over
DAY = timedelta(days=1)


@pytest.fixture(scope="module")
def running(
    make_cluster: Callable[..., BuiltCluster],
    session: Session,
    layers: tuple[Path, ...],
    binaries: Binaries,
    tmp_path_factory: pytest.TempPathFactory,
) -> KubernetesCluster:
    moment = int((datetime.now(UTC) - DAY + LEFT).timestamp())

    def at_that_moment(words: Sequence[str], folder: Path) -> None:
        done = run_cli(folder, *words, "--source-date", env=make_environment(SOURCE_DATE_EPOCH=str(moment)))
        assert done.returncode == 0, done.stderr

    pki = {"encryptionAlgorithm": "ECDSA-P256", "certificateValidityPeriod": "24h"}
    cluster = make_cluster(
        "life", pki=pki, built_by=at_that_moment, **control_planes.control_plane_spec_fields(binaries)
    )
    found = control_planes.boot_kubernetes_hosts(session, cluster, layers, binaries, tmp_path_factory.mktemp("kubectl"))
    control_planes.install_first_bundles(found)
    control_planes.init_and_join_control_planes(found)
    return found


def healthy(running: KubernetesCluster) -> None:
    for host in running.control_planes:
        assert "reaches etcd" in host.exec([HEALTH, "--wait", "300"], timeout=320).stdout


def test_a_pair_that_has_expired(running: KubernetesCluster) -> None:
    """It is named before and after, and the next renewal heals it without a restart."""
    others = [name for name in running.hosts if name != "cp0"]
    control_planes.run_record_commands(running, running.cluster.renew(*others))
    said = run_cli(running.cluster.folder, "status", "life").stdout
    assert "run: bundlegen renew SPEC" in said
    before, cp0 = running.api_server_pids(), running.hosts["cp0"]
    assert "apiserver-etcd-client.crt expires at " in cp0.exec([HEALTH]).stdout
    deadline = time.monotonic() + LEFT.total_seconds()
    while "expired" not in (told := cp0.exec([HEALTH], check=False)).stdout:
        assert time.monotonic() < deadline, told.stdout
        time.sleep(5)
    assert told.returncode == 14
    control_planes.run_record_commands(running, running.cluster.renew("cp0"))
    healthy(running)
    assert running.api_server_pids() == before


def test_another_ca(running: KubernetesCluster, tmp_path: Path) -> None:
    """Nothing restarts before the record of the second round says so."""
    with control_planes.assert_no_lost_writes(running, tmp_path):
        before = running.api_server_pids()
        first = running.cluster.rotate_ca()
        control_planes.run_record_commands(running, first)
        assert running.api_server_pids() == before
        first.import_receipts(running.hosts)
        second = running.cluster.rotate_ca()
        restarts = [each for each in control_planes.post_install_commands(second) if "kube-apiserver" in each.text]
        assert [each.host for each in restarts] == list(control_planes.CONTROL_PLANE_ADDRESSES)
        control_planes.run_record_commands(running, second)
        second.import_receipts(running.hosts)
        healthy(running)
        assert not {*before} & {*running.api_server_pids()}


def test_a_member_with_another_address(
    running: KubernetesCluster, tmp_path: Path, binaries: Binaries, layers: tuple[Path, ...]
) -> None:
    with control_planes.assert_no_lost_writes(running, tmp_path):
        running.session.discard([running.hosts["infra2"]])
        places = {"infra0": "10.0.0.6", "infra1": "10.0.0.7", "infra2": "10.0.0.9"}
        running.cluster.edit(hosts=[{"name": name, "address": address} for name, address in places.items()])
        change = running.cluster.replace_member("infra2")
        spec = HostSpec("infra2", ("10.0.0.9/24",), machine="another")
        (running.hosts["infra2"],) = running.session.boot([spec], layers, control_planes.member_images(binaries))
        control_planes.run_record_commands(running, change)
        healthy(running)
    for host in running.control_planes:
        assert "10.0.0.9:2379" in host.read("/etc/kubernetes/manifests/kube-apiserver.yaml")
