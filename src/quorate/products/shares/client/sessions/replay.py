"""Replays all three parties of a past job on secret shares, to find out which of them deviated."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial
from itertools import permutations

from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.serialization.codec import decode
from quorate.model.shares.mpc_session import PLACES
from quorate.model.units import NodeId
from quorate.mpc.blame import Blame, HonestRun, blame
from quorate.mpc.frames import Trio, mark_of
from quorate.mpc.local_parties import run_three
from quorate.mpc.party import Finished
from quorate.mpc.rounds import Exchange
from quorate.products.shares.client.sessions.results import SessionEvidence


async def blame_of(evidence: SessionEvidence) -> Blame:
    return await asyncio.to_thread(
        blame, evidence.logs, evidence.results, evidence.operators, partial(replayed, evidence)
    )


def replayed(evidence: SessionEvidence, nonces: tuple[bytes, ...]) -> HonestRun:
    """Return what honest parties would have produced: their results, and a short digest (mark) of each message."""
    members = tuple(map(NodeId, evidence.members))
    secrets = {
        (one, other): Trio(evidence.agreement, members, one, {other: seed}).masks(nonces)[other]
        for (one, other), seed in evidence.seeds.items()
    }
    marks = dict.fromkeys(permutations(PLACES, 2), b"")

    def marking(place: int, exchange: Exchange) -> Exchange:
        def marked(messages: Mapping[int, bytes]) -> Mapping[int, bytes]:
            for peer, message in messages.items():
                marks[place, peer] += mark_of(message)
            return exchange(messages)

        return marked

    ends = run_three(decode(evidence.plan, Plan), evidence.parts, secrets, marking)
    return HonestRun(marks, {place: end.result for place, end in ends.items() if isinstance(end, Finished)})
