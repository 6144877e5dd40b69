"""A ledger replica: it saves blocks, signs their checkpoints, and responds to transactions and queries.

`quorate.ledger` has the rules of the ledger, and this module adds storage and signing. The two subclasses, sequencer
and validator, decide the order, time and entropy of blocks. If a block cannot be saved, the process exits.

A replica starts from a snapshot. In the background it verifies (`history_check`) and deletes (`pruning`) old blocks.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from quorate.crypto.digests import blob_digest
from quorate.crypto.signing import Identity
from quorate.errors import DiskFull
from quorate.ledger.blocks import Block, Logged, Overdue, Produced, Reply, build_checkpoint, encode_block
from quorate.ledger.contract_panels import is_absent
from quorate.ledger.contracts import get_contract_head
from quorate.ledger.escrows.liveness_challenges import RollCalls
from quorate.ledger.escrows.result_parts import get_uploaded_parts, split_result_and_log
from quorate.ledger.obligations import list_obligations
from quorate.ledger.penalties.sureties import free_stake_micro
from quorate.ledger.reputation import get_score
from quorate.ledger.rule import AuthenticatedTx, ProofCheck
from quorate.ledger.sleepers import is_asleep
from quorate.ledger.state import NEVER_MS, State
from quorate.ledger.status_codes import Status
from quorate.ledger.storage.archive import Final, encode_rows, evict_rows
from quorate.ledger.storage.event_log import Journal
from quorate.ledger.storage.snapshot import pack_snapshot, sign_head
from quorate.ledger.transactions import TRANSACTIONS, read_transaction
from quorate.messaging.envelopes import Message
from quorate.messaging.registry import event_type
from quorate.model.agreement import NO_OFFER, EscrowOpened
from quorate.model.dispute import Refuted
from quorate.model.history.ledger_events import Registered, WindowsOpened
from quorate.model.networks.node_departure import AskObligations
from quorate.model.payments.channel import ChannelDrawn, ChannelOpened
from quorate.model.serialization.codec import Value, decode
from quorate.model.services.service import OpenService, ServiceChanged
from quorate.model.settlement import Settlement
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed, quoted
from quorate.model.transaction import NOT_NOW, Answer, AskContract, AskStanding, PostResultPart, Standing, StandingEntry
from quorate.model.units import KIB, Digest, Millis, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.role import MessageHandler, Role
from quorate.node.roles.ledger.block_store import BLOCK, LedgerRecords, height_key, history_error, snapshot_rows
from quorate.node.roles.ledger.dispute_queries import DisputeQueries
from quorate.node.roles.ledger.evm_signer import EvmSigner
from quorate.node.roles.ledger.history_check import HistoryCheck, replay_stored
from quorate.node.roles.ledger.history_settings import HistorySettings
from quorate.node.roles.ledger.proof_checks import ProofChecks
from quorate.node.roles.ledger.pruning import Pruner
from quorate.node.roles.ledger.queries import LedgerQueries
from quorate.node.telemetry.spans import ROOT, Span
from quorate.ports import Row

ROLL_AGAIN_MS = 1_000
CANNOT_APPLY = "the ledger cannot apply it"

WORK_BYTES = 4 * KIB  # replaying this many bytes counts as one small transaction

LENT = "posted_result"  # the kind of row that lets a requester's node download a posted result


class Submissions(NamedTuple):
    """Transactions that wait for a block, with their stamps (batch signatures) by digest. `submitters` maps each
    transaction's signer and id to the nodes that sent it, which receive the response."""

    transactions: list[AuthenticatedTx]
    stamps: dict[bytes, Stamp]
    submitters: defaultdict[bytes, set[NodeId]]

    def add(self, tx: AuthenticatedTx, *submitters: NodeId) -> None:
        """Add a transaction only once, even if several nodes submit it."""
        if tx.signer + tx.id not in self.submitters:
            self.transactions.append(tx)
        self.submitters[tx.signer + tx.id].update(submitters)


class LedgerReplica(Role, ABC):
    def __init__(self, node: Node, pace: HistorySettings) -> None:
        self.node = node
        if node.genesis.verifier is not None:  # fail early: a different verifier could judge proofs differently
            from quorate.verify.stark.network_system import load_network_system

            load_network_system(node.genesis.verifier)
        self._unsaved: dict[int, tuple[Final, ...]] = {}
        """By block height, the archive (final) rows that stay in the in-memory state until their block is saved."""
        self._awaiting: dict[bytes, set[NodeId]] = {}
        """The submitters of transactions whose response depends on the draw in the next block."""
        self.pace = pace
        self.proof_checks = ProofChecks(node)
        self.records = LedgerRecords(node.ports.store, node.genesis, node.identity.bundle)
        self.snapshots = Snapshots(self.records, node.identity, pace)
        self._history = asyncio.Lock()
        self._pruner = Pruner(self.records, pace, lambda: self.state.height)
        self._checkpoint: Signed | None = None
        self._queries = LedgerQueries(node, lambda: self.state, self._prove, lambda size: self.journal.root(size))
        self._dispute_queries = DisputeQueries(node, self.records, lambda: self.state, self._prove)
        self._evm_signer = EvmSigner(node, lambda: self.state)
        self._close_overdue = node.alarm("overdue", self._overdue)
        self._call_roll = node.alarm("roll", self._call_again)
        self._history_alarm = node.alarm("history", self._on_history_alarm)
        node.telemetry.read["quorate_ledger_height"] = lambda: self.state.height
        self._resume()

    def _resume(self) -> None:
        self.state, self.journal = self.snapshots.resume()
        self._check = HistoryCheck(self.records, self.pace)
        self._resumed_ms = self.state.time_ms
        self._services_before = self.state.services
        self.overdue = Overdue(self.state)
        self.rolls = RollCalls(self.state)
        for key, account in self.state.accounts.items():
            self.node.envelope_codec.directory.hold(key, account.bundle)

    async def open(self) -> None:
        while self.records.marks.failed and await self._check.step(NEVER_MS):
            pass

    def restore(self, turn: Turn) -> None:
        self._history_alarm.set(Millis(self.node.now() + self.pace.look_ms))
        self._start_serving()

    def _start_serving(self) -> None:
        if self.state.height:
            self._checkpoint = self.node.envelope_codec.sign([build_checkpoint(self.state, self.journal)])[0]
        self._schedule()
        self._call_roll.set(Millis(self.node.now() + ROLL_AGAIN_MS) if self.rolls else None)

    def _schedule(self) -> None:
        due = self.overdue.next_ms()
        if due is not None:
            # Ledger time is wall-clock time, but timers use the steady clock. So check again at least every minute.
            wait = min(max(due - self.node.ports.clock.now_ms(), 10), 60_000)
            self._close_overdue.set(Millis(self.node.now() + wait))

    def _overdue(self, key: bytes, turn: Turn) -> None:
        """Close the agreements that nobody else has closed in time."""
        self._close(self.overdue.take(self.state, self.node.ports.clock.now_ms()), turn)
        self._schedule()

    def _call_again(self, key: bytes, turn: Turn) -> None:
        """Resend a roll call, which asks members to show that they are online, to those that have not responded."""
        waiting, asked = self.rolls.unanswered(self.state), self.state.roll
        reachable = (self.node.peers() | {self.node.node_id}).intersection(waiting)
        if reachable and asked is not None:
            for member in sorted(reachable):
                turn.send(member, self._prove(asked.event, asked.place), after_save=True)
        self._call_roll.set(Millis(self.node.now() + ROLL_AGAIN_MS) if self.rolls else None)

    def _prove(self, event: bytes, place: int) -> Proven:
        assert self._checkpoint is not None
        return Logged(event, place, self.journal.path(place)).proven((self._checkpoint,))

    # History --------

    def _on_history_alarm(self, key: bytes, turn: Turn) -> None:
        """Start the history upkeep. On an idle ledger, the end of this turn also takes a period's last snapshot."""
        self.node.spawn(self._maintain_history())

    async def _maintain_history(self) -> None:
        """Check and prune old blocks. Blocks from before this process started are checked regardless of age."""
        now_ms = self.node.ports.clock.now_ms
        with contextlib.suppress(DiskFull):  # the next alarm retries
            async with self._history:
                await self._pruner.prune(self._believed_ms())
                while await self._check.step(max(self._resumed_ms, now_ms() - self.pace.check_after_ms)):
                    await self._pruner.prune(self._believed_ms())
        self._history_alarm.set(Millis(self.node.now() + self.pace.look_ms))

    def _believed_ms(self) -> int:
        """Return the time for pruning. That is irreversible, so use the expiry index's time, which resists jumps."""
        self.node.expiry_index.catch_up()
        return self.node.expiry_index.believed_ms

    def _snapshot_if_due(self, turn: Turn) -> None:
        if self.snapshots.is_due(self.state, self.node.ports.clock.now_ms()):
            self.snapshots.take(self.state_to_pack(), self.journal.edge(), turn)

    def state_to_pack(self) -> State:
        """Return the state for a snapshot: without any archive rows, saved or not."""
        return evict_rows(self.state, (row for final in self._unsaved.values() for row in final))

    async def adopt(self, content: bytes, beside: Sequence[Row]) -> None:
        """Continue from another node's snapshot, which the caller has verified. Save it with the rows `beside`."""
        async with self._history:
            await self.snapshots.adopt(content, beside)
            self._resume()
        self._start_serving()

    # Messages --------

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        return {
            **{row.kind: self._on_transaction for row in TRANSACTIONS.values()},
            **self._queries.message_handlers(),
            AskStanding: self._on_standing_query,
            AskContract: self._on_contract_query,
            AskObligations: self._on_obligations_query,
        }

    def may_download(self, peer: NodeId, digest: Digest) -> bool:
        return may_fetch_result(self.node, peer, digest)

    def _on_transaction(self, message: Message, turn: Turn) -> None:
        self._posted(read_transaction(message.evidence), message.sender, turn)

    def _on_standing_query(self, message: Message, turn: Turn) -> None:
        turn.send(message.sender, self._standing(decode(message.body, AskStanding).providers), after_save=False)

    def _on_obligations_query(self, message: Message, turn: Turn) -> None:
        query = decode(message.body, AskObligations)
        turn.send(message.sender, list_obligations(self.state, message.sender, query), after_save=True)

    def _next_block_ms(self) -> int:
        """Return the earliest time that the next block is expected to have."""
        return self.node.ports.clock.now_ms()

    def _on_contract_query(self, message: Message, turn: Turn) -> None:
        query = decode(message.body, AskContract)
        head = get_contract_head(self.state, self._next_block_ms(), query.contract, query.accounts)
        turn.send(message.sender, head, after_save=True)  # only after the block with this head is saved

    def _posted(self, tx: AuthenticatedTx, submitter: NodeId, turn: Turn) -> None:
        """Accept a transaction for ordering. If the disk is nearly full, refuse those that start new work."""
        row = TRANSACTIONS[tx.signed.noun]
        if self.node.disk.lack and row.is_new_work and tx.signer + tx.id not in self.state.answered:
            turn.send(submitter, answer_to(tx, NOT_NOW, self.node.disk.lack), after_save=False)
            return
        self._order(tx, submitter, turn)

    def _postpone(self, tx: AuthenticatedTx, check: ProofCheck, submitters: Iterable[NodeId]) -> None:
        """Verify the proof in a transaction in the background, and then submit the transaction again."""
        keys = self.state.bundle(tx.signer)
        waiting = sorted(submitters)

        def resume(has_verdict: bool, turn: Turn) -> None:
            # If the signer's keys were replaced or a stamp was evicted meanwhile, the submitter must resend it.
            has_stamps = all(self.node.stamps.find(signed.stamp) for signed in (tx.signed, *quoted(tx.value)))
            for submitter in waiting:
                if not has_verdict:
                    turn.send(submitter, answer_to(tx, Status.MALFORMED, CANNOT_APPLY), after_save=False)
                elif has_stamps and self.state.bundle(tx.signer) == keys:
                    self._posted(tx, submitter, turn)

        self.proof_checks.add(tx, check, resume)

    @abstractmethod
    def _order(self, tx: AuthenticatedTx, submitter: NodeId, turn: Turn) -> None:
        """Queue a transaction for inclusion in a block."""

    @abstractmethod
    def _close(self, due: Sequence[Value], turn: Turn) -> None:
        """Sign and queue the transactions `due`, which close overdue agreements."""

    def _standing(self, providers: Sequence[NodeId]) -> Standing:
        now = self.node.ports.clock.now_ms()
        entries = [
            StandingEntry(
                provider,
                account.operator,
                account.neighbourhood,
                offer,
                get_score(self.state, provider),
                free_stake_micro(self.state, provider, now),
            )
            for provider in sorted(set(providers))
            if (account := self.state.accounts.get(provider)) and not is_absent(account, now)
            for offer in account.offers
            if self.state.offers[offer].expires_ms > now
        ]
        sleepers = tuple(
            StandingEntry(provider, account.operator, account.neighbourhood, NO_OFFER, get_score(self.state, provider))
            for provider in sorted(set(providers))
            if is_asleep(self.state, provider, now) and (account := self.state.accounts[provider])
        )
        return Standing(self.node.network, self.state.height, tuple(entries[:4096]), sleepers)

    # Blocks --------

    def on_turn_end(self, turn: Turn) -> None:
        self._queries.on_turn_end(turn)
        self._snapshot_if_due(turn)

    def record(self, produced: Produced, batch: Sequence[AuthenticatedTx], submitted: Submissions, turn: Turn) -> None:
        """Adopt the state after `batch`, save its block, and send the responses."""
        keep_posted(self.node, self.state, produced, batch, turn)
        self._services_before, self.state = self.state.services, produced.state
        if produced.block is not None:
            assert produced.checkpoint is not None
            self._save_block(produced, produced.block, submitted, turn)
            self._checkpoint = self.node.envelope_codec.sign([produced.checkpoint])[0]
        for reply in produced.drawn:
            submitters = self._awaiting.get(reply.answer.account + reply.answer.transaction)
            self._send_reply(reply, submitters or {NodeId(reply.answer.account)}, turn)
        self._awaiting = {key: nodes for key, nodes in self._awaiting.items() if key in self.state.undrawn_services}
        for reply, tx in zip(produced.replies, batch, strict=True):
            self._answer(reply, tx, submitted.submitters[tx.signer + tx.id], turn)
        self._track_events(produced)

    def refuse_unforeseen(self, tx: AuthenticatedTx, submitted: Submissions, turn: Turn) -> None:
        """Refuse a transaction that caused an unexpected error. No block records it."""
        for submitter in sorted(submitted.submitters[tx.signer + tx.id]):
            turn.send(submitter, answer_to(tx, Status.MALFORMED, CANNOT_APPLY), after_save=False)

    def _save_block(self, produced: Produced, block: Block, submitted: Submissions, turn: Turn) -> None:
        """Save the block and its final rows, which never change again and are evicted from memory after the save."""
        keys = dict.fromkeys(posted.transaction.stamp for posted in block.transactions)
        stored = encode_block(block, (submitted.stamps[key] for key in keys))
        turn.save(BLOCK, height_key(block.height), stored)
        self.snapshots.work += replay_work(block, stored)
        for kind, key, row in encode_rows(produced.final, block.height, self.journal.full_tiles()):
            turn.save(kind, key, row)
        for reply in (*produced.drawn, *produced.replies):
            for logged in reply.events if reply.fresh else ():
                self._dispute_queries.keep(logged, block.height, turn)
        turn.put(self._unsaved, block.height, produced.final)
        turn.after.append(lambda: self._put_away(block))

    def _put_away(self, block: Block) -> None:
        self.state = evict_rows(self.state, self._unsaved.pop(block.height))
        self.journal.evict_tiles(block.size)

    def _track_events(self, produced: Produced) -> None:
        known = len(self.rolls)
        replies = (*produced.drawn, *produced.replies)
        for logged in (logged for reply in replies if reply.fresh for logged in reply.events):
            kind = event_type(logged.event)
            if kind is not None:
                event = decode(logged.event, kind)
                self.overdue.note(self.state, event)
                self.rolls.note(self.state, event)
                self._trace(event)
        self._schedule()
        if self.rolls and not known:
            self._call_roll.set(Millis(self.node.now() + ROLL_AGAIN_MS))

    def _trace(self, event: Value) -> None:
        """Record a tracing span for the time during which the ledger held a settled job's money in escrow."""
        if not isinstance(event, Settlement) or not self.node.telemetry.traces(event.job):
            return
        if escrow := self.state.escrows.get(event.agreement):
            key, facts = self.node.node_id + b"escrow", {"quorate.cause": event.cause}
            self.node.telemetry.add([Span(event.job, key, ROOT, "escrow", escrow.opened.time_ms, event.time_ms, facts)])

    def _answer(self, reply: Reply, tx: AuthenticatedTx, submitters: set[NodeId], turn: Turn) -> None:
        if TRANSACTIONS[tx.signed.noun].awaits_draw and reply.answer.status == "ok" and not reply.events:
            if isinstance(tx.value, OpenService):
                self._awaiting.setdefault(tx.signer + tx.id, set()).update(submitters)
            return
        if reply.answer.status != "ok":
            text = f"{tx.signed.noun} refused: {reply.answer.status} {reply.answer.detail}"
            self.node.fault_log.write(logging.INFO, tx.signer.hex()[:8], text, kind=reply.answer.status)
        self._send_reply(reply, submitters, turn)

    def _send_reply(self, reply: Reply, submitters: set[NodeId], turn: Turn) -> None:
        for submitter in sorted(submitters):
            turn.send(submitter, reply.answer, after_save=True)
        for logged in reply.events:
            assert self._checkpoint is not None
            proven = logged.proven((self._checkpoint,))
            recipients = submitters | (self._find_recipients(logged.event) if reply.fresh else set())
            for party in sorted(recipients):
                turn.send(party, proven, after_save=True)

    def _find_recipients(self, event: bytes) -> set[NodeId]:
        """Return the nodes to notify of an event. For an agreement that is the requester's node, plus all members when
        its time windows open, and the participants when it is settled. Submitters get the event in any case."""
        kind = event_type(event)
        if kind is None:
            return set()
        value: Value = decode(event, kind)
        if isinstance(value, Refuted):
            return {self.state.cases[value.job].node}
        if isinstance(value, Registered):
            self.node.envelope_codec.directory.hold(NodeId(value.account), self.state.accounts[value.account].bundle)
        if isinstance(value, ChannelOpened | ChannelDrawn):
            return {value.node, value.payee}
        if isinstance(value, ServiceChanged):
            before = self._services_before.get(value.record.service)
            return {*value.record.members, *(before.record.members if before else ())}
        if not isinstance(value, (EscrowOpened, Settlement, WindowsOpened)):
            return set()
        escrow = self.state.escrows.get(value.agreement)
        if escrow is None:
            return set()
        node, requester = escrow.agreement.node, escrow.agreement.requester
        if isinstance(value, EscrowOpened):
            return {node}
        if isinstance(value, WindowsOpened):
            return {node, *escrow.terms.members}
        took_part = {*(paid.account for paid in value.payments), *(moved.account for moved in value.reputation)}
        return {node, *(took_part - {requester})}


def answer_to(tx: AuthenticatedTx, status: str, detail: str) -> Answer:
    return Answer(network=tx.network, transaction=tx.id, status=status, detail=detail, account=tx.signer)


def replay_work(block: Block, row: bytes) -> int:
    """Return the cost of replaying a stored block, in units of one small transaction."""
    return 1 + len(block.transactions) + len(row) // WORK_BYTES


class Snapshots:
    """Loads the ledger from its newest snapshot, and takes the next snapshot when it is due.

    A thread packs and signs a snapshot while the loop continues, which is safe because a state is immutable. A snapshot
    is saved after its block, and nothing waits for it: if it is lost, the next start replays more blocks. `work` is the
    cost of replaying the blocks after the newest snapshot. At `work_max` the next one is due.
    """

    def __init__(self, records: LedgerRecords, identity: Identity, pace: HistorySettings) -> None:
        self.work = 0
        self.work_max = pace.snapshot_work
        self._records = records
        self._identity = identity
        self._pace = pace
        self._writing = asyncio.Lock()

    def resume(self) -> tuple[State, Journal]:
        """Load the newest snapshot and replay the later blocks. Raise WorldError if the store is inconsistent."""
        records = self._records
        reached = max([records.marks.checked, *records.heights()])
        state, journal = records.ledger_at(reached)
        for _, row in records.store.scan(BLOCK, after=height_key(state.height)):
            state, block, _ = replay_stored(state, journal, row, records.archive)
            self.work += replay_work(block, row)
        if state.height < reached:
            raise history_error(f"the blocks end at {state.height}, but there was a snapshot after block {reached}")
        return state, journal

    async def adopt(self, content: bytes, beside: Sequence[Row]) -> None:
        """Store another node's snapshot as the start of this history, which has no block at that height."""
        state = self._records.state_in(content)
        rows = snapshot_rows(state.height, sign_head(state, content, blob_digest(b""), self._identity), content)
        await self._records.mark([*rows, *beside], base=state.height, checked=state.height)

    def is_due(self, state: State, now_ms: int) -> bool:
        period_is_over = now_ms // self._pace.period_ms > state.time_ms // self._pace.period_ms
        return self.work >= self.work_max or (self.work > 0 and period_is_over)

    def take(self, state: State, edge: Sequence[bytes], turn: Turn) -> None:
        self.work = 0
        turn.after.append(lambda: self._write(state, edge))

    async def _write(self, state: State, edge: Sequence[bytes]) -> None:
        block = blob_digest(self._records.block(state.height))
        async with self._writing:
            content = await asyncio.to_thread(pack_snapshot, state, edge)
            head = await asyncio.to_thread(sign_head, state, content, block, self._identity)
            # A large state is written less often, so that its cost for each transaction stays small.
            self.work_max = self._pace.snapshot_work + len(content) // WORK_BYTES
            await self._records.add(state.height, head, content)


# Large results that members post to the ledger are stored here, for download by the requester's node.


def keep_posted(node: Node, before: State, produced: Produced, batch: Sequence[AuthenticatedTx], turn: Turn) -> None:
    """Store completed result uploads. The last part clears the earlier ones from the state, so read them in
    `before`."""
    gathered: dict[NodeId, tuple[bytes, ...]] = {}
    for reply, tx in zip(produced.replies, batch, strict=True):
        part = tx.value
        if not isinstance(part, PostResultPart) or not reply.fresh or reply.answer.status != Status.OK:
            continue
        earlier = gathered.get(tx.signer, get_uploaded_parts(before, tx.signer, part.agreement)) if part.offset else ()
        gathered[tx.signer] = (*earlier, part.data)
        for blob in (
            () if part.left_bytes else filter(None, split_result_and_log(gathered[tx.signer], part.result_bytes))
        ):
            key = produced.state.escrows[part.agreement].agreement.node + blob_digest(blob)
            turn.blobs.append(blob)
            turn.save(LENT, key, part.agreement)
            node.expiry_index.use([(LENT, key)], node.expiry_index.usual_days)


def may_fetch_result(node: Node, peer: NodeId, digest: Digest) -> bool:
    return node.ports.store.load(LENT, peer + digest) is not None
