"""Hardening that must neither block a run without need, nor be mistaken for another fault."""

import hashlib

from bundlegen.bundle.install_script import build_install_script
from tests.support.etcd_database import make_database
from tests.support.shell.change_payloads import renew_payload
from tests.support.shell.decision_tables import NEEDS_ROOT, assert_decisions
from tests.support.shell.functions import run_with_functions
from tests.support.shell.payload import PKI, Payload


def test_locked_file_blocks_only_a_change_that_writes_it(host):
    host.ensure_installed(Payload())
    for name, status in (("ca.crt", 0), ("server.crt", 11)):
        file = f"{PKI}/etcd/{name}"
        assert host.execute("/bin/mount", "--bind", "-o", "ro", file, file).returncode == 0
        host.expect_exit(status, renew_payload(), "preflight")


def test_snapshot_can_be_prepared_on_a_share_that_refuses_chmod(tmp_path):
    script = """
    chmod() { return 1; }; mkdir() { command mkdir "$@" && [[ $1 != -m ]]; }
    PARTIAL_SNAPSHOT=$1/partial
    create_partial_snapshot_dir
    cp "$1/db" "${PARTIAL_SNAPSHOT}/db"
    append_database_checksum "${PARTIAL_SNAPSHOT}/db"
    """
    database = make_database()
    (tmp_path / "db").write_bytes(database)
    run_with_functions(build_install_script(), script, tmp_path)
    assert (tmp_path / "partial/db").read_bytes() == database + hashlib.sha256(database).digest()


@NEEDS_ROOT
def test_blocked_overlay_module_is_not_blamed_on_the_disk():
    setup = """
    given has_managed_binaries; CONF[CONTAINERD_ROOT]=none; stub can_hold_image_store 'printf overlayfs; return 1'
    """
    table = {"grep() { return 1; }": "module", "grep() { return 0; }": "disk"}
    call = "run_checks image-store; if [[ ${CHECK_TEXT[0]} == *module* ]]; then show module; else show disk; fi"
    assert_decisions(call, setup, table)


def test_blocked_overlay_module_forbids_a_reboot_only_if_it_is_in_use():
    setup = """
    real_programs grep mkdir; NEXT_START_VERDICT=failed CURRENT_CHECK=boot
    host() {
      ROOT=${PWD}/${BASHPID}; mkdir -p "${ROOT}"/{sys/module/overlay,etc/modprobe.d}
      echo "$1" > "${ROOT}/etc/modprobe.d/cis.conf"; [[ -z $2 ]] || echo "$2" > "${ROOT}/sys/module/overlay/refcnt"
    }
    """
    table = {
        "host 'install overlay /bin/false' 2": "yes",
        "host 'install overlay /usr/bin/true' 2": "yes",
        "host 'install overlay /bin/false' 0": "no",
        "host 'install overlay /bin/false' ''": "no",
        "host '# install overlay /bin/false' 2": "no",
        "host 'install cramfs /bin/false' 2": "no",
    }
    assert_decisions("report_blocked_overlay_module; ask has_check_problem boot", setup, table)


def test_new_connection_must_reach_the_peer_port_of_each_healthy_member():
    setup = """
    closed=none; stub is_peer_port_open '[[ $1 != *.${closed} ]]'
    stub probe_members 'for name; do MEMBER_STATE[${name}]=healthy; done; MEMBER_STATE[${off-m0}]=silent'
    """
    table = {
        "": "no",
        "closed=2": "yes",
        "closed=2 off=m2": "no",
        "members m1 m2 m3 m4 m5; closed=5 off=m5": "no",
        "members m1": "no",
        "returns is_peer_port_open 2 0": "no",
    }
    assert_decisions("CURRENT_CHECK=peers report_new_peer_connections; ask has_check_problem peers", setup, table)


def test_unit_is_untried_if_one_of_its_files_is_newer_than_its_process():
    setup = """
    real_programs date stat; prints list_unit_files $'unit\\n'; started='2020-01-01 10:00:00 UTC'
    systemctl() { echo "${started}"; }; written() { command -p touch -d "$1" unit; }
    """
    table = {
        "written '2020-01-01 10:00:00.9 UTC'": "no",
        "written '2020-01-01 10:00:01 UTC'": "yes",
        "written '2020-01-01 10:00:01 UTC'; started=": "no",
        "written tomorrow": "no",
    }
    assert_decisions("ask has_untried_unit_files kubelet.service", setup, table)


def test_preflight_refuses_an_address_that_another_machine_has():
    setup = """
    given report_blocked_overlay_module get_mount_info print_runtime_unit is_address_in_network_config
    without is_active_only_until_reboot; CONF[ADDRESS]=fd00::6; ip() { echo "inet6 fd00::6/64 scope ${flags} x"; }
    """
    assert_decisions("check boot", setup, {"flags=global": "ok", "flags='global dadfailed'": "refused"})
