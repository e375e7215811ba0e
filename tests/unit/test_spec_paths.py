"""Restrictions on host paths, so that a one-line edit of a specification cannot gain root on every host."""

from __future__ import annotations

from typing import Any

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from bundlegen.bundle.render import Renderer
from bundlegen.spec.validate import validate_spec
from bundlegen.system.jinja import format_yaml_block
from tests.support.specs import parse_spec


def list_problems(**fields: Any) -> list[str]:
    result = validate_spec(
        {
            "name": "a",
            "kubernetesVersion": "v1.31.4",
            "hosts": [{"name": f"h{number}", "address": f"10.0.0.{number}"} for number in (1, 2, 3)],
            **fields,
        }
    )
    return [f"{finding.field}: {finding.message}" for finding in (*result.problems, *result.new_cluster_problems)]


@pytest.mark.parametrize(
    "path",
    [
        "/etc/systemd/system/kubelet.service.d/kubelet.conf",
        "/etc/systemd/system/kubelet.service.d/kubelet.yaml",
        "/etc/kubernetes/kubelet-etcd.yaml",
        "/etc/kubernetes/etcd-kubelet.conf",
        "/etc/kubelet/config.json",
        "/var/lib/kubelet/config.yaml",
        "/var/lib/kubelet/etcd.yml",
    ],
)
def test_kubelet_config_in_a_kubelet_directory_is_accepted(path: str) -> None:
    assert list_problems(kubelet={"configFile": path}) == []


@pytest.mark.parametrize(
    "path",
    [
        *("/etc/ld.so.preload", "/etc/cron.d/kubelet", "/etc/sudoers.d/kubelet", "/root/.ssh/authorized_keys"),
        *("/etc/profile.d/kubelet.sh", "/etc/passwd", "/etc/shadow", "/usr/bin/bash", "/etc/fstab", "/bin/sh"),
        *("/etc/systemd/system/multi-user.target.wants/x.service", "/etc/udev/rules.d/x.rules", "/etc/hosts"),
        *("/lib/ld-linux.so.2", "/boot/grub/grub.cfg", "/etc/systemd/system/x.service", "/etc/pam.d/su.conf"),
        *("/etc/systemd/system/kubelet.service", "/etc/systemd/system/x.service.d/kubelet.conf", "/etc/kubelet.conf"),
        *("/etc/ssh/sshd_config.d/x.conf", "/etc/modprobe.d/x.conf", "/etc/containerd/config.yaml", "/x.conf"),
        *("/usr/lib/systemd/system/kubelet.service.d/x.conf", "/etc/tmpfiles.d/x.conf", "/etc/sysctl.d/x.conf"),
        *("/etc/systemd/system/kubelet.service.d/10-kubeadm.conf", "/etc/systemd/system/kubelet.service.d/00.conf"),
        *("/etc/kubernetes/admin.conf", "/etc/kubernetes/kubelet.conf", "/etc/kubernetes/super-admin.conf"),
        *("/etc/kubernetes/kubeadmcfg.yaml", "/etc/kubernetes/x/y.yaml", "/etc/kubernetes/tmp.sh"),
        *(
            "/var/lib/kubelet/pki/x.conf",
            "/var/lib/kubelet/kubeadm-flags.env",
            "/var/lib/kubelet/device-plugins/x.json",
        ),
        *("/home/user/kubelet.yaml", "/srv/kubelet.yaml", "/opt/kubelet.yaml", "/var/spool/cron/crontabs/root.conf"),
        *("/etc/kubernetes/.yaml/x", "/etc/kubernetes", "/etc/kubelet/config", "/etc/kubelet", "/var/lib/kubelet"),
    ],
)
def test_kubelet_config_at_another_path_is_rejected(path: str) -> None:
    messages = list_problems(kubelet={"configFile": path})
    assert len(messages) == 1, messages
    assert messages[0].startswith(f"kubelet.configFile: {path} ")


@pytest.mark.parametrize(
    "binary", ["/usr/bin/kubelet", "/usr/local/sbin/kubelet", "/opt/bin/kubelet", "/var/lib/x/kubelet", "/bin/kubelet"]
)
def test_kubelet_binary_in_a_system_directory_is_accepted(binary: str) -> None:
    assert list_problems(kubelet={"binary": binary}) == []


@pytest.mark.parametrize(
    "binary",
    [
        *("/tmp/evil", "/home/user/kubelet", "/dev/shm/kubelet", "/var/tmp/kubelet", "/run/kubelet", "/mnt/kubelet"),
        *(
            "/etc/kubernetes/kubelet",
            "/root/kubelet",
            "/kubelet",
            "/var/log/kubelet",
            "/proc/self/exe",
            "/media/stick/k",
        ),
        *("/etc/kubernetes/pki/kubelet", "/var/lib/bundlegen/kubelet", "/srv/kubelet", "/usrlocal/kubelet"),
    ],
)
def test_kubelet_binary_at_another_path_is_rejected(binary: str) -> None:
    messages = list_problems(kubelet={"binary": binary})
    assert len(messages) == 1, messages
    assert messages[0].startswith(f"kubelet.binary: {binary} ")


@pytest.mark.parametrize(
    "path",
    [
        *("/", "/etc", "/etc/cron.d", "/usr/lib", "/root", "/root/.ssh", "/var/spool/cron/crontabs", "/var/log/audit"),
        *("/boot/efi", "/var/cache/x", "/var/lib/systemd/x", "/var/lib/kubelet/pods", "/var/lib/dpkg/info", "/proc/1"),
        *("/var/lib/private/x", "/var/lib/bundlegen/x", "/etc/kubernetes/manifests/x", "/dev/shm/x", "/tmp/x"),
    ],
)
def test_data_dir_in_a_system_directory_is_rejected(path: str) -> None:
    assert [message for message in list_problems(etcd={"dataDir": path}) if message.startswith("etcd.dataDir: ")]


@pytest.mark.parametrize(
    "path", ["/data", "/srv/etcd", "/mnt/disk1/etcd", "/var/etcd/data", "/var/lib/etcd", "/opt/etcd"]
)
def test_data_dir_in_a_data_location_is_accepted(path: str) -> None:
    assert list_problems(etcd={"dataDir": path}) == []


WORDS = st.sampled_from(
    ["[Service]", "ExecStartPre=/bin/touch /x", "x" * 90, "\n", "\n\n", "\t", " ", "'", '"', "\\", "#", "é"]
)


@given(st.lists(WORDS, max_size=12).map("".join), st.lists(WORDS, min_size=1, max_size=6).map(" ".join))
def test_kubelet_config_values_never_span_lines(text: str, other: str) -> None:
    """systemd also reads the file at its default path, and would obey an injected ``[Service]`` section."""
    tree = {"a": text, "b": [other, {"c": text}], other.replace("\n", " "): {"d": [text]}}
    lines = format_yaml_block(tree).splitlines()
    assert len(lines) == 7
    assert not [line for line in lines if line.strip().startswith("[")]
    assert yaml.safe_load(format_yaml_block(tree)) == tree


def test_unit_syntax_in_extra_config_is_escaped() -> None:
    unit_text = "a\n[Service]\nExecStartPre=/bin/touch /evil\n"
    data = {"name": "a", "kubernetesVersion": "v1.31.4", "hosts": [{"name": "h", "address": "10.0.0.6"}]}
    cluster = parse_spec(data | {"kubelet": {"extraConfig": {"clusterDomain": unit_text}}})
    rendered = Renderer(cluster, "token").render_template("kubelet/kubelet.conf.j2")
    assert 'clusterDomain: "a\\n[Service]\\nExecStartPre=/bin/touch /evil\\n"\n' in rendered
