"""Seeded property tests of the text edits that set the link to etcd. PyYAML is the judge of what a file means."""

import json
import random
import re

import yaml

from bundlegen.bundle.install_script import build_control_plane_script
from tests.support.shell.functions import run_with_functions

URLS = ["https://10.0.0.7:2379", "https://[fd00::8]:2379"]
FILES = {"ca": "/pki/etcd/ca.crt", "cert": "/pki/apiserver-etcd-client.crt", "key": "/pki/apiserver-etcd-client.key"}
LINK = sorted([*(f"--etcd-{name}file={path}" for name, path in FILES.items()), f"--etcd-servers={','.join(URLS)}"])
LINK_FLAG = re.compile(r"--etcd[-_](cafile|certfile|keyfile|servers)(=|$)")
OLD = "--etcd-servers=https://10.0.0.6:2379"
SITE_FLAGS = [
    "--etcd-servers-overrides=/events#https://10.1.0.1:2379",
    "--etcd-prefix=/other",
    "--oidc-username-prefix=oidc: it's Zürich #1",
    "--cors-allowed-origins=//.*\\.test, *a",
    "--feature-gates=" + "A=true, " * 20,
]
# Each is a pattern and its replacement.
COMMON_EDITS = [
    (r"(?m)^( *- )(--etcd-\S+)$", r'\1"\2"'),
    (r"(?m)^( *- )(--etcd-\S+)$", r"\1  '\2'   # it's --etcd-servers=x"),
    (r"(?m)^( *- )(--etcd-\S+)$", r"#\1\2\n\n\1\2  "),
    (r"(?m)^( *(command|containers):)$", r"\1 # ticket 7"),
    (r"\A(?!---)", "---\n# Managed by hand.\n"),
    (r"\n\Z", ""),
]
RARE_EDITS = [
    (r"(?m)^( *)- (--etcd-\S+)$", r"\1- >-\n\1  \2"),
    (r"(?m)^( *)- (--etcd-c\S+)$", r"\1-\n\1  \2"),
    (r"(?m)^( *)- (--etcd-c\w+)=(\S+)$", r"\1- \2\n\1- \3"),
    (r"(?m)^( *)- (--etcd-servers=\S+)$", r'\1- "\2,\\\n\1  https://b:1"'),
    (r"(?m)^( *)- (--etcd-servers=\S+)$", r"\1- \2,\n\1  https://b:1"),
    (r"(?m)^( *)- (--etcd-c\S+)$", r"\1- !!str \2"),
    (r"(?m)^( *)- (--etcd-c\S+)$", r"\1- &flag \2\n\1- *flag"),
    (r"(?ms)^(apiVersion.*?)^( *)- (--etcd-k\S+)$", r"x: &key \3\n\1\2- *key"),
    (r"--etcd-keyfile", "--etcd_keyfile"),
    (r"(?m)^([ -]*)(args|command):", r'\1"\2":'),
]


class ToolDumper(yaml.SafeDumper):
    """Indents lists and writes multiline strings as blocks, as yq and most editors do."""

    def increase_indent(self, flow=False, indentless=False):
        return super().increase_indent(flow, indentless=False)

    def represent_scalar(self, tag, value, style=None):
        return super().represent_scalar(tag, value, "|" if "\n" in value else style)


def write_block_style(rng, document):
    dumper = rng.choice([yaml.SafeDumper, ToolDumper])
    options = {"indent": rng.choice([2, 2, 4]), "width": rng.choice([40, 80, 4096]), "sort_keys": rng.random() < 0.5}
    return yaml.dump(document, Dumper=dumper, allow_unicode=True, **options)


def write_other_style(rng, document):
    return rng.choice(
        [
            json.dumps(document, indent=rng.choice([None, 0, 2])),
            yaml.safe_dump(document, default_flow_style=rng.choice([None, True])),
            yaml.safe_dump(document, default_style=rng.choice("\"'|")),
        ]
    )


def make_pod(rng):
    flags = [OLD] * rng.choice([1, 1, 2]) + rng.sample(SITE_FLAGS, 3)
    flags += [f"--etcd-{name}file=/old/{name}" for name in FILES if rng.random() < 0.8]
    rng.shuffle(flags)
    split = rng.choice([0, 2, len(flags)])
    container = {"name": "kube-apiserver", "command": ["kube-apiserver", *flags[:split]], "args": flags[split:]}
    container["env"] = [{"name": "NOTE", "value": f"command:\n- {OLD}\n"}]
    containers = [container, {"name": "backup", "command": ["backup", OLD]}][: rng.randint(1, 2)]
    rng.shuffle(containers)
    annotations = {"example.test/previous": yaml.safe_dump({"spec": {"containers": containers}})}
    metadata = {"name": "kube-apiserver", "annotations": annotations}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": containers}}


def make_manifest(seed):
    """Return a manifest. Those with an even seed have a common form, which must not be refused."""
    rng = random.Random(seed)
    pod = make_pod(rng)
    if seed % 8 == 1:
        return write_other_style(rng, pod)
    text = write_block_style(rng, pod)
    for pattern, replacement in rng.sample(RARE_EDITS, seed % 2) + rng.sample(COMMON_EDITS, rng.randint(0, 3)):
        edited = re.sub(pattern, replacement, text)
        text = edited if is_yaml(edited) else text
    return text.replace("\n", "\r\n") if rng.random() < 0.2 else text


def is_yaml(text):
    try:
        yaml.safe_load(text)
    except yaml.YAMLError:
        return False
    return True


def split_link(text):
    """Return a parsed manifest without the link, and the flags of the link."""
    pod = yaml.safe_load(text)
    (container,) = (item for item in pod["spec"]["containers"] if item["name"] == "kube-apiserver")
    words = container.pop("command") + (container.pop("args") or [])
    container["words"] = [word for word in words if not LINK_FLAG.match(word)]
    return pod, sorted(filter(LINK_FLAG.match, words))


def edit_all(directory, texts, command):
    """Run a command on each text, which is in ``$file``. Return the outputs, with None for a refusal."""
    files = [directory / str(number) for number in range(len(texts))]
    for file, text in zip(files, texts, strict=True):
        file.write_bytes(text.encode())
    script = f"""export LC_ALL=C
        CONF=([PKI_DIR]=/pki [CLIENT_PORT]=2379) MEMBERS=(a b) MEMBER_ADDRESS=([a]=10.0.0.7 [b]=fd00::8)
        for file; do if {command} > "$file.out"; then echo edited; else echo refused; fi; done"""
    outcomes = run_with_functions(build_control_plane_script(), script, *files)
    return [
        file.with_suffix(".out").read_bytes().decode() if outcome == "edited" else None
        for file, outcome in zip(files, outcomes, strict=True)
    ]


def test_edited_manifest_differs_only_in_the_link_or_is_refused(tmp_path):
    manifests, flags = [make_manifest(seed) for seed in range(200)], "\n".join(LINK)
    results = edit_all(tmp_path, manifests, f"replace_link_flags \"$file\" '{flags}'")
    for seed, (manifest, result) in enumerate(zip(manifests, results, strict=True)):
        if result is None:
            assert seed % 2, manifest
        else:
            assert split_link(result) == (split_link(manifest)[0], LINK), manifest
            assert not re.search(r"(?m)^ *- /old", result), "a value has lost its flag"


def make_config(seed):
    rng = random.Random(seed)
    fields = {
        "apiVersion": "kubeadm.k8s.io/v1beta4",
        "kind": "ClusterConfiguration",
        "apiServer": {"extraArgs": [{"name": "note", "value": "etcd:\n  local: {}\n"}], "etcd": rng.choice(SITE_FLAGS)},
        **rng.choice([{}, {"etcd": {}}, {"etcd": {"local": {"dataDir": "/d"}}}, {"etcd": {"external": {"a": [1]}}}]),
    }
    if seed % 4 == 3:
        fields["alias"] = fields.get("etcd")
    document = dict(rng.sample(sorted(fields.items()), len(fields)))
    text = write_other_style(rng, document) if seed % 4 == 1 else write_block_style(rng, document)
    text = re.sub(r"(?m)^etcd:$", rng.choice(["etcd:", "etcd: # ours\n# old\n", '"etcd":']), text)
    return rng.choice(["{}", "kind: InitConfiguration\n---\n{}\n---\nkind: KubeletConfiguration\n"]).format(text)


def test_edited_configuration_differs_only_in_its_etcd_section_or_is_refused(tmp_path):
    configs = [make_config(seed) for seed in range(120)]
    link = {"etcd": {"external": {"endpoints": URLS} | {f"{name}File": path for name, path in FILES.items()}}}
    results = edit_all(tmp_path, configs, 'print_linked_config < "$file"')
    for seed, (config, result) in enumerate(zip(configs, results, strict=True)):
        if result is None:
            assert seed % 2, config
        else:
            expected = [item | link if "apiServer" in item else item for item in yaml.safe_load_all(config)]
            assert list(yaml.safe_load_all(result)) == expected, config
