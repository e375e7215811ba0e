"""``init --from``, and the habits that people bring from kubeadm's files."""

from __future__ import annotations

import copy
import random
import re
import shlex
import textwrap

import pytest
import yaml

from bundlegen import layout
from bundlegen.bundle import kubeadm_import
from bundlegen.bundle.bundle_plan import build_configuration_entries
from bundlegen.bundle.render import Renderer
from bundlegen.spec.load import load_spec
from bundlegen.spec.validate import validate_spec
from tests.support.builds import ROOT, make_spec_data, run_cli_in_process, write_spec
from tests.support.specs import parse_spec

GUIDE = (ROOT / "tests/fixtures/kubeadmcfg.yaml").read_text()
EXTERNAL = """\
apiVersion: kubeadm.k8s.io/v1beta3
kind: ClusterConfiguration
kubernetesVersion: v1.30.4
controlPlaneEndpoint: k8s.example.net:6443
networking: {podSubnet: 10.244.0.0/16}
etcd:
  external:
    endpoints: ["https://10.0.0.6:12379", "https://10.0.0.7:12379", "https://10.0.0.8:12379"]
    caFile: /etc/ssl/etcd/ca.pem
    certFile: /etc/kubernetes/pki/apiserver-etcd-client.crt
"""
INIT = """\
---
kind: InitConfiguration
bootstrapTokens: [{token: abcdef.0123456789abcdef}]
skipPhases: [addon/kube-proxy]
nodeRegistration: {name: cp0, criSocket: /var/run/crio/crio.sock}
localAPIEndpoint: {advertiseAddress: 10.0.0.21, bindPort: 6443}
"""
TUNED = {
    "kubernetesVersion": "v1.31.4",
    "ports": {"client": 12379, "peer": 12380, "metrics": 12381},
    "etcd": {
        "imageRepository": "mirror.example.net:5000/k8s",
        "imageTag": "3.5.21-0",
        "dataDir": "/data/etcd",
        "initialClusterToken": "token",
        "listenOn": "loopback-too",
        "metricsOn": "address",
        "extraArgs": {"quota-backend-bytes": "8589934592"},
    },
}


def run_init(directory, text, *words):
    (directory / "old.yaml").write_text(text)
    (directory / "cluster.yaml").unlink(missing_ok=True)
    return run_cli_in_process(directory, "init", "--from", "old.yaml", "--file", "cluster.yaml", "--quiet", *words)


def convert(directory, text, *words):
    """Return the specification, the names of the settings that were not carried over, and the assumptions."""
    result = run_init(directory, text, *words)
    assert result.returncode == 0, result.stderr
    dropped, _, assumed = result.stderr.partition("assumed:")
    return (
        load_spec(directory / "cluster.yaml", is_adoption=True).cluster,
        set(re.findall(r"\* (.*?): ", dropped)),
        assumed,
    )


def render_file(cluster, path):
    entries = build_configuration_entries(cluster.hosts[1], Renderer(cluster, "token"))
    return next(entry.content.decode() for entry in entries if entry.destination.endswith(path))


def make_pod():
    cluster = parse_spec(make_spec_data(manifest="rendered") | TUNED)
    return yaml.safe_load(render_file(cluster, layout.STATIC_POD_MANIFEST))


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_guide_file_is_carried_over_completely(tmp_path, line_end):
    cluster, dropped, assumed = convert(tmp_path, GUIDE.replace("\n", line_end))
    assert [(host.name, host.address, host.extra_sans) for host in cluster.hosts] == [
        ("infra0", "10.0.0.6", ()),
        ("infra1", "10.0.0.7", ("etcd1.example.net",)),
        ("infra2", "10.0.0.8", ()),
    ]
    assert (dropped, cluster.etcd.listen_on, cluster.control_plane) == (set(), "address", None)
    assert all(word in assumed for word in ("kubernetesVersion", "etcd.imageTag", "initial-cluster", "cgroupDriver"))


@pytest.mark.parametrize("address", ["10.0.0.{}", "fd00::{}"])
@pytest.mark.parametrize(("mode", "file"), [("rendered", "manifests/etcd.yaml"), ("kubeadm", "kubeadmcfg.yaml")])
def test_members_file_gives_the_specification_that_it_was_rendered_from(tmp_path, mode, file, address):
    hosts = [{"name": f"m{index}", "address": address.format(index)} for index in (1, 2, 3)]
    original = parse_spec(make_spec_data(manifest=mode) | TUNED | {"hosts": hosts})
    cluster, dropped, _ = convert(tmp_path, render_file(original, file), "--kubernetes-version", "1.31.4")
    assert (cluster.hosts, cluster.ports, cluster.etcd) == (original.hosts, original.ports, original.etcd)
    assert dropped == set()


def test_every_edit_of_a_manifest_is_carried_over_or_named(tmp_path):
    pod = make_pod()
    [container] = pod["spec"]["containers"]
    container["args"] = ["--max-wals", "7", "--wal-dir=/wal", "--no-such-flag=1", "--cert-file=/etc/ssl/etcd.pem"]
    container["args"] += ["--listen-metrics-urls=http://0.0.0.0:12381"]
    container["env"] = [{"name": "PASSWORD", "value": "hunter2"}]
    container["resources"]["requests"]["cpu"] = "2"
    cluster, dropped, assumed = convert(tmp_path, yaml.safe_dump(pod))
    assert cluster.etcd.extra_args == {"quota-backend-bytes": "8589934592", "max-wals": "7"}
    assert (cluster.etcd.metrics_on, cluster.etcd.image_tag) == ("everywhere", "3.5.21-0")
    assert dropped >= {
        *("etcd.extraArgs.wal-dir", "etcd.extraArgs.no-such-flag", "--cert-file"),
        *("Pod.spec.containers.etcd.env.PASSWORD.value", "Pod.spec.containers.etcd.resources.requests.cpu"),
    }
    assert cluster.kubernetes_version in assumed
    assert "hunter2" not in (tmp_path / "cluster.yaml").read_text()


def list_preconditions(result):
    assert result.returncode == 0, result.stderr
    return result.stderr.partition("before an adoption")[2]


@pytest.mark.parametrize(
    ("old", "new", "words", "edits"),
    [
        ("infra", "Infra", (), ["set --name=infra1", 'on "Infra0", set --name=infra0']),
        ("infra2", "other", ("infra0=10.0.0.6", "infra1=10.0.0.7", "infra2=10.0.0.8"), ["set --name=infra2"]),
        ("10.0.0.8:2380", "10.0.0.8:7001", (), ["member update ID --peer-urls=https://10.0.0.8:2380"]),
        ("etcd:\n", "certificatesDir: /ssl\netcd:\n", (), ["set --cert-file=/etc/kubernetes/pki/etcd/server.crt"]),
        ("  local:\n", "  local:\n    dataDir: /tmp/etcd\n", (), ["set --data-dir=/var/lib/etcd; first stop etcd"]),
        ("  local:\n", "  local:\n    extraEnvs: [{name: ETCD_CORS, value: x}]\n", (), ["variable ETCD_CORS"]),
    ],
)
def test_difference_that_no_field_expresses_is_listed_with_its_restart(tmp_path, old, new, words, edits):
    assert list_preconditions(run_init(tmp_path, GUIDE, *words)) == ""
    text = list_preconditions(run_init(tmp_path, GUIDE.replace(old, new), *words))
    assert all(edit in text for edit in ("restarts etcd", *edits)), text
    assert edits[0] in (tmp_path / "cluster.yaml").read_text()


@pytest.mark.parametrize(
    ("old", "new", "edit"),
    [
        ("path: /data/etcd", "path: /srv/etcd", "mount /data/etcd from the same path"),
        (
            "etcd:3.5.21-0",
            f"etcd:3.5.21-0@sha256:{'0' * 64}",
            "use the image mirror.example.net:5000/k8s/etcd:3.5.21-0",
        ),
    ],
)
def test_other_mount_or_image_is_listed_before_an_adoption(tmp_path, old, new, edit):
    text, version = yaml.safe_dump(make_pod()), ("--kubernetes-version", "1.31.4")
    assert list_preconditions(run_init(tmp_path, text, *version)) == ""
    assert edit in list_preconditions(run_init(tmp_path, text.replace(old, new), *version))


@pytest.mark.parametrize("text", [GUIDE, EXTERNAL])
def test_adoption_is_not_offered_for_other_machines(tmp_path, text):
    (tmp_path / "old.yaml").write_text(text)
    output = run_cli_in_process(tmp_path, "init", "--from", "old.yaml", "--file", "new.yaml", "infra1=10.0.1.7").stderr
    assert ("bundlegen restore" in output, "bundlegen adopt" in output, "restart" in output) == (True, False, False)


def test_pause_image_comes_from_the_general_repository_and_not_from_that_of_etcd(tmp_path):
    text = GUIDE.replace(
        "etcd:\n  local:\n", "imageRepository: a.example\netcd:\n  local:\n    imageRepository: b.example\n"
    )
    cluster = convert(tmp_path, text)[0]
    assert (cluster.kubelet.pause_image_repository, cluster.etcd.image_repository) == ("a.example", "b.example")


def test_control_planes_configuration_gives_the_members_and_the_control_plane(tmp_path):
    cluster, dropped, assumed = convert(tmp_path, EXTERNAL + INIT)
    assert (cluster.kubernetes_version, cluster.ports.client, len(cluster.hosts)) == ("v1.30.4", 12379, 3)
    assert cluster.control_plane.cluster_configuration == {"networking": {"podSubnet": "10.244.0.0/16"}}
    assert cluster.kubelet.container_runtime_endpoint == "unix:///var/run/crio/crio.sock"
    assert {name.rpartition(".")[2] for name in dropped} == {"caFile", "bootstrapTokens", "skipPhases"}
    assert "etcd0, etcd1, etcd2" in assumed
    assert "0123456789abcdef" not in (tmp_path / "cluster.yaml").read_text()


def test_config_map_without_control_plane_hosts_leaves_their_section_commented_out(tmp_path):
    text = f"data:\n  ClusterConfiguration: |\n{textwrap.indent(EXTERNAL, '    ')}kind: ConfigMap\n"
    cluster, dropped, _ = convert(tmp_path, text)
    assert cluster.control_plane is None
    assert "controlPlaneEndpoint, networking" in dropped
    assert re.search("^# +podSubnet: ", (tmp_path / "cluster.yaml").read_text(), re.MULTILINE)


@pytest.mark.parametrize("text", [EXTERNAL.replace("10.0.0.6", "a.example.net"), EXTERNAL.partition("etcd:")[0]])
def test_file_without_the_members_addresses_needs_them_as_operands(tmp_path, text):
    result = run_init(tmp_path, text)
    assert (result.returncode, "infra0=10.0.0.6" in result.stderr) == (2, True)
    assert not (tmp_path / "cluster.yaml").exists()
    assert convert(tmp_path, text, "new0=10.0.1.6")[0].hosts[0].address == "10.0.1.6"


def test_assumed_etcd_is_the_one_that_each_first_change_gets(tmp_path):
    adopted, _, assumed = convert(tmp_path, GUIDE)
    created = load_spec(tmp_path / "cluster.yaml").cluster
    assert adopted.etcd_tag != created.etcd_tag
    assert re.search(f"{adopted.etcd_tag} for adopt.*{created.etcd_tag} for build", assumed)


@pytest.mark.parametrize("empty", [None, ""])
@pytest.mark.parametrize("flag", ["initial-cluster-token", "data-dir", "snapshot-count"])
def test_empty_value_counts_as_omitted(tmp_path, flag, empty):
    documents = list(yaml.safe_load_all(GUIDE))
    [local] = (document["etcd"]["local"] for document in documents if "etcd" in document)
    flags = local["extraArgs"]
    if isinstance(flags, list):
        flags = local["extraArgs"] = {item["name"]: item["value"] for item in flags}
    flags.pop(flag, None)
    expected = convert(tmp_path, yaml.safe_dump_all(documents))[0]
    flags[flag] = empty
    local["serverCertSANs"].append(empty)
    assert convert(tmp_path, yaml.safe_dump_all(documents))[0] == expected


def test_production_settings_are_added_to_the_imported_ones(tmp_path):
    assert run_init(tmp_path, GUIDE + "encryptionAlgorithm: RSA-3072\n", "--production").returncode == 0
    data = yaml.safe_load((tmp_path / "cluster.yaml").read_text())
    assert (data["pki"]["keys"], data["pki"]["encryptionAlgorithm"], "trust" in data) == ("host", "RSA-3072", True)


@pytest.mark.parametrize("text", ["", "[1]", "kind: Pod", "a: [", GUIDE + GUIDE, GUIDE + "etcd: {}\n"])
def test_unusable_file_is_an_error_and_writes_nothing(tmp_path, text):
    result = run_init(tmp_path, text)
    assert (result.returncode, "old.yaml" in result.stderr) == (3, True)
    assert not (tmp_path / "cluster.yaml").exists()


@pytest.mark.parametrize(
    ("api_version", "settings", "minors"),
    [
        ("v1beta2", "{}", range(22, 27)),
        ("v1beta3", "{imageTag: 3.7.0-0}", range(22, 37)),
        ("v1beta4", "{imageTag: 3.5.4-0, extraArgs: [{name: enable-v2, value: 'true'}]}", range(31, 99)),
        ("v1beta4", "{extraArgs: [{name: experimental-enable-v2v3, value: x}]}", range(31, 99)),
    ],
)
def test_guessed_version_has_a_kubeadm_that_reads_the_file(tmp_path, api_version, settings, minors):
    text = f"apiVersion: kubeadm.k8s.io/{api_version}\nkind: ClusterConfiguration\netcd: {{local: {settings}}}\n"
    assert convert(tmp_path, text, "a=10.0.0.6")[0].kubernetes.minor in minors


def test_file_that_no_supported_kubeadm_reads_needs_a_stated_version(tmp_path):
    text = "apiVersion: kubeadm.k8s.io/v1beta1\nkind: ClusterConfiguration\n"
    assert "state it with --kubernetes-version" in run_init(tmp_path, text, "a=10.0.0.6").stderr
    convert(tmp_path, text, "a=10.0.0.6", "--kubernetes-version", "1.35.9")


def test_cluster_configuration_of_another_tool_is_not_taken_for_that_of_kubeadm(tmp_path):
    other = "apiVersion: installer.kubesphere.io/v1alpha1\nkind: ClusterConfiguration\nspec: {monitoring: true}\n"
    assert "neither a ClusterConfiguration of kubeadm.k8s.io" in run_init(tmp_path, other, "a=10.0.0.6").stderr
    assert "--from" not in run_cli_in_process(tmp_path, "build", "old.yaml").stderr
    assert convert(tmp_path, f"{other}---\n{EXTERNAL}")[0].kubernetes_version == "v1.30.4"


def test_number_of_validations_does_not_grow_with_the_invalid_flags_and_names(tmp_path, monkeypatch):
    calls, counts = [], []
    monkeypatch.setattr(kubeadm_import, "validate_spec", lambda data: calls.append(0) or validate_spec(data))
    for size in (2, 20):
        local = {
            "imageTag": "3.5.21-0",
            "extraArgs": {"name": "a", "snapshot-count": "5000"} | {f"unknown-{n}": "1" for n in range(size)},
            "serverCertSANs": [name for n in range(size) for name in (f"bad name {n}", f"e{n}.example.net")],
        }
        data = {"kind": "ClusterConfiguration", "kubernetesVersion": "v1.30.4", "etcd": {"local": local}}
        calls.clear()
        cluster, dropped, _ = convert(tmp_path, yaml.safe_dump(data), "a=10.0.0.6")
        counts.append(len(calls))
        assert (list(cluster.etcd.extra_args), len(cluster.hosts[0].extra_sans)) == (["snapshot-count"], size)
        assert sum("unknown-" in name or "extraSANs" in name for name in dropped) == 2 * size
    assert counts[0] == counts[1]


def list_slots(tree):
    for key in tree if isinstance(tree, dict) else range(len(tree)) if isinstance(tree, list) else ():
        yield tree, key
        yield from list_slots(tree[key])


def test_wrong_value_anywhere_gives_a_valid_specification_or_an_error(tmp_path):
    generator = random.Random(1)
    sources = [[make_pod()], *(list(yaml.safe_load_all(text)) for text in (GUIDE, EXTERNAL + INIT))]
    for _ in range(45):
        documents = copy.deepcopy(generator.choice(sources))
        parent, key = generator.choice(list(list_slots(documents)))
        parent[key] = generator.choice([None, 7, True, "", "a\nb: \x1b\u2028c", [[]], {"name": {}}, "https://[:x"])
        result = run_init(tmp_path, yaml.safe_dump_all(documents))
        assert result.returncode in (0, 2, 3), f"{documents}\n{result.stderr}"
        if result.returncode == 0:
            load_spec(tmp_path / "cluster.yaml")


@pytest.mark.parametrize("name", ["kubeadmcfg.yaml", "cluster.yaml"])
def test_build_answers_a_kubeadm_file_with_a_command_that_converts_it(tmp_path, name):
    (tmp_path / name).write_text(GUIDE)
    [command] = re.findall(r"run: bundlegen (init .*?)\)?$", run_cli_in_process(tmp_path, "build", name).stderr)
    assert run_cli_in_process(tmp_path, *shlex.split(command)).returncode == 0
    assert run_cli_in_process(tmp_path, "plan", command.split()[-1]).returncode == 0


def test_extra_args_as_a_list_mean_the_same_as_the_mapping():
    forms = [{"name": "max-wals", "value": "7"}], {"max-wals": "7"}
    listed, mapped = (parse_spec(make_spec_data(etcd={"extraArgs": form})) for form in forms)
    assert listed == mapped


@pytest.mark.parametrize(
    ("flags", "answer"),
    [
        ({"listen-metrics-urls": "http://0.0.0.0:9"}, "etcd.metricsOn: everywhere and ports.metrics: 9"),
        ({"listen-client-urls": "https://[::]:2379"}, "etcd.listenOn: everywhere"),
        ({"listen-peer-urls": "https://10.0.0.6:7001"}, "ports.peer: 7001"),
        ([{"name": "data-dir", "value": "/data"}], "etcd.dataDir: /data"),
        ([{"name": "max-wals", "value": "7"}, {"name": "max-wals", "value": "8"}], "extraArgs[1]: repeats"),
        (["--max-wals=7"], "extraArgs[0]: must be a mapping"),
    ],
)
def test_unusable_flag_is_answered_with_what_to_write(tmp_path, flags, answer):
    write_spec(tmp_path, make_spec_data(etcd={"extraArgs": flags}))
    result = run_cli_in_process(tmp_path, "plan")
    assert (result.returncode, answer in result.stderr) == (3, True), result.stderr
