"""Simulation of the first boot from a golden image."""

import shutil
from dataclasses import replace

from bundlegen.bundle import pieces as packing
from bundlegen.bundle.entry import make_entry
from bundlegen.bundle.stub import format_bundle_label
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, BasePayload

UNIT_LINK = "/etc/systemd/system/multi-user.target.wants/bundlegen-firstboot.service"


FIRSTBOOT_CONF_PATH = "/etc/bundlegen/firstboot.conf"


FIRSTBOOT_DIR = "/var/lib/bundlegen-firstboot"


MEMBERS = {"infra0": "10.0.0.6", "infra1": "10.0.0.7"}


# Kills the kubelet and etcd stubs, which it recognizes by their command lines.
KILL_MEMBER_SCRIPT = """
for process in /proc/[0-9]*; do
  mapfile -d '' -t words < "$process/cmdline" || continue
  [[ ${words[0]-} != etcd && ${words[1]-} != */kubelet ]] || kill -9 "${process#/proc/}"
done 2> /dev/null
"""


class BakedHost:
    """A sandbox host that was started from a golden image."""

    def __init__(self, host, stub, baked=None):
        self.host = host
        self.stub = stub
        host.write(
            "/etc/systemd/system/kubelet.service", "[Service]\nExecStart=/x\n[Install]\nWantedBy=multi-user.target\n"
        )
        baked = baked or BasePayload()
        host.ensure_installed(baked, "bake")
        shutil.rmtree(host.path("/run/bundlegen-unpack.1.x"))
        host.set_stub("enabled", "enabled\n")
        host.set_stub("active", "inactive\n")
        # The first-boot unit is activating while its command runs.
        host.set_stub("first-boot", "activating\n")
        self.copy = f"{baked.conf['STATE_DIR']}/bundle"
        self.write_settings(WAIT="0")

    def write_settings(self, **values):
        self.host.write(FIRSTBOOT_CONF_PATH, "".join(f"{key}='{value}'\n" for key, value in values.items()))

    def write_bundle(self, name, payload, folder=FIRSTBOOT_DIR):
        """Pack a payload into a self-extracting bundle on the host, and return its path."""
        files = payload.write(self.host.folder / "pack")
        modes = dict(line.split(" ")[::3][::-1] for line in (files / "MANIFEST").read_text().splitlines())
        entries = []
        for path, mode in modes.items():
            file = files / (f"files{path}" if path.startswith("/") else path)
            if f"sealed{path}" in modes:
                entries.append(replace(make_entry(path, payload.files[path][1], int(mode, 8), ""), content=None))
            else:
                entries.append(make_entry(path, file.read_bytes(), int(mode, 8), ""))
        files = sorted(entries, key=lambda entry: entry.destination)
        pieces = [packing.build_configuration_piece(files)]
        header = self.stub.render_header(format_bundle_label("test", "create", payload.host), pieces)
        file = self.host.path(f"{folder}/{name}")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(header + (pieces[0].content or b""))
        file.chmod(0o600)
        return file

    def boot(self):
        """Run the command of the first-boot unit."""
        return self.host.run(self.copy, "firstboot")

    def start_kubelet(self):
        script = "PATH=/usr/local/sbin:/usr/bin; systemctl daemon-reload; systemctl restart kubelet.service"
        self.host.execute("/bin/bash", "-c", script)

    def tree(self):
        return self.host.tree(times=True, receipts=True)

    @property
    def enabled(self):
        return self.host.path(UNIT_LINK).is_symlink()

    def is_member(self):
        result = self.host.execute(
            "/bin/bash", "-p", f"{CLUSTER_STATE_DIR}/bundle/install.sh", "health", "--wait", "60"
        )
        return result.returncode == 0


def assert_firstboot_refused(image, code):
    """Assert that the first boot exits with ``code`` and changes nothing."""
    before = image.tree()
    result = image.boot()
    assert result.returncode == code, result.stdout + result.stderr
    assert image.tree() == before
    assert image.enabled
    assert not image.host.path(PKI).exists()
    assert not image.host.path("/run/bundlegen").exists()
