"""An opening counts only when it opens the commitment that its member signed, for the assignment it was given."""

from __future__ import annotations

from collections.abc import Callable

import msgspec
import pytest
from tests.support.job_town import Play, Town
from tests.support.values import quorum

from quorate.model.claim import Commit, Opening
from quorate.model.units import Digest, NodeId
from quorate.verify.claims import commit_digest

LIAR = 0
replace = msgspec.structs.replace
Change = Callable[[Opening], Opening]


class Cheated(Play):
    """A round of five in which the first member opens something else than what it committed to."""

    def __init__(self, town: Town, change: Change) -> None:
        super().__init__(town, town.job(quorum(5)), {}, "")
        self._change = change

    def opening(self, member: bytes) -> Opening:  # type: ignore[override]
        honest = super().opening(member)  # type: ignore[arg-type]
        return self._change(honest) if self.members.index(member) == LIAR else honest  # type: ignore[arg-type]


def other_vote(opening: Opening) -> Opening:
    vote = replace(opening.body.vote, tag=bytes(32))
    return replace(opening, body=replace(opening.body, vote=vote))


def less_usage(opening: Opening) -> Opening:
    return replace(opening, body=replace(opening.body, cpu_bucket_ms=opening.body.cpu_bucket_ms + 1))


def other_layers(opening: Opening) -> Opening:
    return replace(opening, body=replace(opening.body, isolation=()))


def other_log(opening: Opening) -> Opening:
    return replace(opening, body=replace(opening.body, log_digest=Digest(bytes(32))))


def other_nonce(opening: Opening) -> Opening:
    return replace(opening, nonce=bytes(32))


def other_assignment(opening: Opening) -> Opening:
    return replace(opening, assignment=Digest(bytes(32)))


def opened_by(play: Play) -> list[int]:
    """The places of the members whose openings count in the first round."""
    return sorted(play.members.index(slot.member) for slot in play.state.rounds[0].slots if slot.opening is not None)


@pytest.mark.slow
@pytest.mark.parametrize("change", [other_vote, less_usage, other_layers, other_log, other_nonce, other_assignment])
def test_what_does_not_open_its_commitment_does_not_count(town: Town, change: Change) -> None:
    play = Cheated(town, change)
    state = play.to_the_end()
    assert opened_by(play) == [1, 2, 3, 4]
    assert any("does not match its commitment" in line.text for line in state.notes)
    assert state.state == "completed"


def test_an_honest_opening_counts(town: Town) -> None:
    state = Cheated(town, lambda opening: opening).to_the_end()
    assert sum(slot.opening is not None for slot in state.rounds[0].slots) == 5


class Consistent(Cheated):
    """The first member commits to exactly what it opens, so only the place that the opening names is wrong."""

    def _commitment(self, member: NodeId) -> Digest:
        shown = self.opening(member)
        return commit_digest(shown.network, shown.assignment, shown.member, shown.body, shown.nonce)


def other_network(opening: Opening) -> Opening:
    return replace(opening, network=Digest(bytes(32)))


@pytest.mark.parametrize("change", [other_assignment, other_network])
def test_an_opening_for_another_place_does_not_count_although_it_opens(town: Town, change: Change) -> None:
    """Otherwise a claim from another round or network would count here, and the ledger would refuse it."""
    play = Consistent(town, change)
    state = play.to_the_end()
    assert opened_by(play) == [1, 2, 3, 4]
    assert any("does not match its commitment" in line.text for line in state.notes)


class Elsewhere(Play):
    """The first member of five commits and opens for an assignment that it never got."""

    def commitment(self, member: NodeId) -> Commit:
        said = super().commitment(member)
        return replace(said, assignment=bytes(32)) if member == self.members[LIAR] else said

    def opening(self, member: NodeId) -> Opening:
        said = super().opening(member)
        return replace(said, assignment=bytes(32)) if member == self.members[LIAR] else said

    def _commitment(self, member: NodeId) -> Digest:
        shown = self.opening(member)
        return commit_digest(shown.network, shown.assignment, shown.member, shown.body, shown.nonce)


def test_a_commitment_for_another_assignment_does_not_count(town: Town) -> None:
    """The ledger would refuse the whole round for it."""
    play = Elsewhere(town, town.job(quorum(5)), {}, "")
    assert play.to_the_end().state == "completed"
    assert opened_by(play) == [1, 2, 3, 4]


class Copied(Play):
    """The last member of five commits to what the first one committed to, and later shows the opening of the first."""

    def __init__(self, town: Town) -> None:
        super().__init__(town, town.job(quorum(5)), {}, "")

    def _model(self, member: NodeId) -> NodeId:
        return self.members[0] if member == self.members[4] else member

    def _commitment(self, member: NodeId) -> Digest:
        return super()._commitment(self._model(member))

    def opening(self, member: NodeId) -> Opening:
        return super().opening(self._model(member))


def test_a_copied_opening_does_not_count(town: Town) -> None:
    play = Copied(town)
    assert play.to_the_end().state == "completed"
    assert play.commitment(play.members[4]).commit == play.commitment(play.members[0]).commit
    assert opened_by(play) == [0, 1, 2, 3]
