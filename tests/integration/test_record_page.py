"""The layout of change.html in headless Chromium, and the size of the record for every operation.

Set BUNDLEGEN_SCREENSHOTS to a directory to save a screenshot of every page.
"""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path
from typing import Any

import pytest

from tests.older import OldRelease
from tests.support import records
from tests.support.browser import (
    BROKEN_TABLE_WORDS_JS,
    CLIPPED_TABLES_JS,
    PAGE_OVERFLOW_JS,
    SVG_TEXT_PROBLEMS_JS,
    TEXT_CONTRAST_JS,
    emulate_print_media,
    print_to_pdf,
    save_screenshot,
    set_viewport,
)
from tests.support.builds import build_cluster_in_process, make_spec_data, write_spec
from tests.support.cli import run_bundlegen
from tests.support.etcd_database import make_snapshot_with_writes, read_real_snapshot
from tests.support.spec_changes import HEARTBEAT_200

PAPER = {"A4": ((8.27, 11.69), 688), "Letter": ((8.5, 11.0), 710)}
"""The paper size in inches, and the width between the margins in CSS pixels."""
CLUSTER_OPTIONS = ({"count": 1}, {"count": 3}, {"count": 7, "long": True, "ports": {"client": 12379, "peer": 12380}})

pytestmark = pytest.mark.long("tests/unit checks the text of the same pages without a browser")


@pytest.fixture(scope="module", params=CLUSTER_OPTIONS)
def record(request: pytest.FixtureRequest) -> dict[str, Any]:
    return records.make_record_data(records.make_record_cluster(**request.param))


@pytest.fixture
def page(browser: Any, record: dict[str, Any], tmp_path: Path) -> str:
    """Open the page in a 1024-pixel window with the light color scheme, and return its URL."""
    path = tmp_path / "change.html"
    path.write_bytes(records.render_record_documents(record)["change.html"])
    browser.get_log("browser")
    browser.get_log("performance")
    set_viewport(browser, 1024)
    browser.get(path.as_uri())
    return path.as_uri()


def assert_readable(browser: Any, width: int) -> None:
    """Check that nothing overflows, is clipped or overlaps at this window width."""
    set_viewport(browser, width)
    assert browser.execute_script(PAGE_OVERFLOW_JS) == [0, []]
    assert browser.execute_script(CLIPPED_TABLES_JS) == []
    assert browser.execute_script(SVG_TEXT_PROBLEMS_JS) == []


def test_page_is_self_contained_and_readable_on_screen(browser: Any, page: str, record: dict[str, Any]) -> None:
    assert browser.get_log("browser") == []
    events = [json.loads(entry["message"])["message"] for entry in browser.get_log("performance")]
    sent = [event["params"] for event in events if event["method"] == "Network.requestWillBeSent"]
    urls = [request["request"]["url"] for request in sent if request["documentURL"] == page]
    assert page in urls
    assert [url for url in urls if url != page and not url.startswith("data:")] == []
    for width in (360, 1024, 1600):
        assert_readable(browser, width)
        if directory := os.environ.get("BUNDLEGEN_SCREENSHOTS"):
            save_screenshot(browser, width, Path(directory) / f"{len(record['hosts'])}-{width}.png")
    for scheme in ("light", "dark"):
        set_viewport(browser, 1024, scheme)
        contrasts = browser.execute_script(TEXT_CONTRAST_JS)
        assert len(contrasts) > 100
        assert [(text, ratio) for text, ratio, minimum in contrasts if ratio < minimum] == []


@pytest.mark.parametrize("paper", PAPER)
def test_printed_page_has_every_heading_path_and_checksum(
    browser: Any, page: str, record: dict[str, Any], paper: str, tmp_path: Path
) -> None:
    size, width = PAPER[paper]
    text = print_to_pdf(browser, size, tmp_path / "page.pdf")
    compact_text = "".join(text.split())
    expected = browser.execute_script(
        "return [...document.querySelectorAll('h1, h2')].map(heading => heading.textContent)"
    )
    assert len(expected) == 12
    assert text.count("\f") <= 4 + 4 * len(record["hosts"])
    expected += [file[key] for host in record["hosts"] for file in host["files"] for key in ("path", "sha256")]
    assert [fragment for fragment in expected if "".join(fragment.split()) not in compact_text] == []
    emulate_print_media(browser, width)
    assert browser.execute_script(BROKEN_TABLE_WORDS_JS) == []


CHANGES = ("create", "2-configure", "3-renew", "4-add", "5-remove", "6-replace", "7-rotate-ca", "8-rotate-ca",
           "9-upgrade", "10-restore", "11-rotate-ca", "1-adopt")  # fmt: skip


@pytest.fixture(scope="module")
def all_changes(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build a change for every operation, and return the directory that contains them."""
    directory = tmp_path_factory.mktemp("life")
    (directory / "snap.db").write_bytes(read_real_snapshot(has_ids=False))
    hosts = make_spec_data(4)["hosts"]
    for fields in ({}, HEARTBEAT_200):
        write_spec(directory, {**make_spec_data(), **fields})
        build_cluster_in_process(directory)
    run_bundlegen(directory, "renew", "cluster.yaml")
    for members in (hosts, hosts[1:]):
        write_spec(directory, {**make_spec_data(), **HEARTBEAT_200, "hosts": members})
        build_cluster_in_process(directory)
    run_bundlegen(directory, "replace", "cluster.yaml", "infra1")
    run_bundlegen(directory, "rotate-ca", "cluster.yaml")
    run_bundlegen(directory, "rotate-ca", "cluster.yaml")
    write_spec(directory, {**make_spec_data(), **HEARTBEAT_200, "hosts": hosts[1:], "kubernetesVersion": "v1.32.0"})
    build_cluster_in_process(directory)
    run_bundlegen(directory, "restore", "cluster.yaml", "--snapshot", "snap.db")
    run_bundlegen(directory, "rotate-ca", "cluster.yaml", "--now")
    for name in ("ca.crt", "ca.key"):
        shutil.copy(directory / "pki/prod/ca" / name, directory / name)
    pki = {**make_spec_data()["pki"], "ca": {"certificate": "ca.crt", "key": "ca.key"}}
    write_spec(directory, make_spec_data(pki=pki))
    run_bundlegen(directory, "adopt", "cluster.yaml", "--pki", "other")
    return directory / "out/prod"


def test_markdown_of_every_operation_fits_ticket_field(all_changes: Path) -> None:
    assert {path.name for path in all_changes.iterdir()} == {*CHANGES}
    for change in CHANGES:
        text = (all_changes / change / "CHANGE.md").read_text()
        assert len(text) + text.count("\n") <= 32767


@pytest.mark.parametrize("change", CHANGES)
def test_page_of_every_operation_prints_summary_on_first_sheet(
    browser: Any, all_changes: Path, change: str, tmp_path: Path
) -> None:
    browser.get((all_changes / change / "change.html").as_uri())
    first, *others = print_to_pdf(browser, PAPER["A4"][0], tmp_path / "page.pdf").split("\f")
    assert "If a host fails" in first
    # Only a restore also lists the contents of a snapshot, and stops and starts the API servers in both directions.
    assert len(others) <= (14 if change.endswith("-restore") else 13)
    emulate_print_media(browser, PAPER["A4"][1])
    assert browser.execute_script(BROKEN_TABLE_WORDS_JS) == []
    assert_readable(browser, 360)


def test_summary_with_every_optional_row_fits_the_first_sheet(browser: Any, tmp_path: Path) -> None:
    control_planes = [{"name": f"cp{number}", "address": f"10.0.0.2{number}"} for number in range(3)]
    fields = {
        "controlPlane": {"hosts": control_planes},
        "backup": {"afterSnapshot": "/usr/local/sbin/copy-etcd-snapshot"},
        "health": {"timer": True},
        "maintenance": {"timer": True},
        "kubernetesVersion": "v1.32.4",
    }
    write_spec(tmp_path, make_spec_data(5, **fields))
    OldRelease(tmp_path / "old").run(["build", "cluster.yaml"], tmp_path)
    members = [(f"staging-etcd{number}", f"10.9.0.{number}") for number in range(5)]
    (tmp_path / "snap.db").write_bytes(make_snapshot_with_writes([], members))
    run_bundlegen(tmp_path, "restore", "cluster.yaml", "--snapshot", "snap.db")
    run_bundlegen(tmp_path, "rotate-ca", "cluster.yaml", "--now")
    for change in ("2-restore", "3-rotate-ca"):
        browser.get((tmp_path / "out/prod" / change / "change.html").as_uri())
        for paper, (size, _) in PAPER.items():
            second = print_to_pdf(browser, size, tmp_path / f"{change}-{paper}.pdf").split("\f")[1]
            assert second.startswith("What changes"), (change, paper)
