"""The commands of docs/host-keys.md, run in order on a workstation directory and a sandboxed host."""

import json
import shlex
import shutil

import pytest
import yaml

from tests.support.builds import make_spec_data, run_cli_in_process, write_spec
from tests.support.manual import HOST_KEY_PAGE, read_code_blocks

USB_DIR = "/media/stick"


@pytest.mark.long("integration/test_host_keys.py and test_host_keys.py cover each side")
def test_commands_of_the_page_succeed(host, tmp_path):
    host.path("/var/run").symlink_to("/run")
    drive, workstation = host.path(USB_DIR), tmp_path / "workstation"
    drive.mkdir(parents=True, exist_ok=True)
    workstation.mkdir()
    host_output = ""
    for kind, text in read_code_blocks(HOST_KEY_PAGE):
        if kind == "yaml":
            sandbox_fields = {"kubelet": {"binary": "/usr/local/sbin/kubelet"}, "manifest": "rendered"}
            write_spec(workstation, make_spec_data(1, name="prod-etcd", **sandbox_fields, **yaml.safe_load(text)))
        elif kind == "sh":
            result = run_cli_in_process(workstation, *shlex.split(text)[1:])
            assert result.returncode == 0, f"{text}\n{result.stdout}{result.stderr}"
            for bundle in sorted(workstation.glob("out/*/*/*.run"), key=lambda path: path.stat().st_mtime_ns):
                shutil.copy(bundle, drive)
        elif kind == "sh host":
            env = {"PATH": "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"}
            result = host.execute("/bin/bash", "-euc", f"cd {USB_DIR}\n{text}", env=env)
            assert result.returncode == 0, f"{text}\n{result.stdout}{result.stderr}"
            host_output += result.stdout + result.stderr
            for destination in (workstation, workstation / "out/prod-etcd/enroll"):
                shutil.copy(drive / "infra0.enroll.json", destination)
            if (receipts := host.path("/var/lib/bundlegen/prod-etcd/receipts")).exists():
                shutil.copytree(receipts, workstation / "receipts", dirs_exist_ok=True)

    first, renewed = (
        json.loads((workstation / "out/prod-etcd" / change / "change.json").read_text())["hosts"][0]["keyFingerprint"]
        for change in ("create", "2-renew")
    )
    assert f"Key fingerprint: {first}" in host_output
    assert f"Next key fingerprint: {renewed}" in host_output
