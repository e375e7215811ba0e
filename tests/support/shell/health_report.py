"""Running `bundlegen-health` in a sandbox and reading its report."""

from __future__ import annotations

import json
from typing import NamedTuple

from tests.support.shell.payload import HEALTH
from tests.support.shell.sandbox import Sandbox


class HealthReport(NamedTuple):
    """The result of one run.

    Attributes:
        problems: The verdict of each check that did not pass, by name.
        messages: The text and hints of each check, by name.
        metrics: The values in the metrics file, by name without the prefix.
    """

    exit_code: int
    problems: dict[str, str]
    messages: dict[str, str]
    metrics: dict[str, int]


def read_health_report(host: Sandbox, *arguments: str) -> HealthReport:
    """Run `bundlegen-health` and assert that it prints nothing on standard error."""
    result = host.execute(HEALTH, "--json", "--metrics", "/run/health.prom", *arguments)
    assert result.stderr == ""
    checks = json.loads(result.stdout)["checks"]
    messages = dict.fromkeys((check["name"] for check in checks), "")
    for check in checks:
        messages[check["name"]] += f"{check['text']}\n{check['hint']}\n"
    samples = [line for line in host.path("/run/health.prom").read_text().splitlines() if not line.startswith("#")]
    return HealthReport(
        result.returncode,
        {check["name"]: check["verdict"] for check in checks if check["verdict"] != "ok"},
        messages,
        {line.partition("{")[0].removeprefix("bundlegen_health_"): int(line.split()[-1]) for line in samples},
    )


def stop_etcd(host: Sandbox) -> None:
    """Kill the fake etcd, and keep kubelet from starting it again."""
    host.execute("/usr/local/sbin/systemctl", "stop", "kubelet")
    host.execute("/bin/bash", "-c", "kill -9 $(< /var/stub/etcd-pid)")
    host.wait_until(lambda: not host.is_listening(host.address, 2379))


def write_etcd_log(host: Sandbox, *lines: str) -> None:
    """Write the newest container log of etcd, in the CRI format."""
    text = "".join(f"2026-01-02T03:04:05.678901234Z stderr F {line}\n" for line in lines)
    host.write("/var/log/pods/kube-system_etcd-infra0_1/etcd/7.log", text)
