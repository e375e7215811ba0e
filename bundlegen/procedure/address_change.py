"""The steps by hand for a control plane that gets a new address.

kubeadm writes that address into the serving certificate, the kubeconfig files and the API server's manifest. They
belong to the site, so no bundle changes them.
"""

from __future__ import annotations

from typing import Final

from bundlegen import layout
from bundlegen.procedure.outline import BundleHost, Outline
from bundlegen.procedure.steps import do_on_hosts
from bundlegen.record.address_change import is_address_edited
from bundlegen.record.procedure import Step

_RESTART: Final = "`pkill -x kube-controller; pkill -x kube-scheduler; systemctl restart kubelet`"


def _list_moved_hosts(change: Outline) -> list[BundleHost]:
    return [host for host in change.control_plane_hosts if is_address_edited(host.name, change.edited_fields)]


def set_addresses(change: Outline) -> list[Step]:
    """Return the step that precedes the bundles, which run only at the new addresses."""
    note = (
        "If Kubernetes is set up on the host, first run `cp -a /etc/kubernetes /root/kubernetes-before`. If several "
        "control planes move, finish the next two steps on one before you begin with the next."
    )
    description = "Give the control plane its new address, also in DNS and in any load balancer."
    return do_on_hosts(_list_moved_hosts(change), description, kind="prepare-hosts", note=note)


def move_kubernetes(change: Outline) -> list[Step]:
    """Return the step that follows the bundles, which install kubeadm's configuration with the new addresses."""
    note = (
        "Skip this if Kubernetes is not set up on the host. Otherwise, delete `apiserver.crt` and `apiserver.key` in "
        f"`{layout.PKI_DIR}`, and run `kubeadm init phase certs apiserver --config {layout.KUBEADM_CONFIG}`, which "
        "needs the key of the Kubernetes CA. Replace the previous address in `kube-apiserver.yaml`, in the kubeconfig "
        f"files `/etc/kubernetes/*.conf`, and in any `--node-ip` of kubelet. Then run {_RESTART}. If the previous "
        "address was the cluster's endpoint, also replace it in the `kube-proxy` and `cluster-info` ConfigMaps and in "
        "the kubeconfig of every node and user, and restart kube-proxy and every kubelet."
    )
    description = "Move Kubernetes to the new address with kubeadm, which no bundle does."
    return do_on_hosts(_list_moved_hosts(change), description, kind="copy-credentials", note=note)


def move_back(change: Outline) -> list[Step]:
    """Return the step that reverts the two others."""
    note = (
        "Copy `apiserver.crt`, `apiserver.key`, `kube-apiserver.yaml` and the kubeconfig files back from "
        f"`/root/kubernetes-before`, revert your other edits of the address, and run {_RESTART}."
    )
    description = "Give the control plane its previous address."
    return do_on_hosts(_list_moved_hosts(change), description, kind="copy-credentials", note=note)
