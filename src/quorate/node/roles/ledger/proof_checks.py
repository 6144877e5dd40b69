"""Verifies the proofs in transactions outside the ledger's loop, so that other transactions do not wait for them.

A rule requests a proof's verdict from `BlockContext.judge` after all cheap checks. A `Postponer` returns a cached
verdict, or rejects the transaction without recording it and notes the check. `ProofChecks` runs that check in a thread,
and then resubmits the transaction. A verdict depends only on the transaction, so a replay without any of this reaches
the same state.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from cachetools import FIFOCache

from quorate.ledger.apply import apply, begin_block
from quorate.ledger.ballots import Verify
from quorate.ledger.blocks import TRANSACTIONS_MAX
from quorate.ledger.rule import AuthenticatedTx, BlockContext, ProofCheck
from quorate.ledger.state import State
from quorate.ledger.status_codes import Refusal, Status
from quorate.ledger.transactions import TRANSACTIONS
from quorate.model.units import Digest, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node

VERDICTS_MAX = TRANSACTIONS_MAX
"""The cache must hold all verdicts of one block. Each takes about 200 bytes."""
WAITING_MAX = 64
WAITING_PER_SIGNER_MAX = 4
"""A transaction beyond these limits gets no response, so its submitter retries."""


class Postponer:
    """A judge that only returns cached verdicts. `missing` collects the checks without one, by transaction id."""

    def __init__(self, verdicts: Mapping[Digest, bool]) -> None:
        self._verdicts = verdicts
        self.missing: dict[Digest, ProofCheck] = {}

    def __call__(self, key: Digest, check: ProofCheck) -> bool:
        if key in self._verdicts:
            return self._verdicts[key]
        self.missing[key] = check
        raise Refusal(Status.TOO_EARLY)  # the ledger does not record this status


class Verdicts:
    """The newest verdicts, by transaction id."""

    def __init__(self) -> None:
        self.known = FIFOCache[Digest, bool](VERDICTS_MAX)
        self._running: dict[Digest, asyncio.Future[bool]] = {}

    def judge(self, key: Digest, check: ProofCheck) -> bool:
        """Return the known verdict, or verify the proof on the caller's thread."""
        return self.known[key] if key in self.known else check()

    async def verify(self, key: Digest, check: ProofCheck) -> None:
        """Verify a proof in a thread, or wait for the thread that does. wasmtime releases the GIL meanwhile."""
        if key in self.known:
            return
        if key not in self._running:
            self._running[key] = asyncio.ensure_future(asyncio.to_thread(check))
        try:
            self.known[key] = await asyncio.shield(self._running[key])
        finally:
            self._running.pop(key, None)

    async def verify_block(
        self, state: State, batch: Sequence[AuthenticatedTx], context: BlockContext, verify: Verify
    ) -> None:
        """Verify the proofs that a decided block needs and that have no verdict yet, by applying it as a dry run."""
        if not any(TRANSACTIONS[tx.signed.noun].has_proof and tx.id not in self.known for tx in batch):
            return
        postponer = Postponer(self.known)
        context = context._replace(judge=postponer)
        begun = begin_block(state, context)
        state = begun.applied.state if begun else state
        for tx in batch:
            applied = apply(state, tx, context, verify)
            if tx.id in postponer.missing:
                await self.verify(tx.id, postponer.missing.pop(tx.id))
                applied = apply(state, tx, context, verify)
            state = applied.state


class _Waiting(NamedTuple):
    """A check, and the callback `then`, which receives whether the check has reached a verdict."""

    check: ProofCheck
    then: Callable[[bool, Turn], None]


class ProofChecks:
    """Verifies one proof at a time. Signers take turns, so that one with many proofs delays another by one check."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.verdicts = Verdicts()
        self._waiting: dict[NodeId, dict[Digest, _Waiting]] = {}

    def add(self, tx: AuthenticatedTx, check: ProofCheck, then: Callable[[bool, Turn], None]) -> None:
        """Queue the check of a transaction if there is room. A repetition keeps the place of the first one."""
        own = self._waiting.get(tx.signer, {})
        is_full = len(own) >= WAITING_PER_SIGNER_MAX or sum(map(len, self._waiting.values())) >= WAITING_MAX
        if is_full and tx.id not in own:
            return
        if not self._waiting:
            self._node.spawn(self._work())
        own[tx.id] = _Waiting(check, then)
        self._waiting[tx.signer] = own

    async def _work(self) -> None:
        """Run the checks until none waits. A check stays in the queue while it runs."""
        while self._waiting:
            signer, own = next(iter(self._waiting.items()))
            key = next(iter(own))
            try:
                await self.verdicts.verify(key, own[key].check)
            except Exception as error:  # such as MemoryError, which is no verdict on the proof
                self._node.fault_log.write(logging.ERROR, signer.hex()[:8], repr(error)[:200], kind="unforeseen")
            self._node.put(partial(own.pop(key).then, key in self.verdicts.known))
            del self._waiting[signer]
            if own:
                self._waiting[signer] = own
