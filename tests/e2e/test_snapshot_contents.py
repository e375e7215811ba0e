"""`inspect` and `diff` on snapshots of a real API server, compared with what kubectl and etcdctl report."""

import base64
import json
from collections import Counter
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.builds import run_cli_in_process
from tests.support.cli import run_bundlegen
from tests.support.e2e.local_kubernetes import open_local_kubernetes

VALUE = "a-value-that-must-not-be-printed"
ENCRYPTION_KEY = base64.b64encode(bytes(32)).decode()
# The API server computes these, or shows another resource under this name.
NOT_STORED = {"componentstatuses", "events.events.k8s.io"}
# The API server writes these by itself at any time.
COUNTED = {"leases", "events"}


class Moment(NamedTuple):
    """A snapshot, and what the servers reported when it was taken."""

    path: Path
    objects: dict[tuple[str, str, str], str]
    revisions: range
    key_count: int
    renewal: str


def make_object(api_version, kind, name, namespace=None, **fields):
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "namespace": namespace}, **fields}


def make_definition(kind, scope):
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": "example.com", "scope": scope, "names": {"kind": kind, "plural": plural}, "versions": versions}
    return make_object("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{plural}.example.com", spec=spec)


def make_config_map(name, text=VALUE, namespace="shop"):
    return make_object("v1", "ConfigMap", name, namespace, data={"text": text})


def make_secret(name, text=VALUE):
    return make_object("v1", "Secret", name, "shop", stringData={"text": text})


def fill_cluster(site):
    site.apply([make_definition("Widget", "Namespaced"), make_definition("Pod", "Cluster")])
    site.kubectl("wait", "--for=condition=Established", "customresourcedefinitions", "--all")
    pod = {"containers": [{"name": "web", "image": "web"}]}
    template = {"metadata": {"labels": {"app": "web"}}, "spec": pod}
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    site.apply(
        [
            *(make_object("v1", "Namespace", name) for name in ("shop", "namespaces")),
            *map(make_config_map, ("kept", "edited", "deleted", "compacted", "recreated")),
            make_config_map("large", VALUE * 3000),
            make_config_map("kube-system", namespace="namespaces"),
            *map(make_secret, ("kept", "edited", "deleted")),
            make_object("v1", "Node", "cp0"),
            make_object("v1", "Pod", "web", "shop", spec=pod),
            make_object("v1", "Service", "web", "shop", spec={"ports": [{"port": 80}]}),
            make_object("v1", "ReplicationController", "web", "shop", spec={"template": template}),
            make_object("v1", "Event", "started", "shop", involvedObject={"namespace": "shop"}),
            make_object("networking.k8s.io/v1", "Ingress", "web", "shop", spec={"defaultBackend": backend}),
            make_object("rbac.authorization.k8s.io/v1", "ClusterRole", "<b>a name: with `markup`"),
            *(make_object("example.com/v1", "Widget", name, "shop", text=VALUE) for name in ("kept", "deleted")),
            make_object("example.com/v1", "Pod", "custom", text=VALUE),
            # This node's clock is wrong.
            make_object(
                "coordination.k8s.io/v1", "Lease", "cp0", "shop", spec={"renewTime": "2099-01-01T00:00:00.000000Z"}
            ),
        ]
    )


def change_cluster(site):
    site.kubectl("delete", "--namespace=shop", "configmap/compacted", "configmap/recreated", "widget/deleted")
    site.etcdctl("compact", "--physical", str(site.read_revision()))
    site.apply([*map(make_config_map, ("new", "brief", "recreated")), make_config_map("edited", "other")])
    site.apply([make_secret("edited", "other"), make_object("v1", "Node", "cp1")])
    site.kubectl(
        "delete", "--namespace=shop", "configmap/deleted", "configmap/brief", "secret/deleted", "event/started"
    )


def list_objects(site):
    """Return every stored object by its resource, namespace and name."""
    resources = {}
    for line in site.kubectl("api-resources", "--verbs=list", "--no-headers").splitlines():
        name, *_, api_version, _, kind = line.split()
        group = api_version.rpartition("/")[0]
        if f"{name}.{group}".rstrip(".") not in NOT_STORED:
            label = f"{name}.{group}" if group == "example.com" else name
            resources[api_version, kind] = (f"{name}.{group}".rstrip("."), label)
    names = ",".join(name for name, _ in resources.values())
    items = json.loads(site.kubectl("get", names, "--all-namespaces", "--output=json"))["items"]
    return {
        (
            resources[item["apiVersion"], item["kind"]][1],
            item["metadata"].get("namespace", ""),
            item["metadata"]["name"],
        ): item
        for item in items
    }


def record_moment(site, name):
    objects, first_revision = list_objects(site), site.read_revision()
    path = site.save_snapshot(name)
    keys = json.loads(site.etcdctl("get", "", "--from-key", "--limit=1", "--keys-only", "--write-out=json"))
    [renewal] = (item["spec"]["renewTime"] for key, item in objects.items() if key[:2] == ("leases", "kube-system"))
    versions = {key: item["metadata"]["resourceVersion"] for key, item in objects.items()}
    return Moment(path, versions, range(first_revision, keys["header"]["revision"] + 1), keys["count"], renewal)


@pytest.fixture(
    scope="module",
    params=[
        pytest.param(("/clusters/shop", "secrets", "application/vnd.kubernetes.protobuf"), id="other-prefix"),
        pytest.param(
            ("/registry", "secrets", "application/json"),
            id="json",
            marks=pytest.mark.long("the unit tests read a Lease in JSON"),
        ),
        pytest.param(
            ("/", "*.*", "application/vnd.kubernetes.protobuf"),
            id="all-encrypted",
            marks=pytest.mark.long("the unit tests cover an encrypted Lease"),
        ),
    ],
)
def moments(request, tmp_path_factory):
    """Return the settings of an API server, and its state before and after some changes."""
    prefix, encrypted, media_type = request.param
    with open_local_kubernetes(tmp_path_factory.mktemp("kubernetes")) as site:
        provider = {"aescbc": {"keys": [{"name": "test", "secret": ENCRYPTION_KEY}]}}
        configuration = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
        configuration["resources"] = [{"resources": [encrypted], "providers": [provider]}]
        (site.directory / "encryption.json").write_text(json.dumps(configuration))
        site.start_etcd(
            "infra0",
            "--initial-advertise-peer-urls=https://10.0.0.6:2380",
            "--initial-cluster=infra0=https://10.0.0.6:2380",
        )
        site.start_api_server(
            f"--etcd-prefix={prefix}",
            f"--encryption-provider-config={site.directory}/encryption.json",
            f"--storage-media-type={media_type}",
        )
        fill_cluster(site)
        old = record_moment(site, "old.db")
        change_cluster(site)
        return request.param, old, record_moment(site, "new.db")


def run_json(*args, status=0):
    result = run_bundlegen(Path.cwd(), *map(str, args), "--json", expect=status)
    return json.loads(result.stdout)


def test_description_agrees_with_kubectl_and_etcdctl(moments):
    (_, encrypted, _), *states = moments
    for moment in states:
        snapshot = run_json("inspect", moment.path)["snapshot"]
        assert snapshot["objects"] == Counter(kind for kind, _, _ in moment.objects)
        assert snapshot["objectCount"] + snapshot["otherKeyCount"] == moment.key_count
        assert snapshot["revision"] in moment.revisions
        assert snapshot["members"] == [{"name": "infra0", "address": "10.0.0.6"}]
        assert snapshot["size"] == moment.path.stat().st_size
        if encrypted == "*.*":
            assert snapshot["takenAt"] is None
        else:
            delay = datetime.fromisoformat(snapshot["takenAt"]) - datetime.fromisoformat(moment.renewal)
            assert -1 <= delay.total_seconds() <= 300


def test_differences_agree_with_kubectl(moments):
    _, old, new = moments
    output = run_json("diff", old.path, new.path, status=1)
    expected = {
        "remove": new.objects.keys() - old.objects.keys(),
        "bringBack": old.objects.keys() - new.objects.keys(),
        "revert": {key for key, version in old.objects.items() if new.objects.get(key, version) != version},
    }
    for effect, keys in expected.items():
        listed = {(group["kind"], group["namespace"], name) for group in output[effect] for name in group["names"]}
        assert listed == {key for key in keys if key[0] not in COUNTED}
        assert listed
    assert {"kind": "events", "namespace": "shop", "count": 1, "names": []} in output["bringBack"]


def test_no_value_is_printed(moments):
    _, old, new = moments
    for args in (["inspect", str(old.path)], ["diff", str(old.path), str(new.path)]):
        for options in ([], ["--json"], ["--verbose"]):
            result = run_cli_in_process(Path.cwd(), *args, *options)
            assert "configmaps" in result.stdout
            assert VALUE not in result.stdout + result.stderr


def test_revision_is_that_of_etcd_after_a_compaction_and_a_restore(moments, tmp_path):
    _, _, new = moments
    with open_local_kubernetes(tmp_path) as site:
        restore = ("snapshot", "restore", new.path, f"--data-dir={tmp_path}/data")
        site.run(site.get_etcd_program("etcdutl"), *restore, "--bump-revision=1000000", "--mark-compacted")
        site.start_etcd("default")
        restored = site.save_snapshot("restored.db")
        assert run_json("inspect", restored)["snapshot"]["revision"] == site.read_revision() > 1000000
        assert run_json("diff", new.path, restored)["changed"] is False
        site.etcdctl("del", "", "--from-key")
        site.etcdctl("compact", "--physical", str(site.read_revision()))
        snapshot = run_json("inspect", site.save_snapshot("empty.db"))["snapshot"]
        assert (snapshot["revision"], snapshot["objectCount"], snapshot["otherKeyCount"]) == (
            site.read_revision(),
            0,
            0,
        )


def test_member_ids_include_those_that_etcd_has_removed(tmp_path):
    with open_local_kubernetes(tmp_path) as site:
        site.start_etcd("default")
        add = ("member", "add", "other", "--learner", "--peer-urls=https://127.0.0.1:2390", "--write-out=json")
        response = json.loads(site.etcdctl(*add))
        site.etcdctl("member", "remove", f"{response['member']['ID']:x}")
        member_ids = run_json("inspect", site.save_snapshot("a.db"))["snapshot"]["memberIds"]
        assert member_ids == sorted(f"{member['ID']:x}" for member in response["members"])
        assert len(member_ids) == 2
