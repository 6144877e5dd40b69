"""Runs all three parties in one process, for tests and for the client's replay of a session."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from itertools import permutations
from queue import SimpleQueue

from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.shares.mpc_session import PLACES
from quorate.mpc import party
from quorate.mpc.failures import Abort
from quorate.mpc.rounds import Exchange

_Lines = dict[tuple[int, ...], SimpleQueue[bytes | None]]


def _exchange_of(lines: _Lines, place: int) -> Exchange:
    def exchange(messages: Mapping[int, bytes]) -> Mapping[int, bytes]:
        received = {}
        for peer, message in messages.items():
            lines[place, peer].put(message)
        for peer in messages:
            if (answer := lines[peer, place].get()) is None:
                raise Abort("gone")
            received[peer] = answer
        return received

    return exchange


def run_three(
    plan: Plan,
    parts: Sequence[bytes],
    secrets: Mapping[tuple[int, int], bytes],
    wrap: Callable[[int, Exchange], Exchange] | None = None,
) -> dict[int, party.Finished | Abort]:
    """Run a plan, and return each party's result or error, by party number.

    `secrets` has a seed for each of the pairs (1, 2), (1, 3) and (2, 3). `wrap` can observe or alter the messages.
    """
    lines: _Lines = {pair: SimpleQueue() for pair in permutations(PLACES, 2)}
    ends: dict[int, party.Finished | Abort] = {}
    errors: list[Exception] = []

    def one(place: int) -> None:
        peers, exchange = [peer for peer in PLACES if peer != place], _exchange_of(lines, place)
        try:
            own = {peer: secrets[min(place, peer), max(place, peer)] for peer in peers}
            ends[place] = party.run(plan, place, parts[place - 1], own, wrap(place, exchange) if wrap else exchange)
        except Abort as abort:
            ends[place] = abort
        except Exception as error:
            errors.append(error)
        finally:
            for peer in peers:
                lines[place, peer].put(None)

    threads = [threading.Thread(target=one, args=(place,), daemon=True) for place in PLACES]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if errors:
        raise errors[0]
    return {place: ends[place] for place in PLACES}
