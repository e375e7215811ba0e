"""The cost of bundling the real kubelet, kubeadm, containerd and runc, compared with compressing and copying them."""

from __future__ import annotations

import shutil
import statistics
import subprocess
from pathlib import Path

from tests.bench import real_host
from tests.bench.timing import Cost, cost, peak_memory
from tests.e2e.rig import etcd_image
from tests.e2e.rig.binaries import Binaries
from tests.e2e.rig.images import pause_archive
from tests.e2e.rig.rootfs import rootfs
from tests.support.builds import BUNDLEGEN_ARGV, make_spec_data, write_spec

RUNS = 3
FEW_HOSTS, MANY_HOSTS = 3, 13
CONTAINERD_FILES = ("bin/containerd", "bin/containerd-shim-runc-v2", "bin/ctr")
COPY = 'for number in $(seq "$1"); do cp --reflink=never bundle "copy${number}"; sync "copy${number}"; done'
BUILD = (*BUNDLEGEN_ARGV, "build", "cluster.yaml")


def main(work: Path, runs: int = RUNS) -> None:
    """Print the time and memory of a build, and the cost of each further host."""
    programs = real_host.find_binaries("a build with binaries")
    if programs is None:
        return
    directory = work / "binaries"
    directory.mkdir()
    archive = directory / "containerd.tar.gz"
    subprocess.run(["tar", "-czf", archive, "-C", rootfs() / "usr", *CONTAINERD_FILES], check=True)
    files = {"kubelet": programs.kubelet, "kubeadm": programs.kubeadm, "runc": rootfs() / "usr/sbin/runc"}
    section = {name: str(path) for name, path in (files | {"containerd": archive}).items()}

    def prepare(hosts: int) -> Path:
        for name in ("out", "pki"):
            shutil.rmtree(directory / name, ignore_errors=True)
        write_spec(directory, make_spec_data(hosts, kubernetesVersion=programs.version, binaries=section))
        return directory

    few, many, copies = [], [], []
    further_hosts = MANY_HOSTS - FEW_HOSTS
    for _ in range(runs):
        few.append(cost(BUILD, prepare(FEW_HOSTS)))
        many.append(cost(BUILD, prepare(MANY_HOSTS)))
        bundle = (directory / "out/prod/create/infra0.run").rename(directory / "out/bundle")
        size = bundle.stat().st_size
        copies.append(cost(["sh", "-ec", COPY, "copy", str(further_hosts)], directory / "out"))
    small, large, manual = (Cost(*map(statistics.median, zip(*costs, strict=True))) for costs in (few, many, copies))
    print(f"{FEW_HOSTS} hosts with binaries, in bundles of {size >> 20} MiB: {small.wall:.1f} s, CPU {small.cpu:.1f} s")
    print(
        f"  each further host adds {(large.wall - small.wall) / further_hosts:.3f} s, CPU "
        f"{(large.cpu - small.cpu) / further_hosts:.3f} s; one manual copy takes "
        f"{manual.wall / further_hosts:.3f} s, CPU {manual.cpu / further_hosts:.3f} s"
    )
    print(f"  peak memory {peak_memory(BUILD, prepare(FEW_HOSTS)):.0f} MiB (goal 200)", flush=True)
    compare_thin_build(directory, programs, section, runs)
    shutil.rmtree(directory)


def compare_thin_build(directory: Path, programs: Binaries, section: dict[str, str], runs: int) -> None:
    """Print the cost of a thin change with an unchanged payload, relative to the same change without a payload."""
    images = [str(etcd_image.archive(programs.etcd_image)), str(directory / "pause.tar")]
    (directory / "pause.tar").symlink_to(pause_archive(programs.pause_image))
    variants = {"plain": ({}, ()), "thin": ({"binaries": section, "images": images}, ("--thin",))}
    costs: dict[str, list[float]] = {name: [] for name in variants}
    for number in range(runs + 1):
        for name, (fields, options) in variants.items():
            site = directory / name
            site.mkdir(exist_ok=True)
            edit = {"extraArgs": {"heartbeat-interval": str(100 + number)}}
            write_spec(site, make_spec_data(FEW_HOSTS, kubernetesVersion=programs.version, etcd=edit, **fields))
            if number > 0:
                costs[name].append(cost([*BUILD, *options], site).wall)
            else:
                print(f"  first {name} build: peak memory {peak_memory([*BUILD, *options], site):.0f} MiB (goal 200)")
    plain, thin = (statistics.median(costs[name]) for name in variants)
    size = (directory / "thin/out/prod/create/infra0.run").stat().st_size
    print(
        f"a thin change with an unchanged payload: {thin:.2f} s, {thin / plain:.1f} times the {plain:.2f} s without a "
        f"payload (goal 2); a thin bundle has {size >> 10} KiB (goal 512)",
        flush=True,
    )
