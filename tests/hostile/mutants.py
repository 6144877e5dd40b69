"""Members that keep to the protocol and, beside each letter that they send, send others like it that do not: altered
inside, signed anew, repeated, late, or with bytes of another.

They lie with their own keys, as far as a certified member can.
"""

from __future__ import annotations

import asyncio
import contextlib
from random import Random

import msgspec
import pytest
from tests.hostile.mutations import KINDS, Mutator
from tests.world.attacks import cheats, liars
from tests.world.simulation.world import World

from quorate.errors import QuorateError
from quorate.messaging.batch_signatures import BatchSignatures
from quorate.messaging.envelopes import EnvelopeCodec, Outgoing
from quorate.messaging.evidence_verifier import Directory
from quorate.model.serialization.codec import Value, decode
from quorate.model.signing.signed_statements import Envelope, Signed, quoted
from quorate.model.units import NodeId

LATEST_S = 2.0
WAY = "mutant"


class MutantMember(liars.Liar):
    """Honest itself: its letters are spoilt on their way."""


class MutantNode(cheats.Cheat):
    """The same for a requester's node."""


def admit_mutants(patch: pytest.MonkeyPatch) -> None:
    """From here on a cast may have them."""
    patch.setitem(liars.KINDS, WAY, MutantMember)
    patch.setitem(cheats.KINDS, WAY, MutantNode)


class Mutants:
    """Listens to the wire of `world`. `sent` counts the false letters."""

    def __init__(self, world: World, dice: Random, per_letter: int = 6) -> None:
        self.sent = 0
        self._world = world
        self._dice = dice
        self._per_letter = per_letter
        self._mutator = Mutator(dice)
        town = world.town
        bundles = [*town.genesis.ledger, *(account.bundle for account in town.genesis.accounts)]
        self._stamps = BatchSignatures(lambda key: None)
        self._postboxes = {
            identity.node_id: EnvelopeCodec(identity, town.network, Directory(bundles), self._stamps, dice.randbytes)
            for name, identity in town.identities.items()
            if name in town.ways
        }
        world.wire.taps.append(self._heard)

    def _heard(self, source: NodeId, target: NodeId, message: bytes) -> None:
        envelope = decode(message, Envelope)
        for stamp in (*envelope.stamps, *((envelope.stamp,) if envelope.stamp else ())):
            self._stamps.add(stamp)
        for letter in (*envelope.plain, *envelope.leaves):
            value = decode(letter.body, KINDS[letter.noun])
            self._mutator.see(value)
            for _ in range(self._per_letter if source in self._postboxes else 0):
                self._later(source, target, value)

    def _later(self, source: NodeId, target: NodeId, value: Value) -> None:
        envelope_codec = self._postboxes[source]
        false = resigned(envelope_codec, self._mutator.mutated(value))
        sealed = envelope_codec.seal([Outgoing(target, false)], envelope_codec.sign_evidence([false]))
        for _, message in sealed:
            wait_s = self._dice.choice((0, self._dice.uniform(0, LATEST_S)))
            asyncio.get_running_loop().call_later(wait_s, self._send, source, target, self._spoilt(message))

    def _spoilt(self, message: bytes) -> bytes:
        if self._dice.random() < 0.95:
            return message
        at = self._dice.randrange(len(message))
        return message[:at] + self._dice.randbytes(1) + message[at + 1 :]

    def _send(self, source: NodeId, target: NodeId, message: bytes) -> None:
        """Past the taps of the wire: nobody has to judge what liars say to one node alone."""
        self.sent += 1
        self._world.wire.slip(source, target, message)


def resigned(envelope_codec: EnvelopeCodec, value: Value) -> Value:
    """Statements that `value` quotes may have been altered too: those of the owner of `postbox` are signed anew."""
    own = {signed: signed for signed in quoted(value) if signed.signer == envelope_codec.identity.node_id}
    for signed in own:
        kind = KINDS.get(signed.noun)
        if kind is not None:
            with contextlib.suppress(QuorateError):  # the alteration left no value of this kind: it goes as it is
                own[signed] = envelope_codec.sign([decode(signed.body, kind)])[0]
    return _with(value, own)


def _with(value: Value, others: dict[Signed, Signed]) -> Value:
    """`value` with other evidence in the places of some of its own."""

    def inside(item: object) -> object:
        if isinstance(item, Signed):
            return others.get(item, item)
        if isinstance(item, tuple):
            return tuple(map(inside, item))
        if isinstance(item, msgspec.Struct):
            return msgspec.structs.replace(
                item, **{name: inside(getattr(item, name)) for name in item.__struct_fields__}
            )
        return item

    changed = inside(value)
    assert isinstance(changed, Value)
    return changed


def unforeseen(world: World) -> list[str]:
    """What honest nodes stumbled over that is neither a refusal nor an answer: faults of the program."""
    return sorted(
        {
            f"{name[:2]} {kind}"
            for name, computer in world.computers.items()
            for _, kind in computer.node.fault_log.told
            if " at " in kind
        }
    )
