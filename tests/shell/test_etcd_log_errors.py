"""Extraction of the error message from the container log of etcd 3.4 to 3.7."""

import json
import subprocess
from pathlib import Path

import pytest

from bundlegen.system.resources import read_table_rows
from tests.support.shell.decision_tables import assert_decisions

TEMPLATES = Path(__file__).parents[2] / "templates"
HELP = ["Usage:", "", "  etcd [OPTIONS]", "    Start an etcd server.", "  etcd gateway"]
PREFIX = "2026-11-26T02:38:48.862342123Z stderr F "
INFO = '{"level":"info","ts":"2026-11-26T02:38:49.5Z","caller":"embed/etcd.go:117","msg":"configuring peer listeners"}'
PUBLISH = (
    '{"level":"warn","ts":"x","msg":"stopped publish","local-member-id":"8e9e","error":"etcdserver: server stopped"}'
)
DEPRECATED = "[WARNING] Deprecated '--logger=capnslog' flag is set; use '--logger=zap' flag instead"

COMPACTION = '2026-11-26 02:38:51.141727 C | etcdmain: error parsing CompactionRetention: time: invalid duration "abc"'
PAGES = "panic: freepages: failed to get all reachable pages"


def json_line(level, message, error=""):
    fields = {"level": level, "ts": "2026-11-26T02:38:49.65Z", "caller": "etcdmain/etcd.go:204", "msg": message}
    return json.dumps({**fields, **({"error": error, "stacktrace": "a\nb"} if error else {})}, separators=(",", ":"))


CASES = {
    "unknown flag": (["flag provided but not defined: -foo", *HELP], "flag provided but not defined: -foo"),
    "wrong value": (
        ['invalid value "abc" for flag -x: parse error', *HELP],
        'invalid value "abc" for flag -x: parse error',
    ),
    "refused by 3.5": (
        [INFO, json_line("warn", "failed to verify flags", 'open sink "/n/x.log": no such file')],
        'failed to verify flags: open sink "/n/x.log": no such file',
    ),
    "most severe line": (
        [PUBLISH, json_line("warn", "failed to start etcd", "bind"), json_line("fatal", "discovery failed", "bind")],
        "discovery failed: bind",
    ),
    "raft panic": ([INFO, json_line("panic", "tocommit(9) is out of range")], "tocommit(9) is out of range"),
    "Go panic": ([INFO, PAGES, "", "goroutine 1 [running]:"], PAGES),
    "refused by 3.4": (
        [DEPRECATED, "2026-11-26 02:38:51.1 I | etcdmain: maximum number of CPUs", COMPACTION],
        COMPACTION,
    ),
    "unknown format": (["exec: no such file", ""], "exec: no such file"),
    "terminal escape sequences": (["\x1b[2J\x1b]0;owned\x07 panic"], "?[2J?]0;owned? panic"),
}


# What each minor version logs when it cannot start, from server/etcdmain/etcd.go. From 3.6, no warning comes first.
FAILED_STARTS = {
    "3.5": (("warn", "failed to start etcd"), ("fatal", "discovery failed")),
    "3.6": (("fatal", "discovery failed"),),
    "3.7": (("fatal", "discovery failed"),),
}


def last_etcd_error(log):
    names = ("shared/facts/json.sh", "shared/facts/pod_logs.sh", "install/facts/etcd_errors.sh")
    sources = "; ".join(f'source "$2/{name}"' for name in names)
    script = f'set -Eeuo pipefail; LC_ALL=C; {sources}; last_etcd_error "$1"'
    result = subprocess.run(["/bin/bash", "-c", script, "_", log, TEMPLATES], capture_output=True, check=False)
    return result.stdout.decode()


@pytest.mark.parametrize("case", CASES)
@pytest.mark.parametrize("prefix", [PREFIX, ""])
def test_most_relevant_log_line_is_reported(tmp_path, case, prefix):
    lines, expected = CASES[case]
    log = tmp_path / "1.log"
    log.write_text("".join(f"{prefix}{line}\n" for line in lines))
    assert last_etcd_error(log) == expected


@pytest.mark.parametrize("minor", [row[2] for row in read_table_rows("versions/upstream.txt") if row[0] == "patch"])
def test_rejected_cipher_suite_is_blamed_on_a_flag_in_every_supported_etcd(tmp_path, minor):
    error = 'unexpected TLS cipher suite "TLS_X"'
    log = tmp_path / "1.log"
    log.write_text("".join(f"{PREFIX}{json_line(*line, error)}\n" for line in FAILED_STARTS[minor]))
    assert last_etcd_error(log) == f"discovery failed: {error}"
    assert_decisions("", "", {f"show $(classify_etcd_error '{last_etcd_error(log)}')": "flag"})


def test_long_unterminated_log_line_is_truncated(tmp_path):
    log = tmp_path / "0.log"
    log.write_text(f"{PREFIX}panic: {'x' * 100_000}")
    assert len(last_etcd_error(log)) == 400


def test_missing_log_yields_no_message(tmp_path):
    assert last_etcd_error(tmp_path / "0.log") == ""
