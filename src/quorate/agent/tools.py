"""What every part of an agent works with: keys, client, store, journal and clock."""

from __future__ import annotations

from pathlib import Path

from quorate.adapters.disk_folder import DiskFolder
from quorate.agent.journal import Journal
from quorate.audit.files import LogFiles
from quorate.client.client import Client
from quorate.crypto.signing import Identity
from quorate.ports import Clock, Store


class AgentTools:
    """`folder` is the agent's own. `client` has the keys of `owner`, and is the only way to jobs and ledger. Write to
    `store` through `journal` only."""

    def __init__(self, folder: Path, client: Client, store: Store, clock: Clock) -> None:
        self.folder = folder
        self.client = client
        self.store = store
        self.clock = clock
        self.owner: Identity = client.proposer.notary.identity
        self.network = client.parties.network
        self.journal = Journal(store)
        self.files = LogFiles(DiskFolder(folder / "files"))

    def now_ms(self) -> int:
        return self.clock.now_ms()
