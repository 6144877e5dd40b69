"""The validator role: passes transactions to the consensus engine, and responds once they are ordered. It also applies
for a *seat* (the right to vote), endorses the next validator set, and reports whether the ledger has stalled."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial

from cachetools import FIFOCache

from quorate.crypto.checkpoints import HANDOVER_DOMAIN
from quorate.crypto.digests import value_digest
from quorate.crypto.secp256k1 import EvmKey
from quorate.crypto.threshold_coin import public_key
from quorate.errors import InvalidField, MalformedBytes
from quorate.jobs.ledger_refusals import format_refusal
from quorate.ledger.apply import apply
from quorate.ledger.blocks import Overdue, Produced, build_next_context
from quorate.ledger.consensus_entries import encode_entry
from quorate.ledger.membership.validator_changes import awaits_endorsement
from quorate.ledger.rule import AuthenticatedTx, ProofCheck
from quorate.ledger.status_codes import Status
from quorate.ledger.transactions import TRANSACTIONS, read_transaction
from quorate.model.effects import Post
from quorate.model.networks.upgrade import Upgrade
from quorate.model.serialization.codec import Value
from quorate.model.signing.signed_statements import quoted
from quorate.model.transaction import NOT_NOW, Answer
from quorate.model.units import MIB, Millis, NodeId
from quorate.model.validators import ENTRY_TRANSACTIONS_MAX, Endorse, SeatKeys, TakeSeat, ValidatorPulse
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.role import RoleCondition
from quorate.node.roles.ledger.clock_guard import ClockGuard, silent_kernel
from quorate.node.roles.ledger.history_settings import USUAL_PACE, HistorySettings
from quorate.node.roles.ledger.proof_checks import Postponer
from quorate.node.roles.ledger.replica import ROLL_AGAIN_MS, LedgerReplica, Submissions, answer_to
from quorate.node.roles.validator.application import LedgerApplication
from quorate.ports import Consensus, KernelTime

log = logging.getLogger("quorate.node")

PULSE_MS = 2_000  # the interval between heartbeats (`ValidatorPulse`)
ALONE_MS = 5_000
"""A validator reports a stall after this long with neither a block nor a connected quorum of validators."""
NO_BLOCK_MS = 45_000
"""It also reports a stall after this long without a block, however many validators are connected."""
CAUGHT_UP_S = 0.25
ASK_AGAIN_MS = 30_000
CLOSE_AGAIN_MS = 15_000
UNDER_WAY_BLOCKS, UNDER_WAY_MAX = 4, 65_536
"""A transaction that appears in none of the next `UNDER_WAY_BLOCKS` blocks counts as lost."""
WASTE_BYTES_MAX = 128 * MIB
FORGIVEN_BYTES_PER_S = 4_096
COPIES_FORGIVEN = 4
"""An accepted transaction is refunded this many times, which covers its retries and rewards valid work."""
CHARGES_MAX = 65_536  # how many transactions' charges `WasteBudget` remembers for a refund
BLOCK_LAG_MS = 15_000


class WasteBudget:
    """Limits the block space that a submitter wastes on refused or repeated transactions (docs/adr/ledger.md).

    A validator charges for the bytes that it forwards itself, and refunds them when the ledger accepts them. It never
    charges for the contents of a block, because another validator could name any submitter there.
    """

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._debts: dict[NodeId, tuple[int, int]] = {}
        self._charges = FIFOCache[bytes, int](CHARGES_MAX)

    def is_spent(self, submitter: NodeId) -> bool:
        return self._debt(submitter) >= WASTE_BYTES_MAX

    def charge(self, submitter: NodeId, batch: Sequence[AuthenticatedTx], entry_bytes: int) -> None:
        """Charge the submitter for an entry, whose bytes are divided among its transactions by their sizes."""
        self._add(submitter, entry_bytes)
        bodies = sum(len(tx.signed.body) for tx in batch)
        for tx in batch:
            self._charges[submitter + tx.signer + tx.id] = entry_bytes * len(tx.signed.body) // bodies

    def accepted(self, submitter: NodeId, tx: AuthenticatedTx) -> None:
        if charged := self._charges.pop(submitter + tx.signer + tx.id, 0):
            self._add(submitter, -COPIES_FORGIVEN * charged)

    def _debt(self, submitter: NodeId) -> int:
        debt, since_ms = self._debts.get(submitter, (0, self._now_ms()))
        return max(0, debt - (self._now_ms() - since_ms) * FORGIVEN_BYTES_PER_S // 1000)

    def _add(self, submitter: NodeId, size_bytes: int) -> None:
        self._debts[submitter] = self._debt(submitter) + size_bytes, self._now_ms()


class Validator(LedgerReplica):
    """A ledger replica that votes. `draw_seed` is its secret for draws; `refusal` is why it was denied a seat."""

    name = "validator"

    def __init__(
        self,
        node: Node,
        consensus: Consensus,
        draw_seed: bytes,
        pace: HistorySettings = USUAL_PACE,
        kernel: Callable[[], KernelTime] = silent_kernel,
    ) -> None:
        # A new validator may not yet know of the sequencer's handover, so refuse only members with another role.
        own = node.members.get(node.node_id)
        if not node.validator_history.has_validators and own is not None and own.role not in (self.name, "sequencer"):
            raise InvalidField(
                "this network has no validators",
                field="roles",
                fix="choose another role, because a single sequencer orders this ledger",
            )
        super().__init__(node, pace)
        self.consensus = consensus
        self.clock_guard = ClockGuard(node, lambda: self.state.time_ms, kernel)
        # Block time is the median of over 2/3 of the votes, so only a validator with over 1/3 can set it alone.
        seats = {seat.account: seat.power for seat in node.validator_history.newest.seats}
        self.clock_guard.holds = 3 * seats.get(node.node_id, 0) > sum(seats.values())
        self.application = LedgerApplication(self, draw_seed, self._committed)
        self.refusal = ""
        self.has_caught_up = False
        self._keys = SeatKeys(vote=consensus.key, draw=public_key(draw_seed), evm=EvmKey(node.identity).public)
        self._waiting: defaultdict[tuple[NodeId, bytes], list[AuthenticatedTx]] = defaultdict(list)
        self._under_way: dict[bytes, int] = {}
        self._budget = WasteBudget(node.now)
        self._era_announced = self.state.council.era
        self._era_endorsed = self._roll_period = 0
        self._block_ms = self._quorum_seen_ms = node.now()
        self._next_pulse = node.alarm("validator pulse", self._send_pulse)
        self._seat_retry = node.alarm("seat", self._request_seat)
        self._next_close = node.alarm("overdue again", self._close_again)

    def restore(self, turn: Turn) -> None:
        super().restore(turn)
        self._next_pulse.set(self.node.now())
        self.clock_guard.poll(turn)
        self.node.spawn(self._run_engine())

    async def _run_engine(self) -> None:
        """Start the engine once the clock is plausible. It reads the clock itself, so it cannot be paused later."""
        while self.clock_guard.leap_ms:
            await asyncio.sleep(CAUGHT_UP_S)
        self.clock_guard.holds = False
        self.node.spawn(self.consensus.run(self.application))
        self.node.spawn(self._catch_up())

    # Transactions

    def _order(self, tx: AuthenticatedTx, submitter: NodeId, turn: Turn) -> None:
        """Queue a transaction for the engine. Those with one stamp (batch signature) form one entry, which is equal on
        all validators. A retry has a new stamp, so it would be a new entry. It is dropped while the original is
        pending, or slow blocks would add ever more work."""
        if self.clock_guard.leap_ms:
            turn.send(submitter, answer_to(tx, NOT_NOW, self.clock_guard.trouble), after_save=False)
            return
        if (key := submitter + tx.signer + tx.id) in self._under_way:
            return
        if submitter != self.node.node_id and self._budget.is_spent(submitter):
            text = "too many of its transactions were refused or repeated, so the next ones must wait"
            self.node.fault_log.write(logging.WARNING, submitter.hex()[:8], text, kind="waste")
            return  # without a response, the submitter retries later
        if check := self._find_missing_check(tx):
            self._postpone(tx, check, (submitter,))
        elif all(self.node.stamps.find(signed.stamp) for signed in quoted(tx.value)):
            self._waiting[submitter, tx.signed.stamp].append(tx)
            if len(self._under_way) < UNDER_WAY_MAX:
                self._under_way[key] = self.application.height + UNDER_WAY_BLOCKS
        else:
            turn.send(submitter, answer_to(tx, Status.BAD_SIGNATURE, "a stamp is missing"), after_save=False)

    def _find_missing_check(self, tx: AuthenticatedTx) -> ProofCheck | None:
        """Return the proof check that the next block would have to wait for if it included this transaction."""
        if not TRANSACTIONS[tx.signed.noun].has_proof:
            return None
        postponer = Postponer(self.proof_checks.verdicts.known)
        context = build_next_context(self.state, self.node.ports.clock.now_ms(), bytes(32))
        with contextlib.suppress(Exception):  # its block raises the error again, and refuses the transaction
            apply(self.state, tx, context._replace(judge=postponer), self.node.envelope_codec.verify)
        return postponer.missing.get(tx.id)

    def on_turn_end(self, turn: Turn) -> None:
        self.clock_guard.poll(turn)
        waiting, self._waiting = self._waiting, defaultdict(list)
        for (submitter, _), batch in waiting.items():
            self.node.attempt(submitter, partial(self._broadcast, submitter, batch), turn)
        if self.application.is_saved:
            super().on_turn_end(turn)

    def _broadcast(self, submitter: NodeId, batch: list[AuthenticatedTx], turn: Turn) -> None:
        stamps = self.node.stamps.of(signed for tx in batch for signed in (tx.signed, *quoted(tx.value)))
        room = 1 if any(isinstance(tx.value, Upgrade) for tx in batch) else ENTRY_TRANSACTIONS_MAX
        with contextlib.suppress(MalformedBytes):
            if len(batch) <= room:
                entry = encode_entry(submitter, (tx.signed for tx in batch), stamps)
                self._budget.charge(submitter, batch, len(entry))
                self.consensus.broadcast(entry)
                return
        if len(batch) == 1:
            turn.send(submitter, answer_to(batch[0], Status.MALFORMED, "too large for a block"), after_save=False)
        else:
            self._broadcast(submitter, batch[: len(batch) // 2], turn)
            self._broadcast(submitter, batch[len(batch) // 2 :], turn)

    def _close(self, overdue: Sequence[Value], turn: Turn) -> None:
        """Submit the overdue transactions, and check again later: the engine may lose them or date them too early."""
        for signed in self.node.envelope_codec.sign(overdue):
            self._order(read_transaction(signed), self.node.node_id, turn)
        if overdue and not self._next_close.is_set:
            self._next_close.set(Millis(self.node.now() + CLOSE_AGAIN_MS))

    def _close_again(self, key: bytes, turn: Turn) -> None:
        self.overdue = Overdue(self.state)
        self._schedule()

    def _believed_ms(self) -> int:
        """Return the time for expiry, capped by ledger time so that a fast clock removes no valid row."""
        return min(super()._believed_ms(), self.state.time_ms)

    def _next_block_ms(self) -> int:
        """Estimate the next block's time, which lags because it comes from the votes for the previous block. Too early
        is safe: the ledger accepts a contract call of its previous epoch, but not of its next."""
        return super()._next_block_ms() - min(BLOCK_LAG_MS, self.state.genesis.epoch_ms // 2)

    # Blocks

    def record(
        self, produced: Produced, batch: Sequence[AuthenticatedTx], submissions: Submissions, turn: Turn
    ) -> None:
        super().record(produced, batch, submissions, turn)
        for key, submitters in submissions.submitters.items():
            for submitter in submitters:
                self._under_way.pop(submitter + key, None)
        for tx, reply in zip(batch, produced.replies, strict=True):
            if reply.fresh and reply.answer.status == Status.OK:
                for submitter in submissions.submitters[tx.signer + tx.id]:
                    self._budget.accepted(submitter, tx)

    def _committed(self, turn: Turn) -> None:
        node, validator_set = self.node, self.state.council
        self._under_way = {key: lost for key, lost in self._under_way.items() if lost > self.application.height}
        self._block_ms = self._quorum_seen_ms = node.now()
        for handover in validator_set.handovers[self._era_announced :]:
            node.quorum_reads.hand_over(handover, turn)
            for peer in sorted(node.peers()):
                turn.send(peer, handover, after_save=False)
        self._era_announced = validator_set.era
        if (
            validator_set.chosen
            and validator_set.chosen.era > self._era_endorsed
            and awaits_endorsement(self.state, node.node_id)
        ):
            self._era_endorsed = validator_set.chosen.era
            signature = node.identity.sign(HANDOVER_DOMAIN, node.network, value_digest(validator_set.chosen))
            node.transactions.post(self, b"", Post(Endorse(node.network, validator_set.chosen.era, signature)), turn)
        period, self._roll_period = self._roll_period, self.state.time_ms // ROLL_AGAIN_MS
        if self.rolls and period != self._roll_period:
            self._call_again(b"", turn)  # resend roll calls by block, so all validators use one checkpoint

    def on_peer_connected(self, peer: NodeId, turn: Turn) -> None:
        if peer != self.node.ports.chain.address:
            turn.send(peer, self._build_pulse(), after_save=False)

    def _send_pulse(self, key: bytes, turn: Turn) -> None:
        pulse = self._build_pulse()
        for peer in sorted(self.node.peers() | {self.node.node_id}):
            turn.send(peer, pulse, after_save=False)
        self._next_pulse.set(Millis(self.node.now() + PULSE_MS))

    def _build_pulse(self) -> ValidatorPulse:
        now, newest = self.node.now(), self.node.validator_history.newest
        if newest.carried_by(self.node.peers() | {self.node.node_id}):
            self._quorum_seen_ms = now
        return ValidatorPulse(
            newest.era, stalled=now > min(self._quorum_seen_ms + ALONE_MS, self._block_ms + NO_BLOCK_MS)
        )

    # Joining the validator set

    def condition(self) -> RoleCondition:
        return RoleCondition(waits_for=self._describe_wait(), height=self.application.height)

    def _describe_wait(self) -> str:
        if self.node.node_id in self.state.council.banned:
            return "its removal: it has voted twice or dealt a wrong share, and has lost its seat and its stake"
        if self.clock_guard.trouble:
            return f"the ledger: {self.clock_guard.trouble}"
        if not self.has_caught_up:
            return "the newest blocks" if self.application.height else "a snapshot or the first block"
        if self.node.node_id not in self.node.validator_history.newest.accounts:
            return "a seat" + (f" (refused: {self.refusal})" if self.refusal else "")
        return ""

    async def _catch_up(self) -> None:
        while self.node.node_id not in self.state.accounts or not await self.consensus.caught_up():
            await asyncio.sleep(CAUGHT_UP_S)
        self.has_caught_up = True
        self.node.put(partial(self._request_seat, b""))

    def _request_seat(self, key: bytes, turn: Turn) -> None:
        if self.state.council.keys_of(self.node.node_id) != self._keys:
            self.node.transactions.post(self, b"", Post(TakeSeat(self.node.network, self._keys)), turn)

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        if isinstance(transaction, TakeSeat):
            self.refusal = "" if answer.status == Status.OK else format_refusal(answer.status, answer.detail)
            if self.refusal:
                log.error("this validator may not vote (%s); see quorate ledger status", self.refusal)
                self._seat_retry.set(Millis(self.node.now() + ASK_AGAIN_MS))
