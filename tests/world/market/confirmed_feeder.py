"""Drives the product's `Confirmer` and `CopyStore` on virtual time, as `ConfirmedRuns` does on real time."""

from __future__ import annotations

import contextlib
import sqlite3
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

from tests.world.market.batches import run_blocking
from tests.world.simulation.world import MEMORY

from quorate.client.batches.confirm_terms import build_pool
from quorate.client.batches.confirmer import Confirmer
from quorate.client.batches.copy_store import CopyStore
from quorate.client.batches.records import DATABASE, Batch
from quorate.client.batches.terms import compute_most_micro
from quorate.client.blocking import Quorate
from quorate.client.client import Client
from quorate.client.draft import Draft
from quorate.verify.confirmation.rules import Confirmations


class Killed(BaseException):
    """The feeder's process has died. No handler of the product may catch this."""


class MortalBatch(Batch):
    """Dies before or after a transaction with the chance `kill_odds`. It keeps one connection, which costs less."""

    def __init__(self, folder: Path, dice: Random) -> None:
        super().__init__(folder, folder)
        self.kill_odds = 0.0
        self.database = sqlite3.connect(folder / DATABASE, check_same_thread=False)
        self.database.execute("PRAGMA journal_mode = MEMORY")
        self._dice = dice

    @contextlib.contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        self._risk_death()
        with self.database:
            yield self.database
        self._risk_death()

    def _risk_death(self) -> None:
        if self._dice.random() < self.kill_odds:
            raise Killed


class Feeder:
    """Confirms `runs` of so many `segments`. `make_draft` gets a run's number and the result of its previous segment.

    `outputs` has the last result of each finished run, or None if its operators have confirmed a failure.
    """

    state: Confirmations

    def __init__(
        self, make_draft: Callable[[int, bytes], Draft], runs: int, copies: int, segments: int = 1, kill_odds: float = 0
    ) -> None:
        self.outputs: dict[int, bytes | None] = {}
        self.names: dict[bytes, str] = {}
        """The name under which the rules know each input."""
        self.kills = 0
        self.payments: dict[str, int] = {}
        self._make_draft = make_draft
        self._copies, self._segments, self._kill_odds = copies, segments, kill_odds
        self._next = dict.fromkeys(range(runs), (0, b""))

    async def prepare(self, client: Client) -> None:
        """Take the pool from the offers of this moment."""
        self._client = client
        quote = await client.quote(self._make_draft(0, b""))
        self.pool = build_pool(quote.offers, (await client.providers()).providers, self._copies)
        self.most_micro = compute_most_micro(quote)

    async def feed(self, dice: Random) -> None:
        """Return once all runs are confirmed, or the rules have stopped. The world's seed decides the secret."""
        with tempfile.TemporaryDirectory(dir=MEMORY if MEMORY.is_dir() else None) as folder:
            batch = MortalBatch(Path(folder), dice)
            with contextlib.closing(batch.database):
                await run_blocking(self._client, lambda compute: self._survive(compute, batch))

    def _survive(self, compute: Quorate, batch: MortalBatch) -> None:
        store = CopyStore(batch)
        store.begin(self.pool)
        batch.kill_odds = self._kill_odds
        while True:
            try:
                self._confirm(Confirmer(compute, store, None))
                break
            except Killed:
                self.kills += 1
        batch.kill_odds = 0
        self.payments = batch.read_payments()
        if not self.state.standing.stop:
            self.outputs |= {run: self._read(compute, f"{run}/{segment}") for run, (segment, _) in self._next.items()}

    def _confirm(self, confirmer: Confirmer) -> None:
        self.state = state = confirmer.state
        while True:
            if self._segments > 1:
                self._follow_chains(confirmer)
            waiting = [run for run, (segment, _) in self._next.items() if f"{run}/{segment}" not in state.runs]
            if not confirmer.open and (state.standing.stop or not (waiting or state.unconfirmed)):
                return
            for run in waiting[: confirmer.room]:
                segment, previous = self._next[run]
                draft = self._make_draft(run, previous)
                self.names[draft.input] = name = f"{run}/{segment}"
                confirmer.add(name, draft, self.most_micro)
            confirmer.advance()

    def _follow_chains(self, confirmer: Confirmer) -> None:
        for run, (segment, _) in self._next.items():
            name = f"{run}/{segment}"
            if segment + 1 < self._segments and name in self.state.runs and self.state.release(name):
                confirmer.store.save(self.state)
                self._next[run] = segment + 1, self._read(confirmer.compute, name) or b""

    def _read(self, compute: Quorate, name: str) -> bytes | None:
        claim = self.state.find_result(name)[0]
        return compute.result(claim.job).decrypt() if claim.has_output else None
