"""The code that keeps each operand numeric where the arithmetic lint cannot prove that by itself.

Each entry quotes that code as ``{function: excerpt}``. Before you add an entry, trace every value that can reach the
operand. Calling ``is_number`` or ``parse_number`` next to the arithmetic is simpler, and needs no entry.
"""

from __future__ import annotations

Guards = dict[str, str]

CONF_VALIDATION = {"load_conf": "if [[ ! ${CONF[${key}]} =~ ^${CONF_SHAPES[${key}]}$ ]]; then die_damaged_bundle"}
"""The guard of every key of bundle.conf whose pattern allows only digits."""

_ENTRY_INDEX = dict.fromkeys(("load_manifest", "load_host_keys"), "ENTRY_INDEX[${path}]=${#ENTRY_PATH[@]}")
_ARCHIVE_INDEX = {"load_archive_index": "[[ ${line} =~ ${pattern} ]] || die_damaged_bundle"}
_MEMBER_RECORD = {"read_member_record": r"${line} =~ ^([A-Z_]+)=\'(0|[1-9][0-9]{0,19})\'$ ||"}
_WAIT_OPTION = {"set_option_value": "if [[ ${given} =~ ^[0-9]{1,5}$ ]]; then value=$((10#${given}))"}
_MEMBER_COUNT = {"count_other_members_where": "printf '%d' \"${#marks}\""}
_MEMBER_ID = {"parse_member_list": 'is_uint64 "${id}" || return 1'}
_OPENSSL_TIME = {"parse_openssl_time": "[[ ${_text} =~ ${_pattern} ]] || return 1"}
_IMAGE_VERSION = {"get_image_version": "[[ ${tag#v} =~ ^(${ETCD_VERSION_PATTERN}) ]] || return 1"}
_ETCD_VERSION = {
    "query_etcd_version": "[[ ${JSON_FIELDS[etcdserver]-} =~ ^${ETCD_VERSION_PATTERN}$ ]] || return 1 "
    "[[ ${JSON_FIELDS[etcdcluster]-} =~ ^${ETCD_VERSION_PATTERN}$ ]] || return 1"
}
_BACKUP_TIMES = {
    "get_backup_interval": 'parse_number first "${first}" || return 1 parse_number second "${second}" || return 1'
}

GLOBAL_GUARDS: dict[str, Guards] = {
    "ARCHIVE_OFFSET": _ARCHIVE_INDEX,
    "ARCHIVE_SIZE": _ARCHIVE_INDEX,
    "ENTRY_INDEX": _ENTRY_INDEX,
    "FIRSTBOOT_CONFIG.WAIT": {"set_firstboot_setting": "[[ -n ${pattern} && ${value} =~ ^(${pattern})$ ]] || return 1"},
    "MEMBER_RECORD.CLUSTER_ID": _MEMBER_RECORD,
    "MEMBER_RECORD.MEMBER_ID": _MEMBER_RECORD,
    "PHASE_STARTED_AT": {"begin_phase": "get_epoch_seconds now"},
    "SECONDS_TO_WAIT": {
        "parse_arguments": "SECONDS_TO_WAIT=${WAIT:-${SECONDS_TO_WAIT}}",
        "wait_for_etcd_after_rollback": "local SECONDS_TO_WAIT=$((",
    },
    "WAL_CLUSTER_ID": {"read_wal_identity": "WAL_CLUSTER_ID=$(decode_varint "},
    "WAL_MEMBER_ID": {"read_wal_identity": "WAL_MEMBER_ID=$(decode_varint "},
}
"""Globals that any function may evaluate. An entry must name every function that sets the variable."""

LOCAL_GUARDS: dict[tuple[str, str], Guards] = {
    ("add_desired_file", "index"): _ENTRY_INDEX | {"add_desired_file": "index=${ENTRY_INDEX[$1]}"},
    ("check_disk", "required_kib"): {"check_disk": 'sizes_kib=(4096 "$((8192 + images_kib))" "$((images_kib * 3))")'},
    # This $1 is a field in an awk program, which the shell does not evaluate.
    ("list_connected_peer_ids", "$1"): {"list_connected_peer_ids": "| awk '"},
    ("check_v2_requests", "BASH_REMATCH"): {"check_v2_requests": r"=~ ^[0-9a-f]{16}-([0-9a-f]{16})\.snap$ ]] ||"},
    ("check_v2_requests", "get_etcd_minor()"): _ETCD_VERSION,
    ("check_v2_requests", "request_index"): {"find_last_v2_request": "last_index=$(decode_varint "},
    ("check_v2_requests", "target_minor"): _IMAGE_VERSION,
    ("check_versions", "cluster_minor"): _ETCD_VERSION,
    ("check_versions", "member_minor"): _ETCD_VERSION,
    ("check_versions", "member_patch"): _ETCD_VERSION,
    ("check_versions", "min_patch"): {"check_versions": "min_patch=${MIN_PATCH_BEFORE_UPGRADE[${target_minor}]:-0}"},
    ("check_versions", "target_minor"): _ETCD_VERSION | _IMAGE_VERSION,
    ("close_transaction", "newest"): {"list_generations": "if [[ ${dir##*/} =~ ^[0-9]{4,9}$ &&"},
    ("data_loss_remedy", "count_other_members_where()"): _MEMBER_COUNT,
    ("decode_varint", "byte"): {
        "read_wal_identity": "varint='(( [89a-f][0-9a-f]){0,9} [0-7][0-9a-f])'",
        "find_last_v2_request": "-a bytes < <(od -An -v -tx1 ",
    },
    ("describe_member_reachability", "member_id"): _MEMBER_ID,
    ("explain_version_too_old", "get_etcd_minor()"): _ETCD_VERSION
    | {"explain_rollback_version_conflict": "[[ ${previous_version} =~ ^${ETCD_VERSION_PATTERN}$ ]] || continue"},
    ("find_former_member_id", "candidate_id"): _MEMBER_ID,
    ("find_former_member_id", "matched_id"): _MEMBER_ID,
    ("find_last_v2_request", "offset"): {"find_last_v2_request": 'parse_number offset "${offset}"'},
    ("get_backup_interval", "first"): _BACKUP_TIMES,
    ("get_backup_interval", "second"): _BACKUP_TIMES,
    ("get_change_number", "number"): CONF_VALIDATION | {"installed_conf_value": "(${CONF_SHAPES[${key}]})"},
    ("get_containerd_version", "BASH_REMATCH"): {
        "get_containerd_version": r"=~ \ v?([0-9]{1,3})\.([0-9]{1,3})\.[0-9] ]] || return 1"
    },
    ("get_initial_member_id", "_hex_id"): {"get_initial_member_id": "[[ ${_hex_id} =~ ^[0-9a-f]{16}$ ]] || return 1"},
    ("has_firstboot_wait_expired", "started_at"): dict.fromkeys(
        ("wait_for_clock", "wait_for_host_address", "wait_for_host_bundle"), "get_uptime_seconds started_at"
    ),
    ("has_image_id", "depth"): {"has_image_id": 'has_image_id "${child}" "${image_id}" "$((depth - 1))"'},
    ("has_reached_health_level", "count_other_members_where()"): _MEMBER_COUNT,
    ("initial_cluster_id", "digest"): {"initial_cluster_id": "[[ ${digest} =~ ^[0-9a-f]{40} ]] || return 1"},
    ("on_signal", "signal"): {"begin_run": "trap 'on_signal 15' TERM"},
    ("parse_json", "counts"): {"parse_json": "counts[depth]=$((counts[depth] + 1))"},
    ("parse_openssl_time", "BASH_REMATCH"): _OPENSSL_TIME,
    ("parse_openssl_time", "_day"): _OPENSSL_TIME,
    ("parse_openssl_time", "_year"): _OPENSSL_TIME,
    ("print_health_json", "exit_code"): {"do_health": "exit_code=${EXIT_UNHEALTHY}"},
    ("print_hygiene_json", "exit_code"): {"do_hygiene": 'print_hygiene_json "${exit_code}"'},
    ("print_preflight_json", "exit_status"): {"report_preflight": 'print_preflight_json "${exit_status}"'},
    ("probe_cluster_health", "count_other_members_where()"): _MEMBER_COUNT,
    ("read_compressed_archive", "base_offset"): {
        "clean_environment": "${BUNDLEGEN_IMAGES_AT-} =~ ^(0|[1-9][0-9]{0,14})$ ]]"
    },
    ("report_certificate_expiry", "earliest_expiry"): {"parse_openssl_time": "printf -v \"${_result}\" '%d'"},
    ("report_leader", "JSON_FIELDS"): {"report_leader": '! is_uint64 "${JSON_FIELDS[leader]}"; then'},
    ("report_member_list", "EXTRA_MEMBERS"): _MEMBER_ID,
    ("require_intact_signature_verifier", "index"): _ENTRY_INDEX
    | {"require_intact_signature_verifier": "index=${ENTRY_INDEX[${path}]-}"},
    ("retry", "timeout_seconds"): _WAIT_OPTION,
    ("set_option_value", "given"): _WAIT_OPTION,
    # Bash does not evaluate this subscript, because the nameref always refers to an associative array.
    ("store_normalized_flag", "name"): {"compare_etcd_flags": "local -A running_flags=() expected_flags=()"},
    ("take_restart_lock", "host_hash"): {"take_restart_lock": "host_hash=$(sha1sum <<< "},
    ("take_snapshot", "usable_kib"): {"require_snapshot_space": "printf -v \"${result_variable}\" '%d'"},
    ("wait_for_bootstrapped_wal", "started_at"): {"bootstrap_wal": "get_uptime_seconds started_at"},
    ("wait_for_clock", "valid_from"): CONF_VALIDATION
    | {"classify_bundle": "if [[ ! ${valid_from} =~ ^[1-9][0-9]{0,11}$ ]]; then valid_from=0"},
    ("wait_for_etcd_process", "$2"): {
        "is_etcd_still_starting": "wait_for_etcd_process running 10",
        "stop_etcd": "wait_for_etcd_process stopped 90",
        "stop_kubelet_and_etcd": "wait_for_etcd_process stopped 30",
    },
}
"""Operands that are safe in one function only, by ``(function, operand)``."""
