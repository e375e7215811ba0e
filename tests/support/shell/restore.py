"""The two halves of a restore on one host."""

from tests.support.shell.change_payloads import restoring
from tests.support.shell.etcd_responses import WHOLE
from tests.support.shell.members import OTHERS, end

DATA = "/var/lib/etcd/member"
MINE = f"{DATA}/snap/mine"  # a file by which data is known again


def carry(host, content=WHOLE):
    host.path("/media/stick").mkdir(exist_ok=True)
    host.path("/media/stick/snap.db").write_bytes(content)
    return "/media/stick/snap.db"


def run(host, *words, expect=0, **changes):
    done = host.install(restoring(WHOLE, **changes), *words)
    said = done.stdout + done.stderr
    assert done.returncode == expect, said
    return said


def restored(host):
    """infra0 of three has begun with the snapshot; the others are off. Where the snapshot lies."""
    stick = carry(host)
    run(host, "stop")
    end(host, *OTHERS)
    run(host, "--snapshot", stick)
    return stick


def outside(host):
    """All but what the installer keeps for itself, and what is moved aside, whose name has the time in it."""
    own = ("var/lib/bundlegen", "media", "var/log", "run")
    return {
        path: facts for path, facts in host.tree().items() if not path.startswith(own) and ".bundlegen-2" not in path
    }
