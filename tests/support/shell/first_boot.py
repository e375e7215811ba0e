"""A machine that was started from an image, and its first boot."""

import shutil

from bundlegen.bundle import pieces as packing
from bundlegen.bundle.entry import make_entry
from bundlegen.bundle.stub import format_bundle_label
from tests.support.shell.payload import CLUSTER_STATE_DIR, PKI, BasePayload

UNIT_LINK = "/etc/systemd/system/multi-user.target.wants/bundlegen-firstboot.service"


FIRSTBOOT_CONF_PATH = "/etc/bundlegen/firstboot.conf"


FIRSTBOOT_DIR = "/var/lib/bundlegen-firstboot"


MEMBERS = {"infra0": "10.0.0.6", "infra1": "10.0.0.7"}


# The stand-ins by their command lines; process 1 of the sandbox is neither.
END_MEMBER = """
for process in /proc/[0-9]*; do
  mapfile -d '' -t words < "$process/cmdline" || continue
  [[ ${words[0]-} != etcd && ${words[1]-} != */kubelet ]] || kill -9 "${process#/proc/}"
done 2> /dev/null
"""


class BakedHost:
    """A machine that was started from an image."""

    def __init__(self, host, stub, baked=None):
        self.host = host
        self.stub = stub
        host.write(
            "/etc/systemd/system/kubelet.service", "[Service]\nExecStart=/x\n[Install]\nWantedBy=multi-user.target\n"
        )
        baked = baked or BasePayload()
        done = host.run(host.unpack(baked), "bake")
        assert done.returncode == 0, done.stderr
        shutil.rmtree(host.path("/run/bundlegen-unpack.1.x"))
        host.set_stub("enabled", "enabled\n")
        host.set_stub("active", "inactive\n")
        # the unit is running us
        host.set_stub("first-boot", "activating\n")
        self.copy = f"{baked.conf['STATE_DIR']}/bundle"
        self.write_settings(WAIT="0")
        host.path(FIRSTBOOT_DIR).mkdir(mode=0o700)

    def write_settings(self, **values):
        self.host.write(FIRSTBOOT_CONF_PATH, "".join(f"{key}='{value}'\n" for key, value in values.items()))

    def write_bundle(self, name, made, folder=FIRSTBOOT_DIR):
        """A payload as a bundle in its one file."""
        files = made.write(self.host.folder / "pack")
        modes = dict(line.split(" ")[::3][::-1] for line in (files / "MANIFEST").read_text().splitlines())
        entries = []
        for path, mode in modes.items():
            place = files / (f"files{path}" if path.startswith("/") else path)
            entries.append(make_entry(path, place.read_bytes(), int(mode, 8), ""))
        files = sorted(entries, key=lambda each: each.destination)
        pieces = [packing.build_configuration_piece(files)]
        header = self.stub.render_header(format_bundle_label("test", "create", made.host), pieces)
        place = self.host.path(f"{folder}/{name}")
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_bytes(header + (pieces[0].content or b""))
        place.chmod(0o600)
        return place

    def boot(self):
        """What the unit runs."""
        return self.host.run(self.copy, "firstboot")

    def lose_power(self):
        """kubelet and etcd end with the machine; systemd knows of none at the next boot."""
        self.host.execute("/bin/bash", "-c", END_MEMBER)
        for name in ("pid", "etcd-pid"):
            self.host.path(f"/var/stub/{name}").unlink(missing_ok=True)
        self.host.set_stub("active", "inactive\n")

    def start_kubelet(self):
        words = "PATH=/usr/local/sbin:/usr/bin; systemctl daemon-reload; systemctl restart kubelet.service"
        self.host.execute("/bin/bash", "-c", words)

    def tree(self):
        return self.host.tree(times=True, receipts=True)

    @property
    def enabled(self):
        return self.host.path(UNIT_LINK).is_symlink()

    def is_member(self):
        done = self.host.execute("/bin/bash", "-p", f"{CLUSTER_STATE_DIR}/bundle/install.sh", "health", "--wait", "60")
        return done.returncode == 0


def assert_firstboot_refused(image, code):
    """The first boot fails, and leaves everything as it was."""
    before = image.tree()
    done = image.boot()
    assert done.returncode == code, done.stdout + done.stderr
    assert image.tree() == before
    assert image.enabled
    assert not image.host.path(PKI).exists()
    assert not image.host.path("/run/bundlegen").exists()
