"""When a host remembers its unlock code, and when it forgets it."""

from __future__ import annotations

import json

import pytest

from bundlegen.pki import sealed_keys
from tests.support.fault_injection import interrupt_run
from tests.support.parametrization import LONG
from tests.support.shell.change_payloads import renew_payload, restore_payload
from tests.support.shell.control_plane import ControlPlanePayload
from tests.support.shell.first_boot import FIRSTBOOT_DIR
from tests.support.shell.payload import CLUSTER_STATE_DIR, Payload
from tests.support.shell.restore import VALID_SNAPSHOT, put_snapshot
from tests.support.shell.sandbox import Sandbox
from tests.support.shell.sealed_keys import CODE, seal_keys

MEMORY = f"{CLUSTER_STATE_DIR}/unlock-codes"
NEW_CODE = sealed_keys.format_unlock_code(987654321 << 90)
UNLOCK = ("--unlock-file", "/root/code")


def seal(host: Sandbox, payload: Payload, code: str = CODE) -> Payload:
    """Seal a payload, and put its code in the file that UNLOCK names."""
    payload.conf["SEALED"] = "yes"
    return seal_keys(host, payload, code)[0]


def list_files_with_code(host: Sandbox) -> list[str]:
    """Return the files outside /root that contain the code, in any spelling."""
    secret = sealed_keys.parse_unlock_code(CODE).encode()
    files = (path for top in ("/etc", "/var", "/run", "/media") for path in host.path(top).rglob("*") if path.is_file())
    return [f"/{path.relative_to(host.root)}" for path in files if secret in path.read_bytes().replace(b"-", b"")]


def test_member_asks_once_for_each_code_until_it_is_uninstalled(host: Sandbox) -> None:
    create = seal(host, Payload())
    output = host.expect_exit(0, create, *UNLOCK)
    assert host.path(MEMORY).stat().st_mode & 0o777 == 0o600
    renewal = seal(host, renew_payload())
    assert "deferred" not in host.expect_exit(0, renewal, "preflight")
    output += host.expect_exit(0, renewal)
    output += host.expect_exit(0, renewal, "report")
    assert CODE not in output
    assert list_files_with_code(host) == [MEMORY]

    rotated = seal(host, renew_payload("3-renew", after="2-renew"), NEW_CODE)
    assert "bundlegen unlock-codes test" in host.expect_exit(2, rotated)
    host.expect_exit(0, rotated, *UNLOCK)
    host.expect_exit(0, rotated, "rollback")
    host.expect_exit(0, renewal, "rollback")
    host.expect_exit(0, renewal, *UNLOCK)  # The file has only the new code.
    host.expect_exit(0, rotated)

    host.expect_exit(0, rotated, "uninstall")
    assert list_files_with_code(host) == []


def test_first_install_that_is_refused_or_fails_leaves_no_code(host: Sandbox) -> None:
    create = seal(host, Payload())
    host.expect_exit(0, create, "preflight")
    host.expect_exit(0, create, "preflight", *UNLOCK)
    assert not host.path(CLUSTER_STATE_DIR).exists()
    host.set_stub("fail-restart", "")
    host.expect_exit(13, create, *UNLOCK)
    assert list_files_with_code(host) == []
    host.write("/root/code", NEW_CODE)
    assert "wrong unlock code" in host.expect_exit(2, create, "preflight", *UNLOCK)


def test_killed_first_install_resumes_without_the_code(host: Sandbox) -> None:
    create = seal(host, Payload())
    assert host.run_with_fault(host.unpack(create), *UNLOCK, at="systemctl daemon-reload").fault_injected
    assert "resuming" in host.expect_exit(0, create)


@LONG
def test_later_install_that_is_rolled_back_keeps_its_code(host: Sandbox) -> None:
    host.ensure_installed(Payload())
    renewal = seal(host, renew_payload())
    result = host.run_with_fault(host.unpack(renewal), *UNLOCK, at="server.key", strike=interrupt_run)
    assert result.returncode == 13, result.output
    host.expect_exit(0, renewal)


@pytest.mark.parametrize("has_member", [pytest.param(False, marks=LONG), True])
def test_restore_needs_no_code_during_the_outage_after_prepare(host: Sandbox, has_member: bool) -> None:
    if has_member:
        host.ensure_installed(Payload())
    restore, snapshot = seal(host, restore_payload(VALID_SNAPSHOT)), ("--snapshot", put_snapshot(host))
    host.expect_exit(0, restore, "prepare", *snapshot, *UNLOCK)
    host.expect_exit(0, restore, "stop", *snapshot)
    host.expect_exit(0, restore, *snapshot)


def test_control_plane_asks_once_until_it_is_uninstalled(host: Sandbox) -> None:
    def make_payload(**conf: str) -> Payload:
        payload = ControlPlanePayload(mode="kubeadm", with_image_script=False, conf=conf)
        return seal(host, payload.drop_member_parts("infra0=10.0.0.6"))

    without_etcd = ("--ignore", "etcd", "--ignore", "forwarding")
    host.expect_exit(2, make_payload(), *without_etcd)
    host.expect_exit(0, make_payload(), *without_etcd, *UNLOCK)
    change = make_payload(CHANGE="2-configure", CHANGE_NUMBER="2", OPERATION="configure", AFTER_CHANGE="create")
    assert "Installed." in host.expect_exit(0, change, *without_etcd)
    assert list_files_with_code(host) == [MEMORY]
    host.expect_exit(0, change, "uninstall")
    assert list_files_with_code(host) == []


@LONG
def test_bundle_uses_the_code_that_was_delivered_for_the_first_boot(host: Sandbox) -> None:
    """The first-boot service in an image of release 0.10 does not pass that file on."""
    host.write(f"{FIRSTBOOT_DIR}/unlock-code", CODE)
    host.expect_exit(0, seal(host, Payload()))


def test_bake_saves_no_code_and_hygiene_finds_a_remembered_one(host: Sandbox) -> None:
    create = seal(host, Payload())
    assert "/root/code contains an unlock code" in host.expect_exit(0, create, "bake", *UNLOCK)
    assert list_files_with_code(host) == []
    host.write("/root/code", CODE.lower().replace("-", ""))
    host.expect_exit(0, create, *UNLOCK)
    checks = json.loads(host.install(create, "hygiene", "--json").stdout)["checks"]
    assert MEMORY in json.dumps([check for check in checks if check["name"] == "unlock-codes"])
