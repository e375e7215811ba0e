"""The installer's shortcuts: each is taken when it applies, and no reused fact outlives a change."""

import hashlib

from bundlegen.bundle.install_script import build_control_plane_script, build_install_script
from tests.support.shell.functions import run_with_functions

# Nothing connects: the stub of `timeout` counts the attempts, and hangs for every member but the first.
UNREACHABLE_PEERS = """
cd "$1"
cat > timeout << 'EOF'
#!/bin/sh
echo "$*" >> attempts
case $* in *10.0.0.2*) exit 124 ;; *10.0.0.3*) echo 'No route to host' >&2 ;; *) echo 'Connection refused' >&2 ;; esac
exit 1
EOF
chmod +x timeout
PATH=${PWD}:${PATH}
CONF=([CLIENT_PORT]=2379 [PEER_PORT]=2380 [PKI_DIR]=pki)
MEMBERS=(a b c) MEMBER_ADDRESS=([a]=10.0.0.1 [b]=10.0.0.2 [c]=10.0.0.3)
find_unreachable_ports 2379 2380
probe_members a b c
for address in 10.0.0.{1,2,3}; do
  is_peer_port_open "${address}" || echo "$? $(describe_connection_failure "${address}")"
  grep -c "${address}" attempts
done
printf '#!/bin/sh\\n' > timeout
find_unreachable_ports 2379 2380
is_peer_port_open 10.0.0.2 && echo returned
"""


def test_unreachable_member_is_not_asked_again_until_the_next_round(tmp_path):
    assert run_with_functions(build_install_script(), UNREACHABLE_PEERS, tmp_path) == [
        *("1 Connection refused", "6"),
        *("2 no response within 6 seconds", "3"),
        *("2 No route to host", "3"),
        "returned",
    ]


def test_member_that_answers_gets_no_connection_without_tls():
    script = """
    CONF[CLIENT_PORT]=2379 MEMBERS=(a b) MEMBER_ADDRESS=([a]=10.0.0.1 [b]=10.0.0.2)
    etcd_request_all() { HTTP_STATUS_BY_MEMBER=([a]=200 [b]=''); }
    try_connection() { exit 124; }
    find_unreachable_ports 2379
    echo "${!UNREACHABLE_PORTS[@]}"
    """
    assert run_with_functions(build_install_script(), script) == ["10.0.0.2 2379"]


PREPARED_BINARIES = """
has_managed_binaries() { true; }
print_prepared_state() { echo state; }
cd "${BINARY_DIR}"
printf old | tee kept > edited
touch -d 2020-01-01 edited
cache_file_attributes "${BINARY_DIR}"/{kept,edited}
save_prepared_facts
sleep 0.05
printf new > edited
touch -d 2020-01-01 edited

BINARY_CHECKSUMS=()
print_stream_checksum() { printf 'read again'; }
load_prepared_facts
for name in kept edited; do get_binary_checksum "${BINARY_DIR}/${name}" checksum; echo "${checksum}"; done
"""


def test_prepared_checksum_is_dropped_after_an_edit_that_keeps_size_and_modification_time(tmp_path):
    (tmp_path / "bin").mkdir()
    installer = build_install_script().replace(b"=/opt/bundlegen/bin", b"=%b/bin" % tmp_path)
    installer = installer.replace(b"=/run/bundlegen-prepared", b"=%b/prepared" % tmp_path)
    assert run_with_functions(installer, PREPARED_BINARIES) == [hashlib.sha256(b"old").hexdigest(), "read again"]


# Each tool logs its calls. The second argument is what happens between `prepare` and the restore.
def test_image_is_resolved_once_but_looked_up_every_time():
    script = """
    CONF[RUNTIME_ENDPOINT]=containerd
    get_image_digest() { [[ -n ${tagged} ]] && printf -v "$2" %s "${tagged}"; }
    has_image_id() { echo "resolve $1"; [[ $1 == "digest-of-$2" ]]; }
    for tagged in digest-of-a digest-of-a digest-of-b ''; do
      if has_runtime_image_with_id a name; then echo yes; else echo no; fi
    done
    """
    expected = ["resolve digest-of-a", "yes", "yes", "resolve digest-of-b", "no", "no"]
    assert run_with_functions(build_install_script(), script) == expected


EDITED_MANIFEST = """
MANIFEST=$1
print_api_server_manifest_path() { printf %s "${MANIFEST}"; }
cache_api_server_flags
(list_api_server_arguments() { false; } && print_api_server_port && echo)
sed -i s/7443/8443/ "${MANIFEST}"
print_api_server_port
"""


def test_api_server_flags_are_parsed_again_only_after_an_edit(tmp_path):
    manifest = tmp_path / "kube-apiserver.yaml"
    manifest.write_text("spec:\n  containers:\n  - command:\n    - kube-apiserver\n    - --secure-port=7443\n")
    assert run_with_functions(build_control_plane_script(), EDITED_MANIFEST, manifest) == ["7443", "8443"]


EDITED_VOLUME = """
cache_pod_mounts "$1"
(flatten_yaml() { false; } && print_host_path "$1" /pki/ca.crt && echo)
sed -i s/old/new/ "$1"
print_host_path "$1" /pki/ca.crt
"""


def test_volumes_are_parsed_again_only_after_an_edit(tmp_path):
    manifest = tmp_path / "kube-apiserver.yaml"
    mounts = "  containers:\n  - volumeMounts:\n    - mountPath: /pki\n      name: pki\n"
    manifest.write_text(f"spec:\n{mounts}  volumes:\n  - name: pki\n    hostPath:\n      path: /old\n")
    assert run_with_functions(build_control_plane_script(), EDITED_VOLUME, manifest) == ["/old/ca.crt", "/new/ca.crt"]


FINAL_SNAPSHOT = """
POD_MANIFEST=$1 OLD_DATABASE_BYTES=$2 ETCDCTL_STATUS=$3 CONF[RUNTIME_ENDPOINT]=containerd
has_command() { true; }
write_snapshot_with_etcdctl() { echo etcdctl; return "${ETCDCTL_STATUS}"; }
write_snapshot() { echo gateway; }
write_old_etcd_snapshot
"""


def test_large_stacked_etcd_is_saved_with_etcdctl_and_any_other_through_the_gateway():
    def list_methods(*arguments):
        return run_with_functions(build_control_plane_script(), FINAL_SNAPSHOT, *arguments)

    assert list_methods(__file__, 1 << 30, 0) == ["etcdctl"]
    assert list_methods(__file__, 1 << 30, 1) == ["etcdctl", "gateway"]
    assert list_methods(__file__, 1 << 20, 0) == ["gateway"]
    assert list_methods("/nonexistent", 1 << 30, 0) == ["gateway"]
