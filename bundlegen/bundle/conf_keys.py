"""The keys of bundle.conf.

bundle.conf consists of sorted ``KEY='value'`` lines. Every bundle contains all keys that apply to its kind. The
installer, ``verify`` and ``diff`` are all driven by the table below. ``bundlegen.bundle.conf`` computes the values.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from bundlegen.pki.signatures import KEY_PATTERN
from bundlegen.spec import systemd_calendar


class ConfKey(NamedTuple):
    """The definition of one key of bundle.conf.

    Attributes:
        name: The key.
        example: A valid value.
        pattern: A regular expression that the entire value must match. Python and bash must interpret it identically.
        base_value: The fixed value in a base bundle. It is empty for a key that would identify a host or a cluster's
            data. None means that a base bundle has the same value as a member's bundle.
        diff_label: The identifier under which ``bundlegen diff`` reports a new value. It appears in JSON output and
            must not change. None means that the key is not reported, because it follows from other keys or from files.
        legacy_default: The value to assume for a bundle that predates the key. None if there is no specific default.
        for_members: Whether member bundles and the base bundle contain the key.
        for_control_planes: Whether control plane bundles contain the key.
    """

    name: str
    example: str
    pattern: str
    base_value: str | None = None
    diff_label: str | None = None
    legacy_default: str | None = None
    for_members: bool = True
    for_control_planes: bool = False


NAME_PATTERN: Final = "[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?"
_ADDRESS: Final = "[0-9a-f.:]+"
_MEMBER_LIST: Final = f"{NAME_PATTERN}={_ADDRESS}( {NAME_PATTERN}={_ADDRESS})*"
CHANGE_PATTERN: Final = "(create|[1-9][0-9]{0,6}-[a-z][a-z-]{0,63})"
_CHANGE_ID: Final = "[0-9a-f]{16}"
_CHANGE_IDS: Final = f"({_CHANGE_ID}( {_CHANGE_ID})*)?"
PATH_PATTERN: Final = "(/[.]{0,2}[A-Za-z0-9_@+-][A-Za-z0-9._@+-]*)+"
_NUMBER: Final = "(0|[1-9][0-9]{0,11})"
_REVISION: Final = "(0|[1-9][0-9]{0,17})"
_PORT: Final = "(0|[1-9][0-9]{0,4})"
_IMAGE_CHARACTER: Final = "[A-Za-z0-9._:/@-]"
_CLUSTER_ID: Final = "[A-Za-z0-9][A-Za-z0-9._-]{0,127}"

# These keys identify the cluster, the change and the host.
_IDENTITY_KEYS: Final = (
    # The bundle format. The installer refuses any other number.
    ConfKey("FORMAT", example="1", pattern=_NUMBER, for_control_planes=True),
    # `host` for a member's bundle, `base` for the base bundle.
    ConfKey("KIND", example="host", pattern="(host|base)", base_value="base", diff_label="kind"),
    # Marks the bundle of a control plane.
    ConfKey(
        "KIND",
        example="control-plane",
        pattern="control-plane",
        diff_label="kind",
        for_members=False,
        for_control_planes=True,
    ),
    # The version of bundlegen that built the bundle.
    ConfKey(
        "BUNDLEGEN_VERSION",
        example="0.4.0",
        pattern="[0-9A-Za-z.+-]+",
        diff_label="bundlegen",
        for_control_planes=True,
    ),
    # The cluster name.
    ConfKey("CLUSTER", example="prod-etcd", pattern=NAME_PATTERN, diff_label="cluster", for_control_planes=True),
    # The operation that the change performs.
    ConfKey(
        "OPERATION",
        example="configure",
        pattern="[a-z][a-z-]{0,63}",
        legacy_default="create",
        for_control_planes=True,
    ),
    # The change name: `create` for the first change, NUMBER-OPERATION for later ones.
    ConfKey("CHANGE", example="2-configure", pattern=CHANGE_PATTERN, for_control_planes=True),
    # The position of the change in the history, starting at 1.
    ConfKey("CHANGE_NUMBER", example="2", pattern="[1-9][0-9]{0,6}", legacy_default="1", for_control_planes=True),
    # The most recent earlier change that had a bundle for this host, if any.
    ConfKey(
        "AFTER_CHANGE",
        example="create",
        pattern=f"({CHANGE_PATTERN})?",
        base_value="",
        legacy_default="",
        for_control_planes=True,
    ),
    # The most recent earlier change that this host must not skip, if any.
    ConfKey("REQUIRED_CHANGE", example="create", pattern=f"({CHANGE_PATTERN})?", base_value="", legacy_default=""),
    # The ID of the change, which covers its content and its predecessor.
    ConfKey(
        "CHANGE_ID", example="", pattern=f"({_CHANGE_ID})?", base_value="", legacy_default="", for_control_planes=True
    ),
    # The IDs of this host's earlier bundles. For one without an ID, the start of its payload digest.
    ConfKey(
        "KNOWN_CHANGE_IDS", example="", pattern=_CHANGE_IDS, base_value="", legacy_default="", for_control_planes=True
    ),
    # The same for the changes that were withdrawn.
    ConfKey(
        "WITHDRAWN_CHANGE_IDS",
        example="",
        pattern=_CHANGE_IDS,
        base_value="",
        legacy_default="",
        for_control_planes=True,
    ),
    # When the first change of the store was built, in seconds since 1970. Empty in that change.
    ConfKey(
        "HISTORY_STARTED_AT",
        example="",
        pattern=f"{_NUMBER}?",
        base_value="",
        legacy_default="",
        for_control_planes=True,
    ),
    # The store's public key. bundlegen-apply reads it from the installed bundle, to verify the next one.
    ConfKey(
        "SIGNING_KEY",
        example="",
        pattern=f"({KEY_PATTERN})?",
        base_value="",
        legacy_default="",
        for_control_planes=True,
    ),
    # A rebuilt store replaces the changes up to this number. It is 0 for other stores, and empty if it is not known.
    ConfKey(
        "SUPERSEDED_NUMBER",
        example="",
        pattern=f"{_NUMBER}?",
        base_value="",
        legacy_default="",
        for_control_planes=True,
    ),
    # The host name, used as nodeRegistration.name and as the etcd member name.
    ConfKey("HOST", example="infra0", pattern=NAME_PATTERN, base_value="", diff_label="host", for_control_planes=True),
    # The host's IP address, in canonical form and without brackets.
    ConfKey(
        "ADDRESS",
        example="10.0.0.6",
        pattern=_ADDRESS,
        base_value="",
        diff_label="address",
        for_control_planes=True,
    ),
    # The machine ID that the host must have (32 hexadecimal digits). Empty means any.
    ConfKey(
        "MACHINE_ID",
        example="",
        pattern="([0-9a-f]{32})?",
        base_value="",
        diff_label="machine-id",
        for_control_planes=True,
    ),
    # The architecture of the images, as `uname -m` prints it. Empty means any.
    ConfKey("ARCHITECTURE", example="", pattern="[a-z0-9_]*", diff_label="architecture", for_control_planes=True),
    # The Kubernetes version.
    ConfKey(
        "KUBERNETES_VERSION",
        example="v1.31.4",
        pattern="v1[.][0-9]{1,3}[.][0-9]{1,4}",
        diff_label="Kubernetes",
        for_control_planes=True,
    ),
    # How the static Pod manifest is produced: `kubeadm` or `rendered`.
    ConfKey("MANIFEST_MODE", example="kubeadm", pattern="(kubeadm|rendered)", diff_label="manifest"),
    # The members after this change, in order, as space-separated name=address pairs.
    ConfKey(
        "MEMBERS",
        example="infra0=10.0.0.6 infra1=10.0.0.7",
        pattern=_MEMBER_LIST,
        base_value="",
        for_control_planes=True,
    ),
    # The members before this change, in the same format. Empty for a new cluster.
    ConfKey(
        "MEMBERS_BEFORE",
        example="infra0=10.0.0.6 infra1=10.0.0.7",
        pattern=f"({_MEMBER_LIST})?",
        base_value="",
        legacy_default="",
    ),
    # The host whose member `replace` re-creates, if any.
    ConfKey("REPLACED", example="", pattern=f"({NAME_PATTERN})?", base_value="", legacy_default=""),
    # The members that `remove` removes, in order. Set only in the bundles that remove them.
    ConfKey("REMOVES", example="", pattern=f"({NAME_PATTERN}( {NAME_PATTERN})*)?", base_value="", legacy_default=""),
    # The round of a CA rotation: `1`, `2`, or `now` for a single-step rotation. Otherwise empty.
    ConfKey(
        "CA_ROUND", example="", pattern="(1|2|now|renewal)?", base_value="", legacy_default="", for_control_planes=True
    ),
    # In round 2, whether receipts showed that every control plane has round 1, so that nobody has to confirm it.
    ConfKey("CONTROL_PLANES_READY", example="no", pattern="(yes|no)", base_value="no", legacy_default="no"),
    # The checksum of the snapshot that `restore` restores, if any.
    ConfKey("SNAPSHOT_SHA256", example="", pattern="([0-9a-f]{64})?", base_value="", legacy_default=""),
    # The revision at which the restored cluster starts, unless the snapshot's is already near it. 0 sets none.
    ConfKey(
        "RESTORE_REVISION",
        example="0",
        pattern=_REVISION,
        base_value="0",
        legacy_default="0",
        for_control_planes=True,
    ),
    # In a restore test, the number of keys in the snapshot and its revision, if the workstation could read them.
    ConfKey("RESTORE_TEST", example="", pattern=f"({_NUMBER} {_REVISION})?", base_value="", legacy_default=""),
    # Whether the change starts a new cluster from the snapshot of another one.
    ConfKey("MOVES_IN", example="no", pattern="(yes|no)", base_value="no", for_control_planes=True),
)

# These keys describe how the host is configured.
_SETUP_KEYS: Final = (
    # When the host takes automatic snapshots. Empty disables them.
    ConfKey(
        "BACKUP_SCHEDULE",
        example="",
        pattern=f"({systemd_calendar.PATTERN})?",
        diff_label="snapshots taken",
        legacy_default="",
    ),
    # How many of the most recent automatic snapshots to keep.
    ConfKey("BACKUP_KEEP", example="0", pattern="(0|[1-9][0-9]{0,3})", diff_label="snapshots kept", legacy_default="0"),
    # The directory for automatic snapshots.
    ConfKey(
        "BACKUP_DIR",
        example="",
        pattern=f"({PATH_PATTERN})?",
        base_value="",
        diff_label="snapshots in",
        legacy_default="",
    ),
    # The site's program that runs after each automatic snapshot, if any.
    ConfKey(
        "AFTER_SNAPSHOT",
        example="",
        pattern=f"({PATH_PATTERN})?",
        diff_label="program after snapshots",
        legacy_default="",
    ),
    # The time limit of that program. It is 0 if there is no program.
    ConfKey(
        "AFTER_SNAPSHOT_SECONDS",
        example="0",
        pattern=_NUMBER,
        diff_label="time limit after snapshots",
        legacy_default="0",
    ),
    # The etcd client port.
    ConfKey("CLIENT_PORT", example="2379", pattern=_PORT, diff_label="client port", for_control_planes=True),
    # The etcd peer port.
    ConfKey("PEER_PORT", example="2380", pattern=_PORT, diff_label="peer port", for_control_planes=True),
    # The etcd metrics port.
    ConfKey("METRICS_PORT", example="2381", pattern=_PORT, diff_label="metrics port"),
    # Where the client port listens: `address`, `loopback-too` or `everywhere`.
    ConfKey(
        "LISTEN_ON",
        example="address",
        pattern="(address|loopback-too|everywhere)",
        diff_label="client port answers on",
        legacy_default="address",
    ),
    # Where the metrics port listens: `loopback` only, also on the host's `address`, or `everywhere`.
    ConfKey(
        "METRICS_ON",
        example="loopback",
        pattern="(loopback|address|everywhere)",
        diff_label="metrics port answers on",
        legacy_default="loopback",
    ),
    # The member's plain HTTP endpoint for health checks.
    ConfKey(
        "METRICS_URL",
        example="http://127.0.0.1:2381",
        pattern=rf"http://([0-9.]+|\[[0-9a-f:]+\]):{_PORT}",
        base_value="",
    ),
    # The value of `--initial-cluster`, fixed when the member is bootstrapped.
    ConfKey(
        "INITIAL_CLUSTER",
        example="infra0=https://10.0.0.6:2380,infra1=https://10.0.0.7:2380",
        pattern="[][0-9A-Za-z=:/.,-]+",
        base_value="",
    ),
    # The value of `--initial-cluster-state`, fixed when the member is bootstrapped.
    ConfKey("INITIAL_STATE", example="new", pattern="(new|existing)", base_value="", legacy_default="new"),
    # The value of `--initial-cluster-token`.
    ConfKey(
        "INITIAL_CLUSTER_TOKEN",
        example="prod-etcd-5c1e6f0a9b3d7e42",
        pattern=_CLUSTER_ID,
        base_value="",
        diff_label="initial cluster token",
    ),
    # The etcd data directory.
    ConfKey("DATA_DIR", example="/var/lib/etcd", pattern=PATH_PATTERN, diff_label="data folder"),
    # The value of `--wal-dir`, a directory below DATA_DIR. Empty means etcd's default, member/wal.
    ConfKey("WAL_DIR", example="", pattern=f"({PATH_PATTERN})?", legacy_default=""),
    # The size limit of the etcd database (`--quota-backend-bytes`).
    ConfKey("QUOTA_BYTES", example="2147483648", pattern="(0|[1-9][0-9]{0,17})", legacy_default="2147483648"),
    # The directory for certificates and keys.
    ConfKey("PKI_DIR", example="/etc/kubernetes/pki", pattern=PATH_PATTERN, for_control_planes=True),
    # The path of the kubeadm configuration.
    ConfKey("KUBEADM_CONFIG", example="/etc/kubernetes/kubeadmcfg.yaml", pattern=PATH_PATTERN, for_control_planes=True),
    # The path of etcd's static Pod manifest.
    ConfKey(
        "STATIC_POD_MANIFEST",
        example="/etc/kubernetes/manifests/etcd.yaml",
        pattern=PATH_PATTERN,
        for_control_planes=True,
    ),
    # The path of the kubelet binary.
    ConfKey(
        "KUBELET_BINARY",
        example="/usr/bin/kubelet",
        pattern=PATH_PATTERN,
        diff_label="kubelet binary",
        for_control_planes=True,
    ),
    # The path of the kubelet configuration.
    ConfKey(
        "KUBELET_CONFIG",
        example="/etc/systemd/system/kubelet.service.d/kubelet.conf",
        pattern=PATH_PATTERN,
        diff_label="kubelet configuration file",
    ),
    # The path of the kubelet's systemd drop-in.
    ConfKey(
        "KUBELET_DROPIN",
        example="/etc/systemd/system/kubelet.service.d/20-etcd-service-manager.conf",
        pattern=PATH_PATTERN,
        for_control_planes=True,
    ),
    # The effective `failCgroupV1`, given the Kubernetes version and kubelet.extraConfig.
    ConfKey("KUBELET_FAIL_CGROUP_V1", example="false", pattern="(true|false)"),
    # The effective `failSwapOn`.
    ConfKey("KUBELET_FAIL_SWAP_ON", example="true", pattern="(true|false)"),
    # The kubelet's cgroup driver.
    ConfKey("CGROUP_DRIVER", example="systemd", pattern="(systemd|cgroupfs)", diff_label="cgroup driver"),
    # The socket of the container runtime.
    ConfKey(
        "RUNTIME_ENDPOINT",
        example="unix:///var/run/containerd/containerd.sock",
        pattern=f"unix://{PATH_PATTERN}",
        diff_label="runtime endpoint",
        for_control_planes=True,
    ),
    # The root directory of the containerd that the bundle provides.
    ConfKey(
        "CONTAINERD_ROOT",
        example="/var/lib/containerd",
        pattern=PATH_PATTERN,
        legacy_default="/var/lib/containerd",
        for_control_planes=True,
    ),
    # The snapshotter of that containerd.
    ConfKey(
        "CONTAINERD_SNAPSHOTTER",
        example="overlayfs",
        pattern="(overlayfs|native)",
        legacy_default="overlayfs",
        for_control_planes=True,
    ),
    # The expected etcd image.
    ConfKey(
        "ETCD_IMAGE",
        example="registry.k8s.io/etcd:3.5.15-0",
        pattern=f"{_IMAGE_CHARACTER}+",
        diff_label="etcd image",
    ),
    # `yes` if imageTag or a rendered manifest pins ETCD_IMAGE, `no` if kubeadm chooses it.
    ConfKey("ETCD_IMAGE_EXACT", example="no", pattern="(yes|no)"),
    # kubeadm's default pause image. The runtime's configuration decides which one is used.
    ConfKey(
        "PAUSE_IMAGE",
        example="registry.k8s.io/pause:3.10",
        pattern=f"{_IMAGE_CHARACTER}*",
        diff_label="pause image",
    ),
    # When the host's newest certificate was issued, in Unix time and without backdating.
    ConfKey("ISSUED_AT", example="1763840000", pattern=_NUMBER, base_value="", for_control_planes=True),
    # The start of the period in which all of the host's certificates are valid, in Unix time.
    ConfKey("NOT_BEFORE", example="1763839700", pattern=_NUMBER, base_value="", for_control_planes=True),
    # The end of the period in which all of the host's certificates are valid, in Unix time.
    ConfKey("NOT_AFTER", example="1795375999", pattern=_NUMBER, base_value="", for_control_planes=True),
    # The installer's state directory on the host.
    ConfKey(
        "STATE_DIR",
        example="/var/lib/bundlegen/prod-etcd",
        pattern=PATH_PATTERN,
        base_value="/usr/local/lib/bundlegen",
        for_control_planes=True,
    ),
    # The path of the installed health check command.
    ConfKey(
        "HEALTH_COMMAND",
        example="/usr/local/sbin/bundlegen-health",
        pattern=PATH_PATTERN,
        for_control_planes=True,
    ),
    # `yes` if the private keys in the bundle are encrypted.
    ConfKey(
        "SEALED",
        example="no",
        pattern="(yes|no)",
        base_value="no",
        diff_label="keys sealed",
        for_control_planes=True,
    ),
    # The algorithm of the keys that the host generates itself (`pki.keys: host`). Empty if bundles carry the keys.
    ConfKey(
        "HOST_KEYS",
        example="",
        pattern="(RSA-(2048|3072|4096)|ECDSA-P(256|384))?",
        base_value="",
        diff_label="keys generated on host",
        legacy_default="",
        for_control_planes=True,
    ),
    # The control planes, as name=address pairs. The first runs `kubeadm init`; the others join.
    ConfKey(
        "CONTROL_PLANES",
        example="cp0=10.0.0.21 cp1=10.0.0.22",
        pattern=_MEMBER_LIST,
        for_members=False,
        for_control_planes=True,
    ),
    # The path of the installed command that prints how to join another control plane.
    ConfKey(
        "JOIN_COMMAND",
        example="/usr/local/sbin/bundlegen-join",
        pattern=PATH_PATTERN,
        for_members=False,
        for_control_planes=True,
    ),
    # The members' flags that are the same on every host, which a move compares with those of the previous etcd.
    ConfKey(
        "ETCD_FLAGS",
        example="--quota-backend-bytes=2147483648 --snapshot-count=10000",
        pattern="[A-Za-z0-9 _.,:/+=@?-]*",
        legacy_default="",
        for_members=False,
        for_control_planes=True,
    ),
    # The oldest external etcd version that this kubeadm accepts. 0.0.0 means any.
    ConfKey(
        "LEAST_ETCD",
        example="3.5.24",
        pattern="[0-9]{1,3}[.][0-9]{1,3}[.][0-9]{1,3}",
        for_members=False,
        for_control_planes=True,
    ),
)

CONF_KEYS: Final = (*_IDENTITY_KEYS, *_SETUP_KEYS)
