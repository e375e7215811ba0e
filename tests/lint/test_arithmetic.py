"""What bash takes for a number it evaluates, commands in an index included: every such place on a host is known here.

A name is good where it is only counted in its function, or where the function has asked ``is_number`` or ``is_uint64``
before. Each other one stands in SOURCES, with the line that matches it, or makes it a number.
"""

from __future__ import annotations

import re
from functools import cache

import pytest

from bundlegen.bundle import install_script
from tests.lint import arithmetic

SHELLS_OWN = {"SECONDS", "EUID", "BASH_SUBSHELL", "$#", "$?"}
SETTERS = (
    "get_epoch_seconds",
    "get_uptime_seconds",
    "parse_number",
    "read_minor_version",
    "get_kubelet_minor_version",
    "parse_openssl_time",
    "get_containerd_version",
)
"""Functions that set a variable to a number or leave it alone, whatever they are given."""

CONF_IS_MATCHED = ("load_conf", "[[ ${CONF[${key}]} =~ ^${CONF_SHAPES[${key}]}$ ]] || damaged")
ENTRIES_ARE_COUNTED = ("load_manifest", "ENTRY_INDEX[${path}]=${#ENTRY_PATH[@]}")
OTHERS_ARE_COUNTED = ("count_other_members_where", "printf '%d' \"${#marks}\"")
OWN_EXIT_CODE = ("do_health", 'tell print_health_json "${code}"')
SECONDS_ARE_MATCHED = ("set_option_value", "[[ $2 =~ ^[0-9]{1,5}$ ]] && value=$((10#$2)) || kind=")
VERSION_IS_MATCHED = (
    "query_etcd_version",
    "[[ ${JSON_FIELDS[etcdserver]-} =~ ^${ETCD_VERSION_PATTERN}$ ]] || return 1\n"
    "  [[ ${JSON_FIELDS[etcdcluster]-} =~ ^${ETCD_VERSION_PATTERN}$ ]] || return 1",
)
TIME_IS_MATCHED = ("parse_openssl_time", "[[ $1 =~ ${pattern} ]] || return 1")

SOURCES: dict[str, tuple[str, str]] = {
    # FUNCTION NAME: the function and the line that make it a number, or that let nothing else through
    "check_disk ARCHIVE_SIZE": ("load_archive_index", "[[ ${line} =~ ${pattern} ]] || damaged"),
    "archive_checksum ENTRY_INDEX": ENTRIES_ARE_COUNTED,
    "wait_for_clock valid_from": ("classify_bundle", "if [[ ! ${valid_from} =~ ^[1-9][0-9]{0,11}$ ]]; then"),
    "wait_for_etcd_process $2": ("stop_kubelet_and_etcd", "wait_for_etcd_process -z 30"),
    "get_backup_interval first": ("get_backup_interval", 'number first "${first}" && number second "${second}"'),
    "get_backup_interval second": ("get_backup_interval", 'number first "${first}" && number second "${second}"'),
    "get_initial_member_id sum": ("get_initial_member_id", "&& [[ ${sum} =~ ^[0-9a-f]{16}$ ]] || return 1"),
    "get_initial_member_id x": ("get_initial_member_id", "&& [[ ${sum} =~ ^[0-9a-f]{16}$ ]] || return 1"),
    "check_clock CONF.ISSUED_AT": CONF_IS_MATCHED,
    "check_clock CONF.NOT_AFTER": CONF_IS_MATCHED,
    "check_clock CONF.NOT_BEFORE": CONF_IS_MATCHED,
    "require_intact_signature_verifier index": ENTRIES_ARE_COUNTED,
    "check_disk CONF.QUOTA_BYTES": CONF_IS_MATCHED,
    "check_disk required_kib": (
        "check_disk",
        'sizes_kib=(4096 "$((8192 + images_kib))" "$((images_kib * 3))")',
    ),
    "check_history CONF.CHANGE_NUMBER": CONF_IS_MATCHED,
    "is_superseded_by_uninstalled_change CONF.CHANGE_NUMBER": CONF_IS_MATCHED,
    # This subscript is not evaluated, because the nameref always refers to an associative array.
    "store_normalized_flag name": ("compare_etcd_flags", "local -A running_flags=() expected_flags=()"),
    "check_quota CONF.QUOTA_BYTES": CONF_IS_MATCHED,
    "check_quota installed_quota": ("check_quota", 'parse_number installed_quota "${quota_flag}"'),
    "check_v2_requests request_index": ("find_last_v2_request", 'last_index=$(decode_varint "${BASH_REMATCH[2]}")'),
    "check_v2_requests get_etcd_minor()": VERSION_IS_MATCHED,
    "check_v2_requests BASH_REMATCH": ("check_v2_requests", "=~ ^[0-9a-f]{16}-([0-9a-f]{16})\\.snap$ ]]"),
    "check_v2_requests target_minor": ("get_etcd_minor", "printf '%s' \"${minor_and_patch%%.*}\""),
    "check_versions min_patch": ("get_etcd_minor", "printf '%s' \"${minor_and_patch%%.*}\""),
    "check_versions cluster_minor": VERSION_IS_MATCHED,
    "check_versions member_minor": VERSION_IS_MATCHED,
    "check_versions member_patch": VERSION_IS_MATCHED,
    "check_versions target_minor": ("get_image_version", "[[ ${tag#v} =~ ^(${ETCD_VERSION_PATTERN}) ]]"),
    "close_transaction newest": ("generations", "[[ ! ${folder##*/} =~ ^[0-9]{4,9}$ ||"),
    "describe_data_loss WAL_MEMBER_ID": ("read_wal_identity", 'WAL_MEMBER_ID=$(decimal "${BASH_REMATCH[9]}")'),
    "describe_data_loss MEMBER_RECORD.MEMBER_ID": (
        "read_member_record",
        "=~ ^([A-Z_]+)=\\'(0|[1-9][0-9]{0,19})\\'$ ||",
    ),
    "decimal byte": ("read_wal_identity", "number='(( [89a-f][0-9a-f]){0,9} [0-7][0-9a-f])'"),
    "explain_version_too_old get_etcd_minor()": (
        "explain_rollback_version_conflict",
        "[[ ${previous_version} =~ ^${ETCD_VERSION_PATTERN}$ ]] || continue",
    ),
    "has_image_id depth": ("has_image_id", 'has_image_id "${part}" "$2" "$((depth - 1))"'),
    "report_certificate_expiry first": ("parse_openssl_time", "printf -v \"$2\" '%d'"),
    "print_health_json $1": OWN_EXIT_CODE,
    "print_hygiene_json exit_code": ("do_hygiene", 'print_output_of print_hygiene_json "${exit_code}"'),
    "probe count_other_members_where()": OTHERS_ARE_COUNTED,
    "data_loss_remedy count_other_members_where()": OTHERS_ARE_COUNTED,
    "can_form_quorum_with WAL_CLUSTER_ID": ("read_wal_identity", 'WAL_CLUSTER_ID=$(decimal "${BASH_REMATCH[11]}")'),
    "has_reached_health_level count_other_members_where()": OTHERS_ARE_COUNTED,
    "retry $1": SECONDS_ARE_MATCHED,
    "source_image_script ENTRY_INDEX": ENTRIES_ARE_COUNTED,
    "parse_json counts": ("parse_json", "counts[depth]=$((counts[depth] + 1))"),
    "find_former_member_id matched_id": ("parse_member_list", 'is_uint64 "${id}" || return 1'),
    "find_former_member_id candidate_id": ("parse_member_list", 'is_uint64 "${id}" || return 1'),
    "has_restored_member_started MEMBER_RECORD.CLUSTER_ID": (
        "read_member_record",
        "=~ ^([A-Z_]+)=\\'(0|[1-9][0-9]{0,19})\\'$ ||",
    ),
    "bootstrap_wal SECONDS_TO_WAIT": SECONDS_ARE_MATCHED,
    "build_manifest_record ENTRY_INDEX": ENTRIES_ARE_COUNTED,
    "get_change_number number": ("installed_conf_value", "(${CONF_SHAPES[$1]})"),
    "get_containerd_version BASH_REMATCH": (
        "get_containerd_version",
        "[[ ${version_line} =~ \\ v?([0-9]{1,3})\\.([0-9]{1,3})\\.[0-9] ]] || return 1",
    ),
    "list_missing_tools multicall": ("list_missing_tools", "for multicall in busybox toybox; do"),
    "list_missing_tools tool": ("check_tools", 'missing=$(list_missing_tools "${tools[@]}")'),
    "on_signal $1": ("begin_run", "trap 'on_signal 15' TERM"),
    "parse_openssl_time BASH_REMATCH": TIME_IS_MATCHED,
    "parse_openssl_time day": TIME_IS_MATCHED,
    "parse_openssl_time year": TIME_IS_MATCHED,
    "take_restart_lock sum": ("take_restart_lock", 'sum=$(sha1sum <<< "${CONF[HOST]}")'),
    "take_restart_lock x": ("take_restart_lock", 'sum=$(sha1sum <<< "${CONF[HOST]}")'),
    "set_option_value $2": SECONDS_ARE_MATCHED,
    "phase PHASE_START": ("phase", "PHASE_START=${moment}"),
    "piece $2": ("clean_environment", "! ${BUNDLEGEN_IMAGES_AT-} =~ ^(0|[1-9][0-9]{0,14})$ ]]"),
    "piece ARCHIVE_OFFSET": ("load_archive_index", "[[ ${line} =~ ${pattern} ]] || damaged"),
    "install_golden_image_file ENTRY_INDEX": ENTRIES_ARE_COUNTED,
    "is_managed_file ENTRY_INDEX": ENTRIES_ARE_COUNTED,
    "plan_file ENTRY_INDEX": ENTRIES_ARE_COUNTED,
    "print_preflight_json exit_status": ("report_preflight", 'print_preflight_json "${exit_status}"'),
    "has_firstboot_wait_expired started_at": ("wait_for_host_bundle", "get_uptime_seconds started_at"),
    "has_firstboot_wait_expired FIRSTBOOT_CONFIG.WAIT": (
        "set_firstboot_setting",
        "[[ -n ${pattern} && ${value} =~ ^(${pattern})$ ]] || return 1",
    ),
    "take_snapshot room": ("require_snapshot_space", 'printf -v "$2" \'%d\' "${free}"'),
    "find_last_v2_request offset": ("find_last_v2_request", 'parse_number offset "${offset}" || true'),
    "take_scheduled_snapshot CONF.BACKUP_KEEP": CONF_IS_MATCHED,
    "print_outage_steps CONF.CLIENT_PORT": CONF_IS_MATCHED,
    "print_outage_steps CONF.PEER_PORT": CONF_IS_MATCHED,
    "verify_payload ENTRY_INDEX": ENTRIES_ARE_COUNTED,
    "collect_desired_files ENTRY_INDEX": ENTRIES_ARE_COUNTED,
    "add_desired_file index": ENTRIES_ARE_COUNTED,
    "is_local_member_wal WAL_CLUSTER_ID": ("read_wal_identity", 'WAL_CLUSTER_ID=$(decimal "${BASH_REMATCH[11]}")'),
    "describe_stale_data WAL_CLUSTER_ID": ("read_wal_identity", 'WAL_CLUSTER_ID=$(decimal "${BASH_REMATCH[11]}")'),
    "has_restored_data WAL_CLUSTER_ID": ("read_wal_identity", 'WAL_CLUSTER_ID=$(decimal "${BASH_REMATCH[11]}")'),
    "initial_cluster_id sum": ("initial_cluster_id", "[[ ${sum} =~ ^[0-9a-f]{40} ]] || return 1"),
    "initial_cluster_id x": ("initial_cluster_id", "[[ ${sum} =~ ^[0-9a-f]{40} ]] || return 1"),
}


@cache
def script() -> str:
    return install_script.join_script_parts(install_script.load_script_parts(), install_script.load_script_parts())


def sources(script: str) -> list[str]:
    """FUNCTION NAME of each variable that is taken for a number and is not known to be one where it is."""
    texts, associative, known = (
        arithmetic.functions(script),
        arithmetic.tables(script),
        arithmetic.known(script, SHELLS_OWN, SETTERS),
    )
    return sorted(
        {
            f"{function} {name}"
            for function, body in texts.items()
            for at, expression in arithmetic.expressions(body, associative)
            for name in arithmetic.names(expression)
            if name not in known
            and not arithmetic.is_matched(name, body, at)
            and not (name[0] != "$" and arithmetic.is_counted(name, body, known, SETTERS))
        }
    )


def test_every_number_is_known() -> None:
    assert sources(script()) == sorted(SOURCES)


@pytest.mark.parametrize("name", SOURCES)
def test_what_makes_it_a_number_is_there(name: str) -> None:
    function, line = SOURCES[name]
    assert line in arithmetic.functions(script())[function]


EVIL = {
    "a sum": "echo $((size / 1024))",
    "a comparison": "((size > 5)) || return 1",
    "a comparison of words": "[[ ${size} -gt 5 ]]",
    "a base": "echo $((10#${size} + 1))",
    "an index": "echo ${list[size]}",
    "an offset": "echo ${text:size}",
    "a length": "echo ${text:0:${size}}",
    "an assignment": "list[size]=5",
    "printf": 'printf "%x" "${size}"',
    "printf among others": 'printf \'%s %5d\' "${text}" "${size}"',
    "a parameter": "echo $(($1 + 1))",
    "a default": "echo $((${size:-0} + 1))",
    "a value in a table": "echo $((TABLE[${key}] + 1))",
}


@pytest.mark.parametrize("what", EVIL)
def test_what_came_from_outside_is_found(what: str) -> None:
    begin = 'declare -A TABLE=()\n\nasked() {\n  size=$(json_field dbSize "${HTTP_BODY}")\n'
    assert sources(f"{begin}  {EVIL[what]}\n}}\n")
    if "TABLE" not in EVIL[what] and "$1" not in EVIL[what]:
        assert sources(f'{begin}  is_number "${{size}}" || return 1\n  {EVIL[what]}\n}}\n') == []
        assert len(sources(f'{begin}  {EVIL[what]}\n  is_number "${{size}}" || return 1\n}}\n')) == 1


def test_no_name_is_evaluated_by_other_means() -> None:
    """With these, an assignment or a question evaluates what it is given."""
    for pattern in (r"(?:local|declare|typeset) -\w*i", r"(?m)^\s*let ", r"\[\[ [^]\n]*-v ", r"\bunset [^\n']*\["):
        assert [found[0] for found in re.finditer(pattern, "\n".join(arithmetic.functions(script()).values()))] == []
