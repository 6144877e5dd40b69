"""The sequencer orders the embedded ledger, with its own clock and randomness. It makes a block from the transactions
of each turn, saves it, and only then responds, so a failed save loses nothing that was acknowledged. After a jump of
its clock it stops making blocks (`ledger/clock_guard.py`).

Once the governors approve and its machine is ready, its last block hands the ledger over to validators. The process
then restarts as the first validator (docs/adr/ledger.md).
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial

from quorate.crypto.checkpoints import HANDOVER_DOMAIN
from quorate.crypto.digests import value_digest
from quorate.errors import BadSignature, PolicyRefused, QuorateError
from quorate.jobs.ledger_refusals import build_refusal_error
from quorate.ledger.apply import apply
from quorate.ledger.blocks import Overdue, build_next_context, produce_block, split_into_batches
from quorate.ledger.membership.sequencer_handover import build_first_validators, find_approved_handover
from quorate.ledger.rule import AuthenticatedTx
from quorate.ledger.state import State
from quorate.ledger.status_codes import Status
from quorate.ledger.transactions import read_transaction
from quorate.model.serialization.codec import Value
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import NOT_NOW
from quorate.model.units import Millis, NodeId
from quorate.model.validators import RetireSequencer, SeatKeys
from quorate.node.ledger_copies.copier import Copier
from quorate.node.ledger_copies.journal import JournaledStore
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.role import RoleCondition
from quorate.node.roles.ledger.clock_guard import ClockGuard, silent_kernel
from quorate.node.roles.ledger.history_settings import USUAL_PACE, HistorySettings
from quorate.node.roles.ledger.proof_checks import Postponer
from quorate.node.roles.ledger.replica import LedgerReplica, Submissions, answer_to
from quorate.ports import KernelTime

log = logging.getLogger("quorate.node")

HANDOVER_AGAIN_MS = 5_000


def _refuse_unprepared() -> SeatKeys:
    raise PolicyRefused("this sequencer cannot become a validator", field="ledger")


class Sequencer(LedgerReplica):
    """The role that orders the ledger alone. `load_seat_keys` returns its validator keys, or raises QuorateError if
    this machine cannot start a validator now. `on_handed_over` is called when the handover is saved and announced."""

    name = "sequencer"

    def __init__(
        self, node: Node, pace: HistorySettings = USUAL_PACE, kernel: Callable[[], KernelTime] = silent_kernel
    ) -> None:
        super().__init__(node, pace)
        self.clock_guard = ClockGuard(node, lambda: self.state.time_ms, kernel)
        self._next = Submissions([], {}, defaultdict(set))
        self.load_seat_keys: Callable[[], SeatKeys] = _refuse_unprepared
        self.on_handed_over: Callable[[], None] = lambda: None
        self._obstacle = ""
        self._next_handover = node.alarm("handover", lambda key, turn: None)  # only triggers a turn, whose end retries
        store = node.ports.store
        self.copier = Copier(node, store, lambda: self.state.height) if isinstance(store, JournaledStore) else None

    def restore(self, turn: Turn) -> None:
        super().restore(turn)
        if self.copier:
            self.node.spawn(self.copier.run())

    @property
    def _is_held(self) -> bool:
        return self.copier is not None and self.copier.is_held

    def _order(self, tx: AuthenticatedTx, submitter: NodeId, turn: Turn) -> None:
        if not self._is_held:  # paused until members confirm its copies, or replaced; the submitter retries
            self._enqueue(tx, submitter)

    def _close(self, due: Sequence[Value], turn: Turn) -> None:
        for signed in self.node.envelope_codec.sign(due):
            self._enqueue(read_transaction(signed))

    def _enqueue(self, tx: AuthenticatedTx, *submitters: NodeId) -> None:
        """Queue a transaction for the next block. Copy its stamp now, as later messages may evict it from the cache."""
        self._next.stamps[tx.signed.stamp] = self.node.stamps.get(tx.signed.stamp)
        self._next.add(tx, *submitters)

    def _verify(self, signed: Signed) -> None:
        """Check the signature of evidence inside a transaction. Its signer must be registered."""
        if self.state.bundle(signed.signer) is None or self._has_new_keys(signed.signer):
            raise BadSignature("the transaction's signer is not registered on the ledger", field="signer")
        self.node.envelope_codec.verify(signed)

    def _has_new_keys(self, signer: NodeId) -> bool:
        """Return whether a block of this turn has replaced the keys with which the signer's messages were verified."""
        account = self.state.accounts.get(signer)
        return bool(account and account.key_record.replaced > len(self.node.members.replacements(signer)))

    def condition(self) -> RoleCondition:
        if self.node.validator_history.has_validators:
            return RoleCondition(waits_for="its restart as a validator")
        return RoleCondition(waits_for=self.clock_guard.trouble and f"the ledger: {self.clock_guard.trouble}")

    def on_turn_end(self, turn: Turn) -> None:
        if self._is_held:
            return
        if not self.node.validator_history.has_validators:  # otherwise the submitters retry with the validators
            self._order_waiting(turn)
        self._next = Submissions([], {}, defaultdict(set))
        super().on_turn_end(turn)

    def _order_waiting(self, turn: Turn) -> None:
        was_held = self.clock_guard.leap_ms
        if (now_ms := self.clock_guard.poll(turn)) is None:
            self._refuse_for_now(turn)
        else:
            self._make_blocks(now_ms, turn)
            if self.state.proposals and not self._next_handover.is_set and find_approved_handover(self.state):
                self._hand_over(now_ms, turn)
        if was_held and now_ms is not None:  # the clock is trusted again, so recompute what is overdue
            self.overdue = Overdue(self.state)
            self._schedule()

    def _hand_over(self, now_ms: int, turn: Turn) -> None:
        """Make the last block, or log why that is impossible. The block and the node's copy of the handover are saved
        together, so after a crash this process is either the sequencer or a validator."""
        self._next_handover.set(Millis(self.node.now() + HANDOVER_AGAIN_MS))
        now_ms = max(now_ms, self.records.marks.floor_ms, self.state.time_ms)
        try:
            tx = self._sign_handover(now_ms)
        except QuorateError as obstacle:
            if self._obstacle != str(obstacle):
                log.warning("the governors have approved a handover, but the sequencer continues: %s", obstacle)
            self._obstacle = str(obstacle)
            return
        self._enqueue(tx)
        self.node.attempt(self.node.node_id, partial(self._make_block, [tx], now_ms), turn)
        for handover in self.state.council.handovers:
            self.node.quorum_reads.hand_over(handover, turn)
            for peer in sorted(self.node.peers()):
                turn.send(peer, handover, after_save=True)
            turn.after.append(self.on_handed_over)
            log.info("block %d hands the ledger over to validators", self.state.height)

    def _sign_handover(self, now_ms: int) -> AuthenticatedTx:
        """Sign the handover transaction. Raise QuorateError if it would fail, so that no block records the attempt."""
        node = self.node
        keys = self.load_seat_keys()
        validators = build_first_validators(self.state, keys, now_ms)
        signature = node.identity.sign(HANDOVER_DOMAIN, node.network, value_digest(validators))
        tx = read_transaction(node.envelope_codec.sign([RetireSequencer(node.network, keys, signature)])[0])
        tried = apply(self.state, tx, build_next_context(self.state, now_ms, bytes(32)), self._verify)
        if tried.status != Status.OK:
            raise build_refusal_error(tried.status, tried.detail, "ledger")
        return tx

    def _refuse_for_now(self, turn: Turn) -> None:
        for tx in self._next.transactions:
            for submitter in sorted(self._next.submitters[tx.signer + tx.id]):
                turn.send(submitter, answer_to(tx, NOT_NOW, self.clock_guard.trouble), after_save=False)

    def _make_blocks(self, now_ms: int, turn: Turn) -> None:
        self._snapshot_if_due(turn)  # a period ends before the first block of the next one
        # an empty block, to seed draws
        only_draws: list[list[AuthenticatedTx]] = [[]] if self.state.awaits_block else []
        for batch in [*split_into_batches(self._next.transactions)] or only_draws:
            if not self.node.attempt(self.node.node_id, partial(self._make_block, batch, now_ms), turn):
                self._apply_separately(batch, now_ms, turn)

    def _apply_separately(self, batch: list[AuthenticatedTx], now_ms: int, turn: Turn) -> None:
        """Apply each transaction of a batch that raised an unexpected error separately, and refuse those that raise."""
        for tx in batch:
            if not self.node.attempt(tx.signer, partial(self._make_block, [tx], now_ms), turn):
                self.refuse_unforeseen(tx, self._next, turn)

    def _make_block(self, batch: list[AuthenticatedTx], now_ms: int, turn: Turn) -> None:
        turn.undoing.append(
            partial(self._roll_back, self.state, self._checkpoint, len(self.journal), self.snapshots.work)
        )
        batch = [tx for tx in batch if not self._has_new_keys(tx.signer)]  # their submitters retry them
        now_ms = max(now_ms, self.records.marks.floor_ms)
        postponer = Postponer(self.proof_checks.verdicts.known)
        context = build_next_context(self.state, now_ms, self.node.ports.entropy.draw(32))._replace(judge=postponer)
        produced = produce_block(self.state, self.journal, batch, context, self._verify)
        # A transaction whose proof is not verified yet has changed nothing, and is decided in a later block.
        decided = []
        replies = []
        for tx, reply in zip(batch, produced.replies, strict=True):
            if tx.id in postponer.missing and reply.answer.status == Status.TOO_EARLY:
                self._postpone(tx, postponer.missing[tx.id], self._next.submitters[tx.signer + tx.id])
            else:
                decided.append(tx)
                replies.append(reply)
        self.record(produced._replace(replies=tuple(replies)), decided, self._next, turn)
        if self.state.awaits_block:
            self.node.put(_trigger_turn)

    def _roll_back(self, state: State, checkpoint: Signed | None, events: int, work: int) -> None:
        """Undo a failed block. No message about it has been sent yet."""
        self.state, self._checkpoint, self.snapshots.work = state, checkpoint, work
        self.journal.truncate(events)


def _trigger_turn(turn: Turn) -> None:
    """Do nothing. Queuing this function triggers a turn, whose end makes the next block."""
