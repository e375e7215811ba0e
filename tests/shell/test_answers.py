"""etcd's answers are data: nothing of them is executed, taken for a line of ours, or read without end."""

import json
import random
import re
import shutil
from pathlib import Path

import pytest

from tests.support.parametrization import mark_long_except_sample
from tests.support.shell.payload import Payload

TWO = {"infra0": "10.0.0.6", "infra1": "10.0.0.7"}
CASES = 10
USUAL = {
    "health": '{"health":"true","reason":""}',
    "status": '{"header":{"cluster_id":"77","member_id":"1","revision":"42","raft_term":"3"},"version":"3.5.15",'
    '"dbSize":"20480","leader":"1234","raftIndex":"70","raftTerm":"3"}',
    "list": '{"header":{"cluster_id":"77"},"members":['
    + ",".join(
        f'{{"ID":"{number}","name":"{name}","peerURLs":["https://{address}:2380"],'
        f'"clientURLs":["https://{address}:2379"]}}'
        for number, (name, address) in enumerate(TWO.items(), 1)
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
VALUES = (
    f"BASH_VERSINFO[{TOUCH}]", f"a[{TOUCH}]+1", "x[`touch /PWNED`]", f"1,a[{TOUCH}]", f"0{TOUCH}", f"$(({TOUCH}))",
    f"PATH=([{TOUCH}]=1)", f"1]{TOUCH}[", f"{TOUCH}", "';touch /PWNED;'", "08", "0x10", "-1", "1e9", "1.5", "", " ",
    "null", "true", "99999999999999999999", "18446744073709551616", "18446744073709551615", "9" * 4000, "1 2",
    "4\\u0032", "\x1b[2J\x1b]0;forged\x07", "\x9b31m", "\u202eforged", "\rforged", "\nforged",
    "\n  ok       forged", "\nerror: forged", "\n  failed   forged", "x\nforged: y", "%n%s%d", "*", "../../etc", "~",
    "\\", "\\n", "[[", "}}", "NO LEADER", "certificate has expired\nforged", "RAFT NO LEADER", "\x00", "é", "中",
)  # fmt: skip


def answers(chance):
    """What an etcd says: as usual, but for some of it."""
    said = {name: _reply(200, text.encode()) for name, text in USUAL.items()}
    for name in chance.sample(sorted(USUAL), chance.choice((1, 1, 2, 6))):
        said |= chance.choice(CHANGES)(chance, name, USUAL[name])
    return said | {chance.choice(("own", "others", "all")): b""}


def _reply(status, body, more=b""):
    return f"HTTP/1.0 {status} X\r\nContent-Length: {len(body)}\r\n".encode() + more + b"\r\n" + body


def _other_value(chance, name, text):
    """One or all values of one field."""
    field = chance.choice(re.findall(r'"\w+":|leader ', text))
    value = chance.choice(VALUES)
    quoted = chance.choice((f'"{value}"', value))
    changed = re.sub(rf'{field}("[^"]*"|[\w]+)?', lambda _: f"{field}{quoted}", text, count=chance.choice((0, 1)))
    return {name: _reply(chance.choice((200, 200, 503)), changed.encode())}


def _cut(chance, name, text):
    whole = _reply(200, text.encode())
    return {name: whole[: chance.randrange(len(whole))]}


def _flipped(chance, name, text):
    whole = bytearray(_reply(200, text.encode()))
    for _ in range(chance.choice((1, 5, 50))):
        whole[chance.randrange(len(whole))] = chance.randrange(256)
    return {name: bytes(whole)}


def _other_status(chance, name, text):
    status = chance.choice((100, 204, 404, 500, 503, 999, "2000", "0", TOUCH, "\x1b[1m"))
    return {name: _reply(status, text.encode())}


def _without_end(chance, name, text):
    begin = chance.choice((b"", b"HTTP/1.0 200 OK\r\n", _reply(200, text.encode()), _reply(200, text[:-1].encode())))
    line = chance.choice(("x", '"ID":', '"peerURLs"', '"members"', "A: b\r", '{"a":', "etcd_server_has_leader 1", '"'))
    return {name: begin, f"{name}.endless": line.encode()}


def _long(chance, name, text):
    filler = chance.choice((b"x", b"[", b'{"a":', b'"', b"\\", b" ", b"\n", b"\xff")) * chance.choice((1000, 300_000))
    where = chance.choice((b"", text.encode()[:-1], text.encode()))
    return {name: chance.choice((_reply(200, where + filler), _reply(200, text.encode(), b"X: " + filler + b"\r\n")))}


def _another(chance, name, _text):
    return {name: _reply(200, USUAL[chance.choice(sorted(USUAL))].encode())}


def _noise(chance, name, _text):
    return {name: chance.choice((b"", b"\0", chance.randbytes(500), _reply(200, chance.randbytes(5000))))}


CHANGES = (
    *(_other_value,) * 10, _cut, _flipped, _other_status, _without_end, _long, _another, _noise,
)  # fmt: skip


@pytest.mark.parametrize("part", mark_long_except_sample(range(10), 1))
def test_no_answer_does_harm(host, part):
    read = _read(host, random.Random(12 + part))
    _nothing_crashed(read)
    _no_line_is_forged_and_no_terminal_is_steered(read)
    _one_document_for_machines_and_a_verdict_for_each_check(read)
    _most_say_what_this_member_is(read)


def _read(host, chance):
    """Folders with what the installer made of each case."""
    where = host.unpack(Payload(members=TWO))
    shutil.copy(Path(__file__).with_name("answers.bash"), host.path("/run/answers.bash"))
    names = [f"/tmp/{number}" for number in range(CASES)]
    cases = {name: answers(chance) for name in names}
    cases["/tmp/usual"] = {name: _reply(200, text.encode()) for name, text in USUAL.items()}
    for name, files in cases.items():
        host.path(name).mkdir()
        for file, data in files.items():
            host.path(f"{name}/{file}").write_bytes(data)
    done = host.execute("/bin/bash", "-p", "/run/answers.bash", f"{where}/install.sh", *names)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
    assert not host.path("/PWNED").exists(), "what etcd said was executed"
    return [host.path(name) for name in names]


def _nothing_crashed(read):
    for case in read:
        said = (case / "err").read_text(errors="replace")
        assert (case / "code").read_text() == "0\n", said
        assert "unexpected:" not in said
        # what bash itself complains of: a number that is none, a byte that it cannot hold, a printf out of range
        assert not re.search(r": line \d+: ", said), said


def _no_line_is_forged_and_no_terminal_is_steered(read):
    for case in read:
        for stream in ("out", "err"):
            said = (case / stream).read_bytes()
            assert not re.search(rb"[\0-\x09\x0b-\x1f\x7f]|\xc2[\x80-\x9f]|\xe2\x80[\xaa-\xae]", said), said
            assert not re.search(rb"(?m)^\W*(ok|failed|warning|error)?\W*forged", said), said


def _one_document_for_machines_and_a_verdict_for_each_check(read):
    checks = {"member", "members", "member-list", "alarms", "voters", "quorum", "versions", "leaving"}
    for case in read:
        text = (case / "out").read_text(errors="replace")
        document = json.loads(text[text.rindex('{"format": 1') :])
        assert checks <= {check["name"] for check in document["checks"]}
        assert document["level"] in {"down", "waiting", "member", "cluster", "diverged"}


def _most_say_what_this_member_is(read):
    """The canary that shows that the cases are read at all: most say what this member is."""
    assert sum("(member 4d2)" in (case / "out").read_text(errors="replace") for case in read) > CASES / 3
