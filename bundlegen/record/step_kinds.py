"""The properties of each kind of step. Readers of a procedure look them up here, so that none overlooks a kind."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal, NamedTuple

from bundlegen.record.procedure import StepKind


class KindProperties(NamedTuple):
    """The properties that all steps of one kind share.

    Attributes:
        recovery: What ``diagnose`` does with such a step on a named host. It runs the host's ``bundle``, or the step's
            ``command``. For ``api-server``, it runs that command only where there is an API server. ``own`` means that
            it derives steps of its own from the reports instead.
        is_implied: Whether the step needs no evidence of its own, because it changes no host, or because no bundle
            succeeds without it.
        needs_bundle_dir: Whether the command works only in the directory that contains the bundle.
        restart: When the API server restarts: ``always``, if its ``settings`` or its ``link`` to etcd differ, possibly
            along with the ``runtime``, or ``never``.
        edits_link: Whether the step sets the etcd flags of the API server, or the etcd section for kubeadm.
    """

    recovery: Literal["bundle", "command", "api-server", "own"]
    is_implied: bool = False
    needs_bundle_dir: bool = False
    restart: Literal["always", "settings", "runtime", "link", "never"] = "never"
    edits_link: bool = False


STEP_KINDS: Final[Mapping[StepKind, KindProperties]] = {
    "prepare-hosts": KindProperties("own", is_implied=True),
    "confirm": KindProperties("own", is_implied=True),
    "verify-files": KindProperties("own", is_implied=True),
    "copy-files": KindProperties("own", is_implied=True),
    "verify-approval": KindProperties("own", is_implied=True),
    "unlock-codes": KindProperties("own", is_implied=True),
    "join-parts": KindProperties("own", is_implied=True, needs_bundle_dir=True),
    "trust-signers": KindProperties("own", is_implied=True),
    "write-verifier": KindProperties("own", is_implied=True),
    "verify-checksums": KindProperties("own", is_implied=True, needs_bundle_dir=True),
    "copy-snapshot": KindProperties("own", is_implied=True),
    # The verbs that prepare an install are implied by it. The install itself leaves a receipt.
    "bundle": KindProperties("bundle", is_implied=True, needs_bundle_dir=True),
    "uninstall": KindProperties("bundle"),
    "wait-for-members": KindProperties("own", is_implied=True),
    "take-snapshot": KindProperties("own", is_implied=True),
    "roll-back-without-bundle": KindProperties("own"),
    "stop-api-server": KindProperties("api-server"),
    "start-api-server": KindProperties("api-server", restart="always"),
    "restart-api-server": KindProperties("api-server", restart="always", edits_link=True),
    "set-endpoints": KindProperties("api-server", restart="always", edits_link=True),
    "link": KindProperties("api-server", restart="link", edits_link=True),
    "wait-for-api-server": KindProperties("api-server", is_implied=True),
    "upload-config": KindProperties("api-server", edits_link=True),
    "apply-config": KindProperties("api-server", restart="settings"),
    "init-control-plane": KindProperties("own"),
    "join-control-plane": KindProperties("own"),
    "restart-runtime": KindProperties("api-server", restart="runtime"),
    "copy-credentials": KindProperties("own"),
    "restart-kubelet": KindProperties("command"),
    "import-receipts": KindProperties("own", is_implied=True),
    "withdraw": KindProperties("own", is_implied=True),
    "back-up-store": KindProperties("own", is_implied=True),
    "delete-snapshot": KindProperties("own", is_implied=True),
    "delete-test": KindProperties("own", is_implied=True),
    "other": KindProperties("command"),
}
