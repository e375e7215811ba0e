"""The README, the production page and a cluster's first changes, in one shell and with simulated hosts.

tests/e2e/test_production_steps.py takes the same path on real hosts.
"""

import json
import math
import re
from itertools import takewhile

from bundlegen.record.bundle_commands import compute_verifier_checksum
from bundlegen.spec.load import load_spec
from bundlegen.spec.starter import ETCD_TAG, KUBERNETES_VERSION
from tests.support import enrollment
from tests.support.builds import read_host_bundle, read_tree
from tests.support.download_server import serve_downloads
from tests.support.enrolled_cluster import MEMBERS, EnrolledCluster
from tests.support.etcd_database import read_real_snapshot
from tests.support.manual import list_protected_steps, read_first_command
from tests.support.reader_shell import open_reader_shell
from tests.support.terminal import run_on_terminal

PROMPT_ROWS = 4  # Two for the new passphrase of the CA key, and two for that of the signing key.


def enroll_on_hosts(shell, site, *hosts):
    """Leave the files on the drive that enroll.run writes."""
    trust = load_spec(site.directory / "cluster.yaml").cluster.trust
    evidence = {"verifier": compute_verifier_checksum(trust)}
    for host in hosts:
        document = enrollment.make_enrollment(host, site.generate(host), "prod-etcd") | evidence
        (shell.drive / f"prod-etcd-enroll/{host}.enroll.json").write_text(json.dumps(document))


def install_on_hosts(shell, site, name, *hosts):
    """Leave the receipts on the drive that the bundles of a change write, after checking that it is signed."""
    change = site.directory / "out/prod-etcd" / name
    site.run("verify", str(change), "--allowed-signers", "allowed_signers", "--signer", "etcd-operators")
    for host in hosts:
        current = site.generated[host][site.find_certified(change, host)]
        receipt = shell.drive / f"prod-etcd-{name}/{host}.json"
        enrollment.write_receipt(receipt, change, host, current, site.generate(host))


def require_short_output(shell, site):
    """Build in a copy of the directory, and count the rows that this takes on a terminal with 80 columns."""
    copy = site.copy(shell.home / "copy").directory
    screen = run_on_terminal(copy, "build", BUNDLEGEN_CA_PASSPHRASE_FILE=str(shell.home / "passphrase"))
    # The warnings depend on the date, and on the stubs of the downloads.
    lines = list(takewhile(lambda line: not line.startswith("bundlegen: warning"), screen.lines))
    rows = sum(max(1, math.ceil(len(line) / screen.columns)) for line in lines)
    assert (screen.status, PROMPT_ROWS + rows <= 32) == (0, True), "\n".join(screen.lines)
    assert "/usr/local/sbin/copy-snapshot" in screen.text


def create_cluster(shell):
    """Follow the production page, and require that its commands for hosts are those that bundlegen prints."""
    site, printed = EnrolledCluster(shell.home / "prod-etcd"), ""
    for kind, text in list_protected_steps():
        if kind == "sh":
            if "reconcile" in text:
                install_on_hosts(shell, site, "create", *MEMBERS)
            elif text.startswith("bundlegen build"):
                require_short_output(shell, site)
            printed += shell.type(text)
        elif kind == "sh script":
            # The page says to uncomment afterSnapshot. RSA keys would take far longer to generate.
            shell.type(
                "sed -i 's/^#  afterS/  afterS/; s/^#  \\(encryptionA.*\\)RSA-2048/  \\1ECDSA-P256/' cluster.yaml"
            )
        elif "enroll.run" in text:
            enroll_on_hosts(shell, site, *MEMBERS)
        else:
            assert f"  {text}" in printed
    return site


def test_readme_and_production_page_lead_to_a_renewal_a_restore_test_and_a_replacement(tmp_path):
    with serve_downloads(tmp_path) as server, open_reader_shell(tmp_path, **server.environment) as shell:
        server.publish_stand_ins(KUBERNETES_VERSION)
        server.publish_image("etcd", ETCD_TAG)
        shell.follow_readme()
        site = create_cluster(shell)
        assert shell.directory == site.directory
        [demo_ca], [ca] = (directory.glob("**/pki/*/ca/ca.key") for directory in (tmp_path / "clone", site.directory))
        assert ("ENCRYPTED" in demo_ca.read_text(), "ENCRYPTED" in ca.read_text()) == (False, True)
        assert any(
            "kubelet" in name for name in read_host_bundle(site.directory / "out/prod-etcd/create", "infra0").files
        )

        def run_change(command, name, *hosts):
            steps = shell.type(command)
            install_on_hosts(shell, site, name, *hosts)
            shell.type(re.search(r"^  (bundlegen reconcile .*)", steps, re.MULTILINE)[1])

        run_change(read_first_command("operations.md", "Renew"), "2-renew", *MEMBERS)

        store = read_tree(site.directory / "pki/prod-etcd")
        (site.directory / "snapshot.db").write_bytes(read_real_snapshot())
        shell.type(read_first_command("backups.md", "Test a restore"))
        assert read_tree(site.directory / "pki/prod-etcd") == store

        enroll_on_hosts(shell, site, "infra1")
        shell.type("bundlegen enroll cluster.yaml /mnt/usb/prod-etcd-enroll/infra1.enroll.json")
        run_change(read_first_command("operations.md", "Replace"), "3-replace", "infra1")
        [status] = json.loads(shell.type("bundlegen status cluster.yaml --json"))["clusters"]
        assert [host["ran"] for host in status["hosts"]] == ["2-renew", "3-replace", "2-renew"]
