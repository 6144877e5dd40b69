"""Maintains an agent's audit log: copies entries from the journal, anchors them on the ledger, and serves them.

An *anchor* records the log's size and root. A log restored from an old backup would reuse the indexes of lost entries.
So the log is compared with its last anchor before any new entry, and the agent does not start if they differ.
"""

from __future__ import annotations

import asyncio
import logging
from bisect import bisect_right
from collections.abc import Awaitable, Callable
from typing import TypeVar

from quorate.crypto.digests import KEY_BYTES, digest
from quorate.errors import BrokenLog, DiskFull, LogForked, MissingKey, QuorateError, UnknownBlob, WorldError
from quorate.messaging.signed_transactions import signed_order
from quorate.model.history.anchor import Anchor, Anchored, AnchorProof
from quorate.model.responses.audit_views import LogView
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest
from quorate.model.users.grant import did_of
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.api import logs
from quorate.products.clauses.api.logs import LogHandler
from quorate.products.clauses.audit.log import AuditLog
from quorate.products.clauses.audit.ownership import anchored_head, checked_opening, log_id, opening
from quorate.products.clauses.audit.signed_checkpoints import NoteSigner
from quorate.products.clauses.rules.log_entries import entry_of

log = logging.getLogger("quorate.agent")

KEY_FILE = "log.key"
BATCH_ENTRIES = 4_096
GATHER_S = 1.0
"""Entries are collected for this long, so that one disk sync covers them. They are already durable in the journal."""
ANCHOR_EVERY_S = 60.0
AGAIN_S = 2.0  # the pause before a retry
_RESTORE = "restore the newest backup of the agent's directory, or start an agent with another name"
T = TypeVar("T")


class LogWriter(LogHandler):
    """Writes and serves the audit log. `log` may lag behind the journal until `flush` is called."""

    def __init__(self, tools: AgentContext) -> None:
        self._tools = tools
        self._folder = tools.own_files
        try:
            self.log = AuditLog(tools.log_folder, self._signer())
        except BrokenLog as error:
            fix = (
                f"move {tools.folder / 'log'} away; the agent then rebuilds the log from its database, and checks it "
                "against the ledger"
            )
            raise BrokenLog(error.message, field=error.field, fix=fix) from None
        self._anchored_sizes = [int(name) for name in self._folder.names("anchors")]
        self._anchoring = asyncio.Lock()

    async def open(self) -> None:
        """Open and verify the log, before any entry is added. Raise LogForked or BrokenLog."""
        tools, journal = self._tools, self._tools.journal
        if len(self.log) > journal.size:
            message = f"the audit log has {len(self.log):,} entries, but the agent's database has only {journal.size:,}"
            raise LogForked(message, field="log", fix=_RESTORE)
        if self.log:
            self.log.append(len(self.log) - 1, journal.read(len(self.log) - 1, 1))
        if not journal.size:
            entry, binding = opening(tools.owner, tools.network, self.log.key, tools.now_ms())
            tools.files.put(binding)
            await journal.record([entry])
        self.flush()
        first = entry_of(self.log.entry(0))
        binding = tools.files.get(getattr(first, "binding", "")) or b""
        self.opened = checked_opening(first, binding, self.log.key, tools.network)
        await _retry_forever(self._compare_with_ledger)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as duties:
            duties.create_task(self._keep_appending())
            duties.create_task(self._keep_anchoring())

    def flush(self) -> None:
        """Append all entries that the journal has saved."""
        journal = self._tools.journal
        while (size := len(self.log)) < journal.size:
            self.log.append(size, journal.read(size, min(BATCH_ENTRIES, journal.size - size)))

    async def anchor_of(self, index: int) -> AnchorProof:
        """Return the proof of the oldest anchor that covers this entry, anchoring the log now if there is none."""
        async with self._anchoring:
            if self.anchored_at(index) is None:
                await self._anchor()
        return self._proof(self._anchored_sizes[bisect_right(self._anchored_sizes, index)])

    def anchored_at(self, index: int) -> Anchored | None:
        """Return the oldest anchor that covers this entry, without its proof, or None."""
        place = bisect_right(self._anchored_sizes, index)
        return _event(self._proof(self._anchored_sizes[place])) if place < len(self._anchored_sizes) else None

    async def check_anchor(self) -> None:
        """Raise LogForked if the ledger has another history, or has lost an anchor whose proof is stored here."""
        proven_size = self._anchored_size
        if (size := await self._compare_with_ledger()) < proven_size:
            raise LogForked(
                f"the ledger reports {size:,} anchored entries of this log, but earlier it proved {proven_size:,}",
                field="the ledger",
            )

    def view(self) -> LogView:
        self.flush()
        head, last = self.log.head(), self.anchored_at(self._anchored_size - 1)
        owner, network = did_of(self._tools.owner.node_id), self._tools.network.hex()
        dated = (last.size, last.time_ms) if last else (0, 0)
        return LogView(head.origin, self.log.key, owner, network, head.size, head.root.hex(), *dated)

    def checkpoint(self) -> bytes:
        self.flush()
        return self.log.checkpoint()

    def tile(self, path: str) -> bytes:
        return self.log.tile(path)

    def public_file(self, name: str) -> bytes:
        content = self._tools.files.public(name)
        if content is None:
            raise UnknownBlob("the audit log has no such public file", field=name)
        return content

    @property
    def _anchored_size(self) -> int:
        return self._anchored_sizes[-1] if self._anchored_sizes else 0

    def _signer(self) -> NoteSigner:
        seed = self._folder.read(KEY_FILE)
        if seed is None and not self._tools.journal.size:
            self._folder.write({KEY_FILE: (seed := self._tools.draw(KEY_BYTES))})
        if seed is None or len(seed) != KEY_BYTES:
            raise MissingKey(
                "the signing key of the audit log is missing or damaged",
                field=KEY_FILE,
                fix="restore the file from a backup",
            )
        return NoteSigner(f"quorate/{self._tools.network.hex()[:16]}/{digest('log name', seed).hex()[:16]}", seed)

    async def _keep_appending(self) -> None:
        while True:
            await self._tools.journal.grown(len(self.log))
            await asyncio.sleep(GATHER_S)
            try:
                self.flush()
            except DiskFull:
                log.warning("the disk is full; the audit log is waiting for free space")
                await asyncio.sleep(AGAIN_S)

    async def _keep_anchoring(self) -> None:
        while True:
            await self._tools.journal.grown(self._anchored_size)
            try:
                await self.anchor_of(self._tools.journal.size - 1)
            except LogForked:
                raise
            except QuorateError as error:
                log.warning("the log is not anchored yet: %s", error)
            await asyncio.sleep(ANCHOR_EVERY_S)

    async def _anchor(self) -> None:
        tools = self._tools
        old_size = await self._compare_with_ledger()  # an earlier anchor may have succeeded with its response lost
        self.flush()
        head, growth = self.log.head(), self.log.growth(old_size)
        anchor = Anchor(tools.network, log_id(self.log.key), head.size, Digest(head.root), growth)
        order = signed_order(tools.owner, tools.network, anchor, tools.draw)
        try:
            self._store_anchor(await tools.client.api.ask(logs.post_anchor, order))
        except LogForked:
            if await self._compare_with_ledger() == old_size:
                raise
            await self._anchor()

    async def _compare_with_ledger(self) -> int:
        """Return the log size at the ledger's last anchor. Raise LogForked unless the log continues that anchor."""
        name = logs.LogName(self._tools.owner.node_id.hex(), log_id(self.log.key).hex())
        try:
            return self._store_anchor(await self._tools.client.api.ask(logs.last_anchor, name))
        except UnknownBlob:
            return 0

    def _store_anchor(self, proof: AnchorProof) -> int:
        event = _event(proof)
        if event.size > len(self.log) or self.log.head(event.size) != anchored_head(event, self.log.origin):
            message = (
                f"the {len(self.log):,} entries of this log do not continue the {event.size:,} that are anchored on "
                "the ledger"
            )
            raise LogForked(message, field="log", fix=_RESTORE)
        if event.size > self._anchored_size:
            self._folder.write({_anchor_file(event.size): encode(proof)})
            self._anchored_sizes.append(event.size)
        return event.size

    def _proof(self, size: int) -> AnchorProof:
        return decode(self._folder.read(_anchor_file(size)) or b"", AnchorProof)


def _anchor_file(size: int) -> str:
    return f"anchors/{size:012}"


def _event(proof: AnchorProof) -> Anchored:
    return decode(proof.anchored.event, Anchored)


async def _retry_forever(call: Callable[[], Awaitable[T]]) -> T:
    while True:
        try:
            return await call()
        except WorldError as error:
            log.warning("the agent is waiting for the ledger, which has the last anchor of its log: %s", error)
            await asyncio.sleep(AGAIN_S)
