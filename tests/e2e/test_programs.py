"""Commands of Kubernetes and etcd in the manual's sentences and tables: the real programs know their words."""

from __future__ import annotations

import shlex

from tests.e2e.rig import images, kubernetes
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.commands import run
from tests.support import manual

ETCD_SUITE = "sid"  # the others' etcdutl is older than the upgrade that the manual has it for


def test_they_know_what_is_to_be_typed(binaries: Binaries) -> None:
    places = {
        "kubeadm": binaries.kubeadm,
        "kubelet": binaries.kubelet,
        "kubectl": kubernetes.kubectl(kubernetes.NEWEST) / "kubectl",
        "etcdutl": images.etcd_programs(ETCD_SUITE) / "usr/bin/etcdutl",
    }
    for command in manual.inline_commands_for("known"):
        program, *words = shlex.split(command)
        said = run([places[program], *words, *([] if words[0].startswith("-") else ["--help"])]).stdout
        # kubectl's words go on with names
        known = " ".join([program, *words[: 1 if program == "kubectl" else None]])
        assert words[0].startswith("-") or f"\n  {known} " in said, f"{command}\n{said}"
