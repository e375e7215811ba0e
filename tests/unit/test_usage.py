"""Command-line parsing, and the diagnosis of invalid command lines."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from bundlegen import __version__
from bundlegen.cli import parse_arguments
from bundlegen.commands import usage
from bundlegen.commands.arguments import Arguments
from bundlegen.commands.definitions import COMMAND_DEFINITIONS, COMMAND_GROUPS, list_operands, list_options
from bundlegen.commands.help import render_command_help, render_main_help
from bundlegen.commands.options import OPTIONS
from bundlegen.errors import UsageError
from bundlegen.system.prose import remove_marks
from bundlegen.system.resources import read_template


@pytest.fixture(autouse=True)
def _work_in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def _default_spec() -> None:
    for file, name in (("cluster.yaml", "here"), ("other.yaml", "other"), ("site", "site")):
        Path(file).write_text(f"name: {name}\nkubernetesVersion: v1.35.9\nhosts: [{{name: a, address: 10.0.0.6}}]\n")
    Path("usb").mkdir()
    Path("a.enroll.json").write_text('{"cluster": "here", "host": "a"}')
    Path("receipt.json").write_text('{"startedAt": "2027-01-01T00:00:00Z"}')


def parse(*words: str) -> Arguments:
    parsed = parse_arguments([*words])
    assert isinstance(parsed, Arguments)
    return parsed


def get_usage_error(*words: str) -> tuple[str, str]:
    """Return the message and the hint of the usage error that ``words`` cause."""
    with pytest.raises(UsageError) as caught:
        parse_arguments([*words])
    return caught.value.message, caught.value.hint or ""


def test_build_options_are_converted_to_their_types() -> None:
    parsed = parse("build", "--seal", "c.yaml", "--jobs", "4", "--output=o", "--change", "create", "--quiet")
    assert (parsed.command, parsed.spec, parsed.output, parsed.jobs) == ("build", Path("c.yaml"), Path("o"), 4)
    assert (parsed.seal, parsed.quiet, parsed.change, parsed.json, parsed.replace) == (
        True,
        True,
        "create",
        False,
        False,
    )


def test_omitted_options_have_their_defaults() -> None:
    parsed = parse("build", "c.yaml")
    assert (parsed.output, parsed.pki, parsed.pki_given, parsed.jobs) == (Path("out"), Path("pki"), False, None)
    assert (parsed.sign_key, parsed.split, parsed.change, parsed.existing) == (None, None, None, False)
    assert parse("build", "c.yaml", "--pki", "pki").pki_given


def test_operands_are_assigned_to_their_fields() -> None:
    parsed = parse("diff", "old", "new")
    assert (parsed.old_path, parsed.new_path) == (Path("old"), Path("new"))
    assert parse("init", "a=10.0.0.1", "b=10.0.0.2").host_addresses == ("a=10.0.0.1", "b=10.0.0.2")
    assert parse("verify", "one", "two").paths == (Path("one"), Path("two"))
    assert parse("reconcile", "change", "r", "s").receipts == (Path("r"), Path("s"))
    parsed = parse("renew", "a", "b.yaml", "sites/c", "infra0", "infra1")
    assert (parsed.specs, parsed.hosts) == ((Path("a"), Path("b.yaml"), Path("sites/c")), ("infra0", "infra1"))
    parsed = parse("plan", "a", "b.yaml", "replace", "infra0")
    assert (parsed.specs, parsed.operation, parsed.hosts) == ((Path("a"), Path("b.yaml")), "replace", ("infra0",))
    assert (parse("status").clusters, parse("status", "a", "b").clusters) == ((), ("a", "b"))


@pytest.mark.parametrize("command", COMMAND_DEFINITIONS)
def test_every_option_changes_the_arguments(command: str) -> None:
    definition = COMMAND_DEFINITIONS[command]
    words = [f"x{number}" for number, _ in enumerate(list_operands(definition))]
    defaults = parse(command, *words)
    for name in list_options(definition):
        value = [] if not OPTIONS[name].metavar else ["7h" if OPTIONS[name].metavar == "DURATION" else "7"]
        pair = [
            word
            for other in definition.paired_options
            if name in definition.paired_options and other != name
            for word in (other, "y")
        ]
        assert parse(command, *words, name, *value, *pair) != defaults, name


@pytest.mark.parametrize(
    ("words", "message", "hint"),
    [
        ([], "no command given", "bundlegen --help"),
        (["biuld", "c.yaml"], "unknown command 'biuld'", "did you mean build?"),
        (["biuld", "plan"], "unknown command 'biuld'", "did you mean build?"),
        (["import", "receipts"], "unknown command 'import'", "bundlegen reconcile"),
        (["qqqqqq"], "unknown command 'qqqqqq'", "bundlegen --help"),
        (["build"], "build needs SPEC, because there is no cluster.yaml in this directory", "bundlegen init"),
        (["reconcile", "x"], "reconcile needs both CHANGE and RECEIPT here", "bundlegen reconcile --help"),
        (["status", "pki/prod"], "'pki/prod' is not a cluster name", "give the specification"),
        (
            ["diff", "one"],
            "diff needs NEW (the later bundle, change directory, ZIP file or snapshot)",
            "bundlegen diff --help",
        ),
        (["adopt", "a", "b"], "unexpected 'b': adopt takes only SPEC", "bundlegen adopt --help"),
        (["manual", "a"], "unexpected 'a': manual takes no arguments", "bundlegen manual --help"),
        (["build", "a", "--sael"], "unknown option --sael", "did you mean --seal?"),
        (["build", "a", "--rep"], "unknown option --rep", "cannot be abbreviated; write --replace"),
        (["build", "a", "--out=x"], "unknown option --out", "cannot be abbreviated; write --output"),
        (["build", "a", "--re"], "unknown option --re", "--reason or --requester"),
        (["build", "a", "-x"], "unknown option -x", "--help"),
        (["build", "a", "-5"], "unknown option -5", "--help"),
        (
            ["build", "a", "--metrics", "x"],
            "build does not accept --metrics",
            "this option is accepted by reconcile, status",
        ),
        (["build", "a", "--seal=yes"], "--seal takes no value, but got 'yes'", "write just --seal"),
        (["build", "a", "--jobs"], "--jobs needs a value", "--jobs N: keys to generate"),
        (["build", "a", "--output="], "the value of --output is empty", "--output DIR: output directory"),
        (["build", "a", "--pki", ""], "the value of --pki is empty", "--pki DIR"),
        (["build", "a", "--seal", "--seal"], "--seal is given 2 times", "only once"),
        (["init", "a=b", "--file", "x", "--file", "y"], "--file is given 2 times", "only once"),
        (["init", "a=b", "--output", "y"], "init does not accept --output", "use --file"),
        (["verify", "a", "--signer", "x"], "--signer requires --allowed-signers", "--allowed-signers FILE"),
        (["build", "a", "--jobs", "0"], "--jobs 0: not a number from 1 to 1024", "omit --jobs"),
        (["build", "a", "--jobs", "1025"], "--jobs 1025: not a number from 1 to 1024", "omit --jobs"),
        (["build", "a", "--jobs", "\u0664"], "--jobs \u0664: not a number from 1 to 1024", "omit --jobs"),
    ],
)
def test_invalid_command_line_gets_a_message_and_a_hint(words: list[str], message: str, hint: str) -> None:
    actual_message, actual_hint = get_usage_error(*words)
    assert actual_message == message
    assert hint in actual_hint


def test_help_and_version_return_text() -> None:
    assert parse_arguments(["--version"]) == parse_arguments(["-V"]) == f"bundlegen {__version__}"
    assert parse_arguments(["--help"]) == render_main_help(__version__)
    for command in COMMAND_DEFINITIONS:
        assert parse_arguments([command, "--help"]) == render_command_help(command)
    assert get_usage_error("--help", "biuld") == ("unknown command 'biuld'", "did you mean build?")


def test_installer_messages_name_only_existing_commands_and_verbs() -> None:
    templates = Path(__file__).parents[2] / "templates"
    files = [*(templates / "install").rglob("*.sh"), *(templates / "stub").glob("*.sh")]
    text = "\n".join(read_template(str(path.relative_to(templates))) for path in files)
    commands = set(re.findall(r"\bbundlegen ([a-z-]+) (?:--|[A-Z]{3}|cluster\.yaml)", text))
    assert {"renew", "replace"} <= commands <= {*COMMAND_DEFINITIONS}
    verbs = set(re.findall(r"(?:(?:\.run|\$\{MS_name\}) --|\$\(print_bundle_command(?:_of \S+)?) ([a-z]+)", text))
    assert {"preflight", "rollback", "stop"} <= verbs
    assert {verb for verb in verbs if f"\n  {verb} " not in text} == set()


def test_double_dash_ends_the_options() -> None:
    parsed = parse("build", "--seal", "--", "-c.yaml")
    assert (parsed.spec, parsed.seal) == (Path("./-c.yaml"), True)
    assert parse("verify", "--", "--help", "a").paths == (Path("./--help"), Path("a"))
    assert get_usage_error("adopt", "--", "a", "--seal")[0].startswith("unexpected './--seal'")


def test_options_may_precede_the_command() -> None:
    parsed = parse("--quiet", "--pki", "plan", "build", "c.yaml", "--reason", "--seal")
    assert (parsed.command, parsed.pki, parsed.quiet) == ("build", Path("plan"), True)
    assert (parsed.reason, parsed.seal) == ("--seal", False)


def test_valid_command_line_is_not_diagnosed(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("raise_usage_error", "resolve_command", "_split_words"):
        monkeypatch.delattr(usage, name)
    assert parse("build", "c.yaml", "--seal").seal


@pytest.mark.usefixtures("_default_spec")
@pytest.mark.parametrize(
    "line",
    [
        *("build", "plan", "plan renew a", "renew", "renew a b", "renew usb", "verify", "downloads", "images"),
        *("payload", "packer", "report", "enroll", "enroll usb/", "enroll a.enroll.json usb", "diagnose --lost a"),
        *("diagnose usb", "reconcile usb", "reconcile receipt.json usb", "unlock-codes", "encrypt-ca-key"),
    ],
)
def test_omitted_specification_means_cluster_yaml(line: str) -> None:
    command, *words = line.split()
    assert parse(command, *words) == parse(command, "cluster.yaml", *words)


@pytest.mark.usefixtures("_default_spec")
@pytest.mark.parametrize("command", ["build", "plan", "renew", "enroll", "diagnose"])
@pytest.mark.parametrize("spec", ["other.yaml", "missing.yaml", "site"])
def test_named_specification_overrides_cluster_yaml(command: str, spec: str) -> None:
    parsed = parse(command, spec)
    assert (parsed.specs, parsed.hosts, parsed.paths, parsed.reports) == ((Path(spec),), (), (), ())


@pytest.mark.usefixtures("_default_spec")
@pytest.mark.parametrize("line", ["restore", "replace a", "rotate-ca", "adopt", "withdraw"])
def test_destructive_command_requires_the_specification_by_name(line: str) -> None:
    message, hint = get_usage_error(*line.split())
    assert " needs SPEC" in message
    assert remove_marks(hint).endswith(f"bundlegen {line.split()[0]} cluster.yaml {line.partition(' ')[2]}".strip())


@pytest.mark.usefixtures("_default_spec")
def test_specification_stands_for_its_cluster() -> None:
    assert parse("status").clusters == ()
    assert parse("status", "other.yaml", "third").clusters == ("other", "third")
    assert parse("unlock-codes").clusters == ("here",)
    assert parse("reconcile", "other.yaml", "usb").cluster_specs == (Path("other.yaml"),)


def test_help_lists_every_command_once_and_starts_with_the_first_three() -> None:
    listed = re.findall(r"^  ([a-z-]+) ", render_main_help(__version__), re.MULTILINE)
    assert listed[:3] == ["init", "downloads", "build"]
    assert sorted(listed) == sorted(COMMAND_DEFINITIONS) == sorted(sum(COMMAND_GROUPS.values(), ()))
