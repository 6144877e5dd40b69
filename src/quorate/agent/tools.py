"""What every part of an agent works with: keys, client, store, journal and clock."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path

from quorate.agent.journal import AgentJournal
from quorate.audit.files import LogFiles
from quorate.clauses.entries import entry_of
from quorate.client.client import Client
from quorate.crypto.signing import Identity
from quorate.model.identity import KeyBundle
from quorate.node.trust_folder import TrustFolder
from quorate.ports import Clock, Folder, Store
from quorate.texts.signed import Resolver


class AgentTools:
    """`folder` is the agent's own. `client` has the keys of `owner`, and is the only way to jobs and ledger. Write to
    `store` through `journal` only."""

    def __init__(
        self, folder: Path, client: Client, store: Store, clock: Clock, opened: Callable[[Path], Folder]
    ) -> None:
        self.folder = folder
        self.client = client
        self.store = store
        self.clock = clock
        self.owner: Identity = client.proposer.notary.identity
        self.network = client.parties.network
        self.journal = AgentJournal(store)
        self.draw = client.proposer.draw
        self.resolve: Resolver = self._keys_of
        self.trust_folder = TrustFolder(folder.parents[1])
        self._latest_ms = entry_of(self.journal.entry(self.journal.size - 1)).at_ms if self.journal.size else 0
        self.files = LogFiles(opened(folder / "files"))
        self.own_files, self.log_folder = opened(folder), opened(folder / "log")

    def _keys_of(self, did: str) -> Sequence[bytes | KeyBundle]:
        return self.trust_folder.trust().resolver(self.now_ms())(did)

    def now_ms(self) -> int:
        """It never goes back, also not over a restart. After the clock is set back, it stands still for that long. So
        nothing that has expired counts again."""
        self._latest_ms = max(self._latest_ms, self.clock.now_ms())
        return self._latest_ms
