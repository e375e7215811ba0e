"""The workstation commands that the scripts on a host may advise."""

import re

from bundlegen.system.resources import list_templates, read_template

SCRIPTS = {name: read_template(name) for name in list_templates() if name.endswith((".sh", ".sh.j2"))}

# `replace` and `restore` discard data, and a host cannot know whether another one has a better copy.
ALLOWED_ADVICE = {
    "print_withdraw_command": "a restore test changes no cluster",
    "print_steps_to_correct_change": "it repeats the operation that the operator has already chosen",
    "print_new_keys_hint": "it repeats the restore that the operator has already chosen",
    "print_steps_to_restore_previous_version": "the cluster is healthy, and the operator asked to reverse an upgrade",
    "print_relocated_data_hint": "the cluster is healthy, and only the operator knows which data is wanted",
    "print_silent_member_hint": "the others have a quorum, and the advice is only for a machine that is lost",
    "print_rejoin_hint": "this host has no member, and the advice is only for others that serve",
    "print_forbidden_vote_hint": "this host has no data, and the advice is only for others that serve",
    "report_other_etcd": "it explains which bundles can switch an API server",
}


def list_functions_that_advise(script):
    """Return the functions whose code names ``bundlegen replace`` or ``restore``, with "" for top-level code."""
    names, function = set(), ""
    for line in script.splitlines():
        if match := re.match(r"(\w+)\(\) [{(]", line):
            function = match[1]
        elif line in ("}", ")"):
            function = ""
        if not line.lstrip().startswith("#") and re.search(r"bundlegen +(replace|restore)\b", line):
            names.add(function)
    return names


def test_hosts_advise_replace_or_restore_only_where_they_know_enough():
    """Any other hint must use print_diagnose_hint."""
    assert set().union(*map(list_functions_that_advise, SCRIPTS.values())) == set(ALLOWED_ADVICE)


def test_host_scripts_call_the_specification_cluster_yaml():
    assert "guard.sh.j2" in SCRIPTS
    assert [name for name, script in SCRIPTS.items() if re.search(r"bundlegen [a-z-]+ SPEC", script)] == []
