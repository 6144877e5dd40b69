"""The context that all parts of an agent share: keys, client, store, journal and clock."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

from quorate.client.client import Client
from quorate.crypto.signing import Identity
from quorate.model.anchor import Anchored
from quorate.model.identity import KeyBundle
from quorate.node.trust_store import TrustStore
from quorate.ports import Clock, Folder, Store
from quorate.products.clauses.agent.journal import AgentJournal
from quorate.products.clauses.audit.attachments import LogFiles
from quorate.products.clauses.rules.log_entries import entry_of
from quorate.texts.signed import Resolver

LEAP_MS = 300_000
"""Clocks that differ by more do not just drift."""


class AgentContext:
    """`folder` is the agent's own. `client` has the keys of `owner`, and is the only way to jobs and ledger. Write to
    `store` through `journal` only."""

    def __init__(
        self, folder: Path, client: Client, store: Store, clock: Clock, opened: Callable[[Path], Folder]
    ) -> None:
        self.folder = folder
        self.client = client
        self.store = store
        self.clock = clock
        self.owner: Identity = client.proposer.draw_verifier.identity
        self.network = client.parties.network
        self.journal = AgentJournal(store)
        self.draw = client.proposer.draw
        self.resolve: Resolver = self._keys_of
        self.trust_folder = TrustStore(folder.parents[1])
        self._latest_ms = self._last_entry_ms()
        self._offset_ms = clock.now_ms() - clock.monotonic_ms()
        self.files = LogFiles(opened(folder / "files"))
        self.own_files = opened(folder)
        self.log_folder = opened(folder / "log")

    def _keys_of(self, did: str) -> Sequence[bytes | KeyBundle]:
        return self.trust_folder.trust().resolver(self.now_ms())(did)

    def now_ms(self) -> int:
        """Only `undo_leap` takes it back, and no restart. After the clock is set back, it stands still for that long.
        So nothing that has expired counts again."""
        self._latest_ms = max(self._latest_ms, self.clock.now_ms())
        return self._latest_ms

    def undo_leap(self, anchor_of: Callable[[int], Anchored | None]) -> bool:
        """Takes the time back if the clock was wrong when it ran ahead, and says so. Two things prove that: the ledger
        has anchored an entry long before its date, or less time has passed in this process than the clock has shown."""
        now_ms, passed_ms = self.clock.now_ms(), self.clock.monotonic_ms()
        if self._latest_ms - now_ms <= LEAP_MS:
            return False
        written_ms, anchor = self._last_entry_ms(), anchor_of(self.journal.size - 1)
        is_refuted = anchor is not None and written_ms - anchor.time_ms > LEAP_MS
        sure_ms = anchor.time_ms if anchor and is_refuted else max(written_ms, self._offset_ms + passed_ms)
        if self._latest_ms - sure_ms <= LEAP_MS:
            return False
        self._latest_ms = max(now_ms, sure_ms)
        self._offset_ms = self._latest_ms - passed_ms
        return True

    def _last_entry_ms(self) -> int:
        return entry_of(self.journal.entry(self.journal.size - 1)).at_ms if self.journal.size else 0
