"""Fuzzing of the installer's etcd response parsers.

A response must never be executed, forge a line of output, or be read without a limit.
"""

import json
import random
import re
import shutil
from pathlib import Path

import pytest

from tests.support.parametrization import mark_long_except_sample
from tests.support.shell.payload import Payload

TWO_MEMBERS = {"infra0": "10.0.0.6", "infra1": "10.0.0.7"}
CASE_COUNT = 10
VALID_BODIES = {
    "health": '{"health":"true","reason":""}',
    "status": '{"header":{"cluster_id":"77","member_id":"1","revision":"42","raft_term":"3"},"version":"3.5.15",'
    '"dbSize":"20480","leader":"1234","raftIndex":"70","raftTerm":"3"}',
    "list": '{"header":{"cluster_id":"77"},"members":['
    + ",".join(
        f'{{"ID":"{number}","name":"{name}","peerURLs":["https://{address}:2380"],'
        f'"clientURLs":["https://{address}:2379"]}}'
        for number, (name, address) in enumerate(TWO_MEMBERS.items(), 1)
    )
    + "]}",
    "alarm": '{"header":{},"alarms":[{"memberID":"1","alarm":"NOSPACE"}]}',
    "hash": '{"header":{"revision":"42"},"hash":111,"compact_revision":"5"}',
    "version": '{"etcdserver":"3.5.15","etcdcluster":"3.5.0"}',
    "promote": '{"error":"etcdserver: unhealthy cluster","code":14,"message":"etcdserver: unhealthy cluster"}',
    "snapshot": '{"result":{"remaining_bytes":"3","blob":"YWJj"}}',
    "metrics": "# HELP x\netcd_server_has_leader 1\n",
}
TOUCH = "$(touch /PWNED)"
HOSTILE_VALUES = (
    f"BASH_VERSINFO[{TOUCH}]", f"a[{TOUCH}]+1", "x[`touch /PWNED`]", f"1,a[{TOUCH}]", f"0{TOUCH}", f"$(({TOUCH}))",
    f"PATH=([{TOUCH}]=1)", f"1]{TOUCH}[", f"{TOUCH}", "';touch /PWNED;'", "08", "0x10", "-1", "1e9", "1.5", "", " ",
    "null", "true", "99999999999999999999", "18446744073709551616", "18446744073709551615", "9" * 4000, "1 2",
    "4\\u0032", "\x1b[2J\x1b]0;forged\x07", "\x9b31m", "\u202eforged", "\rforged", "\nforged",
    "\n  ok       forged", "\nerror: forged", "\n  failed   forged", "x\nforged: y", "%n%s%d", "*", "../../etc", "~",
    "\\", "\\n", "[[", "}}", "NO LEADER", "certificate has expired\nforged", "RAFT NO LEADER", "\x00", "é", "中",
)  # fmt: skip


def generate_case(rng):
    """Return the files of one case: valid responses for all endpoints, with some of them mutated."""
    responses = {name: _http_response(200, text.encode()) for name, text in VALID_BODIES.items()}
    for name in rng.sample(sorted(VALID_BODIES), rng.choice((1, 1, 2, 6))):
        responses |= rng.choice(MUTATIONS)(rng, name, VALID_BODIES[name])
    return responses | {rng.choice(("own", "others", "all")): b""}


def _http_response(status, body, extra_headers=b""):
    return f"HTTP/1.0 {status} X\r\nContent-Length: {len(body)}\r\n".encode() + extra_headers + b"\r\n" + body


def _replace_field_value(rng, name, text):
    """Replace the first or every value of one field."""
    field = rng.choice(re.findall(r'"\w+":|leader ', text))
    value = rng.choice(HOSTILE_VALUES)
    quoted = rng.choice((f'"{value}"', value))
    changed = re.sub(rf'{field}("[^"]*"|[\w]+)?', lambda _: f"{field}{quoted}", text, count=rng.choice((0, 1)))
    return {name: _http_response(rng.choice((200, 200, 503)), changed.encode())}


def _truncate(rng, name, text):
    response = _http_response(200, text.encode())
    return {name: response[: rng.randrange(len(response))]}


def _corrupt_bytes(rng, name, text):
    response = bytearray(_http_response(200, text.encode()))
    for _ in range(rng.choice((1, 5, 50))):
        response[rng.randrange(len(response))] = rng.randrange(256)
    return {name: bytes(response)}


def _replace_status(rng, name, text):
    status = rng.choice((100, 204, 404, 500, 503, 999, "2000", "0", TOUCH, "\x1b[1m"))
    return {name: _http_response(status, text.encode())}


def _make_endless(rng, name, text):
    prefix = rng.choice(
        (b"", b"HTTP/1.0 200 OK\r\n", _http_response(200, text.encode()), _http_response(200, text[:-1].encode()))
    )
    line = rng.choice(("x", '"ID":', '"peerURLs"', '"members"', "A: b\r", '{"a":', "etcd_server_has_leader 1", '"'))
    return {name: prefix, f"{name}.endless": line.encode()}


def _make_oversized(rng, name, text):
    filler = rng.choice((b"x", b"[", b'{"a":', b'"', b"\\", b" ", b"\n", b"\xff")) * rng.choice((1000, 300_000))
    prefix = rng.choice((b"", text.encode()[:-1], text.encode()))
    return {
        name: rng.choice(
            (_http_response(200, prefix + filler), _http_response(200, text.encode(), b"X: " + filler + b"\r\n"))
        )
    }


def _swap_endpoint(rng, name, _text):
    return {name: _http_response(200, VALID_BODIES[rng.choice(sorted(VALID_BODIES))].encode())}


def _replace_with_noise(rng, name, _text):
    return {name: rng.choice((b"", b"\0", rng.randbytes(500), _http_response(200, rng.randbytes(5000))))}


MUTATIONS = (
    *(_replace_field_value,) * 10,
    _truncate, _corrupt_bytes, _replace_status, _make_endless, _make_oversized, _swap_endpoint, _replace_with_noise,
)  # fmt: skip


@pytest.mark.parametrize("part", mark_long_except_sample(range(10), 1))
def test_malformed_responses_are_handled_safely(host, part):
    case_dirs = _run_cases(host, random.Random(12 + part))
    _assert_no_crash(case_dirs)
    _assert_no_forged_lines_or_control_characters(case_dirs)
    _assert_json_report_is_complete(case_dirs)
    _assert_responses_were_parsed(case_dirs)


def _run_cases(host, rng):
    """Run the installer's parsers on random cases and return the case directories with the results."""
    payload_dir = host.unpack(Payload(members=TWO_MEMBERS))
    shutil.copy(Path(__file__).with_name("malformed_responses.bash"), host.path("/run/malformed_responses.bash"))
    names = [f"/tmp/{number}" for number in range(CASE_COUNT)]
    cases = {name: generate_case(rng) for name in names}
    cases["/tmp/valid"] = {name: _http_response(200, text.encode()) for name, text in VALID_BODIES.items()}
    for name, files in cases.items():
        host.path(name).mkdir()
        for file, data in files.items():
            host.path(f"{name}/{file}").write_bytes(data)
    result = host.execute("/bin/bash", "-p", "/run/malformed_responses.bash", f"{payload_dir}/install.sh", *names)
    assert (result.returncode, result.stdout, result.stderr) == (0, "", "")
    assert not host.path("/PWNED").exists(), "part of an etcd response was executed"
    return [host.path(name) for name in names]


def _assert_no_crash(case_dirs):
    for case in case_dirs:
        stderr = (case / "err").read_text(errors="replace")
        assert (case / "code").read_text() == "0\n", stderr
        assert "unexpected:" not in stderr
        # Bash prefixes its own errors like this, for example for an invalid number or a null byte.
        assert not re.search(r": line \d+: ", stderr), stderr


def _assert_no_forged_lines_or_control_characters(case_dirs):
    for case in case_dirs:
        for stream in ("out", "err"):
            output = (case / stream).read_bytes()
            assert not re.search(rb"[\0-\x09\x0b-\x1f\x7f]|\xc2[\x80-\x9f]|\xe2\x80[\xaa-\xae]", output), output
            assert not re.search(rb"(?m)^\W*(ok|failed|warning|error)?\W*forged", output), output


def _assert_json_report_is_complete(case_dirs):
    checks = {"member", "members", "member-list", "alarms", "voters", "quorum", "versions", "leaving"}
    for case in case_dirs:
        text = (case / "out").read_text(errors="replace")
        document = json.loads(text[text.rindex('{"format": 1') :])
        assert checks <= {check["name"] for check in document["checks"]}
        assert document["level"] in {"down", "waiting", "member", "cluster", "diverged"}


def _assert_responses_were_parsed(case_dirs):
    """Guard against a vacuous pass: many cases must report the leader ID from the status response."""
    assert sum("(member 4d2)" in (case / "out").read_text(errors="replace") for case in case_dirs) > CASE_COUNT / 3
