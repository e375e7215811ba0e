"""Decision tables for the guards that come before every verb: the bundle, the host, the options and the lock."""

from tests.support.shell.decision_tables import NEEDS_ROOT, assert_decisions, each_refuses


def test_verb_runs_only_after_every_general_guard():
    setup = "isolate main require_valid_ignore_options; given begin_run; spy do_install do_uninstall uninstall_locally"
    table = {
        "": "do_install",
        "VERB=uninstall": "do_uninstall",
        "VERB=uninstall; given is_local_uninstall": "uninstall_locally",
        "VERB=uninstall; given is_local_uninstall; refusing require_expected_data": "refused",
        "IGNORED_CHECKS=(quorum); refusing require_ignorable_check": "refused",
        **each_refuses("require_basic_tools require_suitable_bundle_kind verify_payload"),
        **each_refuses("enforce_verb_requirements require_no_defragmentation require_expected_data"),
    }
    assert_decisions("main", setup, table)


@NEEDS_ROOT
def test_verb_that_changes_the_member_checks_the_host_and_takes_the_lock():
    setup = """
    isolate enforce_verb_requirements select_verb_settings verb_requires; CONF[OPERATION]=restore
    spy require_secure_state_dir require_target_host take_lock act_for_installed_member
    """
    state = "require_secure_state_dir"
    table = {
        **{
            f"VERB={verb}": f"{state} require_target_host take_lock"
            for verb in ("install", "maintain", "stop", "prepare")
        },
        **{f"VERB={verb}": f"{state} take_lock" for verb in ("rollback", "uninstall", "bake")},
        **{f"VERB={verb}": state for verb in ("snapshot", "etcdctl", "shutdown", "health", "firstboot")},
        "VERB=enroll": f"{state} require_target_host",
        "VERB=rejoin": f"{state} take_lock act_for_installed_member",
        "VERB=stop ACTS_LOCALLY=yes": f"{state} take_lock act_for_installed_member",
        "VERB=uninstall ACTS_LOCALLY=yes": f"{state} take_lock act_for_installed_member",
        "VERB=snapshot; given is_report_script": f"{state} act_for_installed_member",
        "VERB=report; given is_report_script": state,
        "VERB=stop CONF[OPERATION]=renew": f"{state} require_target_host usage",
        "VERB=prepare CONF[OPERATION]=renew": f"{state} require_target_host usage",
        "VERB=rollback CONF[OPERATION]=renew; given is_installed_copy": f"{state} take_lock",
        "given is_installed_copy": f"{state} usage",
        "refusing require_paths_inside_root": "refused",
    }
    assert_decisions("enforce_verb_requirements; select_verb_settings", setup, table)


def test_options_that_a_verb_would_not_honor_are_rejected():
    rejected = (
        "install --local",
        "install --accept-loss",
        "stop --accept-downtime",
        "stop --local --snapshot table.sh",
        "snapshot --scheduled --output /file",
        "snapshot --scheduled --data-dir $PWD",
        "rejoin --root $PWD",
        "uninstall --root $PWD --no-etcd",
        "uninstall --root $PWD --expect-data none",
        "uninstall --expect-data a:b:2",
        "uninstall --expect-data",
        "uninstall --unknown",
        "uninstal",
        "preflight uninstall",
        "uninstall --root /missing",
        "uninstall --root .",
    )
    accepted = ("stop", "stop --local --accept-downtime", "snapshot --scheduled", "uninstall --expect-data a:b:2:5")
    table = {f"set -- {line}": "usage" for line in rejected} | {f"set -- {line}": "ok" for line in accepted}
    assert_decisions('parse_arguments "$@"', "CALLER_PWD=${PWD}", table)


def test_bundle_runs_only_on_its_own_machine():
    setup = "prints machine_id a; given has_address host_name; without describe_clone"
    table = {
        "": "ok",
        "CONF[MACHINE_ID]=a": "ok",
        "CONF[MACHINE_ID]=b": "wrong-host",
        "without has_address": "wrong-host",
        "CONF[MACHINE_ID]=a; without has_address": "wrong-host",
        "without has_address is_live_system": "ok",
    }
    assert_decisions("require_target_host", setup, table)


def test_command_for_another_host_leaves_a_serving_member_alone():
    setup = """
    isolate act_for_installed_member load_installed_settings require_intended_member; given is_local_member_serving
    declare -A on_host=([HOST]=m2 [KIND]=host); VERB=uninstall CONF[KIND]=host
    stub installed_conf_value '[[ -v on_host[$1] ]] && echo "${on_host[$1]}"'
    """
    table = {
        "": "wrong-host",
        "on_host[HOST]=m1": "ok",
        "on_host=([HOST]=m1 [KIND]=control-plane)": "wrong-host",
        "VERB=snapshot": "ok",
        "without is_local_member_serving": "ok",
        "without is_local_member_serving; VERB=rejoin": "wrong-host",
        "given is_report_script": "ok",
        "given is_report_script; BUNDLEGEN_HOST_CHOICE=named": "wrong-host",
    }
    assert_decisions("act_for_installed_member", setup, table)


def test_clone_is_recognized_and_does_not_run_etcdctl_against_its_original():
    setup = """
    given require_etcdctl_prerequisites is_same_host_installed is_peer_port_open
    without has_address get_installed_conf_value
    """
    table = {
        "": "wrong-host",
        "given has_address": "run_etcdctl",
        "without is_peer_port_open": "run_etcdctl",
        "without is_same_host_installed": "run_etcdctl",
        "ETCDCTL_ARGUMENTS=(--endpoints=other)": "run_etcdctl",
        "given has_address; refusing require_etcdctl_prerequisites": "refused",
    }
    assert_decisions("do_etcdctl", setup, table)


def test_state_that_other_users_could_read_or_replace_is_refused():
    setup = r"""stat() { printf '%s\0' "${entry%%:*} ${HOST_STATE_DIR}${entry#*:}"; }"""
    table = {
        "entry='0 700 directory:'": "ok",
        "entry='0 600 regular file:/member'": "ok",
        "entry='0 770 directory:'": "refused",
        "entry='1000 700 directory:'": "refused",
        "entry='0 755 directory:/keys'": "refused",
        "entry='0 755 directory:/transaction'": "refused",
        "entry='0 755 directory:/generations/0001'": "refused",
        "entry='0 777 symbolic link:/keys/1.key'": "refused",
    }
    assert_decisions("require_secure_state_dir", setup, table)


def test_tree_with_a_link_to_the_outside_is_refused():
    setup = """
    files safe/ tree/ tree2/; command -p ln -s ../tree2 tree/data; real_programs readlink; CONF[DATA_DIR]=/data
    """
    assert_decisions("require_paths_inside_root", setup, {"ROOT=${PWD}/safe": "ok", "ROOT=${PWD}/tree": "refused"})


def test_payload_must_match_its_manifest():
    setup = """
    files payload/files/ca.key; PAYLOAD_DIR=${PWD}/payload CONF[SEALED]=no
    ENTRY_PATH=(/ca.key) ENTRY_SHA=(good) ENTRY_INDEX=([/ca.key]=0)
    given cache_file_attributes; stub get_file_attribute 'printf -v "$3" good'
    """
    table = {
        "": "ok",
        "ENTRY_SHA=(other)": "damaged",
        "ENTRY_INDEX=()": "damaged",
        "ENTRY_PATH+=(/ca.crt)": "damaged",
        "CONF[SEALED]=yes": "damaged",
        "ENTRY_SHA=(other); given has_interrupted_transaction": "damaged",
        "given is_installed_copy": "damaged",
        "given is_installed_copy has_interrupted_transaction": "ok",
    }
    assert_decisions("verify_payload", setup, table)


def test_manifest_names_each_path_once_and_without_detours():
    setup = r"""manifest() { printf '0600 root:root %064d %s\n' 0 /a 0 "$1" > MANIFEST; }"""
    table = {"manifest /b": "ok"} | {f"manifest '{path}'": "damaged" for path in ("/a", "/b/../c", "//b", "/b c")}
    assert_decisions("load_manifest MANIFEST", setup, table)


def test_host_lock_is_held_only_on_the_current_lock_file():
    setup = "ROOT=${PWD}; files run/bundlegen/; given_programs mkdir flock; spy remove_state_leftovers"
    table = {
        "": "remove_state_leftovers",
        "flock() { false; }": "locked",
        "flock() { exec 9> unlinked; }": "locked",
        "mkdir() { false; }": "locked",
        "without has_command": "refused",
        "HOLDS_HOST_LOCK=yes": "ok",
    }
    assert_decisions("take_lock", setup, table, real_effects=True)
    table = {"": "ok", "HOLDS_HOST_LOCK=yes": "rm rmdir"}
    assert_decisions("release_lock", "spy_programs rm rmdir", table, real_effects=True)


def test_settings_must_be_complete_and_well_formed():
    setup = r"""
    CONF=(); for key in "${!CONF_SHAPES[@]}"; do echo "${key}=''"; done > template
    conf=$(< template) conf=${conf/KIND=\'/KIND=\'base} conf=${conf/FORMAT=\'/FORMAT=\'1}
    setting() { conf=${conf/$1=\'/$1=\'$2}; }
    state_dir=/var/lib/bundlegen/prod PAYLOAD_DIR=.; given load_manifest sha256 load_members
    """
    damages = (
        "state_dir=/etc/prod",
        "setting DATA_DIR /data/../etc",
        "conf=${conf/DATA_DIR=/OTHER=}",
        "conf+=$'\\n'\"HOST=''\"",
        "conf+=$'\\n'garbage",
    )
    call = 'setting STATE_DIR ${state_dir}; echo "${conf}" > bundle.conf; load_bundle'
    assert_decisions(call, setup, {"": "ok"} | dict.fromkeys(damages, "damaged"))


def test_bundle_without_this_member_or_with_altered_code_is_refused():
    setup = """
    CONF[KIND]=host PAYLOAD_DIR=. ENTRY_INDEX[image.sh]=0 ENTRY_SHA=(good); prints sha256 good; echo show ran > image.sh
    """
    table = {"": "ran", "CONF[ADDRESS]=10.0.0.9": "damaged", "CONF[KIND]=base": "usage", "ENTRY_SHA=(other)": "damaged"}
    assert_decisions("load_member_settings; require_suitable_bundle_kind; source_image_script", setup, table)


@NEEDS_ROOT
def test_binaries_and_images_are_used_only_with_their_listed_checksums():
    setup = """
    isolate stage_binaries find_damaged_binary locate_image_archives require_embedded_items
    given has_managed_binaries; spy activate_unpacked_binaries; stub get_binary_checksums 'printf -v "$1[/runc]" good'
    OUTDATED_BINARIES=(runc) ENTRY_INDEX[runc]=0 ENTRY_SHA=(good) ITEM_SOURCE[runc]=file ITEM_PLACE[item]=bundle
    """
    table = {
        "": "activate_unpacked_binaries",
        "ENTRY_SHA=(other)": "damaged",
        "returns unpack_located_binaries 1 0; prints list_unlocated_items item": "damaged",
        "prints list_unlocated_items item": "activate_unpacked_binaries damaged",
    }
    assert_decisions("stage_binaries; locate_image_archives", setup, table)


def test_run_that_ends_in_an_open_transaction_is_rolled_back_and_fails():
    setup = """
    ROLLBACK_HANDLER=roll_back_failed_install; spy roll_back_failed_install
    main_process() { unset BASHPID; BASHPID=$$; }
    """
    table = {
        "main_process; TRANSACTION_STATE=open": "roll_back_failed_install failed",
        "main_process; TRANSACTION_STATE=committed": "ok",
        "TRANSACTION_STATE=open": "ok",
    }
    assert_decisions("on_exit", setup, table)


def test_binaries_are_put_on_the_path_only_after_their_directory_is_checked():
    table = {"given require_root_owned_binary_dir": "ok", "refusing require_root_owned_binary_dir": "refused"}
    assert_decisions("load_binary_settings", "given has_managed_binaries", table)


@NEEDS_ROOT
def test_binary_directory_of_another_user_is_refused():
    """The guard's paths are constants, so the table redirects them into its own directory."""
    setup = """
    definition=$(declare -f require_root_owned_binary_dir); eval "${definition//BINARY_DIR/binary_dir}"
    files own/bin/ foreign/bin/ mixed/bin/; command -p chown 1000 foreign mixed/bin
    """
    table = {
        "binary_dir=own/bin": "ok",
        "binary_dir=absent/bin": "ok",
        "binary_dir=foreign/bin": "refused",
        "binary_dir=mixed/bin": "refused",
    }
    assert_decisions("require_root_owned_binary_dir", setup, table)


def test_path_that_follows_a_link_out_of_the_root_tree_is_not_inside_it():
    setup = """
    files tree/etc/ tree-copy/; real_programs readlink; ROOT=${PWD}/tree
    command -p ln -s etc tree/inner; command -p ln -s /etc tree/absolute; command -p ln -s ../tree-copy tree/sibling
    """
    table = {
        "ask is_inside_root /etc/new /inner/new": "yes",
        "ask is_inside_root /etc/new /absolute/new": "no",
        "ask is_inside_root /sibling/new": "no",
    }
    assert_decisions("", setup, table)
