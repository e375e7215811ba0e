"""Checks of the host's active configuration: containerd's, the files that kubelet needs, and the OpenSSL policy."""

import json
import re

import pytest

from tests.support.parametrization import LONG, mark_long_except_sample
from tests.support.shell.decision_tables import assert_decisions
from tests.support.shell.payload import KUBELET_CONFIG, PKI, Payload

DEFAULT_CONFIG_PATH = "/etc/containerd/config.toml"
PLUGIN = '[plugins."io.containerd.grpc.v1.cri"'
NEW_PLUGIN = "[plugins.'io.containerd.cri.v1.runtime'"


def containerd_config(default, *runtimes, plugin=PLUGIN, quote=""):
    lines = ["version = 2", f"{plugin}]", f'  sandbox_image = "registry.k8s.io/pause:3.10"\n{plugin}.containerd]']
    lines += [f'  default_runtime_name = "{default}"'] if default else []
    for name, value in runtimes:
        lines += [f"{plugin}.containerd.runtimes.{quote}{name}{quote}.options]", f"  SystemdCgroup = {value}"]
    return "\n".join(lines) + "\n"


def cgroup_driver_result(host):
    result = host.install(Payload(), "preflight", "--json")
    (check,) = [entry for entry in json.loads(result.stdout)["checks"] if entry["name"] == "cgroup-driver"]
    return check


def kubelet_files_result(host, field):
    payload = Payload()
    payload.files[KUBELET_CONFIG] = ("0644", f"kind: KubeletConfiguration\n{field}\n".encode())
    result = host.install(payload, "preflight", "--json")
    (check,) = [entry for entry in json.loads(result.stdout)["checks"] if entry["name"] == "kubelet-files"]
    return check


def start_runtime(host, *arguments, name="containerd"):
    """Start a process with the given name and arguments that listens on the runtime's socket."""
    host.path("/run/containerd/containerd.sock").unlink()
    code = (
        f"import socket, time; open('/proc/self/comm', 'w').write('{name}'); s = socket.socket(socket.AF_UNIX); "
        "s.bind('/run/containerd/containerd.sock'); s.listen(); time.sleep(600)"
    )
    host.spawn(name, "-c", code, *arguments)
    host.wait_until(lambda: host.path("/run/containerd/containerd.sock").exists())


@pytest.mark.long("few hosts have a default runtime other than runc")
@pytest.mark.parametrize(
    ("text", "verdict"),
    [
        (containerd_config("nvidia", ("nvidia", "false"), ("runc", "true")), "failed"),
        (containerd_config("nvidia", ("nvidia", "true"), ("runc", "false")), "ok"),
        (containerd_config("nvidia", ("runc", "false"), ("nvidia", "true # set by hand")), "ok"),
        (containerd_config("nvidia-cdi", ("nvidia", "false"), ("nvidia-cdi", "true"), quote='"'), "ok"),
        (containerd_config("runc", ("runc", "true")).replace("\n", "\r\n"), "ok"),
        (containerd_config("", ("nvidia", "false"), ("runc", "true")), "ok"),
        (containerd_config("runc", ("runc", "false"), ("nvidia", "true"), plugin=NEW_PLUGIN), "failed"),
        (containerd_config("nvidia", ("runc", "true"), plugin=NEW_PLUGIN), "failed"),
    ],
)
def test_cgroup_driver_check_uses_the_default_runtime(host, text, verdict):
    host.write(DEFAULT_CONFIG_PATH, text)
    assert cgroup_driver_result(host)["verdict"] == verdict


@pytest.mark.parametrize("arguments", [["--config", "/opt/c.toml"], ["--config=/opt/c.toml", "--log-level=warn"]])
@pytest.mark.parametrize("matches", mark_long_except_sample([True, False], 1))
def test_cgroup_driver_check_reads_config_file_of_the_running_containerd(host, arguments, matches):
    """On Flatcar, for example, the default file is missing or unused."""
    host.write("/opt/c.toml", containerd_config("", ("runc", str(matches).lower())))
    host.write(DEFAULT_CONFIG_PATH, containerd_config("", ("runc", str(not matches).lower())))
    start_runtime(host, *arguments)
    check = cgroup_driver_result(host)
    assert check["verdict"] == ("ok" if matches else "failed")
    assert matches or "In /opt/c.toml," in check["hint"]


@pytest.mark.parametrize(
    ("field", "expected"),
    [
        pytest.param("maxPods: 10", "/etc/resolv.conf (resolvConf, a dangling link", marks=LONG),
        ("resolvConf: /run/x/resolv.conf", "/run/x/resolv.conf (resolvConf)"),
        pytest.param(
            "authentication:\n  x509:\n    clientCAFile: '/etc/ca.pem'", "/etc/ca.pem (clientCAFile)", marks=LONG
        ),
        pytest.param("tlsPrivateKeyFile: /etc/k.pem", "/etc/k.pem (tlsPrivateKeyFile)", marks=LONG),
    ],
)
def test_kubelet_files_check_fails_for_a_missing_file(host, field, expected):
    host.path("/etc/resolv.conf").unlink()
    host.path("/etc/resolv.conf").symlink_to("../run/systemd/resolve/stub-resolv.conf")
    check = kubelet_files_result(host, field)
    assert check["verdict"] == "failed"
    assert expected in check["text"]


@pytest.mark.long("a regression would only cause a needless refusal")
@pytest.mark.parametrize("field", ['resolvConf: ""', f"authentication:\n  x509:\n    clientCAFile: {PKI}/etcd/ca.crt"])
def test_kubelet_files_check_accepts_empty_path_and_bundled_file(host, field):
    if "resolv" in field:
        host.path("/etc/resolv.conf").unlink()
    assert kubelet_files_result(host, field)["verdict"] == "ok"


@pytest.mark.long("Debian has only one OpenSSL policy")
@pytest.mark.parametrize(("level", "verdict"), [(2, "ok"), (3, "ok"), (4, "failed")])
def test_openssl_check_fails_when_security_level_rejects_the_keys(host, level, verdict):
    """Level 3, which RHEL's FUTURE policy uses, requires 128 bits. P-256 provides 128, and RSA-2048 only 112."""
    text = "openssl_conf = i\n[i]\nssl_conf = m\n[m]\nsystem_default = p\n[p]\nCipherString = DEFAULT@SECLEVEL="
    host.write("/etc/ssl/openssl.cnf", f"{text}{level}\n")
    result = host.install(Payload(), "preflight", "--json")
    (check,) = [entry for entry in json.loads(result.stdout)["checks"] if entry["name"] == "openssl"]
    assert check["verdict"] == verdict


def test_cgroup_driver_is_unknown_if_containerd_cannot_load_its_configuration(host):
    host.write(DEFAULT_CONFIG_PATH, "not TOML\n")
    assert "cannot determine" in cgroup_driver_result(host)["text"]


def test_temporary_containers_use_the_runtime_and_the_snapshotter_of_pods():
    setup = f"""
    CONF[RUNTIME_ENDPOINT]=unix://${{PWD}}/containerd.sock; given find_runtime_command; without has_managed_binaries
    eval "$(declare -f kube_ctr | command -p sed 's/-S /-n /')"
    ctr() {{ show "${{CONTAINERD_SNAPSHOTTER}}" "${{@:10}}"; }}
    stub dump_runtime_config 'printf "%s\\n" "${{config[@]}}"'
    cri={f"{NEW_PLUGIN}.containerd"!r} config=('[plugins.transfer]' 'snapshotter = "other"')
    """
    runc = '"${cri}.runtimes.runc.options]"'
    table = {
        "": "overlayfs image",
        'config+=("${cri}]" \'snapshotter = "native"\')': "native image",
        f"config+=({runc} \"BinaryName = '/bin/sh'\")": "overlayfs --runc-binary=/bin/sh image",
        f"config+=({runc} \"BinaryName = '/missing'\")": "overlayfs image",
        f"config+=({runc} 'NoPivotRoot = true')": "overlayfs --no-pivot image",
        f'config+=("${{cri}}]" \'default_runtime_name = "b"\' {runc} \'BinaryName = "/bin/sh"\' '
        '"${cri}.runtimes.b]" \'runtime_type = "b.v1"\' \'snapshotter = "zfs"\')': "zfs --runtime=b.v1 image",
    }
    assert_decisions("run_containerd_container 5 image", setup, table)


def test_cgroup_driver_is_taken_from_a_running_pod_and_otherwise_only_quoted_from_the_file():
    setup = """
    CONF+=([RUNTIME_ENDPOINT]=unix:///containerd.sock [CGROUP_DRIVER]=systemd); RUNTIME_CONFIG_FILE=file
    given find_runtime_command; without has_managed_binaries can_kubelet_detect_cgroup_driver find_untried_runtime_file
    stub print_running_cgroup_driver 'echo ${running}'; running=
    stub dump_runtime_config 'printf "%s\\n" "[cri.containerd.runtimes.runc]" "${config[@]}"'
    sets() { config=("$@"); }; sets 'SystemdCgroup = true'
    """
    table = {
        "": "file sets",
        "sets 'systemdCgroup = true'": "file sets",
        "sets 'SystemdCgroup = false'": "refused file sets",
        "sets": "refused file sets",
        "sets 'runtime_type = \"io.containerd.kata.v2\"'": "not checked:",
        "running=systemd": "the runtime",
        "running=cgroupfs": "refused the runtime",
        "running=systemd; sets": "the runtime",
        "running=systemd; sets; given find_untried_runtime_file": "refused file sets",
        "running=cgroupfs; given can_kubelet_detect_cgroup_driver": "this version",
    }
    assert_decisions('check cgroup-driver; read -r a b _ <<< "${CHECK_TEXT[0]}"; show $a $b', setup, table)


def test_runtime_file_is_untried_after_any_change_since_the_daemon_started():
    setup = """
    real_programs date stat; RUNTIME_CONFIG_FILE=${PWD}/etc/config.toml; files etc/config.toml etc/more/a.toml
    CONF[RUNTIME_ENDPOINT]=containerd; systemctl() { echo "${started}"; }; started=2020-01-01
    only() { changed=$1; stat() { [[ ${*: -1} == */${changed} ]] && command -p stat "$@" || echo 0; }; }
    """
    table = {
        "only config.toml; command -p touch -d 2019-01-01 etc/config.toml": "etc/config.toml",
        "only config.toml; started=tomorrow": "none",
        "only a.toml": "none",
        """only a.toml; RUNTIME_SETTINGS[imports]='["/missing", "more/*.toml"]'""": "etc/more/a.toml",
        """only a.toml; RUNTIME_SETTINGS[imports]="[\\"${PWD}/etc/more/a.toml\\"]" """: "etc/more/a.toml",
        "only etc": "none",
        "only etc; RUNTIME_CONFIG_FILE+=.deleted": "etc",
    }
    assert_decisions('show "$(find_untried_runtime_file || echo none)"', setup, table)


def test_doubtful_runtime_file_refuses_everything_but_a_repair():
    setup = """
    isolate check_cri report_containerd_configuration report_doubtful_start needs_repair has_check_problem
    without has_managed_binaries is_runtime find_missing_oci_runtime find_untried_runtime_file has_wal
    stub get_runtime_setting 'printf -v "$2" %s "${invalid-}"'; given is_local_member_in_service
    """
    table = {"": "ok"}
    for fault in ("given find_untried_runtime_file", "invalid=true"):
        table |= {fault: "refused", f"{fault}; given has_wal": "refused"}
        table[f"{fault}; given has_wal; without is_local_member_in_service"] = "warning"
    assert_decisions("check cri", setup, table)


def test_untried_runtime_file_is_refused_until_the_printed_restart(host):
    host.set_stub("runtime-started", "2020-01-01")
    output = host.expect_exit(11, Payload(), "preflight")
    arguments = re.search("systemctl (restart .*)", output)[1].split()
    assert host.execute("/usr/local/sbin/systemctl", *arguments).returncode == 0
    host.expect_exit(0, Payload(), "preflight")
