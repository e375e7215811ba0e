"""Payloads and hosts for ``profile: cis``."""

from bundlegen.layout import PROFILE_SYSCTL_FILE
from bundlegen.system.resources import read_template
from tests.support.shell.payload import KUBELET_CONFIG

SYSCTL_TEXT = read_template("kubelet/sysctl.conf.j2")
PARAMETERS = [line.partition("=")[0] for line in SYSCTL_TEXT.splitlines()[2:]]


def with_profile(payload):
    payload.files[PROFILE_SYSCTL_FILE] = ("0644", SYSCTL_TEXT.encode())
    payload.files[KUBELET_CONFIG] = ("0600", payload.files[KUBELET_CONFIG][1] + b"protectKernelDefaults: true\n")
    return payload


def prepare_for_profile(host):
    """Give the host no etcd account, and kernel parameters that are not those of this machine."""
    for name in PARAMETERS:
        host.set_stub(name, "0\n")
    mount_kernel_parameters(host)
    host.execute("/bin/sed", "-i", "/^etcd:/d", "/etc/passwd", "/etc/group")


def mount_kernel_parameters(host):
    """Put the stub files in place of the kernel parameters, or of earlier stub files."""
    for name in PARAMETERS:
        path = f"/proc/sys/{name.replace('.', '/')}"
        host.execute("/bin/umount", path)
        assert host.execute("/bin/mount", "--bind", f"/var/stub/{name}", path).returncode == 0
