"""What a bundle will hold, before anything is written."""

from __future__ import annotations

import pytest

from bundlegen import layout
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import make_entry, render_manifest, sha256
from bundlegen.bundle.metadata import ChangePosition
from tests.support import plans


def keys(plan: BundlePlan) -> set[str]:
    return {each.destination for each in plan.entries if each.private}


def test_what_is_placed_and_what_is_only_carried() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    assert [each.destination for each in plan.entries] == sorted({each.destination for each in plan.entries})
    assert {each.destination for each in plan.entries if not each.is_installed} == {
        layout.INSTALLER,
        layout.IMAGE_SCRIPT,
        layout.BUNDLE_CONF,
        layout.SPEC_FILE,
        layout.FIRSTBOOT_SERVICE,
        layout.FIRSTBOOT_CONF,
    }
    own = {layout.KUBEADM_CONFIG, layout.HEALTH_COMMAND, layout.GUARD_COMMAND, layout.KUBELET_DROPIN}
    assert own <= {each.destination for each in plan.entries}
    assert not any(each.destination == layout.STATIC_POD_MANIFEST for each in plan.entries)


def test_a_key_can_be_read_by_root_alone() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    assert {each.mode for each in plan.entries if each.private} == {layout.MODE_KEY}
    assert all(each.private == each.destination.endswith(".key") for each in plan.entries)
    secret = {each.destination for each in plan.entries if each.mode & 0o077 == 0}
    assert {layout.BUNDLE_CONF, layout.KUBEADM_CONFIG, *keys(plan)} <= secret


def test_the_cas_key_goes_to_one_host() -> None:
    cluster = plans.make_plan_cluster(pki={"encryptionAlgorithm": "ECDSA-P256", "caKeyHost": "infra1"})
    holders = [
        number
        for number in range(3)
        if layout.pki_path("etcd/ca.key") in keys(plans.plan_member_bundle(cluster, number))
    ]
    assert holders == [1]


def test_manifest_covers_every_byte_and_the_digest_covers_manifest() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    lines = render_manifest(plan.entries).decode().splitlines()
    assert len(lines) == len(plan.entries)
    for line, each in zip(lines, plan.entries, strict=True):
        assert line == f"{each.mode:04o} root:root {sha256(each.content or b'')} {each.destination}"
    assert plan.digest == sha256(render_manifest(plan.entries))
    assert plan.digest == plans.plan_member_bundle(plans.make_plan_cluster()).digest
    assert plan.digest != plans.plan_member_bundle(plans.make_plan_cluster(), 1).digest


def test_what_the_store_writes_down_leaves_out_what_it_keeps_itself() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    placed = {each.destination for each in plan.entries if each.is_installed}
    assert set(plan.installed_config_checksums) == {
        name for name in placed if not name.startswith(f"{layout.PKI_DIR}/")
    }
    assert len(placed) > len(plan.installed_config_checksums) > 5


def test_a_member_gets_nothing_that_an_image_is_made_with() -> None:
    members = (("infra0", "10.0.0.6"), ("infra1", "10.0.0.7"))
    position = ChangePosition("2-configure", 2, "configure", "create", "create", members)
    cluster = plans.make_plan_cluster()
    has = [
        any(
            each.destination == layout.IMAGE_SCRIPT
            for each in plans.plan_member_bundle(cluster, number, position=position).entries
        )
        for number in range(3)
    ]
    assert has == [False, False, True]


def test_the_bundle_for_images_tells_no_host_apart() -> None:
    cluster = plans.make_plan_cluster()
    plan = plans.plan_base_bundle(cluster)
    assert (plan.host, plan.kind, keys(plan)) == (layout.BASE_BUNDLE_NAME, layout.KIND_BASE, set())
    content = b"".join(each.content or b"" for each in plan.entries)
    for host in cluster.hosts:
        assert host.name.encode() not in content
        assert str(host.address).encode() not in content
    assert b"prod-5c1e" not in content
    assert layout.KUBEADM_CONFIG not in {each.destination for each in plan.entries}


@pytest.mark.parametrize("name", ["/etc/a b", "/etc/../x", "/etc//x", "/etc/x\n", "", "/etc/./x", "/etc/x/"])
def test_what_manifest_cannot_hold_is_refused(name: str) -> None:
    with pytest.raises(ValueError, match="invalid destination"):
        make_entry(name, b"", layout.MODE_PLAIN, "")
