"""Finding a rare function among 3,000 providers over Zenoh, and matching what was found.

Three hubs and 30 spokes are plain sessions over TLS with the settings of nodes, in one process. Each spoke answers for
100 providers, with the topics and cards of real offers. One provider in 100 has the function. The asker is a session
of the transport. Fetching the offers that it has not seen before takes one more letter each, and is not in the figure.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import statistics
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import zenoh
from _machine import facts
from connections import NETWORK, certified, listening, opened
from msgspec.structs import replace

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.unit.market.test_matching import found, listing, request, standing

from quorate.adapters.transport.key_names import KeyNames
from quorate.adapters.transport.session_options import hub_options, spoke_options
from quorate.adapters.transport.zenoh_session import Session
from quorate.market import discovery
from quorate.model.discovery import WANTED
from quorate.model.offer import TierPrice
from quorate.model.units import NodeId

HUBS, SPOKES, RUNS, PATIENCE_S = 3, 30, 15, 70
USUAL = ("bytecode:contract", "wasm:pure", "wasm:command", "tier:light", "tier:full")
RARE = discovery.function_subject("embed")
KEYS = KeyNames.of(NETWORK)


def reply(key: str, card: bytes, query: zenoh.Query) -> None:
    with query:
        query.reply(key, card)


def declare(spokes: list[zenoh.Session], providers: int) -> list[Any]:
    dice, kept, usual = Random(1), [], listing(0, tiers=(TierPrice("padded", 1000),)).offer
    for number in range(providers):
        node, region = NodeId(dice.randbytes(32)), f"region {number % 5}"
        offer = replace(usual, provider=node, region=region, capabilities=USUAL + (RARE,) * (number % 100 == 0))
        card = discovery.card_of(offer)
        for subject in sorted(set(map(discovery.asked_for, discovery.subjects_of(offer)))):
            key = KEYS.find(discovery.topic(subject, f"town {number % 300}", region, node), node)
            asked: Any = zenoh.handlers.Callback(partial(reply, key, card), indirect=False)
            kept.append(spokes[number // 100 % len(spokes)].declare_queryable(key, asked))
    return kept


async def timed(asker: Session, pattern: str) -> tuple[int, float]:
    heard, began = set[NodeId](), time.perf_counter()
    await asker.ask(pattern, lambda node, card: heard.add(node), 1.0)
    return len(heard), 1000 * (time.perf_counter() - began)


async def over_hubs(folder: Path, providers: int) -> dict[str, float]:
    members = certified(folder, HUBS + SPOKES + 1)
    hubs, addresses = listening(members[:HUBS], hub_options)
    places = list(addresses.values())
    *spokes, own = [opened(spoke_options(one, places[at % HUBS])) for at, one in enumerate(members[HUBS:])]
    asker, began = Session(own, KEYS, members[-1].node, None), time.monotonic()  # type: ignore[arg-type]
    kept, rare, sellers = declare(spokes, providers), discovery.Ring().pattern(RARE), -(-providers // 100)
    while (await timed(asker, rare))[0] < sellers:
        if time.monotonic() > began + PATIENCE_S:
            raise SystemExit("the hubs did not learn of all providers")
        await asyncio.sleep(0.2)
    known_s, known_cpu_s = time.monotonic() - began, time.process_time()
    await asyncio.sleep(2)
    cpu_s = time.process_time()
    rares = [await timed(asker, rare) for _ in range(RUNS)]
    rare_cpu_ms = 1000 * (time.process_time() - cpu_s) / RUNS
    slices = [await timed(asker, discovery.Ring().pattern("wasm:pure", f"{at:x}")) for at in range(RUNS)]
    _LEFT_OPEN.append((hubs, spokes, kept, asker))
    return {
        "providers": providers,
        "topics": len(kept),
        "all_known_to_hubs_s": round(known_s, 1),
        "cpu_s_until_then": round(known_cpu_s, 1),
        "rare_sellers": sellers,
        "rare_found_least": min(count for count, _ in rares),
        "rare_ms": round(statistics.median(ms for _, ms in rares), 1),
        "rare_cpu_ms_of_all_nodes": round(rare_cpu_ms, 1),
        "slice_found": statistics.median(count for count, _ in slices),
        "slice_ms": round(statistics.median(ms for _, ms in slices), 1),
    }


_LEFT_OPEN: list[object] = []


def matching_ms(count: int) -> float:
    listings = [listing(at) for at in range(count)]
    asked, known, took = request(budget_micro=10**9), standing(listings), []
    for _ in range(10 * RUNS):
        began = time.process_time()
        found(asked, listings, known)
        took.append(1000 * (time.process_time() - began))
    return round(statistics.median(took), 2)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--providers", type=int, default=3_000)
    figures = {"match_64_found_ms": matching_ms(WANTED), "match_1024_followed_ms": matching_ms(1_024)}
    with tempfile.TemporaryDirectory() as folder:
        figures |= asyncio.run(over_hubs(Path(folder), parser.parse_args().providers))
        print(json.dumps({"figures": figures, "machine": facts(Path(folder)), "peers": {}}), flush=True)
    os._exit(0)  # closed in turn, the sessions would undeclare every topic


if __name__ == "__main__":
    main()
