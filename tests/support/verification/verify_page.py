"""Opens `verify.html` in Chromium, and uses it as a reader does."""

import shutil
import struct
import zlib
from contextlib import contextmanager

import pytest

from quorate.bundle.page import PAGE


@contextmanager
def launch_chromium():
    api = pytest.importorskip("playwright.sync_api", reason="playwright comes with make guests")
    if not (chromium := shutil.which("chromium")):
        pytest.skip("chromium is not installed")
    with (
        api.sync_playwright() as driver,
        driver.chromium.launch(executable_path=chromium, args=["--disable-gpu"]) as it,
    ):
        yield it


@contextmanager
def open_page(browser, forbidden=("request", "console", "pageerror", "dialog", "popup")):
    """Open the page from the disk, and fail afterwards if a `forbidden` event has happened."""
    events = []
    with browser.new_page() as page:
        page.set_default_timeout(120_000)
        page.goto(PAGE.as_uri())
        for name in forbidden:
            page.on(name, lambda event: getattr(event, "url", "").startswith("data:") or events.append(str(event)))
        yield page
    assert events == [], events


def await_outcome(page):
    page.wait_for_selector("#verdict[data-outcome]")
    page.wait_for_selector("[aria-busy]", state="detached")
    return page.get_attribute("#verdict", "data-outcome")


def choose(page, data, name="study.zip"):
    page.set_input_files("#zip", {"name": name, "mimeType": "application/zip", "buffer": data})
    return await_outcome(page)


def enter(page, field, text):
    """Fill in a field, and return the outcome and whether anything is green."""
    page.fill(field, text)
    return await_outcome(page), page.locator(".good").count() > 0


def open_all_files(page):
    for summary in page.locator(".file:not([open]) > summary").element_handles():
        summary.dispatch_event("click")
    page.wait_for_selector("details.file:not(:has(.end))", state="detached")
    await_outcome(page)


def png_of(side):
    def chunk(kind, data):
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    header = chunk(b"IHDR", struct.pack(">II5B", side, side, 8, 0, 0, 0, 0))
    return b"\x89PNG\r\n\x1a\n" + header + chunk(b"IDAT", zlib.compress(bytes(2))) + chunk(b"IEND", b"")
