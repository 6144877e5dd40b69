"""Requesters' nodes that do not keep to the protocol, one class for each way."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial

import msgspec
from tests.support.verification.proved_jobs import MADE_UP
from tests.world.simulation.checks import needed

from quorate.crypto.digests import digest
from quorate.jobs.requester import lifecycle
from quorate.jobs.requester.state import JobEvent, JobState, ProofHeld, ProofRefuted, with_round, with_slot
from quorate.messaging.envelopes import Message
from quorate.model.claim import Delivery, DeliveryAck, RoundClose
from quorate.model.effects import Effect, Post, Send
from quorate.model.serialization.codec import Value, decode
from quorate.model.transaction import Cancel, CloseForced, Settle
from quorate.model.units import Digest, Millis, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.plugins import ContractPlugin
from quorate.node.role import MessageHandler
from quorate.node.roles.requester.role import Requester
from quorate.node.state_machines import MachineKind
from quorate.privacy.claims import plain_outcome
from quorate.verify.proved_claims import decode_proof, require_tied

Step = tuple[JobState, tuple[Effect, ...]]
A_YEAR_S = 365 * 86_400


class Cheat(Requester):
    """`read` holds the members whose results were delivered, by agreement, whatever the node says about them.
    Messages in `ignored` are as if they had never come."""

    ignored: tuple[str, ...] = ()

    def __init__(self, node: Node, contracts: ContractPlugin) -> None:
        super().__init__(node, contracts)
        self.read: dict[bytes, set[NodeId]] = {}

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        return {kind: partial(self._read, reader) for kind, reader in super().message_handlers().items()}

    def _read(self, reader: MessageHandler, letter: Message, turn: Turn) -> None:
        if letter.type_tag == "delivery":
            self.read.setdefault(decode(letter.body, Delivery).agreement, set()).add(letter.sender)
        if letter.type_tag not in self.ignored:
            reader(letter, turn)

    def machine(self) -> MachineKind[JobState, JobEvent, Effect]:
        return super().machine()._replace(step=self._step)

    def _step(self, before: JobState, event: JobEvent, now: Millis) -> Step:
        return self.tampered(before, *lifecycle.step(before, event, now))

    def tampered(self, before: JobState, state: JobState, effects: tuple[Effect, ...]) -> Step:
        return state, effects


def _closed_now(before: JobState, state: JobState) -> RoundClose | None:
    if not state.rounds or state.current.close is None:
        return None
    known = before.rounds and before.current.number == state.current.number and before.current.close
    return None if known else state.current.close


def _closes(effect: Effect) -> bool:
    return isinstance(effect, Send) and isinstance(effect.value, RoundClose)


class OmitsACommit(Cheat):
    """Leaves out a commitment that stands, as often as the threshold allows, so as to owe less."""

    def tampered(self, before: JobState, state: JobState, effects: tuple[Effect, ...]) -> Step:
        close = _closed_now(before, state)
        if close is None or len(close.members) <= needed(state.terms.proof, state.current.width):
            return state, effects
        victim = close.members[-1]
        less = msgspec.structs.replace(close, members=close.members[:-1], commits=close.commits[:-1])
        slots = {slot.member: slot for slot in state.current.slots}
        gone = msgspec.structs.replace(slots[victim], commit=None, commitment=b"", gone="left out")
        state = with_round(state, msgspec.structs.replace(with_slot(state.current, gone), close=less))
        kept = (effect for effect in effects if not (isinstance(effect, Send) and effect.to == victim))
        return state, tuple(Send(item.to, less, item.after_save) if _closes(item) else item for item in kept)


class ClosesTwice(Cheat):
    """Closes each round twice, and shows both closings to everyone."""

    def tampered(self, before: JobState, state: JobState, effects: tuple[Effect, ...]) -> Step:
        close = _closed_now(before, state)
        if close is None:
            return state, effects
        other = msgspec.structs.replace(close, salt=digest("another salt", close.salt))
        return state, (*effects, *(Send(member, other) for member in close.members))


class ClosesApart(Cheat):
    """Closes each round twice, and shows each closing to one half of the members only."""

    def tampered(self, before: JobState, state: JobState, effects: tuple[Effect, ...]) -> Step:
        close = _closed_now(before, state)
        if close is None:
            return state, effects
        other = msgspec.structs.replace(close, salt=digest("another salt", close.salt))
        second = set(close.members[1::2])
        return state, tuple(
            Send(item.to, other, item.after_save) if _closes(item) and item.to in second else item for item in effects
        )


class ClosesItsEyes(Cheat):
    """Reads the results that members deliver and says that no opening ever came."""

    ignored = ("delivery", "opening")


class NeverAcknowledges(Cheat):
    """Takes the result and goes away: no acknowledgement, no settlement."""

    def _carry_out(self, key: bytes, effects: tuple[Effect, ...], turn: Turn) -> None:
        super()._carry_out(key, tuple(effect for effect in effects if not self._owed(effect)), turn)

    @staticmethod
    def _owed(effect: Effect) -> bool:
        if isinstance(effect, Post):
            return isinstance(effect.transaction, (Settle, Cancel, CloseForced))
        return isinstance(effect, Send) and isinstance(effect.value, DeliveryAck)


class BelievesAnyProof(Cheat):
    """Takes a claim whose proof does not hold. If it has no proof, its result is `MADE_UP`."""

    def _step(self, before: JobState, event: JobEvent, now: Millis) -> Step:
        if isinstance(event, ProofRefuted) and not event.files.proof:
            event = ProofHeld(event.opening, None, *plain_outcome(MADE_UP))
        elif isinstance(event, ProofRefuted):
            said = decode_proof(event.files.proof).statement
            event = ProofHeld(
                event.opening, said, *require_tied(said, event.files.job, event.opening.member, event.opening.body)
            )
        return super()._step(before, event, now)


class HidesAcks(Cheat):
    """Cancels its jobs without showing the ledger that their members had started."""

    def _carry_out(self, key: bytes, effects: tuple[Effect, ...], turn: Turn) -> None:
        super()._carry_out(key, tuple(self._bare(effect) for effect in effects), turn)

    @staticmethod
    def _bare(effect: Effect) -> Effect:
        if not isinstance(effect, Post) or not isinstance(effect.transaction, Cancel):
            return effect
        return Post(msgspec.structs.replace(effect.transaction, evidence=()))


class NeverSendsInputs(Cheat):
    """Announces the inputs of its jobs, but sends no blob to anybody who asks."""

    def __init__(self, node: Node, contracts: ContractPlugin) -> None:
        super().__init__(node, contracts)
        node._blob_range = self._never  # type: ignore[method-assign]

    async def _never(self, peer: bytes, digest: Digest, offset: int, size: int) -> bytes | None:
        await asyncio.sleep(A_YEAR_S)
        return None


KINDS: dict[str, type[Cheat]] = {
    "omits_a_commit": OmitsACommit,
    "closes_twice": ClosesTwice,
    "closes_apart": ClosesApart,
    "believes_any_proof": BelievesAnyProof,
    "closes_its_eyes": ClosesItsEyes,
    "never_acknowledges": NeverAcknowledges,
    "hides_acks": HidesAcks,
    "never_sends_inputs": NeverSendsInputs,
}
