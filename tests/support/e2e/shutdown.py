"""Clean shutdowns of test hosts."""

from __future__ import annotations

from tests.e2e.rig.host import Host
from tests.support.e2e.running_cluster import wait_until

# The hosts have no network manager. This unit has the ordering of Debian's networking.service.
# It also kills the pause processes. Unlike the real ones they ignore SIGTERM, so systemd would wait 90 seconds.
NETWORK_UNIT = """\
[Unit]
DefaultDependencies=no
Wants=network.target
After=local-fs.target network-pre.target
Before=network.target shutdown.target network-online.target
Conflicts=shutdown.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/true
ExecStop=ip link set host0 down
ExecStopPost=-pkill --signal KILL --exact pause
[Install]
WantedBy=multi-user.target
"""


def stop_network_at_shutdown(host: Host) -> None:
    """Make the host take its network down during every shutdown, as a real machine does."""
    host.write("/etc/systemd/system/networking.service", NETWORK_UNIT)
    host.exec(["systemctl", "enable", "--now", "networking.service"])


def shut_down(host: Host) -> None:
    """Shut the host down cleanly, and wait until it is off."""
    host.exec(["systemctl", "start", "--no-block", "poweroff.target"], check=False)
    wait_until(host.has_shut_down, timeout=180)
    host.power_off()
