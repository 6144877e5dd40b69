"""Sends a node's transactions until the ledger responds, and passes each response to the role that posted it.

A *turn* is one iteration of the node's loop, and a *stamp* is the batch signature of its statements. `Chain.speaks`
returns whether a peer's responses count as the ledger's.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import NamedTuple

import msgspec

from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.digests import body_digest
from quorate.errors import QuorateError
from quorate.jobs.ledger_refusals import build_unavailable_error, is_about_clock
from quorate.messaging.envelopes import EnvelopeCodec, Message, Outgoing
from quorate.model.effects import Post
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.signing.signed_statements import Proven, Signed, quoted
from quorate.model.transaction import NOT_NOW, Answer, Cancel, Equivocation, Settle
from quorate.model.units import Digest, Millis, NodeId
from quorate.node.evidence_store import EvidenceStore
from quorate.node.loop.loop_turn import Asker, PendingPost, Turn
from quorate.node.loop.outbox import Outbox
from quorate.node.loop.timers import Alarm
from quorate.node.retention.expiry_index import Thing
from quorate.ports import Chain

log = logging.getLogger("quorate.node")

RESEND_MS = 1_500
QUEUED_MS, RESEND_MS_MAX = 30, 15_000  # the extra delay for each queued transaction, and the longest delay
SILENT_LEDGER_MS = 15_000
"""How long a notice about the ledger's clock is still reported if the ledger sends nothing more. By then, the transport
has disconnected a stalled peer."""


class Pending(NamedTuple):
    """A transaction without a response yet. A resend signs the same `body` again, so that its id stays the same."""

    asker: Asker  # the component that posted it, and receives the response
    key: bytes
    transaction: Value
    body: bytes
    resend_ms: Millis


class Transactions:
    """The pending transactions of one node. `again` is the alarm for resending them."""

    def __init__(
        self,
        validator_history: ValidatorHistory,
        chain: Chain,
        envelope_codec: EnvelopeCodec,
        evidence: EvidenceStore,
        now: Callable[[], Millis],
        again: Alarm,
    ) -> None:
        self.pending: dict[Digest, Pending] = {}
        self._validator_history = validator_history
        self._chain = chain
        self._envelope_codec = envelope_codec
        self._evidence = evidence
        self._now = now
        self._again = again
        self._lack, self._lack_ms = "", Millis(0)
        self._notice_in_this_envelope = False
        """Whether the envelope that is being read has a notice: a `not_now` response with a reason."""
        self._notice_in_last_envelope = False
        """Whether the ledger's previous envelope had a notice."""

    @property
    def lack(self) -> str:
        """The reason why the ledger accepts no new work, or an empty string."""
        return self._lack if self._now() < self._lack_ms + 2 * self._resend_delay_ms() else ""

    @property
    def clock_trouble(self) -> str:
        """What is wrong with the ledger's clock, or an empty string. Unlike `lack`, it persists through a stall of the
        ledger or of this node, because silence does not show that the clock has been corrected."""
        is_latest = self._notice_in_last_envelope and self._now() < self._lack_ms + SILENT_LEDGER_MS
        return self._lack if (self.lack or is_latest) and is_about_clock(self._lack) else ""

    def note_envelope(self, sender: NodeId) -> None:
        """Record whether the envelope that was just read had a notice. A ledger with a wrong clock puts its notice into
        every envelope, so an envelope without one shows that the clock has been corrected."""
        if self._lack and self._chain.speaks(sender):
            self._notice_in_last_envelope = self._notice_in_this_envelope
            self._notice_in_this_envelope = False

    def require_room(self) -> None:
        """Raise DiskFull or ClockSkew if the ledger accepts no new work."""
        if self.lack:
            raise build_unavailable_error(self._lack)

    def post(self, asker: Asker, key: bytes, post: Post, turn: Turn) -> None:
        """Queue a transaction, to be signed with this turn, sent after the save, and resent until the ledger responds.

        Raise MalformedBytes now if it is too large: that fails only the message that caused it, whereas an error after
        the turn would stop the node. An `Equivocation` quotes two contradictory statements. Their stamps are stored
        here, because no saved state quotes both.
        """
        encode(post.transaction)
        if isinstance(post.transaction, Equivocation):
            self._evidence.keep((post.transaction.first, post.transaction.second))
        turn.posts.append(PendingPost(asker, key, post))

    async def messages(
        self, wishes: Iterable[PendingPost], signed: dict[int, Signed], outbox: Outbox
    ) -> list[Outgoing]:
        """Return the messages for a turn's transactions, with this node's own signed statements filled in."""
        ready: list[tuple[PendingPost, Value, Signed]] = []
        quoting: list[tuple[PendingPost, Value]] = []
        for item in wishes:
            own = tuple(signed[id(value)] for value in item.post.own)
            beside = tuple(signed[id(value)] for value in item.post.beside)
            # Store these stamps, because they are needed when the ledger responds, which may be much later.
            self._evidence.keep((*own, *beside))
            for statement in beside:
                item.asker.on_statement_signed(item.key, statement)
            if own:
                quoting.append((item, _with_own(item.post.transaction, own)))
            else:
                ready.append((item, item.post.transaction, signed[id(item.post.transaction)]))
        # Transactions that quote statements of this turn need a second signature, which covers all of them.
        later = await outbox.sign(transaction for _, transaction in quoting)
        ready += [(*item, statement) for item, statement in zip(quoting, later, strict=True)]
        resend_ms = Millis(self._now() + self._resend_delay_ms(len(ready)))
        for item, transaction, statement in ready:
            key = body_digest(statement.noun, statement.body)
            self.pending[key] = Pending(item.asker, item.key, transaction, statement.body, resend_ms)
        self._again.set(self._next_resend_ms())
        return [Outgoing(self._chain.address, transaction, signed=statement) for _, transaction, statement in ready]

    def needs(self) -> Iterable[Thing]:
        """Return the stored rows that are needed to resend the pending transactions."""
        return self._evidence.things(
            signed for waiting in self.pending.values() for signed in quoted(waiting.transaction)
        )

    def _resend_delay_ms(self, more: int = 0) -> int:
        """Return the resend delay. With several validators it grows with the queue, because large batches are slow."""
        queued = len(self.pending) + more if len(self._validator_history.newest.seats) > 1 else 0
        return min(RESEND_MS + QUEUED_MS * queued, RESEND_MS_MAX)

    def _next_resend_ms(self) -> Millis | None:
        # All transactions wait about equally long, so the first one in the dict is the oldest.
        first = next(iter(self.pending.values()), None)
        return first.resend_ms if first else None

    def resend(self, key: bytes, turn: Turn) -> None:
        """Resend the transactions whose responses are overdue."""
        now = self._now()
        for digest, waiting in list(self.pending.items()):
            if waiting.resend_ms > now:
                break
            del self.pending[digest]
            self.pending[digest] = waiting._replace(resend_ms=Millis(now + self._resend_delay_ms()))
            turn.now.append(Outgoing(self._chain.address, waiting.transaction, waiting.body))
        self._again.set(self._next_resend_ms())

    def answered(self, message: Message, turn: Turn) -> None:
        """Handle a response to a transaction. Ignore it unless the ledger sent it."""
        if not self._chain.speaks(message.sender):
            return
        answer = decode(message.body, Answer)
        if answer.status == NOT_NOW:
            # Treat the transaction as unanswered, so that it is sent again.
            self._lack, self._lack_ms = answer.detail, self._now()
            self._notice_in_this_envelope = bool(answer.detail)
            return
        if answer.account != self._envelope_codec.identity.node_id:
            return  # a validator could sign the same body itself, and have its refusal sent here
        waiting = turn.drop(self.pending, answer.transaction)
        if waiting is not None:
            waiting.asker.on_ledger_response(waiting.key, waiting.transaction, answer, turn)
        self._again.set(self._next_resend_ms())

    def proven(self, message: Message) -> Proven | None:
        """Return the ledger event in a message from any sender, or None if its proof is invalid."""
        event = decode(message.body, Proven)
        try:
            self._envelope_codec.check_proven(event, self._validator_history)
        except QuorateError as error:
            log.warning("ignored a ledger event without a valid proof: %s", error)
            return None
        return event


def signed_first(post: Post) -> tuple[Value, ...]:
    """Return the values to sign with the rest of the turn. A transaction that quotes such a value is signed later."""
    return post.own or (*post.beside, post.transaction)


def _with_own(transaction: Value, own: tuple[Signed, ...]) -> Value:
    """Return the transaction with this node's own signed statements added to its evidence."""
    assert isinstance(transaction, (Settle, Cancel)), "no other transaction quotes statements of its own turn"
    return msgspec.structs.replace(transaction, evidence=(*transaction.evidence, *own))
