"""The settings of ``profile: cis``, the overrides that it rejects, and the rule tables of the self-assessment."""

from __future__ import annotations

import re
from typing import Any

import pytest
import yaml

from bundlegen import layout
from bundlegen.bundle import file_table, member
from bundlegen.spec.differences import diff_specs
from bundlegen.spec.validate import validate_spec
from bundlegen.system.resources import read_template
from tests.support.hardening_rules import EVALUATED_RULES, read_documented_results
from tests.support.plans import make_plan_cluster, plan_member_bundle
from tests.support.specs import minimal_spec_data, parse_spec

WEAK_SUITE = "TLS_RSA_WITH_AES_128_CBC_SHA"


def render_files(**fields: Any) -> dict[str, Any]:
    return {entry.destination: entry for entry in plan_member_bundle(make_plan_cluster(**fields)).entries}


def test_manual_and_end_to_end_test_list_the_same_rules() -> None:
    results = read_documented_results()
    assert set(results.values()) == {"Pass", "Exception", "Not applicable", "Site"}
    assert {rule for rule, result in results.items() if result == "Pass"} == EVALUATED_RULES


def test_profile_hardens_the_files_of_a_member() -> None:
    files = render_files(profile="cis", manifest="rendered")
    assert files[layout.KUBELET_DROPIN].mode == files[layout.PROFILE_KUBELET_CONFIG].mode == 0o600
    config = yaml.safe_load(files[layout.PROFILE_KUBELET_CONFIG].content)
    assert (config["enableServer"], config["authentication"]["anonymous"]) == (False, {"enabled": False})
    command = yaml.safe_load(files[layout.STATIC_POD_MANIFEST].content)["spec"]["containers"][0]["command"]
    assert {"--auto-tls=false", "--peer-auto-tls=false"} <= set(command)
    assert b"cipher-suites" in files[layout.KUBEADM_CONFIG].content
    assert layout.PROFILE_SYSCTL_FILE in files.keys() - render_files().keys()


def test_carried_kubelet_unit_is_private_only_on_members() -> None:
    (unit,) = (file for file in file_table.FILES if file.destination == layout.KUBELET_SERVICE)
    cluster = make_plan_cluster(profile="cis")
    assert [unit.resolve_mode(cluster, role) for role in ("member", "control-plane")] == [0o600, 0o644]


def test_sysctl_file_and_installer_agree() -> None:
    (settings,) = re.findall(r"KERNEL_SETTINGS=\((.*?)\)", read_template("install/checks/boot.sh"), re.DOTALL)
    assert re.findall(r"^\w.*", read_template("kubelet/sysctl.conf.j2"), re.MULTILINE) == settings.split()
    assert f"PROFILE_SYSCTL_FILE={layout.PROFILE_SYSCTL_FILE}\n" in read_template("install/facts/profile.sh")


def test_cipher_suites_are_omitted_if_only_tls_1_3_is_enabled() -> None:
    files = render_files(profile="cis", etcd={"extraArgs": {"tls-min-version": "TLS1.3"}})
    assert b"cipher-suites" not in files[layout.KUBEADM_CONFIG].content


@pytest.mark.parametrize("version", ["v1.22.17", "v1.24.17", "v1.25.16", "v1.26.15", "v1.37.0"])
def test_kubelet_settings_are_valid_for_the_version(version: str) -> None:
    config = member.build_kubelet_configuration(parse_spec(minimal_spec_data(kubernetesVersion=version, profile="cis")))
    defaults = member.build_kubelet_configuration(parse_spec(minimal_spec_data(kubernetesVersion=version)))
    added = {name: value for name, value in config.items() if name not in defaults}
    result = validate_spec(minimal_spec_data(kubernetesVersion=version, profile="cis", kubelet={"extraConfig": added}))
    assert (result.problems, result.new_cluster_problems) == ((), ())


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("enableServer", True),
        ("readOnlyPort", 10255),
        ("protectKernelDefaults", None),
        ("podPidsLimit", -1),
        ("streamingConnectionIdleTimeout", "0s"),
        ("rotateCertificates", False),
        ("tlsCertFile", ""),
        ("tlsCipherSuites", [WEAK_SUITE]),
        ("featureGates", {"AllAlpha": True}),
    ],
)
def test_kubelet_override_that_fails_a_rule_is_rejected(name: str, value: Any) -> None:
    kubelet = {"extraConfig": {name: value}}
    assert validate_spec(minimal_spec_data(kubelet=kubelet)).problems == ()
    (problem,) = validate_spec(minimal_spec_data(profile="cis", kubelet=kubelet)).problems
    assert problem.path[:3] == ("kubelet", "extraConfig", name)


def test_weak_etcd_cipher_suite_is_rejected() -> None:
    data = minimal_spec_data(profile="cis", etcd={"extraArgs": {"cipher-suites": WEAK_SUITE}})
    assert [problem.field for problem in validate_spec(data).problems] == ["etcd.extraArgs.cipher-suites"]


def test_compliant_overrides_take_precedence() -> None:
    kubelet = {"configFile": "/etc/kubelet/etcd.yaml", "extraConfig": {"podPidsLimit": 1000}}
    config = render_files(profile="cis", kubelet=kubelet)["/etc/kubelet/etcd.yaml"]
    assert (config.mode, yaml.safe_load(config.content)["podPidsLimit"]) == (0o600, 1000)


def test_adding_the_profile_changes_only_settings() -> None:
    differences = diff_specs(parse_spec(minimal_spec_data()), parse_spec(minimal_spec_data(profile="cis")))
    assert {item.field: item.kind for item in differences} == {"kubelet.configFile": "setting", "profile": "setting"}


@pytest.mark.parametrize(("value", "hint"), [("CIS", "did you mean cis?"), ("stig", "correct it, or remove the line")])
def test_unknown_profile_is_rejected_with_the_valid_name(value: str, hint: str) -> None:
    (problem,) = validate_spec(minimal_spec_data(profile=value)).problems
    assert (problem.message, problem.hint) == (f'"{value}" is not one of cis', hint)
