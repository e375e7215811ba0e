"""Headless Chromium, and scripts that measure the layout of change.html."""

from __future__ import annotations

import base64
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

PROGRAMS = ("chromium", "chromedriver", "pdftotext")
OPTIONS = (
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
)

# Lists SVG text that is outside its frame, overflows its box or overlaps other text.
SVG_TEXT_PROBLEMS_JS = """
const problems = [];
for (const svg of document.querySelectorAll('svg')) {
  const frame = svg.viewBox.baseVal;
  const texts = [...svg.querySelectorAll('text')].map(text => [text.textContent, text.getBBox()]);
  const boxes = [...svg.querySelectorAll('rect.box')].map(rect => rect.getBBox());
  texts.forEach(([words, it], index) => {
    if (it.x < 0 || it.y < 0 || it.x + it.width > frame.width || it.y + it.height > frame.height)
      problems.push('outside the frame: ' + words);
    for (const box of boxes)
      if (it.x >= box.x && it.x < box.x + box.width && it.y >= box.y && it.y < box.y + box.height
          && (it.x + it.width > box.x + box.width || it.y + it.height > box.y + box.height))
        problems.push('out of its box: ' + words);
    for (const [other, that] of texts.slice(index + 1))
      if (it.x < that.x + that.width && that.x < it.x + it.width
          && it.y + 3 < that.y + that.height && that.y + 3 < it.y + it.height)
        problems.push(words + ' overlaps ' + other);
  });
}
return problems;
"""

# Returns the page's horizontal overflow and the elements that cause it, except those in a scrolling container.
PAGE_OVERFLOW_JS = """
const root = document.documentElement;
const problems = [...document.querySelectorAll('body *')].filter(each =>
  !each.closest('.wide > *') && each.getBoundingClientRect().right > root.clientWidth + 0.5);
return [root.scrollWidth - root.clientWidth, problems.map(each => each.tagName + ' ' + each.textContent.slice(0, 40))];
"""

# Lists words in table cells that wrap in the middle or extend beyond their cell or the paper.
BROKEN_TABLE_WORDS_JS = """
const problems = [], paper = document.documentElement.clientWidth;
for (const cell of document.querySelectorAll('th, td')) {
  const it = cell.getBoundingClientRect();
  const walker = document.createTreeWalker(cell, NodeFilter.SHOW_TEXT);
  for (let node = walker.nextNode(); node; node = walker.nextNode()) {
    for (const word of node.data.matchAll(/\\S+/g)) {
      const range = document.createRange();
      range.setStart(node, word.index);
      range.setEnd(node, word.index + word[0].length);
      const boxes = range.getClientRects();
      if (boxes.length !== 1 || boxes[0].left < it.left || boxes[0].right > Math.min(it.right, paper))
        problems.push(word[0]);
    }
  }
}
return problems;
"""

# Lists tables that need horizontal scrolling.
CLIPPED_TABLES_JS = """
return [...document.querySelectorAll('.wide')].filter(each => each.querySelector('table')
  && each.scrollWidth > each.clientWidth + 1).map(each => each.ariaLabel);
"""


# Returns each text with its contrast ratio and the minimum that WCAG 2.1, 1.4.3 requires for its size.
TEXT_CONTRAST_JS = """
const rgb = text => (text.match(/[\\d.]+/g) || [0, 0, 0, 0]).map(Number);
const light = ([r, g, b]) => {
  const [x, y, z] = [r, g, b].map(c => (c /= 255) <= 0.03928 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4);
  return 0.2126 * x + 0.7152 * y + 0.0722 * z;
};
const behind = element => {
  for (let each = element; each; each = each.parentElement) {
    const color = rgb(getComputedStyle(each).backgroundColor);
    if (color.length < 4 || color[3] === 1) return color;
  }
  throw new Error('nothing is behind ' + element.textContent);
};
const under = text => {
  const box = text.getBBox(), x = box.x + box.width / 2, y = box.y + box.height / 2;
  for (const rect of [...text.ownerSVGElement.querySelectorAll('rect')].reverse()) {
    const it = rect.getBBox();
    const inside = x >= it.x && x <= it.x + it.width && y >= it.y && y <= it.y + it.height;
    if (inside) return rgb(getComputedStyle(rect).fill);
  }
  return behind(text.ownerSVGElement.parentElement);
};
const found = [];
const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
for (let node = walker.nextNode(); node; node = walker.nextNode()) {
  const element = node.parentElement;
  if (!node.data.trim() || ['title', 'desc'].includes(element.tagName)) continue;
  const style = getComputedStyle(element), svg = element instanceof SVGElement;
  const a = light(rgb(svg ? style.fill : style.color)), b = light(svg ? under(element) : behind(element));
  const size = parseFloat(style.fontSize), large = size >= 24 || (size >= 18.66 && style.fontWeight >= 700);
  const ratio = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
  found.push([node.data.trim().slice(0, 40), ratio, large ? 3 : 4.5]);
}
return found;
"""


@contextmanager
def start_browser(profile: Path) -> Iterator[Any]:
    """Start a browser with the given profile directory, or skip the test if Chromium is not installed."""
    webdriver = pytest.importorskip("selenium.webdriver", reason="selenium is not installed (make setup)")
    missing = [name for name in PROGRAMS if shutil.which(name) is None]
    if missing:
        reason = f"not installed: {', '.join(missing)} (make setup)"
        assert os.environ.get("CI") != "true", reason
        pytest.skip(reason)
    options = webdriver.ChromeOptions()
    options.binary_location = shutil.which("chromium")
    for option in (*OPTIONS, f"--user-data-dir={profile}"):
        options.add_argument(option)
    options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
    driver = webdriver.Chrome(options, webdriver.ChromeService(shutil.which("chromedriver")))
    # Leave the browser's start page, whose requests would appear in the logs.
    driver.get("about:blank")
    try:
        yield driver
    finally:
        driver.quit()


def set_viewport(browser: Any, width: int, scheme: str = "light") -> None:
    """Set the window width in CSS pixels and the preferred color scheme."""
    metrics = {"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": False}
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
    features = [{"name": "prefers-color-scheme", "value": scheme}]
    browser.execute_cdp_cmd("Emulation.setEmulatedMedia", {"media": "", "features": features})


def emulate_print_media(browser: Any, width: int) -> None:
    """Lay out the page for paper with a printable width of ``width`` CSS pixels."""
    set_viewport(browser, width)
    browser.execute_cdp_cmd("Emulation.setEmulatedMedia", {"media": "print"})


def print_to_pdf(browser: Any, size: tuple[float, float], pdf: Path) -> str:
    """Print the page on paper of ``size`` inches, and return its text with a form feed after each sheet."""
    options = {"paperWidth": size[0], "paperHeight": size[1], "printBackground": False, "preferCSSPageSize": False}
    pdf.write_bytes(base64.b64decode(browser.execute_cdp_cmd("Page.printToPDF", options)["data"]))
    return subprocess.run(["pdftotext", "-raw", pdf, "-"], capture_output=True, text=True, check=True).stdout


def save_screenshot(browser: Any, width: int, path: Path) -> None:
    """Save the full page as a PNG image."""
    height = browser.execute_script("return document.documentElement.scrollHeight")
    clip = {"x": 0, "y": 0, "width": width, "height": height, "scale": 1}
    options = {"captureBeyondViewport": True, "clip": clip}
    path.write_bytes(base64.b64decode(browser.execute_cdp_cmd("Page.captureScreenshot", options)["data"]))
