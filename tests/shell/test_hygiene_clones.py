"""The hygiene checks that a clone gets its own SSH host keys, machine ID and address."""

import json

import pytest

from tests.support.parametrization import mark_long_except_sample
from tests.support.shell.first_boot import UNIT_LINK
from tests.support.shell.image_hygiene import baked, baked_once, run_hygiene
from tests.support.shell.payload import GOLDEN_STATE_DIR, BasePayload

__all__ = ["baked", "baked_once"]

SSH = {"/usr/sbin/sshd": "", "/usr/bin/ssh-keygen": ""}
SSH_UNIT = "/etc/systemd/system/bundlegen-ssh-host-keys.service"
SSH_CONFIG = "/etc/ssh/sshd_config"
SYSTEMD = {"/usr/lib/systemd/systemd": ""}
NETPLAN = {"/usr/sbin/netplan": ""}
NETWORK_MANAGER = {"/usr/sbin/NetworkManager": ""}
SERVER_SETTINGS = "/usr/lib/NetworkManager/conf.d/00-server.conf"
PROFILE = "/etc/NetworkManager/system-connections/dhcp.nmconnection"
CLOUD_INIT = {"/usr/bin/cloud-init": ""}
NETPLAN_FILE = "/etc/netplan/50-cloud-init.yaml"
DHCP = "network: {ethernets: {zz-any: {match: {name: 'e*'}, dhcp4: true}}}\n"
MAC_ADDRESS = "52:54:00:12:34:ab"

# The files to write (None deletes one), and the checks that are not ok then.
CASES = [
    (SSH | SYSTEMD | NETPLAN | {SSH_UNIT: None}, dict.fromkeys(("ssh-host-keys", "machine-id", "network"), "failed")),
    (SSH | SYSTEMD | NETPLAN | {"/etc/machine-id": "", NETPLAN_FILE: f"# It was {MAC_ADDRESS}.\n{DHCP}"}, {}),
    (SSH | CLOUD_INIT | NETPLAN | {UNIT_LINK: None}, {"ssh-host-keys": "failed", "network": "warning"}),
    ({"/usr/sbin/sshd": ""}, {"ssh-host-keys": "failed"}),
    (SSH | {SSH_UNIT: None, "/usr/libexec/openssh/sshd-keygen": ""}, {}),
    (SSH | {SSH_CONFIG: "HostKey /etc/ssh/ssh_host_site_key\n"}, {"ssh-host-keys": "failed"}),
    (SSH | {SSH_CONFIG: "HostKey /etc/ssh/ssh_host_site_key\nhostkey=/etc/ssh/ssh_host_rsa_key\n"}, {}),
    (SSH | {SSH_CONFIG: "#HostKey /etc/ssh/ssh_host_site_key\nHostKeyAlgorithms ssh-ed25519\n"}, {}),
    ({"/usr/sbin/ifup": "", "/etc/network/interfaces": "auto lo\niface lo inet loopback\n"}, {"network": "failed"}),
    ({"/usr/sbin/ifup": "", "/etc/network/interfaces": "iface ens192 inet dhcp\n"}, {}),
    (NETPLAN | NETWORK_MANAGER, {}),
    (NETPLAN | NETWORK_MANAGER | {SERVER_SETTINGS: "[main]\nno-auto-default=*\n"}, {"network": "failed"}),
    (NETWORK_MANAGER | {SERVER_SETTINGS: "[main]\nno-auto-default = *\n"}, {"network": "failed"}),
    (NETWORK_MANAGER | {SERVER_SETTINGS: "[main]\nno-auto-default=*\n", PROFILE: "[connection]\nid=dhcp\n"}, {}),
    (NETWORK_MANAGER | {SERVER_SETTINGS: "[main]\n#no-auto-default=*\nno-auto-default=\n"}, {}),
    (NETPLAN | {NETPLAN_FILE: DHCP.replace("zz-any", "any")}, {"network": "warning"}),
    ({"/etc/systemd/network/a.network": f"[Match]\nMACAddress={MAC_ADDRESS}\n[Network]\n"}, {"network": "warning"}),
]


def list_problems(result):
    checks = json.loads(result.stdout)["checks"]
    return {
        check["name"]: check["verdict"] for check in checks if check["verdict"] != "ok" and check["name"] != "signature"
    }


@pytest.mark.parametrize("index", mark_long_except_sample(range(len(CASES)), 3))
def test_image_fails_if_a_clone_would_lack_an_identity(baked, tmp_path, index):
    files, expected = CASES[index]
    for path, text in files.items():
        file = baked / path[1:]
        file.parent.mkdir(parents=True, exist_ok=True)
        file.unlink(missing_ok=True)
        if text is not None:
            file.write_text(text)
    result = run_hygiene(baked, tmp_path / "work", "hygiene", "--json")
    assert (list_problems(result), result.returncode) == (expected, 11 if "failed" in expected.values() else 0)


@pytest.mark.long("test_image_fails_if_a_clone_would_lack_an_identity covers a mounted image")
@pytest.mark.parametrize(
    ("setting", "has_cloud_init", "verdict"),
    [
        (f"match: {{macaddress: {MAC_ADDRESS.upper()}}}", False, "failed"),
        (f"match: {{macaddress: {MAC_ADDRESS}}}", True, "warning"),
        ("addresses: [10.0.0.6/24]", False, "failed"),
        ("addresses: [10.0.0.60/24], match: {macaddress: '52:54:00:00:00:01'}", False, None),
    ],
)
def test_builder_fails_if_its_own_address_is_configured_for_good(host, setting, has_cloud_init, verdict):
    assert host.run(host.unpack(BasePayload()), "bake").returncode == 0
    host.write("/sys/class/net/eth0/address", f"{MAC_ADDRESS}\n")
    host.write(NETPLAN_FILE, f"network: {{ethernets: {{eth0: {{{setting}}}}}}}\n")
    if has_cloud_init:
        host.write("/usr/local/sbin/cloud-init")
    result = host.run(f"{GOLDEN_STATE_DIR}/bundle", "hygiene", "--json")
    assert list_problems(result).get("network") == verdict
