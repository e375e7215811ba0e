"""Adding a file to bundles: its restart effect and the installer's allow-list are checked at build time."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from bundlegen import layout
from bundlegen.bundle import allow_list, file_table, restart_effects
from bundlegen.bundle.bundle_plan import plan_bundle
from bundlegen.bundle.entry import make_entry
from bundlegen.bundle.file_declaration import FileDeclaration, FileDeclarationError, Restart
from bundlegen.bundle.metadata import BundleMetadata
from bundlegen.diff.bundles import list_replaced_files
from bundlegen.diff.inputs import PlannedBundle
from bundlegen.errors import SpecError
from bundlegen.store.history import History
from tests.support.change_planning import plan_next_change
from tests.support.plans import make_plan_cluster, make_renderer, plan_machine_bundle, plan_member_bundle

ALLOWED = "/etc/kubernetes/pki/etcd/crl.pem"
NOT_ALLOWED = "/etc/etcd/extra.conf"
RESTART_ETCD = Restart("etcd", "etcd reads it at startup")
CONTROL_PLANE = {"endpoint": "10.0.0.100:6443", "hosts": [{"name": "cp0", "address": "10.0.0.20"}]}


def declare(destination: Any, **fields: Any) -> FileDeclaration:
    return FileDeclaration(
        destination=destination,
        mode=layout.MODE_PLAIN,
        description="a new file",
        render=lambda context: context.require_host().name,
        per_host=True,
        **fields,
    )


@pytest.fixture
def add_file(monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    def add(file: FileDeclaration) -> None:
        monkeypatch.setattr(file_table, "FILES", (*file_table.FILES, file))
        restart_effects.load_effect_rules.cache_clear()

    # Cache the installer first, so that later tests do not get one with the added file in its table.
    plan_member_bundle(make_plan_cluster())
    yield add
    restart_effects.load_effect_rules.cache_clear()


def test_declaration_without_restart_effect_is_rejected() -> None:
    with pytest.raises(FileDeclarationError, match=ALLOWED) as caught:
        declare(ALLOWED)
    assert "restart=Restart(" in caught.value.hint


def test_variable_destination_without_conf_key_is_rejected() -> None:
    with pytest.raises(FileDeclarationError) as caught:
        declare(lambda _cluster: ALLOWED, restart=RESTART_ETCD)
    assert "conf_key" in caught.value.hint


def test_input_of_kubeadm_outside_its_directory_is_rejected() -> None:
    with pytest.raises(FileDeclarationError, match="is not in /etc/kubernetes"):
        declare(NOT_ALLOWED, restart=Restart("pod", "kubeadm reads it"))


@pytest.mark.parametrize(("old", "new"), [(None, "a"), ("a", "b"), ("a", None)], ids=["added", "changed", "removed"])
def test_any_change_to_an_input_of_kubeadm_restarts_the_pod(add_file: Any, old: str | None, new: str | None) -> None:
    add_file(
        FileDeclaration(
            destination=ALLOWED,
            mode=layout.MODE_PLAIN,
            description="a patch",
            restart=Restart("pod", "kubeadm reads it", manifest_mode="kubeadm"),
            render=lambda context: str(context.renderer.cluster.metrics_file),
            is_enabled=lambda cluster: cluster.metrics_file is not None,
        )
    )
    clusters = (
        make_plan_cluster(health={"metricsDirectory": f"/var/lib/{name}"} if name else {}) for name in (old, new)
    )
    files = list_replaced_files(*(PlannedBundle(plan_member_bundle(cluster)) for cluster in clusters))
    assert {file.effect for file in files} - {"none"} == {"pod"}


def test_undeclared_entry_is_rejected() -> None:
    entry = make_entry(ALLOWED, b"", layout.MODE_PLAIN, "a new file")
    with pytest.raises(FileDeclarationError, match=f"{ALLOWED} has no restart effect") as caught:
        plan_bundle(None, make_renderer(make_plan_cluster()), BundleMetadata(), [entry])
    assert "file_table.py" in caught.value.hint


def test_destination_outside_allow_list_is_rejected_by_planner_and_bundle(add_file: Any) -> None:
    add_file(declare(NOT_ALLOWED, restart=RESTART_ETCD))
    cluster = make_plan_cluster()
    for step in (lambda: plan_next_change(History(), cluster), lambda: plan_member_bundle(cluster)):
        with pytest.raises(FileDeclarationError, match=NOT_ALLOWED) as caught:
            step()
        assert r"add '/etc/etcd/extra\.conf' to ALLOWED_DESTINATIONS in templates/shared/" in caught.value.hint


def test_one_declaration_reaches_plan_bundle_diff_and_installer(add_file: Any) -> None:
    add_file(declare(ALLOWED, restart=RESTART_ETCD))
    cluster = make_plan_cluster()
    planned = {file.destination: file for file in plan_next_change(History(), cluster).host_plans["infra1"].files}
    assert planned[ALLOWED].restart_effect == "etcd"
    assert {entry.destination: entry.content for entry in plan_member_bundle(cluster, 1).entries}[ALLOWED] == b"infra1"
    assert restart_effects.find_effect_rule(ALLOWED, {}).effect == "etcd"
    assert f"  '{ALLOWED} etcd -'\n" in restart_effects.render_effects_shell_table()


@pytest.mark.parametrize("manifest", ["kubeadm", "rendered"])
def test_plan_lists_exactly_the_files_that_bundles_install(manifest: str) -> None:
    cluster = make_plan_cluster(manifest=manifest, controlPlane=CONTROL_PLANE, backup={"schedule": "daily"})
    plan = plan_next_change(History(), cluster)
    assert len(plan.host_plans) == 4
    for host_plan in plan.host_plans.values():
        entries = plan_machine_bundle(host_plan.host, cluster).entries
        installed = [(entry.destination, entry.mode) for entry in entries if entry.is_installed]
        assert [(file.destination, file.mode) for file in host_plan.files] == installed


@pytest.mark.parametrize(
    "path", ["/etc/passwd", "/etc/kubernetes/pki/../../passwd", "/etc/kubernetes/manifests/etcd.yaml.bak", "/etc/x y"]
)
def test_allow_list_rejects_other_paths(path: str) -> None:
    assert not allow_list.is_allowed_destination(path)


@pytest.mark.parametrize(
    "directory", [layout.KUBELET_DROPIN_DIR, "/etc/kubernetes", "/etc/kubelet", "/var/lib/kubelet"]
)
@pytest.mark.parametrize("name", ["etcd-kubelet.yaml", "etcd-kubelet.yml", "etcd-kubelet.json"])
def test_kubelet_config_paths_accepted_for_new_clusters_are_allowed(directory: str, name: str) -> None:
    cluster = make_plan_cluster(kubelet={"configFile": f"{directory}/{name}"})
    assert allow_list.is_allowed_destination(cluster.kubelet.config_file)


def test_kubelet_config_outside_allow_list_is_kept_only_for_existing_clusters() -> None:
    path = "/srv/kubelet/etcd.yaml"
    with pytest.raises(SpecError):
        make_plan_cluster(kubelet={"configFile": path})
    cluster = make_plan_cluster()
    legacy = cluster.model_copy(update={"kubelet": cluster.kubelet.model_copy(update={"config_file": path})})
    assert path in {entry.destination for entry in plan_member_bundle(legacy).entries}
