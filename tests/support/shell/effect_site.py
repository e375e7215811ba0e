"""A sandbox host whose installers log the effects that they ask for, and the conditions that a run can meet on it."""

import hashlib
import json

from cryptography.hazmat.primitives import serialization

from tests.support.etcd_database import make_database
from tests.support.shell.bare_host import make_bare, with_binaries
from tests.support.shell.change_payloads import THREE_MEMBERS
from tests.support.shell.cis_profile import mount_kernel_parameters, prepare_for_profile, with_profile
from tests.support.shell.etcd_responses import snapshot_response
from tests.support.shell.host_keys import KEY_DIR, with_host_keys
from tests.support.shell.member_data import DATA_DIR, set_peer_status, set_peer_statuses
from tests.support.shell.members import LOCAL_MEMBER, LOCAL_MEMBER_ID, member_list_json
from tests.support.shell.operation_scenarios import start_peers
from tests.support.shell.payload import POD_MANIFEST, Payload

DATABASE_FILE = f"{DATA_DIR}/member/snap/db"
KILLED = -9

# No test compares or caches the sandbox's /sys.
_GATE_START = "\nrequire_effect() {\n"
_PROBE = """
  echo "${EFFECT_ROW} $*" >> /sys/effects
  [[ ! -e /sys/facts ]] || source /sys/facts
  if [[ -e /sys/before-${FUNCNAME[1]} ]]; then
    mv "/sys/before-${FUNCNAME[1]}" /sys/event
    RUN_PID=$$ bash /sys/event 9>&-
  fi
"""
# The first copy of the database coincides with a write.
_BUSY_COPY = """#!/bin/bash
if [[ $2 == @(/dev/fd/*|*/snap/db) && ! -e /sys/has-written ]]; then
  head -c 4096 /dev/zero | tee /sys/has-written >> "$2"
fi
exec /bin/cp "$@"
"""


def add_probe(script):
    """Return an installer that logs each call of require_effect, and applies a site's events and assumptions."""
    assert script.count(_GATE_START) == 1
    return script.replace(_GATE_START, _GATE_START + _PROBE)


class Site:
    """A host, and the options of its specification, which apply to every payload that it runs."""

    def __init__(self, host):
        self.host = host
        self.options = []

    def read_requests(self):
        """Return the row and the acceptable groups of each call of require_effect."""
        return {
            (row, *groups) for row, *groups in map(str.split, self.host.path("/sys/effects").read_text().splitlines())
        }

    def run(self, payload, *arguments, expect=0, env=None):
        result = self.host.install(payload, *arguments, env=env)
        assert result.returncode == expect, result.stdout + result.stderr

    def build(self, payload, **binary_edits):
        """Apply the site's options to a payload, and return it."""
        if "binaries" in self.options:
            with_binaries(payload, **binary_edits)
        if "cis" in self.options:
            with_profile(payload)
        if "host-keys" in self.options:
            self._save_keys(payload)
            with_host_keys(payload)
        return payload

    def use(self, *options):
        """Turn on ``binaries``, ``cis`` or ``host-keys``."""
        self.options += options
        if "binaries" in options:
            make_bare(self.host)
        if "cis" in options:
            prepare_for_profile(self.host)

    def start_cluster(self, *options):
        """Install the host as a member of a healthy three-member cluster."""
        self.use(*options)
        start_peers(self.host)
        self.host.ensure_installed(self.build(Payload(members=THREE_MEMBERS)))
        # The cache keeps neither mounts nor sockets.
        if "cis" in options:
            mount_kernel_parameters(self.host)
        if "binaries" in options:
            self.shell("systemctl start containerd.service")
        self.host.set_stub("members", member_list_json(LOCAL_MEMBER))
        self.host.set_stub("snapshot", snapshot_response())
        self.shell("mount -o remount,size=4g /var")

    def shell(self, script):
        result = self.host.execute("/bin/bash", "-ec", script, env={"PATH": "/usr/local/sbin:/usr/bin:/bin"})
        assert result.returncode == 0, result.stderr

    def before(self, effect, script):
        """Let something happen on the host when a run next reaches an effect."""
        self.host.write(f"/sys/before-{effect}", script)

    def assume(self, *facts):
        """Make predicates of the installer succeed, where the sandbox cannot provide their conditions."""
        self.host.write("/sys/facts", "".join(f"{fact}() {{ :; }}\n" for fact in facts))

    def interrupt(self, effect, payload, *arguments):
        """Run a bundle, and kill it when it reaches an effect."""
        self.before(effect, "kill -9 ${RUN_PID}")
        self.run(payload, *arguments, expect=KILLED)

    def lead(self, member_id=LOCAL_MEMBER_ID):
        """Make the member the leader, with a database that is large enough to be saved with etcdctl."""
        set_peer_statuses(self.host, leader=member_id)
        set_peer_status(self.host, ".", member_id, leader=member_id, dbSize=str(8 << 20), version="3.5.26")

    def keep_database_busy(self):
        self.host.path(DATABASE_FILE).write_bytes(make_database(meta={b"consistent_index": bytes(8)}))
        self.host.write("/usr/local/sbin/cp", _BUSY_COPY).chmod(0o755)
        self.host.path("/sys/has-written").unlink(missing_ok=True)

    def replace_open_database(self):
        """Replace the database file with a copy, while the running member keeps writing to the original."""
        self.keep_database_busy()
        self.shell(f"""pid=$(< /var/stub/etcd-pid); kill -USR1 $pid
            until ls -l /proc/$pid/fd | grep -q snap/db; do kill -0 $pid; sleep 0.1; done
            /bin/cp {DATABASE_FILE} /var/copy; mv /var/copy {DATABASE_FILE}""")

    def damage_image_store(self, *, effect=""):
        """Damage the layers in the image store. With an effect, that happens only then, and etcd crashes as well."""
        script = "echo 'ctr: failed to mount /run/containerd/x: no such file or directory' > /var/stub/refuse-container"
        if effect:
            self.before(effect, f"{script}; systemctl stop kubelet.service; kill -9 $(< /var/stub/etcd-pid)")
        else:
            self.shell(script)
        self.before("reset_image_store", "rm /var/stub/refuse-container; : > /var/stub/images")

    def edit_manifest(self):
        """Change a flag in the Pod manifest by hand, and wait until etcd runs with it."""
        pid = self.host.read_stub("etcd-pid")
        self.shell(f"sed -i s/--snapshot-count=/--snapshot-count=1/ {POD_MANIFEST}")
        self.host.wait_until(lambda: self.host.read_stub("etcd-pid") != pid)
        self.host.wait_until(lambda: self.host.is_listening(self.host.address, 2380))

    def stop_kubelet(self):
        """Stop kubelet, which leaves it to the installer to end etcd."""
        self.shell("systemctl stop kubelet.service")

    def edit_member(self, **fields):
        """Change the last entry of the member list, and return its ID."""
        response = json.loads(self.host.read_stub("members"))
        response["members"][-1] |= fields
        self.host.set_stub("members", json.dumps(response, separators=(", ", ":")))
        return response["members"][-1]["ID"]

    def _save_keys(self, payload):
        """Put the payload's keys where the host would have generated them."""
        self.shell(f"umask 077; mkdir -p {KEY_DIR}")
        for path, (_, content) in payload.files.items():
            if path.endswith(".key") and not path.endswith("/ca.key"):
                public_key = serialization.load_pem_private_key(content, None).public_key()
                der = public_key.public_bytes(
                    serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
                )
                self.host.write(f"{KEY_DIR}/{hashlib.sha256(der).hexdigest()}.key", content.decode()).chmod(0o600)
