"""Members that do not keep to the protocol, one class for each way: the production provider with single methods
overridden, or with guests whose results are told wrongly.

`overheard` is called with everything that others say: members may listen on every link and talk off-band.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

import msgspec
from tests.world.simulation.guests import Guests

from quorate.crypto.digests import digest
from quorate.execute.engine import Execution, Task
from quorate.jobs.member import lease
from quorate.jobs.member.statements import build_own_claim
from quorate.model.claim import Commit, Delivery, Opening
from quorate.model.effects import Effect, Post, Send
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import Value, encode
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import AskOffer, Equivocation, ForceCommit, ForceReveal, ForceRound
from quorate.model.units import NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.role import MessageHandler
from quorate.node.roles.provider.role import Provider


class Liar(Provider):
    """Hears everything that is said anywhere, and by default makes nothing of it."""

    listens = False
    Guests = Guests

    def overheard(self, source: NodeId, noun: str, value: Any) -> None:
        """Somebody else's word."""

    def post(self, key: bytes, wish: Post, turn: Turn) -> None:
        self.node.transactions.post(self, key, wish, turn)


# Wrong results


class WrongByte(Liar):
    """Computes, and claims something of its own."""

    class Guests(Guests):
        def said(self, given: bytes) -> Execution:
            return msgspec.structs.replace(super().said(given), output=self.lie(given))

        def lie(self, given: bytes) -> bytes:
            return self.name.encode()


class Colluder(WrongByte):
    """Claims the wrong thing that all colluders have agreed on."""

    class Guests(WrongByte.Guests):
        def lie(self, given: bytes) -> bytes:
            return b"as agreed among us"


class StaleResult(WrongByte):
    """Claims the result of the job that it had before, or of none."""

    class Guests(WrongByte.Guests):
        last = b""

        def lie(self, given: bytes) -> bytes:
            stale, self.last = self.last, given[::-1]
            return stale


class FalseFailure(Liar):
    """Says that its machine failed, every time."""

    class Guests(Guests):
        def said(self, given: bytes) -> Execution:
            return self.ended(RunStatus.WORKER_DEATH)


class FalseLateness(Liar):
    """Says that the guest took too long, every time."""

    class Guests(Guests):
        def said(self, given: bytes) -> Execution:
            return self.ended(RunStatus.WALL_CLOCK)


class SlowLoris(Liar):
    """Starts, gives signs of life, and never ends."""

    class Guests(Guests):
        async def _in_slot(self, task: Task, stopped: asyncio.Event) -> Execution:
            await stopped.wait()
            return self.ended(RunStatus.CANCELLED)


# Silence and refusal


class Refusal(Liar):
    """Acknowledges, and refuses."""

    def _check(self, key: bytes, turn: Turn) -> None:
        self.leases.step(key, lease.Checked("not today"), turn)


class Silence(Liar):
    """Shows its offer, and hears nothing else but the ledger."""

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        return {AskOffer: super().message_handlers()[AskOffer]}


class Withholder(Liar):
    """Commits and never opens, neither to the members nor on the ledger."""

    def _send(self, key: bytes, effect: Send, turn: Turn) -> None:
        if not isinstance(effect.value, (Opening, Delivery)):
            super()._send(key, effect, turn)

    async def _post_result(self, key: bytes, reveal: ForceReveal) -> None:
        """Shows its commitment once more instead."""
        again = ForceCommit(
            network=self.node.network, agreement=reveal.agreement, round=reveal.round, sealed_opening=b"", evidence=()
        )
        self.node.put(lambda turn: self.post(key, Post(again), turn))


class Hasty(Liar):
    """Forces every round it is in as soon as it has committed."""

    def _own_commit(self, key: bytes, signed: Signed) -> None:
        super()._own_commit(key, signed)
        state = self.leases.live.get(key)
        if state is not None and state.commit is None:
            self.node.put(lambda turn: self.post(key, _forcing(state, state.assignment, signed), turn))


class HastyWithholder(Hasty, Withholder):
    """Commits on the ledger too, and withholds the opening there."""


class HastyWinner(Hasty, WrongByte):
    """Lies, and wants to be paid before anyone can contradict."""


class SoreLoser(WrongByte):
    """Lies, and forces its round as soon as the round is closed, so that no other can follow."""

    def __init__(self, *parts: Any) -> None:
        super().__init__(*parts)
        self._forced: set[bytes] = set()

    def _carry_out(self, key: bytes, effects: tuple[Effect, ...], turn: Turn) -> None:
        super()._carry_out(key, effects, turn)
        state = self.leases.get(key)
        if state and state.close and state.commit and key not in self._forced:
            self._forced.add(key)
            self.post(key, _forcing(state, state.assignment, state.commit, state.close), turn)


def _forcing(state: lease.LeaseState, *evidence: Signed) -> Post:
    order = state.order
    return Post(
        ForceRound(
            network=order.network, agreement=order.agreement, round=order.round, sealed_opening=b"", evidence=evidence
        )
    )


# False statements


class Equivocator(Liar):
    """Signs two commitments for one assignment and shows both."""

    def _send(self, key: bytes, effect: Send, turn: Turn) -> None:
        super()._send(key, effect, turn)
        if isinstance(effect.value, Commit):
            other = msgspec.structs.replace(effect.value, commit=digest("another", encode(effect.value)))
            turn.send(effect.to, other, after_save=True)


class Listener(Liar):
    """Acts on what it overhears, once for each thing."""

    listens = True

    def __init__(self, *parts: Any) -> None:
        super().__init__(*parts)
        self._acted: set[bytes] = set()

    def once(self, key: bytes) -> bool:
        fresh = key not in self._acted
        self._acted.add(key)
        return fresh


class CopiedVote(Listener):
    """Runs nothing: shows the commitment, later the opening, of another member as its own."""

    async def _run(self, key: bytes) -> None:
        self.node.put(lambda turn: self.leases.step(key, lease.Running(), turn))

    def overheard(self, source: NodeId, noun: str, value: Any) -> None:
        if isinstance(value, (Commit, Opening)) and value.member == source:
            state = self.leases.live.get(value.agreement)
            if state is not None and self.once(noun.encode() + value.agreement):
                mine = msgspec.structs.replace(value, member=self.node.node_id, assignment=state.assignment_id)
                self.node.put(lambda turn: turn.send(state.node, mine, after_save=False))


class UnassignedVoter(Listener):
    """Votes, with a claim that it once made, in every round it hears of and has no place in: to the requester's node
    and to the ledger."""

    def overheard(self, source: NodeId, noun: str, value: Any) -> None:
        if isinstance(value, Commit) and self.leases.get(value.agreement) is None and self.once(value.agreement):
            self.node.put(lambda turn: self._vote(value, turn))

    def _vote(self, heard: Commit, turn: Turn) -> None:
        known = (*self.leases.live.values(), *self.leases._ended.values())
        own = next((state for state in known if state.body is not None), None)
        if own is None:
            self._acted.discard(heard.agreement)
            return
        place = {"agreement": heard.agreement, "round": heard.round, "assignment": heard.assignment}
        mine = msgspec.structs.replace(build_own_claim(own).commit, **place)
        turn.send(own.node, mine, after_save=False)
        turn.send(own.node, msgspec.structs.replace(build_own_claim(own).opening, **place), after_save=False)
        evidence = tuple(self.node.envelope_codec.sign([mine]))
        force = ForceRound(
            network=self.node.network,
            agreement=heard.agreement,
            round=heard.round,
            sealed_opening=b"",
            evidence=evidence,
        )
        self.post(b"vote", Post(force), turn)


class ForgedSignature(Listener):
    """Speaks in the names of others: a second commitment for each it hears, to the node and as evidence to the
    ledger."""

    def overheard(self, source: NodeId, noun: str, value: Any) -> None:
        if isinstance(value, Commit) and value.member == source and self.once(encode(value)):
            self.node.put(lambda turn: self._lie(value, turn))

    def _lie(self, heard: Commit, turn: Turn) -> None:
        pair: list[Value] = [msgspec.structs.replace(heard, commit=digest("forged", bytes([n]))) for n in range(2)]
        lies = [msgspec.structs.replace(signed, signer=heard.member) for signed in self.node.envelope_codec.sign(pair)]
        self.post(b"lie", Post(Equivocation(network=self.node.network, first=lies[0], second=lies[1])), turn)
        for state in self.leases.live.values():
            turn.send(state.node, pair[0], after_save=False)


class Hoarder(Liar):
    """Votes rightly, and gives its result to nobody but the ledger."""

    def may_download(self, peer: NodeId, digest: bytes) -> bool:
        return False


KINDS: dict[str, type[Liar]] = {
    "wrong_byte": WrongByte,
    "colluder": Colluder,
    "stale_result": StaleResult,
    "copied_vote": CopiedVote,
    "equivocation": Equivocator,
    "refusal": Refusal,
    "silence": Silence,
    "false_failure": FalseFailure,
    "false_too_long": Liar,
    "false_lateness": FalseLateness,
    "withheld_opening": Withholder,
    "hasty": Hasty,
    "hasty_withholder": HastyWithholder,
    "hasty_winner": HastyWinner,
    "sore_loser": SoreLoser,
    "slow_loris": SlowLoris,
    "unassigned_voter": UnassignedVoter,
    "forged_signature": ForgedSignature,
}
