"""Asks the ledger whether the agreements of old leases are still open.

The ledger tells a settlement once, and only to the members that it names. A member that misses it, or whose commitment
was lost, would wait as long as the clocks of the job allow, which can be days. The question is an `Expire`: the ledger
refuses it for an open agreement without a trace, and answers it for a settled one with the settlement.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from quorate.jobs.member.state import LeaseState
from quorate.model.effects import Post
from quorate.model.transaction import Expire
from quorate.model.units import Millis
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node

QUIET_MS = 60_000
"""A lease is asked about when it has not moved for so long, and then again after each such time."""
ASKED_MAX = 64
"""So many are asked about at once. They take turns."""


class StaleLeases:
    def __init__(self, node: Node, live: Mapping[bytes, LeaseState], post: Callable[[bytes, Post, Turn], None]) -> None:
        self._node, self._live, self._post = node, live, post
        self._last = b""
        self._alarm = node.alarm("quiet leases", self._ask)

    def watch(self) -> None:
        if self._live and not self._alarm.is_set:
            self._alarm.set(Millis(self._node.now() + QUIET_MS))

    def ask_soon(self) -> None:
        """For a member that was away."""
        if self._live:
            self._alarm.set(self._node.now())

    def _ask(self, _: bytes, turn: Turn) -> None:
        now = self._node.now()
        # A lease that has turned to the ledger repeats its own transactions, and the ledger knows no job of a channel.
        quiet = [
            key
            for key, state in self._live.items()
            if abs(now - state.since_ms) >= QUIET_MS and not state.forced and not state.terms.channel
        ]
        for key in sorted(quiet, key=lambda key: (key <= self._last, key))[:ASKED_MAX]:
            self._post(key, Post(Expire(self._node.network, self._live[key].agreement_id)), turn)
            self._last = key
        self.watch()
