"""Stub for the etcdutl and etcdctl binaries of an etcd image. Arguments: the binary's name, then its arguments.

A restore writes the snapshot, the member list and a WAL header with the IDs that etcd would compute. The file
`bump` records by how much the revision was to be raised.

Control files in /var/stub:
    etcdutl-version, etcdctl-version: The binary's version, or `none` if the image lacks it.
    restore-fails: The error message with which a restore fails.
    etcdctl-snapshot: The file that `snapshot save` writes. Without it, the command fails.
"""

import hashlib
import pathlib
import sys

import versions  # type: ignore[import-not-found]  # A sibling module in the sandbox.
import wal  # type: ignore[import-not-found]  # A sibling module in the sandbox.

STUB = pathlib.Path("/var/stub")
program, *arguments = sys.argv[1:]


def read_setting(name, default=""):
    return (STUB / name).read_text().strip() if (STUB / name).exists() else default


version = read_setting(f"{program}-version", "3.5.15" if program == "etcdutl" else "3.4.3")
with (STUB / "restorer-calls").open("a") as calls:
    calls.write(" ".join((program, *arguments)) + "\n")
if version == "none":
    sys.exit(f'exec: "{program}": executable file not found in $PATH')
if arguments == ["version"]:
    print(f"{program} version: {version}\nAPI version: 3.5")
    sys.exit()
if arguments[0].startswith("--cacert="):
    words = [word for word in arguments if not word.startswith("--")]
    if versions.is_active() and words[0] in ("downgrade", "endpoint"):
        sys.exit(versions.run_etcdctl(words, versions.read_server_version("10.0.0.6")))
    if arguments[-3:-1] == ["snapshot", "save"]:
        if not (STUB / "etcdctl-snapshot").exists():
            sys.exit("Error: etcdserver: permission denied")
        pathlib.Path(arguments[-1]).write_bytes((STUB / "etcdctl-snapshot").read_bytes())
    sys.exit(3 if "unknown" in arguments else 0)
if program == "etcdctl" and version > "3.6":
    sys.exit("Error: unknown flag: --data-dir")
if text := read_setting("restore-fails"):
    sys.exit(f"2026-01-01T00:00:00Z\tinfo\trestoring snapshot\t{{}}\n{text}")
flags = dict(zip(arguments[3::2], arguments[4::2], strict=False))
data_dir = pathlib.Path(flags["--data-dir"])
snapshot = pathlib.Path(arguments[2]).read_bytes()
if hashlib.sha256(snapshot[:-32]).digest() != snapshot[-32:]:
    sys.exit("Error: expected sha256 [...], got [...]")
members, cluster = wal.compute_ids(flags["--initial-cluster"], flags["--initial-cluster-token"])
for name in ("snap", "wal"):
    (data_dir / "member" / name).mkdir(parents=True)
wal.write_header(data_dir / "member/wal", members[flags["--name"]], cluster)
(data_dir / "member/snap/db").write_bytes(snapshot[:-32])
(data_dir / "member/members").write_text(flags["--initial-cluster"])
(data_dir / "member/cluster").write_text(f"{cluster:x}")
(data_dir / "member/bump").write_text(flags.get("--bump-revision", "0"))
