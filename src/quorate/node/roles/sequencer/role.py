"""The sequencer orders the embedded ledger. It makes a block from the transactions of each turn, saves it, and only
then answers.

`quorate.ledger` has the rules of the ledger. This file adds its disk, clock, randomness and key. If a block cannot be
saved, the process ends. Nobody has been told about the state of this block, so nothing is lost.

The sequencer starts from a snapshot (`snapshots`). Beside its loop it checks older blocks (`checking`) and removes them
after some days (`pruning`).
"""

from __future__ import annotations

import contextlib
import logging
from collections import defaultdict
from collections.abc import Mapping
from functools import partial

from quorate.errors import BadSignature, DiskFull
from quorate.ledger.archive import Final, put_away, rows
from quorate.ledger.blocks import (
    Block,
    Logged,
    Overdue,
    Produced,
    Reply,
    batches,
    checkpoint_of,
    encode_block,
    next_context,
    produce,
)
from quorate.ledger.call import KINDS, AuthenticatedTx, read_transaction
from quorate.ledger.contracts import head_of
from quorate.ledger.obligations import obligations_of
from quorate.ledger.panels import is_absent
from quorate.ledger.roll import RollCalls
from quorate.ledger.state import NEVER_MS, State
from quorate.ledger.status import Status
from quorate.mail.nouns import EVENTS
from quorate.mail.postbox import Letter
from quorate.model.agreement import EscrowOpened
from quorate.model.codec import Value, decode
from quorate.model.evidence import Proven, Signed
from quorate.model.leaving import AskObligations
from quorate.model.ledger_events import Registered, WindowsOpened
from quorate.model.settlement import Settlement
from quorate.model.signature import Stamp
from quorate.model.transaction import (
    NOT_NOW,
    Answer,
    AskContract,
    AskStanding,
    Deploy,
    DepositStake,
    DrawPanel,
    OpenEscrow,
    PostOffer,
    Register,
    Standing,
    StandingEntry,
    TakeStake,
    TransferCredits,
)
from quorate.model.units import Millis, NodeId
from quorate.node.herald import Herald
from quorate.node.role import LetterReader, Role
from quorate.node.roles.sequencer.checking import HistoryCheck
from quorate.node.roles.sequencer.pace import USUAL_PACE, HistoryPace
from quorate.node.roles.sequencer.pruning import Pruner
from quorate.node.roles.sequencer.records import BLOCK, LedgerRecords, height_key
from quorate.node.roles.sequencer.snapshots import Snapshots, replay_work
from quorate.node.shell import Shell
from quorate.node.turn import Turn

ROLL_AGAIN_MS = 1_000
NEW_WORK = (Register, TransferCredits, DepositStake, TakeStake, Deploy, PostOffer, OpenEscrow)


class Sequencer(Role):
    """One key, one log, one order."""

    name = "sequencer"

    def __init__(self, node: Shell, pace: HistoryPace = USUAL_PACE) -> None:
        self.node = node
        self._batch: list[AuthenticatedTx] = []
        self._stamps: dict[bytes, Stamp] = {}
        """The stamps of this turn's transactions, by digest."""
        self._couriers: defaultdict[bytes, set[NodeId]] = defaultdict(set)
        """The nodes that brought the transactions of this turn, by signer and id. They get the answers."""
        self._unsaved: dict[int, tuple[Final, ...]] = {}
        """The rows for the archive that are still in the state, by the height of their block."""
        self._pace = pace
        self.records = LedgerRecords(node.ports.store, node.genesis)
        self.snapshots = Snapshots(self.records, node.identity, pace)
        self.state, self.journal = self.snapshots.resume()
        self._check = HistoryCheck(self.records, pace)
        self._pruner = Pruner(self.records, pace, lambda: self.state.height)
        self._resumed_ms = self.state.time_ms
        self.overdue = Overdue(self.state)
        self.rolls = RollCalls(self.state)
        self._checkpoint: Signed | None = None
        self._herald = Herald(node, lambda: self.state, self._prove)
        self._close_overdue = node.alarm("overdue", self._overdue)
        self._call_roll = node.alarm("roll", self._call_again)
        self._next_look = node.alarm("history", self._look_back)
        for key, account in self.state.accounts.items():
            self.node.postbox.directory.hold(key, account.bundle)

    async def open(self) -> None:
        while self.records.marks.failed and await self._check.step(NEVER_MS):
            pass

    def restore(self, turn: Turn) -> None:
        if self.state.height:
            self._checkpoint = self.node.postbox.sign([checkpoint_of(self.state, self.journal)])[0]
        self._next_look.set(Millis(self.node.now() + self._pace.look_ms))
        self._schedule()
        self._call_roll.set(Millis(self.node.now() + ROLL_AGAIN_MS) if self.rolls else None)

    def _schedule(self) -> None:
        due = self.overdue.next_ms()
        if due is not None:
            # Ledger time is civil time, but timers use the steady clock. So check again at least every minute.
            wait = min(max(due - self.node.ports.clock.now_ms(), 10), 60_000)
            self._close_overdue.set(Millis(self.node.now() + wait))

    def _overdue(self, key: bytes, turn: Turn) -> None:
        """Closes agreements that nobody else has closed in time."""
        due = self.overdue.take(self.state, self.node.ports.clock.now_ms())
        for signed in self.node.postbox.sign(due):
            self._take(read_transaction(signed))
        self._schedule()

    def _call_again(self, key: bytes, turn: Turn) -> None:
        """Tells the members again that have not answered a roll call, if they can be reached."""
        waiting, asked = self.rolls.unanswered(self.state), self.state.roll
        there = (self.node.peers() | {self.node.node_id}).intersection(waiting)
        if there and asked is not None:
            for member in sorted(there):
                turn.send(member, self._prove(asked.event, asked.place), after_save=True)
        self._call_roll.set(Millis(self.node.now() + ROLL_AGAIN_MS) if self.rolls else None)

    def _prove(self, event: bytes, place: int) -> Proven:
        assert self._checkpoint is not None
        return Logged(event, place, self.journal.path(place)).proven((self._checkpoint,))

    # History --------

    def _look_back(self, key: bytes, turn: Turn) -> None:
        """On a quiet ledger, the end of this turn also takes the last snapshot of a period."""
        self.node.spawn(self._tend_history())

    async def _tend_history(self) -> None:
        """Checks and removes old blocks. Those from before this start are checked however young they are."""
        now_ms = self.node.ports.clock.now_ms
        with contextlib.suppress(DiskFull):  # the next look tries again
            await self._pruner.prune(self._believed_ms())
            while await self._check.step(max(self._resumed_ms, now_ms() - self._pace.check_after_ms)):
                await self._pruner.prune(self._believed_ms())
        self._next_look.set(Millis(self.node.now() + self._pace.look_ms))

    def _believed_ms(self) -> int:
        """Removal cannot be undone, so it follows the calendar, which distrusts a wall clock that leaps ahead."""
        self.node.calendar.catch_up()
        return self.node.calendar.believed_ms

    def _snapshot_if_due(self, turn: Turn) -> None:
        if self.snapshots.is_due(self.state, self.node.ports.clock.now_ms()):
            state = put_away(self.state, (row for final in self._unsaved.values() for row in final))
            self.snapshots.take(state, self.journal.edge(), turn)

    # Letters --------

    def letters(self) -> Mapping[type[Value], LetterReader]:
        posted: dict[type[Value], LetterReader] = dict.fromkeys(KINDS.values(), self._brought)
        posted |= self._herald.letters()
        return {
            **posted,
            AskStanding: self._asked_standing,
            AskContract: self._asked_contract,
            AskObligations: self._asked_obligations,
        }

    def _brought(self, letter: Letter, turn: Turn) -> None:
        self._posted(read_transaction(letter.evidence), letter.sender, turn)

    def _asked_standing(self, letter: Letter, turn: Turn) -> None:
        decode(letter.body, AskStanding)
        turn.send(letter.sender, self._standing(), after_save=False)

    def _asked_obligations(self, letter: Letter, turn: Turn) -> None:
        ask = decode(letter.body, AskObligations)
        turn.send(letter.sender, obligations_of(self.state, letter.sender, ask), after_save=True)

    def _asked_contract(self, letter: Letter, turn: Turn) -> None:
        ask = decode(letter.body, AskContract)
        head = head_of(self.state, self.node.ports.clock.now_ms(), ask.contract, ask.accounts)
        turn.send(letter.sender, head, after_save=True)  # only after the block with this head is saved

    def _posted(self, tx: AuthenticatedTx, courier: NodeId, turn: Turn) -> None:
        """Adds a transaction to the next block, once, even if several nodes bring it. If the disk is nearly full, it
        accepts only transactions that end running agreements."""
        if self.node.disk.lack and isinstance(tx.value, NEW_WORK) and tx.signer + tx.id not in self.state.answered:
            later = Answer(
                network=self.node.network,
                transaction=tx.id,
                status=NOT_NOW,
                detail=self.node.disk.lack,
                account=tx.signer,
            )
            turn.send(courier, later, after_save=False)
            return
        if tx.signer + tx.id not in self._couriers:
            self._take(tx)
        self._couriers[tx.signer + tx.id].add(courier)

    def _take(self, tx: AuthenticatedTx) -> None:
        """Takes a transaction with its stamp. The stamp is looked up now, because later letters may replace it in the
        book."""
        self._stamps[tx.signed.stamp] = self.node.stamps.get(tx.signed.stamp)
        self._batch.append(tx)

    def _standing(self) -> Standing:
        now = self.node.ports.clock.now_ms()
        entries = [
            StandingEntry(provider=provider, operator=account.operator, offer=offer, reputation=account.score)
            for provider, account in sorted(self.state.accounts.items())
            if not is_absent(account, now)
            for offer in account.offers
            if self.state.offers[offer].expires_ms > now
        ]
        return Standing(network=self.node.network, height=self.state.height, entries=tuple(entries[:4096]))

    def _verify(self, signed: Signed) -> None:
        """Checks the signature of quoted evidence. Its signer must be registered."""
        if self.state.bundle(signed.signer) is None:
            raise BadSignature("not a registered signer", field="signer")
        self.node.postbox.verify(signed)

    # Blocks --------

    def end_of_turn(self, turn: Turn) -> None:
        self._snapshot_if_due(turn)  # a period ends before the first block of the next one
        pending, self._batch = self._batch, []
        only_draws: list[list[AuthenticatedTx]] = [[]] if self.state.awaits_block else []
        for batch in [*batches(pending)] or only_draws:
            if not self.node.attempt(self.node.node_id, partial(self._make_block, batch), turn):
                self._one_by_one(batch, turn)
        self._herald.end_of_turn(turn)
        self._couriers.clear()
        self._stamps.clear()
        self._snapshot_if_due(turn)

    def _one_by_one(self, batch: list[AuthenticatedTx], turn: Turn) -> None:
        """Applies the transactions one by one, because one of them caused an unforeseen error. That one is refused."""
        for tx in batch:
            if not self.node.attempt(tx.signer, partial(self._make_block, [tx]), turn):
                for courier in sorted(self._couriers[tx.signer + tx.id]):
                    turn.send(courier, _unforeseen(tx), after_save=False)

    def _make_block(self, batch: list[AuthenticatedTx], turn: Turn) -> None:
        turn.undoing.append(
            partial(self._go_back, self.state, self._checkpoint, len(self.journal), self.snapshots.work)
        )
        now_ms = max(self.node.ports.clock.now_ms(), self.records.marks.floor_ms)
        context = next_context(self.state, now_ms, self.node.ports.entropy.draw(32))
        produced = produce(self.state, self.journal, batch, context, self._verify)
        self.state = produced.state
        if produced.block is not None:
            assert produced.checkpoint is not None
            self._save_block(produced, produced.block, turn)
            self._checkpoint = self.node.postbox.sign([produced.checkpoint])[0]
        for reply in produced.drawn:
            self._tell(reply, {NodeId(reply.answer.account)}, turn)
        for reply, tx in zip(produced.replies, batch, strict=True):
            self._answer(reply, tx, turn)
        self._note(produced)
        if self.state.awaits_block:
            self.node.put(_at_once)

    def _go_back(self, state: State, checkpoint: Signed | None, events: int, work: int) -> None:
        """Undoes a failed block. Nobody has been told about it."""
        self.state, self._checkpoint, self.snapshots.work = state, checkpoint, work
        self.journal.truncate(events)

    def _save_block(self, produced: Produced, block: Block, turn: Turn) -> None:
        """Saves the block and the rows that will never change again. These rows are removed from memory after the
        save."""
        stamps = [self._stamps[key] for key in dict.fromkeys(posted.transaction.stamp for posted in block.transactions)]
        stored = encode_block(block, stamps)
        turn.save(BLOCK, height_key(block.height), stored)
        self.snapshots.work += replay_work(block, stored)
        for kind, key, row in rows(produced.final, block.height, self.journal.full_tiles()):
            turn.save(kind, key, row)
        turn.put(self._unsaved, block.height, produced.final)
        turn.after.append(lambda: self._put_away(block))

    def _put_away(self, block: Block) -> None:
        self.state = put_away(self.state, self._unsaved.pop(block.height))
        self.journal.put_away(block.size)

    def _note(self, produced: Produced) -> None:
        known = len(self.rolls)
        replies = (*produced.drawn, *produced.replies)
        for logged in (logged for reply in replies if reply.fresh for logged in reply.events):
            kind = EVENTS.of(logged.event)
            if kind is not None:
                event = decode(logged.event, kind)
                self.overdue.note(self.state, event)
                self.rolls.note(self.state, event)
        self._schedule()
        if self.rolls and not known:
            self._call_roll.set(Millis(self.node.now() + ROLL_AGAIN_MS))

    def _answer(self, reply: Reply, tx: AuthenticatedTx, turn: Turn) -> None:
        if isinstance(tx.value, OpenEscrow | DrawPanel) and reply.answer.status == "ok" and not reply.events:
            return  # the next block draws the members, and brings answer and event together
        if reply.answer.status != "ok":
            text = f"{tx.signed.noun} refused: {reply.answer.status} {reply.answer.detail}"
            self.node.complaints.tell(logging.INFO, tx.signer.hex()[:8], text, kind=reply.answer.status)
        self._tell(reply, self._couriers[tx.signer + tx.id], turn)

    def _tell(self, reply: Reply, couriers: set[NodeId], turn: Turn) -> None:
        for courier in sorted(couriers):
            turn.send(courier, reply.answer, after_save=True)
        for logged in reply.events:
            assert self._checkpoint is not None
            proven = logged.proven((self._checkpoint,))
            told = couriers | (self._concerned(logged.event) if reply.fresh else set())
            for party in sorted(told):
                turn.send(party, proven, after_save=True)

    def _concerned(self, event: bytes) -> set[NodeId]:
        """The nodes that are told about an event: always the requester's node. Members that took part are told about
        the end of the agreement, and members that may have taken part about windows. Others can post a transaction and
        get the event in the answer."""
        kind = EVENTS.of(event)
        if kind is None:
            return set()
        value: Value = decode(event, kind)
        if isinstance(value, Registered):
            self.node.postbox.directory.hold(NodeId(value.account), self.state.accounts[value.account].bundle)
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


def _at_once(turn: Turn) -> None:
    """Does nothing: the turn in which this is done makes the next block at its end."""


def _unforeseen(tx: AuthenticatedTx) -> Answer:
    """The answer for a transaction that caused an unforeseen error. No block records it."""
    return Answer(
        network=tx.value.network,
        transaction=tx.id,
        status=Status.MALFORMED,
        detail="the ledger cannot apply it",
        account=tx.signer,
    )
