"""The planned contents of a bundle."""

from __future__ import annotations

import pytest

from bundlegen import layout
from bundlegen.bundle.bundle_plan import BundlePlan
from bundlegen.bundle.entry import make_entry, render_manifest, sha256
from bundlegen.bundle.metadata import ChangePosition
from tests.support import plans


def private_key_paths(plan: BundlePlan) -> set[str]:
    return {entry.destination for entry in plan.entries if entry.private}


def test_plan_separates_installed_from_payload_only_files() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    assert [entry.destination for entry in plan.entries] == sorted({entry.destination for entry in plan.entries})
    assert {entry.destination for entry in plan.entries if not entry.is_installed} == {
        layout.INSTALLER,
        layout.IMAGE_SCRIPT,
        layout.BUNDLE_CONF,
        layout.SPEC_FILE,
        layout.FIRSTBOOT_SERVICE,
        layout.FIRSTBOOT_CONF,
    }
    generated = {layout.KUBEADM_CONFIG, layout.HEALTH_COMMAND, layout.GUARD_COMMAND, layout.KUBELET_DROPIN}
    assert generated <= {entry.destination for entry in plan.entries}
    assert not any(entry.destination == layout.STATIC_POD_MANIFEST for entry in plan.entries)


def test_keys_are_readable_only_by_root() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    assert {entry.mode for entry in plan.entries if entry.private} == {layout.MODE_KEY}
    assert all(entry.private == entry.destination.endswith(".key") for entry in plan.entries)
    secret = {entry.destination for entry in plan.entries if entry.mode & 0o077 == 0}
    assert {layout.BUNDLE_CONF, layout.KUBEADM_CONFIG, *private_key_paths(plan)} <= secret


def test_ca_key_is_only_in_the_bundle_of_the_ca_key_host() -> None:
    cluster = plans.make_plan_cluster(pki={"encryptionAlgorithm": "ECDSA-P256", "caKeyHost": "infra1"})
    holders = [
        number
        for number in range(3)
        if layout.pki_path("etcd/ca.key") in private_key_paths(plans.plan_member_bundle(cluster, number))
    ]
    assert holders == [1]


def test_manifest_covers_every_entry_and_digest_covers_the_manifest() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    lines = render_manifest(plan.entries).decode().splitlines()
    assert len(lines) == len(plan.entries)
    for line, entry in zip(lines, plan.entries, strict=True):
        assert line == f"{entry.mode:04o} root:root {sha256(entry.content or b'')} {entry.destination}"
    assert plan.digest == sha256(render_manifest(plan.entries))
    assert plan.digest == plans.plan_member_bundle(plans.make_plan_cluster()).digest
    assert plan.digest != plans.plan_member_bundle(plans.make_plan_cluster(), 1).digest


def test_config_checksums_exclude_pki_files() -> None:
    plan = plans.plan_member_bundle(plans.make_plan_cluster())
    installed = {entry.destination for entry in plan.entries if entry.is_installed}
    assert set(plan.installed_config_checksums) == {
        name for name in installed if not name.startswith(f"{layout.PKI_DIR}/")
    }
    assert len(installed) > len(plan.installed_config_checksums) > 5


def test_only_new_members_get_the_golden_image_script() -> None:
    members = (("infra0", "10.0.0.6"), ("infra1", "10.0.0.7"))
    position = ChangePosition("2-configure", 2, "configure", "create", "create", members)
    cluster = plans.make_plan_cluster()
    has_image_script = [
        any(
            entry.destination == layout.IMAGE_SCRIPT
            for entry in plans.plan_member_bundle(cluster, number, position=position).entries
        )
        for number in range(3)
    ]
    assert has_image_script == [False, False, True]


def test_base_bundle_has_no_host_specific_data() -> None:
    cluster = plans.make_plan_cluster()
    plan = plans.plan_base_bundle(cluster)
    assert (plan.host, plan.kind, private_key_paths(plan)) == (layout.BASE_BUNDLE_NAME, layout.KIND_BASE, set())
    content = b"".join(entry.content or b"" for entry in plan.entries)
    for host in cluster.hosts:
        assert host.name.encode() not in content
        assert str(host.address).encode() not in content
    assert b"prod-5c1e" not in content
    assert layout.KUBEADM_CONFIG not in {entry.destination for entry in plan.entries}


@pytest.mark.parametrize("name", ["/etc/a b", "/etc/../x", "/etc//x", "/etc/x\n", "", "/etc/./x", "/etc/x/"])
def test_invalid_destination_is_refused(name: str) -> None:
    with pytest.raises(ValueError, match="invalid destination"):
        make_entry(name, b"", layout.MODE_PLAIN, "")
