"""Inline Kubernetes and etcd commands in the manual, checked against the real binaries."""

from __future__ import annotations

import shlex
from itertools import takewhile

from tests.e2e.rig import images, kubernetes
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.support import manual

ETCD_SUITE = "sid"  # In the other suites, etcdutl is too old to have `check v2store`.


def test_real_binaries_recognize_the_documented_commands(binaries: Binaries) -> None:
    paths = {
        "kubeadm": binaries.kubeadm,
        "kubelet": binaries.kubelet,
        "kubectl": kubernetes.kubectl(kubernetes.NEWEST) / "kubectl",
        "etcdutl": images.etcd_programs(ETCD_SUITE) / "usr/bin/etcdutl",
    }
    for command in manual.inline_commands_for("known"):
        program, *words = shlex.split(command)
        output = run([paths[program], *words, *([] if words[0].startswith("-") else ["--help"])]).stdout
        # The tools reject an unknown option, even together with --help.
        # kubectl commands continue with resource names, which the usage line omits.
        subcommand = list(takewhile(lambda word: not word.startswith("-"), words))
        known = " ".join([program, *subcommand[: 1 if program == "kubectl" else None]])
        assert words[0].startswith("-") or f"\n  {known} " in output, f"{command}\n{output}"
