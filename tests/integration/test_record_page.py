"""change.html in a real browser, Debian's Chromium, headless; and the documents of every operation.

Set BUNDLEGEN_SCREENSHOTS to a folder to keep a picture of every page.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
from pathlib import Path
from typing import Any

import pytest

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
from tests.support.builds import build_cluster_in_process, make_spec_data, run_cli_in_process, write_spec
from tests.support.spec_changes import HEARTBEAT_200

PAPER = {"A4": ((8.27, 11.69), 688), "Letter": ((8.5, 11.0), 710)}
"""Its size in inches, and its width without margins in CSS pixels."""
KINDS = ({"count": 1}, {"count": 3}, {"count": 7, "long": True, "ports": {"client": 12379, "peer": 12380}})

pytestmark = pytest.mark.long("tests/unit looks at the text of the same pages, without a browser")


@pytest.fixture(scope="module", params=KINDS)
def made(request: pytest.FixtureRequest) -> dict[str, Any]:
    return records.make_record_data(records.make_record_cluster(**request.param))


@pytest.fixture
def page(browser: Any, made: dict[str, Any], tmp_path: Path) -> str:
    """The page's address; opened, in a window of 1024 pixels, light."""
    path = tmp_path / "change.html"
    path.write_bytes(records.render_record_documents(made)["change.html"])
    browser.get_log("browser")
    browser.get_log("performance")
    set_viewport(browser, 1024)
    browser.get(path.as_uri())
    return path.as_uri()


def readable(browser: Any, width: int) -> None:
    """Nothing sticks out, is cut, or lies on something else."""
    set_viewport(browser, width)
    assert browser.execute_script(PAGE_OVERFLOW_JS) == [0, []]
    assert browser.execute_script(CLIPPED_TABLES_JS) == []
    assert browser.execute_script(SVG_TEXT_PROBLEMS_JS) == []


def test_on_the_screen(browser: Any, page: str, made: dict[str, Any]) -> None:
    assert browser.get_log("browser") == []
    events = [json.loads(entry["message"])["message"] for entry in browser.get_log("performance")]
    sent = [event["params"] for event in events if event["method"] == "Network.requestWillBeSent"]
    asked = [each["request"]["url"] for each in sent if each["documentURL"] == page]
    assert page in asked
    assert [url for url in asked if url != page and not url.startswith("data:")] == []
    for width in (360, 1024, 1600):
        readable(browser, width)
        if folder := os.environ.get("BUNDLEGEN_SCREENSHOTS"):
            save_screenshot(browser, width, Path(folder) / f"{len(made['hosts'])}-{width}.png")
    for scheme in ("light", "dark"):
        set_viewport(browser, 1024, scheme)
        found = browser.execute_script(TEXT_CONTRAST_JS)
        assert len(found) > 100
        assert [each for each in found if each[1] < each[2]] == []


@pytest.mark.parametrize("paper", PAPER)
def test_on_paper(browser: Any, page: str, made: dict[str, Any], paper: str, tmp_path: Path) -> None:
    """Every section, and every sum and path whole: nothing is cut off at the edge of the paper."""
    size, width = PAPER[paper]
    text = print_to_pdf(browser, size, tmp_path / "page.pdf")
    together = "".join(text.split())
    wanted = browser.execute_script("return [...document.querySelectorAll('h1, h2')].map(each => each.textContent)")
    assert len(wanted) == 12
    assert text.count("\f") <= 4 + 4 * len(made["hosts"])
    wanted += [file[key] for host in made["hosts"] for file in host["files"] for key in ("path", "sha256")]
    assert [each for each in wanted if "".join(each.split()) not in together] == []
    emulate_print_media(browser, width)
    assert browser.execute_script(BROKEN_TABLE_WORDS_JS) == []


CHANGES = ("create", "2-configure", "3-renew", "4-add", "5-remove", "6-replace", "7-rotate-ca", "8-rotate-ca",
           "9-upgrade", "10-restore", "11-rotate-ca", "1-adopt")  # fmt: skip


@pytest.fixture(scope="module")
def life(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of all changes of a cluster that went through every operation, and of one that was adopted."""
    folder = tmp_path_factory.mktemp("life")
    database = b"page" * 1024
    (folder / "snap.db").write_bytes(database + hashlib.sha256(database).digest())
    hosts = make_spec_data(4)["hosts"]
    for asked in ({}, HEARTBEAT_200):
        write_spec(folder, {**make_spec_data(), **asked})
        build_cluster_in_process(folder)
    _run(folder, "renew")
    for members in (hosts, hosts[1:]):
        write_spec(folder, {**make_spec_data(), **HEARTBEAT_200, "hosts": members})
        build_cluster_in_process(folder)
    _run(folder, "replace", "infra1")
    _run(folder, "rotate-ca")
    _run(folder, "rotate-ca")
    write_spec(folder, {**make_spec_data(), **HEARTBEAT_200, "hosts": hosts[1:], "kubernetesVersion": "v1.32.0"})
    build_cluster_in_process(folder)
    _run(folder, "restore", "--snapshot", "snap.db")
    _run(folder, "rotate-ca", "--now")
    for name in ("ca.crt", "ca.key"):
        shutil.copy(folder / "pki/prod/ca" / name, folder / name)
    pki = {**make_spec_data()["pki"], "ca": {"certificate": "ca.crt", "key": "ca.key"}}
    write_spec(folder, make_spec_data(pki=pki))
    _run(folder, "adopt", "--pki", "other")
    return folder / "out/prod"


def _run(folder: Path, operation: str, *words: str) -> None:
    done = run_cli_in_process(folder, operation, "cluster.yaml", *words)
    assert done.returncode == 0, done.stderr


def test_a_ticket_takes_the_text_of_every_operation(life: Path) -> None:
    assert {path.name for path in life.iterdir()} == {*CHANGES}
    for change in CHANGES:
        text = (life / change / "CHANGE.md").read_text()
        assert len(text) + text.count("\n") <= 32767


@pytest.mark.parametrize("change", CHANGES)
def test_the_page_of_every_operation(browser: Any, life: Path, change: str, tmp_path: Path) -> None:
    browser.get((life / change / "change.html").as_uri())
    first, *others = print_to_pdf(browser, PAPER["A4"][0], tmp_path / "page.pdf").split("\f")
    assert "If a host fails" in first
    assert len(others) <= 12
    emulate_print_media(browser, PAPER["A4"][1])
    assert browser.execute_script(BROKEN_TABLE_WORDS_JS) == []
    readable(browser, 360)
