"""Fixtures of the installer's tests."""

import pytest

from bundlegen.bundle.stub import make_stub
from tests.support.shell.change_payloads import THREE_MEMBERS
from tests.support.shell.manual_install import install_member_manually
from tests.support.shell.payload import Payload
from tests.support.shell.sandbox import Sandbox
from tests.support.shell.signing import SigningKeys


@pytest.fixture
def host(tmp_path):
    """A host called infra0 with the address 10.0.0.6, fit for an install."""
    with Sandbox(tmp_path / "sandbox") as sandbox:
        yield sandbox


@pytest.fixture
def beside_two(host):
    """A host beside infra1 and infra2, which serve."""
    for name in ("infra1", "infra2"):
        host.start_peer(name, THREE_MEMBERS[name])
    return host


@pytest.fixture
def three(beside_two):
    """infra0 of a cluster of three, which all serve."""
    beside_two.ensure_installed(Payload(members=THREE_MEMBERS))
    return beside_two


@pytest.fixture
def by_hand(beside_two):
    """The same, and made by hand."""
    install_member_manually(beside_two)
    return beside_two


@pytest.fixture
def cri_o(host):
    """The endpoint of the host's runtime, which is CRI-O."""
    host.path("/run/crio").mkdir()
    host.socket("/run/crio/crio.sock")
    return "unix:///run/crio/crio.sock"


@pytest.fixture(scope="module")
def stub():
    return make_stub()


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    return SigningKeys(tmp_path_factory.mktemp("keys") / "of")
