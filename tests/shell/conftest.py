"""Fixtures for the installer tests."""

import pytest

from bundlegen.bundle.stub import make_stub
from tests.support.cri_o import ENDPOINT, install_programs
from tests.support.shell.change_payloads import THREE_MEMBERS
from tests.support.shell.manual_install import install_member_manually
from tests.support.shell.payload import Payload
from tests.support.shell.sandbox import Sandbox
from tests.support.shell.signing import SigningKeys


@pytest.fixture
def host(tmp_path):
    """Yield a sandbox host, infra0 at 10.0.0.6, that is ready for an install."""
    with Sandbox(tmp_path / "sandbox") as sandbox:
        yield sandbox


@pytest.fixture
def beside_two(host):
    """Return the host with nothing installed, and with healthy peers infra1 and infra2."""
    for name in ("infra1", "infra2"):
        host.start_peer(name, THREE_MEMBERS[name])
    return host


@pytest.fixture
def three(beside_two):
    """Return the host, installed as a member of a healthy three-member cluster."""
    beside_two.ensure_installed(Payload(members=THREE_MEMBERS))
    return beside_two


@pytest.fixture
def by_hand(beside_two):
    """Return the host as a member of a healthy three-member cluster that was set up without bundlegen."""
    install_member_manually(beside_two)
    return beside_two


@pytest.fixture
def cri_o(host):
    """Create CRI-O's socket, image store and programs on the host, and return its endpoint."""
    install_programs(host)
    host.path("/var/lib/containers/storage").mkdir(parents=True)
    host.path("/run/crio").mkdir()
    host.socket("/run/crio/crio.sock")
    return ENDPOINT


@pytest.fixture(scope="module")
def stub():
    return make_stub()


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    return SigningKeys(tmp_path_factory.mktemp("keys") / "signers")
