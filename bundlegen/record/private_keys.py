"""The parts of the change record that say which files contain private keys."""

from __future__ import annotations

from bundlegen import layout
from bundlegen.bundle.kubeadm import API_SERVER_CLIENT_BASE_NAME
from bundlegen.pki.catalog import CA_SPEC
from bundlegen.record.blocks import Block, Paragraph, Table, render_blocks
from bundlegen.record.formatting import join_with_and
from bundlegen.record.schema import ChangeRecord, RecordHost
from bundlegen.system.text import truncate_list

_MAX_NAMED_BUNDLES = 7
"""Above this number, the approval summary counts the bundles instead of naming them."""


def warn_about_plain_keys(change: ChangeRecord) -> list[Paragraph]:
    """Return the warning of the approval summary if anyone who has a bundle, or an earlier one, can read its keys."""
    if change.earlier_secrets:
        remedy = "" if change.ca_round == "1" else " To rotate it after this change, run `bundlegen rotate-ca`."
        return [Paragraph(f"{describe_earlier_secrets(change)}{remedy}", is_warning=True), *_warn_if_unsealed(change)]
    return _warn_if_unsealed(change)


def describe_earlier_secrets(change: ChangeRecord) -> str:
    """Describe the valid keys in the bundles of earlier changes. Return an empty string if the record lists none."""
    if (secrets := change.earlier_secrets) is None:
        return ""
    labels = {change.change: f"an earlier build of {change.change}"}
    contents = [
        f"{what} ({', '.join(truncate_list([labels.get(name, name) for name in names]))})"
        for what, names in (("readable private keys", secrets.readable_keys), ("the CA key", secrets.ca_key))
        if names
    ]
    end = "every member has run round 2 of this rotation" if change.ca_round == "1" else "the CA is rotated"
    return f"Earlier bundles still hold valid keys: {' and '.join(contents)}. A copy gives access to etcd until {end}."


def describe_ca_key_removal(change: ChangeRecord) -> str:
    """Describe what a rollback does not restore. Return an empty string if no host gives up the CA key."""
    host = change.ca_key_leaves
    return host and f"{host} deletes its copy of the CA key, and a rollback does not put it back."


def _warn_if_unsealed(change: ChangeRecord) -> list[Paragraph]:
    if change.sealed or change.has_host_keys:
        return []
    if change.restore_test_of:
        text = f"WARNING: Attach neither the bundle nor `{layout.TESTED_SNAPSHOT_FILE}` to a ticket. They are secret."
        return [Paragraph(text, is_warning=True)]
    text = "WARNING: The bundles contain unencrypted private keys. Do not attach them to a ticket."
    return [Paragraph(text, is_warning=True)]


def summarize_private_keys(change: ChangeRecord) -> str:
    """Describe which files of the change directory contain private keys, and whether the keys are encrypted."""
    if change.has_host_keys:
        return "None. The bundles contain no secrets, only certificates for keys that are already on the hosts."
    bundles = [f"`{host.bundle}`" for host in change.hosts]
    if len(bundles) == 1:
        subject = f"{bundles[0]} contains"
    elif len(bundles) <= _MAX_NAMED_BUNDLES:
        subject = f"{join_with_and(bundles)} contain"
    else:
        subject = f"All {len(bundles)} host bundles contain"
    if change.sealed:
        return f"{subject} private keys, encrypted with a separate unlock code for each host."
    summary = f"{subject} unencrypted private keys."
    if _has_api_server_key_file(change):
        summary += f" `{layout.CONTROL_PLANE_DIR}/{API_SERVER_CLIENT_BASE_NAME}.key` is also a private key."
    elif len(bundles) == 1:
        return f"{summary} Treat this file as a secret."
    return f"{summary} Treat these files as secrets."


def summarize_key_copies(change: ChangeRecord) -> str:
    """Describe the private key that the steps copy to other machines. Return an empty string if they copy none."""
    if source := name_client_key_source(change):
        return f"A step copies `{API_SERVER_CLIENT_BASE_NAME}.key` of {source} to the control planes, which share it."
    return ""


def name_client_key_source(change: ChangeRecord) -> str:
    """Return the member whose client key the steps copy, ``a member`` if any will do, or "" if they copy none."""
    step = next((step for step in change.procedure.steps if step.copies_client_key), None)
    if step is None:
        return ""
    # The change directory has the key of the first host.
    return change.hosts[0].name if step.place == "workstation" else next(iter(step.hosts), "a member")


def describe_host_key(change: ChangeRecord, host: RecordHost, path: str) -> str:
    """Describe a private key that the host already has, so that its bundle lacks it."""
    origin = "private key from the workstation" if host.key_reuse == "workstation" else "private key"
    if path == layout.pki_path(f"{API_SERVER_CLIENT_BASE_NAME}.key") and host.role == layout.ROLE_MEMBER:
        # The steps of an earlier change may have copied it.
        if source := name_client_key_source(change):
            return f"{origin}; a step copies that of {source} to the control planes"
        return f"{origin}, which no step of this change copies"
    return origin if host.key_reuse == "workstation" else f"{origin}, which never leaves the host"


def summarize_key_reuse(change: ChangeRecord) -> str:
    """Describe which hosts keep keys that they had before. Return an empty string if no key is reused."""
    sentences = []
    for reuse, origin in (
        ("workstation", "which were generated on the workstation and are in the PKI store and in earlier bundles"),
        ("host", "which an earlier change also certified"),
    ):
        names = [host.name for host in change.hosts if host.key_reuse == reuse]
        if names:
            hosts = "all hosts in this change" if len(names) == len(change.hosts) > 1 else join_with_and(names)
            sentences.append(f"The certificates of {hosts} are for their current keys, {origin}.")
    if sentences and change.ca_round:
        sentences.append("Anyone who has a copy of these keys can use them under the new CA.")
    return " ".join(sentences)


def summarize_ca_key(change: ChangeRecord) -> str:
    """Describe which bundle contains the private key of the etcd CA, if any."""
    for host in change.hosts:
        if any(file.path == layout.pki_path(f"{CA_SPEC.base_name}.key") for file in host.files):
            return (
                f"Only `{host.bundle}` contains the private key of the etcd CA. Anyone who has that key can issue "
                "certificates for the entire cluster."
            )
    return "No bundle in this change contains the private key of the etcd CA."


def build_secrets_blocks(change: ChangeRecord) -> tuple[Block, ...]:
    """Build the "Secrets" section: handling rules, and the private keys in each bundle."""
    rows = []
    for host in change.hosts:
        paths = [f"`{file.path}`" for file in host.files if file.secret]
        rows.append((f"`{host.bundle}`", str(len(paths)), ", ".join(paths)))
    rules = render_blocks(
        "secrets",
        change=change,
        private_keys=summarize_private_keys(change),
        key_copies=summarize_key_copies(change),
        ca_key=summarize_ca_key(change),
    )
    if change.has_host_keys:
        fingerprints = tuple((host.name, f"`{host.key_fingerprint}`") for host in change.hosts)
        return (*rules, Table("Certified keys", ("Host", "Key fingerprint"), fingerprints))
    return (*rules, Table("Private keys per bundle", ("Bundle", "Keys", "Files"), tuple(rows), bulky=True))


def _has_api_server_key_file(change: ChangeRecord) -> bool:
    """Return whether an unsealed change has the API servers' client key as a separate file.

    This mirrors ``bundlegen.verify.ca_rotation.list_api_server_files``, which decides it from the bundles.
    """
    return change.ca_round in ("1", "now", "renewal") and not change.control_plane_hosts
