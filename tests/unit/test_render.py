"""The rendered configuration files, compared with kubeadm's output and the Kubernetes guide."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from bundlegen.bundle import conf as bundle_conf
from bundlegen.bundle import member, render
from bundlegen.bundle.metadata import BundleMetadata, CertificateDates
from bundlegen.kubernetes import RELEASES_BY_MINOR
from bundlegen.spec.model import Cluster
from bundlegen.system import jinja
from tests.support.specs import parse_spec
from tests.support.strategies import specifications

FIXTURES = Path(__file__).parent.parent / "fixtures" / "kubeadm"
TOKEN = "prod-5c1e"
HOSTS = ("infra0", "infra1", "infra2")
MOMENT = datetime(2026, 11, 22, tzinfo=UTC)
CONTENT = BundleMetadata(dates=CertificateDates(MOMENT, MOMENT, MOMENT))


def make_guide_cluster(version: str, family: str = "ipv4", **changes: Any) -> Cluster:
    """Return the three-host cluster of the Kubernetes guide to external etcd."""
    prefix = "10.0.0." if family == "ipv4" else "fd00:db8::"
    hosts = [{"name": name, "address": f"{prefix}{6 + number}"} for number, name in enumerate(HOSTS)]
    return parse_spec({"name": "prod", "kubernetesVersion": version, "hosts": hosts, **changes})


def make_renderer(cluster: Cluster) -> render.Renderer:
    return render.Renderer(cluster, TOKEN)


def build_conf(cluster: Cluster) -> dict[str, str]:
    """Return the bundle.conf values of the first host."""
    return bundle_conf.build_host_conf(
        cluster, cluster.hosts[0], TOKEN, member.build_new_cluster_bootstrap(cluster), CONTENT
    )


def load_kubeadm_config(cluster: Cluster, host: int = 0) -> tuple[dict[str, Any], dict[str, Any]]:
    init, cluster_config = yaml.load_all(
        make_renderer(cluster).render_kubeadm_config(cluster.hosts[host]), yaml.CSafeLoader
    )
    return init, cluster_config


def load_etcd_args(cluster: Cluster, host: int = 0) -> dict[str, str]:
    args = load_kubeadm_config(cluster, host)[1]["etcd"]["local"]["extraArgs"]
    if isinstance(args, dict):
        return args
    assert all(set(arg) == {"name", "value"} for arg in args)
    return {arg["name"]: arg["value"] for arg in args}


@pytest.mark.parametrize("fixture", sorted(FIXTURES.glob("*.yaml")), ids=lambda path: path.stem)
def test_manifest_matches_that_of_kubeadm(fixture: Path) -> None:
    """The cluster token, the order of the flags and creationTimestamp may differ."""
    version, family, host = fixture.stem.split("-")
    expected = yaml.safe_load(fixture.read_text())
    expected["metadata"].pop("creationTimestamp", None)
    cluster = make_guide_cluster(version, family, manifest="rendered")
    actual = yaml.safe_load(make_renderer(cluster).render_static_pod(cluster.hosts[HOSTS.index(host)]))
    command = actual["spec"]["containers"][0]["command"]
    command.remove(f"--initial-cluster-token={TOKEN}")
    assert command[0] == expected["spec"]["containers"][0]["command"][0] == "etcd"
    for pod in (actual, expected):
        pod["spec"]["containers"][0]["command"].sort()
    assert actual == expected


@pytest.mark.parametrize("minor", RELEASES_BY_MINOR)
def test_kubeadm_config_matches_the_guide_for_every_minor(minor: int) -> None:
    cluster = make_guide_cluster(f"v1.{minor}.1")
    init, cluster_config = load_kubeadm_config(cluster, 1)
    version = "v1beta4" if minor >= 31 else "v1beta3"
    assert init == {
        "apiVersion": f"kubeadm.k8s.io/{version}",
        "kind": "InitConfiguration",
        "nodeRegistration": {"name": "infra1", "criSocket": "unix:///var/run/containerd/containerd.sock"},
        "localAPIEndpoint": {"advertiseAddress": "10.0.0.7"},
    }
    assert isinstance(cluster_config["etcd"]["local"].pop("extraArgs"), list if minor >= 31 else dict)
    newer = {
        "encryptionAlgorithm": "RSA-2048",
        "certificateValidityPeriod": "8760h0m0s",
        "caCertificateValidityPeriod": "87600h0m0s",
    }
    assert cluster_config == {
        "apiVersion": f"kubeadm.k8s.io/{version}",
        "kind": "ClusterConfiguration",
        "kubernetesVersion": f"v1.{minor}.1",
        "certificatesDir": "/etc/kubernetes/pki",
        "etcd": {
            "local": {
                "dataDir": "/var/lib/etcd", "serverCertSANs": ["10.0.0.7"], "peerCertSANs": ["10.0.0.7"],
            }
        },
        **(newer if minor >= 31 else {}),
    }  # fmt: skip
    assert load_etcd_args(cluster, 1) == {
        "initial-cluster": "infra0=https://10.0.0.6:2380,infra1=https://10.0.0.7:2380,infra2=https://10.0.0.8:2380",
        "initial-cluster-state": "new",
        "initial-cluster-token": TOKEN,
        "name": "infra1",
        "listen-peer-urls": "https://10.0.0.7:2380",
        "listen-client-urls": "https://10.0.0.7:2379",
        "advertise-client-urls": "https://10.0.0.7:2379",
        "initial-advertise-peer-urls": "https://10.0.0.7:2380",
    }


def test_custom_ports_replace_every_default_port_in_the_manifest() -> None:
    """kubeadm always keeps 2379 in the annotation (kubernetes/kubeadm#2602)."""
    cluster = make_guide_cluster(
        "v1.36.0", ports={"client": 12379, "peer": 12380, "metrics": 12381}, manifest="rendered"
    )
    text = make_renderer(cluster).render_static_pod(cluster.hosts[0])
    assert not {"2379", "2380", "2381"} & set(text.replace("/", ":").replace('"', " ").replace("\n", ":").split(":"))
    pod = yaml.safe_load(text)
    [container] = pod["spec"]["containers"]
    assert container["ports"] == [{"containerPort": 12381, "name": "probe-port", "protocol": "TCP"}]
    [annotation] = pod["metadata"]["annotations"].values()
    assert annotation == "https://10.0.0.6:12379"
    older = make_guide_cluster("v1.30.0", ports={"client": 12379, "peer": 12380, "metrics": 12381}, manifest="rendered")
    [container] = yaml.safe_load(make_renderer(older).render_static_pod(older.hosts[0]))["spec"]["containers"]
    assert container["livenessProbe"]["httpGet"]["port"] == container["startupProbe"]["httpGet"]["port"] == 12381


@pytest.mark.parametrize(
    ("family", "port", "urls"),
    [
        ("ipv4", 2381, "http://127.0.0.1:2381,http://10.0.0.6:2381"),
        ("ipv6", 2381, "http://[::1]:2381,http://[fd00:db8::6]:2381"),
        ("ipv4", 12381, "http://127.0.0.1:12381,http://10.0.0.6:12381"),
    ],
)
def test_metrics_on_address_keeps_probes_on_loopback(family: str, port: int, urls: str) -> None:
    """kubeadm's probes use the first metrics URL."""
    cluster = make_guide_cluster(
        "v1.31.14", family, ports={"metrics": port}, etcd={"metricsOn": "address"}, manifest="rendered"
    )
    assert load_etcd_args(cluster)["listen-metrics-urls"] == urls
    [container] = yaml.safe_load(make_renderer(cluster).render_static_pod(cluster.hosts[0]))["spec"]["containers"]
    assert f"--listen-metrics-urls={urls}" in container["command"]
    assert container["livenessProbe"]["httpGet"]["host"] == ("127.0.0.1" if family == "ipv4" else "::1")
    conf = build_conf(cluster)
    assert (conf["METRICS_ON"], conf["METRICS_URL"]) == ("address", urls.split(",")[0])


@pytest.mark.parametrize(
    ("family", "listen_on", "urls"),
    [
        ("ipv4", "loopback-too", "https://127.0.0.1:2379,https://10.0.0.6:2379"),
        ("ipv6", "loopback-too", "https://[::1]:2379,https://[fd00:db8::6]:2379"),
        ("ipv4", "everywhere", "https://0.0.0.0:2379"),
        ("ipv6", "everywhere", "https://[::]:2379"),
    ],
)
def test_listen_on_selects_the_client_urls(family: str, listen_on: str, urls: str) -> None:
    """`loopback-too` equals kubeadm's default."""
    cluster = make_guide_cluster("v1.31.14", family, etcd={"listenOn": listen_on})
    args = load_etcd_args(cluster)
    assert (args["listen-client-urls"], build_conf(cluster)["LISTEN_ON"]) == (urls, listen_on)
    assert args["advertise-client-urls"] == args["listen-peer-urls"].replace("2380", "2379")


def test_maintenance_starts_at_a_local_time_that_no_zone_skips() -> None:
    unit = make_renderer(make_guide_cluster("v1.31.14")).render_template("bundlegen-maintain.timer.j2")
    start = datetime.fromisoformat("2027-01-01 " + unit.partition("OnCalendar=*-*-* ")[2][:8])
    # These zones skip the hour after 23:00, 00:00, 01:00, 02:00, 02:45 and 03:00.
    zones = ("America/Nuuk", "America/Santiago", "Europe/London", "Europe/Berlin", "Pacific/Chatham", "Europe/Helsinki")
    for zone in map(ZoneInfo, zones):
        times = [(start + timedelta(days=day)).replace(tzinfo=zone) for day in range(365)]
        assert [time.astimezone(UTC).astimezone(zone) for time in times] == times


def test_metrics_directory_makes_the_health_timer_write_metrics_hourly() -> None:
    plain = make_renderer(make_guide_cluster("v1.31.14"))
    with_metrics = make_renderer(make_guide_cluster("v1.31.14", health={"metricsDirectory": "/srv/metrics"}))
    command = "\nExecStart=/usr/local/sbin/bundlegen-health --cluster --scheduled"
    assert plain.render_template("bundlegen-health.service.j2").endswith(f"{command}\n")
    assert with_metrics.render_template("bundlegen-health.service.j2").endswith(
        f"{command} --metrics /srv/metrics/bundlegen-{make_guide_cluster('v1.31.14').name}.prom\n"
    )
    daily = "\nOnCalendar=*-*-* 00:00:00 UTC\nRandomizedDelaySec=1h\n"
    assert daily in plain.render_template("bundlegen-health.timer.j2")
    assert "\nOnCalendar=hourly\nRandomizedDelaySec=5min\n" in with_metrics.render_template("bundlegen-health.timer.j2")


@pytest.mark.parametrize("minor", RELEASES_BY_MINOR)
def test_kubelet_config_and_drop_in_match_every_minor(minor: int) -> None:
    cluster = make_guide_cluster(f"v1.{minor}.0")
    config = yaml.safe_load(make_renderer(cluster).render_template("kubelet/kubelet.conf.j2"))
    endpoint = "unix:///var/run/containerd/containerd.sock"
    assert config.pop("containerRuntimeEndpoint", None) == (endpoint if minor >= 27 else None)
    assert config == {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": False}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "cgroupDriver": "systemd",
        "address": "127.0.0.1",
        "staticPodPath": "/etc/kubernetes/manifests",
    }
    flags = "--config=/etc/systemd/system/kubelet.service.d/kubelet.conf"
    flags += " --container-runtime=remote" if minor <= 23 else ""
    flags += f" --container-runtime-endpoint={endpoint}" if minor <= 26 else ""
    lines = make_renderer(cluster).render_template("kubelet/20-etcd-service-manager.conf.j2").splitlines()
    assert lines == [
        *(
            "[Unit]",
            "StartLimitIntervalSec=0",
            "[Service]",
            "ExecStartPre=/usr/local/sbin/bundlegen-guard",
            "ExecStart=",
        ),
        *(f"ExecStart=/usr/bin/kubelet {flags}", "Restart=always", "RestartSec=10"),
    ]


def test_extra_config_reaches_kubelet_config_and_bundle_conf() -> None:
    extra = {"failSwapOn": False, "failCgroupV1": False, "systemReserved": {"cpu": "200m"}}
    cluster = make_guide_cluster("v1.35.0", kubelet={"extraConfig": extra})
    config = yaml.safe_load(make_renderer(cluster).render_template("kubelet/kubelet.conf.j2"))
    assert {key: config[key] for key in extra} == extra
    assert config["authorization"] == {"mode": "AlwaysAllow"}
    conf = build_conf(cluster)
    assert (conf["KUBELET_FAIL_SWAP_ON"], conf["KUBELET_FAIL_CGROUP_V1"]) == ("false", "false")
    plain = build_conf(make_guide_cluster("v1.35.0"))
    assert (plain["KUBELET_FAIL_SWAP_ON"], plain["KUBELET_FAIL_CGROUP_V1"]) == ("true", "true")


def test_etcd_image_is_exact_only_with_rendered_manifest_or_image_tag() -> None:
    def exact(**changes: Any) -> str:
        cluster = make_guide_cluster("v1.31.4", **changes)
        return build_conf(cluster)["ETCD_IMAGE_EXACT"]

    assert exact() == "no"
    assert exact(manifest="rendered") == exact(etcd={"imageTag": "3.5.16-0"}) == "yes"


def test_p384_is_passed_to_kubeadm_only_since_1_34() -> None:
    for minor, algorithm in ((33, None), (34, "ECDSA-P384")):
        _, cluster_config = load_kubeadm_config(
            make_guide_cluster(f"v1.{minor}.0", pki={"encryptionAlgorithm": "ECDSA-P384"})
        )
        assert cluster_config.get("encryptionAlgorithm") == algorithm


# A specification cannot contain control characters or line separators.
@given(st.text(st.characters(exclude_categories=("Cc", "Cs", "Zl", "Zp", "Cn"), exclude_characters="\ufeff")))
def test_yaml_scalar_round_trips(text: str) -> None:
    for scalar in (jinja.format_yaml_scalar(text), jinja.quote_yaml_scalar(text)):
        assert yaml.safe_load(f"a: {scalar}\nb: 1\n") == {"a": text, "b": 1}


@pytest.mark.parametrize(
    "text", ["no", "~", "1", "1.5", "0x1", "10:20", "true", "null", "", " a", "a: b", "- a", "2026-01-01"]
)
def test_ambiguous_yaml_scalar_stays_a_string(text: str) -> None:
    assert yaml.safe_load(jinja.format_yaml_scalar(text)) == text


@pytest.mark.parametrize("text", ["a'b", "a\nb", "a\\b", "\x00", "a\tb", "\x7f"])
def test_conf_value_with_quote_backslash_or_control_character_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="cannot hold"):
        jinja.quote_conf_value(text)


@given(specifications(max_hosts=2))
@settings(max_examples=20)
def test_every_valid_specification_renders_and_reads_back(data: dict[str, Any]) -> None:
    cluster = parse_spec(data)
    renderer = make_renderer(cluster)
    for number, host in enumerate(cluster.hosts):
        init, cluster_config = load_kubeadm_config(cluster, number)
        assert init["nodeRegistration"]["name"] == load_etcd_args(cluster, number)["name"] == host.name
        assert cluster_config["etcd"]["local"]["dataDir"] == cluster.etcd.data_dir
        managed_args = member.build_managed_etcd_args(cluster, host, TOKEN, member.build_new_cluster_bootstrap(cluster))
        assert load_etcd_args(cluster, number) == {**managed_args, **cluster.etcd.extra_args}
        [container] = yaml.load(renderer.render_static_pod(host), yaml.CSafeLoader)["spec"]["containers"]
        flags = member.build_etcd_flags(cluster, host, TOKEN, member.build_new_cluster_bootstrap(cluster))
        assert container["command"] == ["etcd", *(f"--{name}={value}" for name, value in flags.items())]
        assert container["image"] == member.etcd_image(cluster)
        for line in renderer.render_bundle_conf(host, CONTENT).splitlines():
            assert line.endswith("'")
            assert line.count("'") == 2
    config = yaml.load(renderer.render_template("kubelet/kubelet.conf.j2"), yaml.CSafeLoader)
    assert {key: config[key] for key in cluster.kubelet.extra_config} == dict(cluster.kubelet.extra_config)
    assert cluster.kubernetes.minor == cluster.minor


@pytest.mark.parametrize("text", ["y", "Y", "n", "N"])
def test_strings_that_only_kubeadm_reads_as_booleans_are_quoted(text: str) -> None:
    assert jinja.format_yaml_scalar(text) == f'"{text}"'
    assert jinja.format_yaml_block({"name": text}) == f'name: "{text}"\n'
