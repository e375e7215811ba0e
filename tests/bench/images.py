"""The cost of bundling a container image, compared with compressing and copying it, and with makeself."""

from __future__ import annotations

import os
import shutil
import statistics
import subprocess
from pathlib import Path

from tests.bench.timing import peak_memory, run, spread, timed
from tests.support import image_archives
from tests.support.builds import BUNDLEGEN_ARGV, make_spec_data, write_spec

IMAGE = "etcd.tar"
IMAGE_SIZE = 70 << 20
RUNS = 3
MAKESELF = ("makeself", "--quiet", "--sha256", "--nomd5", "--nocrc", "--nox11", "--tar-quietly")


def main(work: Path) -> None:
    """Print the results for three and seven hosts with a 70 MiB image."""
    program_image(work)
    image = work / IMAGE
    few, many = prepare(work / "3", image, 3), prepare(work / "7", image, 7)
    ours, once, more, more_copies = [], [], [], []
    for _ in range(RUNS):
        ours.append(timed(lambda: fresh_build(few)))
        once.append(timed(lambda: compress_and_copy(image, work / "once", 3)))
        more.append(timed(lambda: fresh_build(many)))
        more_copies.append(timed(lambda: write_copies(work / "once", 4)))
    by_host = extract_bundles(few, work / "makeself", 3)
    theirs = timed(lambda: run_makeself(by_host, 3))
    our_median, baseline = statistics.median(ours), statistics.median(once)
    print(f"3 hosts with an image of {IMAGE_SIZE >> 20} MiB:")
    print(f"  bundlegen {our_median:.2f} s ({spread(ours)})")
    print(
        f"  gzip once and three copies {baseline:.2f} s ({spread(once)}), ratio {our_median / baseline:.2f} (goal 1.50)"
    )
    print(f"  three makeself runs {theirs:.2f} s, {theirs / our_median:.1f} times as long (goal 2.5)")
    extra_time, copying = statistics.median(more) - our_median, statistics.median(more_copies)
    print(f"  four more hosts add {extra_time:.2f} s; four more manual copies take {copying:.2f} s")
    shutil.rmtree(few / "out")
    print(
        f"  peak memory {peak_memory([*BUNDLEGEN_ARGV, 'build', 'cluster.yaml'], few):.0f} MiB (goal 200)", flush=True
    )


def program_image(directory: Path) -> None:
    """Write a 70 MiB image archive made of this machine's libraries, so that it compresses like real binaries."""
    content = bytearray()
    for file in sorted(Path("/usr/lib").rglob("*.so*")):
        if len(content) < IMAGE_SIZE and file.is_file() and not file.is_symlink():
            content += file.read_bytes()
    layer = image_archives.make_tar({"usr/bin/program": bytes(content[:IMAGE_SIZE])})
    image_archives.write_image_archive(directory / IMAGE, image_archives.make_docker_archive_files(content=layer))


def prepare(directory: Path, image: Path, hosts: int) -> Path:
    """Create a directory with a specification of ``hosts`` hosts that includes the image."""
    directory.mkdir()
    write_spec(directory, make_spec_data(hosts, images=[str(image)]))
    return directory


def fresh_build(directory: Path) -> None:
    """Build from scratch, including keys and certificates."""
    for name in ("out", "pki"):
        shutil.rmtree(directory / name, ignore_errors=True)
    run([*BUNDLEGEN_ARGV, "build", "cluster.yaml"], directory)


def compress_and_copy(image: Path, directory: Path, count: int) -> None:
    """Compress the image once and copy it, which is the minimum work for any bundler."""
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    with (directory / "image.gz").open("wb") as target:
        subprocess.run(["gzip", "-c", str(image)], stdout=target, check=True)
    write_copies(directory, count)


def write_copies(directory: Path, count: int) -> None:
    """Copy the compressed image ``count`` times, syncing each copy to disk as a build does."""
    for number in range(count):
        copy = directory / f"copy{number}"
        shutil.copyfile(directory / "image.gz", copy)
        with copy.open("rb") as stream:
            os.fsync(stream.fileno())


def extract_bundles(built: Path, directory: Path, hosts: int) -> Path:
    """Extract each host's bundle, including its images, to a separate directory."""
    for number in range(hosts):
        extracted = directory / f"infra{number}"
        directory.mkdir(exist_ok=True)
        run([*BUNDLEGEN_ARGV, "extract", f"out/prod/create/infra{number}.run", str(extracted)], built)
    return directory


def run_makeself(directory: Path, hosts: int) -> None:
    """Pack each host's directory with makeself."""
    for number in range(hosts):
        run([*MAKESELF, f"infra{number}", f"infra{number}.run", "bundle", "./install.sh"], directory)
