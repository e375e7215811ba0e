"""The rules that docs/cis-stig-assessment.md marks as passed, each as a check of a running host.

The checks read the command lines of the running processes and the files that those name, as kube-bench and InSpec do.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable
from functools import cached_property
from typing import TYPE_CHECKING, Any

import yaml
from cryptography import x509

from tests.support.builds import ROOT

if TYPE_CHECKING:
    from tests.e2e.rig.host import Host

PKI, MANIFESTS = "/etc/kubernetes/pki", "/etc/kubernetes/manifests"
ROOT_OWNER, ETCD_OWNER = "root:root", "etcd:etcd"
STRONG_CIPHER_SUITE = re.compile(
    r"TLS_ECDHE_(ECDSA|RSA)_WITH_(AES_128_GCM_SHA256|AES_256_GCM_SHA384|CHACHA20_POLY1305)"
)


def read_documented_results() -> dict[str, str]:
    """Return the result of each row in the rule tables of docs/cis-stig-assessment.md, by the row's first cell."""
    text = (ROOT / "docs" / "cis-stig-assessment.md").read_text("utf-8")
    rows = re.findall(r"^\| ((?:V-)?\d[^|]*) \| [^|]+ \| ([^|]+) \| [^|]+ \|$", text, re.MULTILINE)
    assert len(rows) == len(dict(rows)), "a rule is listed twice"
    return dict(rows)


class Scan:
    """The state of one host. Each fact is read on first use."""

    def __init__(self, host: Host) -> None:
        self.host = host

    def _read_flags(self, process: str) -> dict[str, str]:
        (pid,) = self.host.exec(["pgrep", "--exact", process]).stdout.split()
        arguments = self.host.exec(["cat", f"/proc/{pid}/cmdline"]).stdout.split("\0")
        return dict(argument[2:].partition("=")[::2] for argument in arguments if argument.startswith("--"))

    @cached_property
    def etcd(self) -> dict[str, str]:
        return self._read_flags("etcd")

    @cached_property
    def kubelet(self) -> dict[str, str]:
        return self._read_flags("kubelet")

    @cached_property
    def config(self) -> dict[str, Any]:
        """The kubelet configuration. No flag may override it."""
        assert set(self.kubelet) <= {"config", "container-runtime", "container-runtime-endpoint"}
        config: dict[str, Any] = yaml.safe_load(self.host.read(self.kubelet["config"]))
        return config

    @cached_property
    def unit_files(self) -> list[str]:
        argv = ["systemctl", "show", "--value", "--property=FragmentPath,DropInPaths", "kubelet.service"]
        return self.host.exec(argv).stdout.split()

    @cached_property
    def listening_ports(self) -> set[int]:
        lines = self.host.exec(["ss", "--no-header", "--listening", "--tcp", "--numeric"]).stdout.splitlines()
        return {int(line.split()[3].rpartition(":")[2]) for line in lines}

    @property
    def client_ca(self) -> str:
        return str(self.config["authentication"].get("x509", {}).get("clientCAFile", ""))

    def find(self, *arguments: str) -> list[str]:
        return self.host.exec(["find", *arguments]).stdout.split()

    def _stat(self, field: str, paths: tuple[str, ...]) -> list[str]:
        """Return one field for each path, or nothing if a path is missing."""
        result = self.host.exec(["stat", "--format", field, *paths], check=False)
        return result.stdout.split() if result.returncode == 0 else []

    def has_owner(self, owner: str, *paths: str) -> bool:
        return set(self._stat("%U:%G", paths)) == {owner}

    def has_mode_within(self, limit: int, *paths: str) -> bool:
        modes = self._stat("%a", paths)
        return bool(modes) and all(int(mode, 8) & ~limit == 0 for mode in modes)

    def has_files(self, *paths: str | None) -> bool:
        return all(path and self.host.path(path).is_file() for path in paths)

    def enables_gate(self, gate: str) -> bool:
        return self.config.get("featureGates", {}).get(gate) or f"{gate}=true" in self.etcd.get("feature-gates", "")


def _trusts_only_its_own_ca(scan: Scan) -> bool:
    certificates = x509.load_pem_x509_certificates(scan.host.read(scan.etcd["trusted-ca-file"]).encode())
    return [certificate.subject.rfc4514_string() for certificate in certificates] == ["CN=etcd-ca"]


def _has_idle_timeout(scan: Scan) -> bool:
    minutes = re.fullmatch(r"(\d+)m", scan.config.get("streamingConnectionIdleTimeout", ""))
    return minutes is not None and int(minutes[1]) >= 5


def _has_strong_cipher_suites(scan: Scan) -> bool:
    return all(map(STRONG_CIPHER_SUITE.fullmatch, scan.config.get("tlsCipherSuites") or ["the defaults"]))


# Each key lists the rules that one check decides.
_CHECKS: dict[str, Callable[[Scan], object]] = {
    "1.1.7": lambda scan: scan.has_mode_within(0o600, f"{MANIFESTS}/etcd.yaml"),
    "1.1.8 V-242405 V-242444": lambda scan: scan.has_owner(ROOT_OWNER, *scan.find(MANIFESTS, "-type", "f")),
    "V-242408": lambda scan: scan.has_mode_within(0o644, *scan.find(MANIFESTS, "-type", "f")),
    "1.1.11": lambda scan: scan.has_mode_within(0o700, scan.etcd["data-dir"]),
    "1.1.12": lambda scan: scan.has_owner(ETCD_OWNER, scan.etcd["data-dir"]),
    "V-242445": lambda scan: scan.has_owner(ETCD_OWNER, *scan.find(scan.etcd["data-dir"], "-maxdepth", "1")),
    "V-242459": lambda scan: scan.has_mode_within(0o644, *scan.find(scan.etcd["data-dir"], "-type", "f")),
    "1.1.19 V-242451": lambda scan: scan.has_owner(ROOT_OWNER, *scan.find(PKI)),
    "1.1.20 V-242466": lambda scan: scan.has_mode_within(0o644, *scan.find(PKI, "-name", "*.crt")),
    "1.1.21 V-242467": lambda scan: scan.has_mode_within(0o600, *scan.find(PKI, "-name", "*.key")),
    "2.1 V-242427 V-242428": lambda scan: scan.has_files(scan.etcd.get("cert-file"), scan.etcd.get("key-file")),
    "2.2 V-242423": lambda scan: scan.etcd.get("client-cert-auth") == "true",
    "2.3": lambda scan: scan.etcd.get("auto-tls", "false") == "false",
    "V-242379": lambda scan: scan.etcd.get("auto-tls") == "false",
    "2.4 V-242432 V-242433": lambda scan: scan.has_files(*map(scan.etcd.get, ("peer-cert-file", "peer-key-file"))),
    "2.5 V-242426": lambda scan: scan.etcd.get("peer-client-cert-auth") == "true",
    "2.6": lambda scan: scan.etcd.get("peer-auto-tls", "false") == "false",
    "V-242380": lambda scan: scan.etcd.get("peer-auto-tls") == "false",
    "2.7": _trusts_only_its_own_ca,
    "4.1.1": lambda scan: scan.has_mode_within(0o600, *scan.unit_files),
    "V-242455": lambda scan: scan.has_mode_within(0o644, *scan.unit_files),
    "4.1.2 V-242454": lambda scan: scan.has_owner(ROOT_OWNER, *scan.unit_files),
    "4.1.7 V-242449": lambda scan: scan.has_mode_within(0o644, scan.client_ca),
    "4.1.8 V-242450": lambda scan: scan.has_owner(ROOT_OWNER, scan.client_ca),
    "4.1.9": lambda scan: scan.has_mode_within(0o600, scan.kubelet["config"]),
    "V-242407 V-242456": lambda scan: scan.has_mode_within(0o644, scan.kubelet["config"]),
    "4.1.10 V-242406 V-242457": lambda scan: scan.has_owner(ROOT_OWNER, scan.kubelet["config"]),
    "4.2.1 V-242391": lambda scan: scan.config["authentication"]["anonymous"]["enabled"] is False,
    "4.2.3 V-242420": lambda scan: scan.has_files(scan.client_ca),
    "4.2.4 V-242387": lambda scan: scan.config.get("readOnlyPort", 0) == 0 and 10255 not in scan.listening_ports,
    "4.2.5": lambda scan: scan.config.get("streamingConnectionIdleTimeout") not in ("0", "0s"),
    "V-245541": _has_idle_timeout,
    "4.2.6": lambda scan: scan.config.get("makeIPTablesUtilChains", True),
    "4.2.7 V-242404": lambda scan: "hostname-override" not in scan.kubelet,
    "4.2.8": lambda scan: scan.config.get("eventRecordQPS", 0) >= 0,
    "4.2.9 V-242424 V-242425": lambda scan: scan.has_files(*map(scan.config.get, ("tlsCertFile", "tlsPrivateKeyFile"))),
    "4.2.10": lambda scan: scan.config.get("rotateCertificates", True),
    "4.2.11": lambda scan: scan.config.get("featureGates", {}).get("RotateKubeletServerCertificate", True),
    "4.2.12": _has_strong_cipher_suites,
    "4.2.13": lambda scan: scan.config.get("podPidsLimit", -1) > 0,
    "4.2.14": lambda scan: scan.config.get("seccompDefault"),
    "V-242398": lambda scan: not scan.enables_gate("DynamicAuditing"),
    "V-242400": lambda scan: not scan.enables_gate("AllAlpha"),
    "V-242434": lambda scan: scan.config.get("protectKernelDefaults"),
}
EVALUATED_RULES = {rule for rules in _CHECKS for rule in rules.split()}


def find_failed_rules(host: Host) -> set[str]:
    """Evaluate every rule on a host, and return those that it fails."""
    scan = Scan(host)
    return {rule for rules, check in _CHECKS.items() if not check(scan) for rule in rules.split()}


def assert_kube_bench_agrees_with_the_manual(host: Host) -> None:
    """Run the manual's scan if BUNDLEGEN_E2E_KUBE_BENCH is set. Debian does not package kube-bench."""
    if not (release_dir := os.environ.get("BUNDLEGEN_E2E_KUBE_BENCH")):
        return
    shutil.copytree(release_dir, host.path("/root/scan"))
    host.put(ROOT / "examples/kube-bench.yml", "/root/scan/")
    (command,) = re.findall(r"^\./kube-bench [^`]+", (ROOT / "docs/cis-stig-assessment.md").read_text("utf-8"), re.M)
    output = host.exec(["sh", "-c", command], cwd="/root/scan").stdout
    reported = {rule: state for state, rule in re.findall(r"^\[(PASS|FAIL|WARN)\] (\S+)", output, re.MULTILINE)}
    assert reported == {rule: "PASS" for rule in EVALUATED_RULES if not rule.startswith("V-")} | {"4.2.2": "FAIL"}
