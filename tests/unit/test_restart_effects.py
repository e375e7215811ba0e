"""The restart effects of changed files."""

from __future__ import annotations

import pytest

from bundlegen.bundle import restart_effects

CONF = {
    "MANIFEST_MODE": "kubeadm",
    "KUBELET_CONFIG": "/etc/kubelet.yaml",
    "KUBELET_DROPIN": "/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf",
    "KUBEADM_CONFIG": "/etc/kubernetes/kubeadmcfg.yaml",
    "STATIC_POD_MANIFEST": "/etc/kubernetes/manifests/etcd.yaml",
}


@pytest.mark.parametrize(
    ("path", "mode", "effect"),
    [
        ("/etc/kubernetes/pki/etcd/ca.crt", "kubeadm", "etcd"),
        ("/etc/kubernetes/pki/etcd/ca.key", "kubeadm", "none"),
        ("/etc/kubernetes/pki/etcd/server.crt", "kubeadm", "none"),
        ("/etc/kubernetes/pki/etcd/server.key", "rendered", "none"),
        ("/etc/kubernetes/manifests/etcd.yaml", "rendered", "pod"),
        ("/etc/kubernetes/kubeadmcfg.yaml", "kubeadm", "pod"),
        ("/etc/kubernetes/kubeadmcfg.yaml", "rendered", "none"),
        ("/etc/kubelet.yaml", "rendered", "kubelet"),
        ("/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf", "kubeadm", "kubelet"),
        ("/etc/systemd/system/kubelet.service.d/kubelet.conf", "kubeadm", "none"),
        ("/usr/local/sbin/bundlegen-health", "kubeadm", "none"),
        ("/usr/local/sbin/bundlegen-only-in-another-release", "kubeadm", "none"),
    ],
)
def test_first_matching_rule_gives_the_restart_effect(path: str, mode: str, effect: str) -> None:
    rule = restart_effects.find_effect_rule(path, CONF | {"MANIFEST_MODE": mode})
    assert rule.effect == effect
    assert rule.why


def test_effects_combine_into_the_restarted_services() -> None:
    assert restart_effects.list_restarted_services(["none", "none"]) == ()
    assert restart_effects.list_restarted_services(["pod", "none", "kubelet", "etcd"]) == ("kubelet", "etcd")
    assert restart_effects.list_restarted_services(["pod"]) == ("etcd",)


def test_every_effect_has_a_rule_and_a_description() -> None:
    assert {rule.effect for rule in restart_effects.load_effect_rules()} == set(restart_effects.EFFECT_DESCRIPTIONS)
    assert restart_effects.load_effect_rules()[-1].path == "*"


def test_shell_table_matches_the_python_rules() -> None:
    lines = restart_effects.render_effects_shell_table().split("readonly EFFECTS=(\n")[1].split("\n)\n")[0].splitlines()
    assert [line.strip(" '").split(" ")[:2] for line in lines] == [
        [rule.path, "runtime" if rule.with_runtime else rule.effect]
        for rule in restart_effects.load_effect_rules()
        if rule.effect != "none" or rule.path == "*"
    ]
    assert "  '@KUBEADM_CONFIG pod MANIFEST_MODE=kubeadm'" in lines
    assert all(
        f"[{effect}]='{description}'" in restart_effects.render_effects_shell_table()
        for effect, description in restart_effects.EFFECT_DESCRIPTIONS.items()
    )
