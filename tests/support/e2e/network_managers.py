"""Test hosts whose addresses come from a real network manager, on a network that exists only inside the host."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

from tests.e2e.rig.host import Host
from tests.support.e2e.package_layers import make_package_layer

PACKAGES = "netplan-generator,network-manager,ifupdown,dhcpcd-base"
DHCP_PREFIX = "192.0.2."
BUILDER_MAC_ADDRESS = "52:54:00:12:34:56"

# The host gets the interfaces ens3 and ens4. Their peers are on a bridge in another namespace, with a DHCP server.
LAN_SCRIPT = """\
ip netns add lan
lan() { nsenter --net=/run/netns/lan "$@"; }
lan ip link add switch up type bridge
lan ip address add 192.0.2.1/24 dev switch
for name in ens3 ens4; do
  ip link add $name type veth peer name to-$name netns lan
  lan ip link set to-$name master switch up
done
# The rig overwrites this file at every boot.
echo 'source /etc/network/interfaces.d/*' > /etc/network/interfaces
touch /run/udhcpd.leases
lan busybox udhcpd -a 1 /etc/testhost/udhcpd.conf
"""
LAN_FILES = {
    "/etc/testhost/lan": LAN_SCRIPT,
    "/etc/testhost/udhcpd.conf": (
        "interface switch\nstart 192.0.2.100\nend 192.0.2.199\nlease_file /run/udhcpd.leases\n"
        "option subnet 255.255.255.0\noption router 192.0.2.1\n"
    ),
    "/etc/systemd/system/testhost-prepare.service.d/lan.conf": (
        "[Unit]\nBefore=network-pre.target bundlegen-dhcp-fallback.service\nWants=network-pre.target\n"
        "[Service]\nExecStart=/bin/sh -e /etc/testhost/lan\n"
    ),
    "/etc/systemd/network/80-container-host0.network": "",
    "/etc/dhcpcd.conf": "noarp\nnodelay\nnohook resolv.conf\n",
}


def network_manager_layer() -> Path:
    """Return an overlay layer with Debian's netplan, NetworkManager and ifupdown. None of them is enabled."""
    return make_package_layer("network-managers", PACKAGES, ["network"])


def write_layer(target: Path, files: Mapping[str, str]) -> Path:
    """Write an overlay layer to ``target``, and return it. Only root can read the files that require that."""
    target.mkdir()
    for path, text in files.items():
        file = target / path[1:]
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(0o600 if file.suffix in (".yaml", ".nmconnection") else 0o644)
    return target


def list_addresses(host: Host) -> dict[str, list[str]]:
    """Return the IPv4 addresses of each interface that has any, with ``dhcp`` in place of a leased one."""
    links = json.loads(host.exec(["ip", "-json", "-4", "address", "show", "scope", "global"]).stdout)
    addresses = {link.get("ifname"): [info["local"] for info in link["addr_info"] if info] for link in links}
    return {
        name: ["dhcp" if address.startswith(DHCP_PREFIX) else address for address in listed]
        for name, listed in addresses.items()
        if listed
    }
