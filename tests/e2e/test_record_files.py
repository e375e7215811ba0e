"""The record's lists of files, compared with what the bundles of each operation change. test_adopt.py does adoption."""

from __future__ import annotations

import shutil
from functools import partial

import pytest
import yaml

from bundlegen.record.files import load_change_record
from tests.e2e.rig import etcd_image
from tests.e2e.rig.session import at_once
from tests.support import company_pki
from tests.support.e2e import control_planes
from tests.support.e2e.changed_files import comparing_files
from tests.support.e2e.diagnosed_site import MEMBERS, STATE_DIR, DiagnosedSite

pytestmark = pytest.mark.long("integration/test_host_keys.py checks the files that the hosts generate")


def run_and_compare(site, mismatches, command, *, new=()):
    """Build a change, run its bundles one at a time, compare the files, and import the receipts."""
    change = site.build(*command.split())
    directory = site.directory / "out/shop" / change
    with comparing_files(directory, site.machines, mismatches, new=new):
        for host in load_change_record(directory).hosts:
            site.apply_change(host.name, change, "--accept-downtime")
    site.import_receipts(change)
    return change.partition("-")[2]


def edit_payload(site, binaries):
    """Give the site another etcd image, and a runc with other bytes."""
    downloads, name = site.directory / "downloads", f"{etcd_image.name_default_image(binaries.etcd_image)}.1"
    next(downloads.glob("etcd-*.tar")).unlink()
    (downloads / "etcd-next.tar").symlink_to(etcd_image.archive(name, control_planes.ETCD_SUITE))
    runc = (downloads / "runc").read_bytes()
    (downloads / "runc").unlink()
    (downloads / "runc").write_bytes(runc + b"\0")
    site.edit(etcd=site.spec["etcd"] | {"imageTag": name.rpartition(":")[2]})


def test_record_lists_the_files_that_each_operation_changes(session, binaries, tmp_path):
    site = DiagnosedSite.prepare(tmp_path, session, binaries, has_control_plane=False)
    mismatches = []
    run_change = partial(run_and_compare, site, mismatches)
    with comparing_files(tmp_path / "out/shop/create", site.machines, mismatches, new=MEMBERS):
        at_once([partial(site.apply_change, name, "create") for name in MEMBERS])
    site.import_receipts("create")
    operations = [run_change("renew")]

    site.wipe("db3")
    site.enroll("db3")
    operations.append(run_change("replace db3 --thin", new=["db3"]))
    first, second, _ = site.spec["hosts"]
    site.edit(hosts=[first])
    operations.append(run_change("build", new=["db2", "db3"]))
    site.remove_machine("db3")

    site.edit(backup=False, etcd={"extraArgs": {"snapshot-count": "5000"}})
    operations.append(run_change("build"))
    spec = {field: value for field, value in site.spec.items() if field != "backup"}
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(spec))
    operations.append(run_change("build"))
    edit_payload(site, binaries)
    operations.append(run_change("build --thin"))
    next_ca = company_pki.make_ca("next CA", company_pki.ROOT_CA)
    site.edit(pki=site.spec["pki"] | {"ca": company_pki.write_pkcs12(tmp_path / "next-ca.p12", next_ca)})
    operations.append(run_change("rotate-ca --now"))

    site.on("db1", f"bash {STATE_DIR}/bundle/install.sh snapshot --output /root/saved.db")
    shutil.copy(site.machines["db1"].path("/root/saved.db"), tmp_path)
    change = site.build("restore", "--thin", "--snapshot", "saved.db")
    with comparing_files(tmp_path / "out/shop" / change, site.machines, mismatches):
        site.apply_change("db1", change, "stop")
        site.apply_change("db1", change)
    site.import_receipts(change)

    site.edit(hosts=[first, second])
    site.enroll("db2")
    operations.append(run_change("build --thin", new=["db2"]))
    assert mismatches == []
    assert operations == ["renew", "replace", "remove", "configure", "configure", "upgrade", "rotate-ca", "add"]
