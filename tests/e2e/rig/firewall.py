"""Opening ports in the firewall of a hardened host."""

from __future__ import annotations

import threading
from collections.abc import Iterable

from tests.e2e.rig.hardening import FIREWALL_DIR
from tests.e2e.rig.host import Host

_LOCK = threading.Lock()


def open_ports(host: Host, ports: Iterable[int | str], sources: Iterable[str] | None = None) -> None:
    """Admit TCP connections from ``sources``, or from anywhere, until the host is reset.

    This does nothing on a host without the firewall.
    """
    filters = [""] if sources is None else [f"ip{'6' * (':' in source)} saddr {source} " for source in sources]
    rules = {f"{source_filter}tcp dport {port} accept\n" for port in ports for source_filter in filters}
    file = host.path(f"{FIREWALL_DIR}/opened.nft")
    with _LOCK:
        if file.exists() and (missing := rules - set(file.read_text().splitlines(keepends=True))):
            file.write_text(file.read_text() + "".join(sorted(missing)))
            host.exec(["nft", "--file", f"{FIREWALL_DIR}/rules.nft"])
