"""Negotiations and auctions among production nodes."""

from __future__ import annotations

import dataclasses
from typing import Any

import msgspec
from tests.world.world import World, play

from quorate.client.draft import Draft
from quorate.client.drafting.buying import buy_of


def bought(world: World, way: str, given: bytes = b"abc", *, private: bool = True, **terms: Any) -> Draft:
    draft = world.draft(given, private=private)
    timeouts = msgspec.structs.replace(draft.timeouts, match_ms=90_000)
    return dataclasses.replace(draft, buy=buy_of(way, terms), timeouts=timeouts)


def test_first() -> None:
    async def story(world: World) -> None:
        for way, terms in (("auction", {}), ("negotiate", {"price_micro": 10**9})):
            job = await world.submit(bought(world, way, **terms))
            assert await world.result(job) == b"cba"
            print(await world.customers[0].explain(job))

    play(story)
