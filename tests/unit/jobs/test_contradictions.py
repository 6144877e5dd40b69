"""Who contradicts itself is reported to the ledger once, however often it does it: each report is kept for ever."""

from __future__ import annotations

import msgspec
from tests.support.job_town import Town
from tests.support.networks.halted import halted, member_of

from quorate.jobs.events import Received
from quorate.jobs.member import lease
from quorate.jobs.requester import lifecycle
from quorate.model.claim import Commit, RoundClose
from quorate.model.effects import Effect, Post
from quorate.model.serialization.codec import decode
from quorate.model.transaction import Equivocation
from quorate.model.units import Digest, Millis


def reports(effects: tuple[Effect, ...]) -> int:
    return sum(isinstance(effect, Post) and isinstance(effect.transaction, Equivocation) for effect in effects)


def test_a_member_with_many_commitments_is_reported_once(town: Town) -> None:
    play = halted(town, "opening")
    slot = play.state.current.slots[0]
    who = next(one for one in town.providers if one.node_id == slot.member)
    assert slot.commit is not None
    state, told = play.state, []
    for number in range(1, 4):
        other = msgspec.structs.replace(decode(slot.commit.body, Commit), commit=Digest(bytes([number]) * 32))
        (signed,) = town.sign(who, other)
        state, effects = lifecycle.step(state, Received(slot.member, other, signed), Millis(town.now))
        told.append(reports(effects))
    assert told == [1, 0, 0]


def test_a_node_with_many_closings_is_reported_once(town: Town) -> None:
    play = halted(town, "opening")
    close, member, told = play.state.current.close, member_of(play, 0), []
    assert isinstance(close, RoundClose)
    for number in range(4):
        other = msgspec.structs.replace(close, salt=Digest(bytes([number]) * 32))
        (signed,) = town.sign(town.node, other)
        member, effects = lease.step(member, lease.Received(town.node.node_id, other, signed), Millis(town.now))
        told.append(reports(effects))
    assert told == [0, 1, 0, 0], "the first closing contradicts nothing"
