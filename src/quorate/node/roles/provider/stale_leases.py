"""Asks the ledger whether the agreements of a provider's idle jobs (*leases*) are still open.

The ledger sends a settlement once, and only to the providers named in it. A provider that misses it, or whose
commitment was lost, would wait for the job's timeouts, which can take days. The query is an `Expire` transaction: the
ledger refuses it without any effect if the agreement is open, and otherwise responds with the settlement.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from quorate.jobs.member.state import LeaseState
from quorate.model.effects import Post
from quorate.model.transaction import Expire
from quorate.model.units import Millis
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.verify.methods import uses_check

QUIET_MS = 60_000
"""A lease is queried when its stage has not changed for this long, and then again at this interval."""
ASKED_MAX = 64
"""The most leases that are queried at once. The others follow in round-robin order."""


class StaleLeases:
    def __init__(self, node: Node, live: Mapping[bytes, LeaseState], post: Callable[[bytes, Post, Turn], None]) -> None:
        self._node, self._live, self._post = node, live, post
        self._last = b""
        self._alarm = node.alarm("quiet leases", self._query_ledger)

    def watch(self) -> None:
        if self._live and not self._alarm.is_set:
            self._alarm.set(Millis(self._node.now() + QUIET_MS))

    def ask_soon(self) -> None:
        """Query the ledger in the next turn. Call this after a reconnection."""
        if self._live:
            self._alarm.set(self._node.now())

    def _query_ledger(self, _: bytes, turn: Turn) -> None:
        now = self._node.now()
        # Skip leases that already retry their own ledger transactions, and channel jobs, which the ledger never sees.
        quiet = [
            key
            for key, state in self._live.items()
            if abs(now - state.since_ms) >= QUIET_MS
            and (not state.forced or uses_check(state.terms.proof))
            and not state.terms.channel
        ]
        for key in sorted(quiet, key=lambda key: (key <= self._last, key))[:ASKED_MAX]:
            self._post(key, Post(Expire(self._node.network, self._live[key].agreement_id)), turn)
            self._last = key
        self.watch()
