"""A production cluster that is created in the store of a lab with the same name, whose bundle has the CA key."""

import re
import shlex
import subprocess

import pytest

from tests.support.builds import BUNDLEGEN_ARGV, make_environment, make_spec_data, write_spec
from tests.support.enrolled_cluster import HOST_KEYS, EnrolledCluster
from tests.support.hints import write_external_ca

OTHER_HOSTS = [{"name": "db1", "address": "10.1.0.1"}]
ECDSA = {"encryptionAlgorithm": "ECDSA-P256"}


def build_lab(directory, **pki):
    site = EnrolledCluster(directory)
    site.write_spec(1, pki=ECDSA | {"caKeyHost": "infra0"} | pki)
    site.build()
    return site


def describe_production(site, **pki):
    write_spec(site.directory, make_spec_data(1, pki=HOST_KEYS | pki) | {"hosts": OTHER_HOSTS})
    site.enroll("db1")


@pytest.mark.parametrize("route", ["build", "amend", "withdraw"])
def test_printed_remedy_gives_a_production_cluster_a_new_ca(tmp_path, route):
    site = build_lab(tmp_path)
    lab_ca = (tmp_path / "pki/prod/ca/ca.crt").read_bytes()
    describe_production(site)
    if route == "withdraw":
        site.run("withdraw", "cluster.yaml")
    options = ["--amend", "create"] if route == "amend" else []
    messages = site.run("build", *options, expect=4).stderr
    assert "build again" not in messages
    [remedy] = re.findall(r"another CA: (.*?)\)?$", messages, re.MULTILINE)
    script = f'bundlegen() {{ {shlex.join(BUNDLEGEN_ARGV)} "$@"; }}\n{remedy}'
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, env=make_environment(), check=True, capture_output=True)
    site.run("enroll", "cluster.yaml", "drive")
    change, _ = site.build()
    assert (change.name, site.find_certified(change, "db1")) == ("create", 0)
    assert (tmp_path / "pki/prod/ca/ca.crt").read_bytes() != lab_ca


def test_edits_that_could_follow_the_lab_are_not_offered_a_plain_withdrawal(tmp_path):
    site = build_lab(tmp_path)
    site.write_spec(1)
    site.enroll("infra0")
    messages = site.run("build").stderr
    assert ("build again" in messages, "another CA: " in messages) == (False, True)


def test_cluster_with_an_encrypted_ca_key_refuses_the_key_of_a_withdrawn_bundle(tmp_path):
    site = build_lab(tmp_path)
    site.write_spec(1, pki=ECDSA | {"encryptCaKey": True})
    assert "infra0.run" in site.run("build", "--amend", "create", expect=4).stderr
    assert (tmp_path / "out/prod/create").exists()


def test_external_ca_whose_key_was_in_a_bundle_must_be_replaced_in_the_specification(tmp_path):
    ca = write_external_ca(tmp_path, "lab")
    site = build_lab(tmp_path, ca=ca)
    describe_production(site, ca=ca)
    assert "in pki.ca" in site.run("build", "--amend", "create", expect=4).stderr


def test_ca_whose_key_never_left_the_store_is_kept(tmp_path):
    site = build_lab(tmp_path, caKeyHost="none")
    describe_production(site)
    assert "keeps the CA" in site.run("build", "--amend", "create").stderr
