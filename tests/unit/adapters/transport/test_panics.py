"""No thread swallows a panic of Zenoh, and the soak test tells the harmless one from others."""

from __future__ import annotations

import asyncio

import pytest
from tests.soak.panics import list_harmful_panics
from tests.support.transport.meshes import panic

from quorate.adapters.transport.zenoh_session import LIVE_PANIC, _in_thread
from quorate.errors import WorldError

PLACE = "thread 'rx-1' (7) panicked at checkouts/cc83980/zenoh/src/net/routing/dispatcher/"
LATE_LINK = f"{PLACE}resource.rs:486:27:\ncalled `Option::unwrap()` on a `None` value\n"
POISONED = f"{PLACE}face.rs:731:25:\ncalled `Result::unwrap()` on an `Err` value: PoisonError {{ .. }}\n"
OTHER = LATE_LINK.replace(":486:", ":902:")


async def test_whoever_waits_for_a_thread_that_panics_gets_an_error() -> None:
    with pytest.raises(WorldError, match="PoisonError"):
        await asyncio.wait_for(_in_thread(panic), 30)


@pytest.mark.parametrize(
    ("log", "count"),
    [(LATE_LINK + 2 * POISONED, 0), (POISONED, 1), (LATE_LINK + OTHER, 1), (f"{LATE_LINK}ERROR {LIVE_PANIC}: x\n", 1)],
    ids=["late link", "poisoned otherwise", "another place", "live session"],
)
def test_only_the_panics_of_a_late_link_are_harmless(log: str, count: int) -> None:
    assert len(list_harmful_panics(log)) == count
