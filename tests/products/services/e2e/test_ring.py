"""Four players in Chromium play examples/services/ring on a real network, and its leader is killed.

With QUORATE_SHOTS=FOLDER, the browser leaves pictures there.
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from tests.support.commands import quorate
from tests.support.long_mode import long_mode_only
from tests.support.networks.network import Network, running
from tests.support.repository import ROOT

RING = ROOT / "examples/services/ring/ring.wasm"
DESK = {"viewport": {"width": 1280, "height": 800}}
PHONE = {"viewport": {"width": 390, "height": 780}, "is_mobile": True, "has_touch": True}
PLAYERS = {"Ada": DESK, "Alan": PHONE, "Grace": DESK, "Edsger": PHONE}
LISTEN = """() => { window.seen = []; new EventSource("/_quorate/stream/board").onmessage =
  event => seen.push({ number: +event.lastEventId, at: performance.now(), ...JSON.parse(event.data) }); }"""
IS_TURNING = """([seat, step]) => { const path = seen.at(-1)?.snakes[seat].path ?? "00";
  return (parseInt(path[0], 32) - parseInt(path[1], 32) + 32) % 32 === step; }"""


def said(network: Network, *arguments: str) -> Any:
    done = quorate(network.home, *arguments, "--json", timeout_s=180)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


async def opened(browser: Any, url: str, name: str, faults: list[str]) -> Any:
    page = await browser.new_page(**PLAYERS[name])
    page.set_default_timeout(60_000)
    page.on("pageerror", lambda error: faults.append(str(error)))
    await page.goto(url)
    await page.evaluate(LISTEN)
    return page


async def all_steer(pages: list[Any], key: str, step: int) -> None:
    """Each player holds a key, until the next one sees that snake turn."""
    for page in pages:
        await page.keyboard.down(key)
    for seat in range(len(pages)):
        await pages[seat - 1].wait_for_function(IS_TURNING, arg=[seat, step], polling=100)


async def shoot(pages: list[Any], moment: str) -> None:
    for name, page in zip(PLAYERS, pages[:2], strict=False) if "QUORATE_SHOTS" in os.environ else ():
        await page.screenshot(path=Path(os.environ["QUORATE_SHOTS"], f"ring-{moment}-{name}.png"))


async def play(network: Network, browser: Any) -> list[list[Any]]:
    """The boards that each player has got."""
    url, faults = said(network, "serve", str(RING), "--name", "ring", "--every", "50ms")["url"], list[str]()
    leader = network.name_of(network.client().services.record("ring").leader)
    pages = [await opened(browser, url, name, faults) for name in PLAYERS]
    await shoot(pages, "empty")
    for name, page in zip(PLAYERS, pages, strict=True):
        await page.fill("input", name)
        await page.keyboard.press("Enter")
        await page.wait_for_selector("nav")
        await page.keyboard.down("ArrowLeft")  # on a slow machine, a player who rests would lose the seat
    await all_steer(pages, "ArrowLeft", 31)
    await shoot(pages, "before")
    network.kill(leader)
    await all_steer(pages, "ArrowRight", 1)
    await shoot(pages, "after")
    for page in pages:
        assert await page.locator("li span").all_inner_texts() == list(PLAYERS)
        assert await page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    assert network.name_of(network.client().services.record("ring").leader) != leader
    assert faults == []
    return [json.loads(await page.evaluate("JSON.stringify(seen)")) for page in pages]


async def played(network: Network) -> list[list[Any]]:
    api = pytest.importorskip("playwright.async_api", reason="playwright comes with make guests")
    if not (chromium := shutil.which("chromium")):
        pytest.skip("chromium is not installed")
    async with api.async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu"])
        try:
            return await play(network, browser)
        finally:
            await browser.close()


@long_mode_only
@pytest.mark.timeout(600)
def test_the_game_goes_on_when_its_leader_is_killed() -> None:
    with running(4) as network:
        seen, boards = asyncio.run(played(network)), dict[int, Any]()
        for own in seen:
            assert {later["tick"] - board["tick"] for board, later in pairwise(own)} == {1}
            for board in own:
                assert boards.setdefault(board["number"], board["snakes"]) == board["snakes"]
        replayed = said(network, "service", "replay", "ring")
        assert replayed["message"] >= max(boards)
