"""The hosts' isolated network: one bridge in the session's network namespace."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable

from tests.e2e.rig.commands import run
from tests.e2e.rig.keeper import Keeper

BRIDGE = "hosts"


def make(keeper: Keeper) -> None:
    """Create the bridge and bring it up, without an address."""
    for argv in (
        ("link", "set", "lo", "up"),
        ("link", "add", BRIDGE, "type", "bridge"),
        ("link", "set", BRIDGE, "up"),
    ):
        run([*keeper.enter(), "ip", *argv])


def give_gateways(keeper: Keeper, addresses: Iterable[str]) -> None:
    """Give the bridge the gateway address of each host's subnet, so that tests can reach the hosts."""
    for gateway in sorted({_gateway(address) for address in addresses}):
        nodad = ["nodad"] if ":" in gateway else []
        run([*keeper.enter(), "ip", "address", "replace", gateway, "dev", BRIDGE, *nodad])


def script(addresses: Iterable[str]) -> str:
    """Return the shell commands that configure a host's interface at boot.

    kubelet requires a default route, even one that leads nowhere. Duplicate address detection is disabled because it
    would make an IPv6 address unusable for the first second.
    """
    lines = ["ip link set lo up", "ip link set host0 up"]
    for address in addresses:
        router = ipaddress.ip_interface(_gateway(address)).ip
        family = f"-{router.version}"
        nodad = " nodad" if router.version == 6 else ""
        lines.append(f"ip {family} address replace {address} dev host0{nodad}")
        lines.append(f"ip {family} route replace default via {router}")
    return "\n".join(lines) + "\n"


def get_client_address(host_address: str) -> str:
    """Return the address from which the tests' clients connect to a host."""
    return _gateway(f"{host_address}/{64 if ':' in host_address else 24}").partition("/")[0]


def _gateway(address: str) -> str:
    network = ipaddress.ip_interface(address).network
    return f"{network.network_address + 1}/{network.prefixlen}"
