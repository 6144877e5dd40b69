"""Where nothing fails, the path as seven calls and the path over messages come to the same verdict, payments and
ending.

The job is run by the nodes of a world in fair weather; then it is walked with the same secret, beacon and entropy.
Members may claim what they like: lie alone or together, report failures. Being silent is a fault and has no place here.
"""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import Any, NamedTuple

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from tests.world.simulation.clock import START_MS
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import World, play

from quorate.crypto.wrapping import SealKey
from quorate.jobs.requester.state import JobState
from quorate.jobs.walk import Executor, Surroundings, walk
from quorate.market.matching import Scores
from quorate.model.network import SCORE_AT_START
from quorate.model.units import JobId, NodeId

pytestmark = pytest.mark.slow

HONEST, ALONE, TOGETHER, DEAD, LATE = "honest", "wrong_byte", "colluder", "false_failure", "false_lateness"
STORIES = (HONEST, HONEST, ALONE, TOGETHER, DEAD, LATE)
SEAL_KEY = SealKey(bytes(32))
GIVEN = b"input"


class Plan(NamedTuple):
    """A job and who says what about it: `stories` are those of the providers."""

    seed: int
    proof: str
    given: bytes
    stories: tuple[str, ...]
    shared: int


def proofs() -> st.SearchStrategy[str]:
    """A re-run happens always or never: whether one in N does follows from the commitment, which tells how long the run
    took, and a walk takes no time."""
    return st.one_of(
        st.sampled_from(["trust", "rerun 1 in 1", "rerun 1 in 1000000"]),
        st.integers(1, 5).flatmap(
            lambda k: st.sampled_from([f"quorum of {k}", *(f"quorum {t} of {k}" for t in range(k // 2 + 1, k + 1))])
        ),
    )


def plans() -> st.SearchStrategy[Plan]:
    return st.builds(
        Plan,
        seed=st.integers(0, 2**32),
        proof=proofs(),
        given=st.sampled_from([b"input", b"exit 7", b"fuel", b"trap"]),
        stories=st.lists(st.sampled_from(STORIES), min_size=6, max_size=14).map(tuple),
        shared=st.sampled_from([0, 3, 5]),
    )


def lived(plan: Plan) -> tuple[World, JobState, Surroundings]:
    """The job over messages, to its end; and the same world, standing still."""
    found: list[Surroundings] = []
    jobs: list[JobId] = []

    async def story(world: World) -> None:
        (node,) = world.nodes
        listings = node.role.market._live(node.node.now())
        jobs.append(JobId(bytes.fromhex(await world.submit(world.draft(plan.given, plan.proof)))))
        await world.customers[0].wait_settled(jobs[0].hex())
        found.append(surroundings(world, node.desk.state(jobs[0]), listings)._replace(blob=plan.given))

    liars = Counter(story for story in plan.stories if story != HONEST)
    weather = Weather(delay_ms_max=3, run_ms_max=50)
    world = play(story, seed=plan.seed, weather=weather, members=liars, providers=len(plan.stories), shared=plan.shared)
    return world, world.jobs.states[jobs[0]], found[0]


def surroundings(world: World, state: JobState, listings: Any) -> Surroundings:
    names = {world.town.identities[name].node_id: name for name in world.town.providers}
    nonces = {slot.member: slot.opening.nonce for past in state.rounds for slot in past.slots if slot.opening}

    def executor(member: NodeId) -> Executor:
        guests = world.town.guests(names[member], Random(0))
        return Executor(SEAL_KEY, guests.said, lambda size: nonces.get(member, bytes(size)))

    return Surroundings(
        genesis=world.town.genesis,
        node=world.nodes[0].node_id,
        listings=listings,
        standing=Scores(dict.fromkeys(names, SCORE_AT_START), {}),
        executors=executor,
        blob=b"",
        wrap=lambda agreement, member: b"",
        secret=state.secret,
        beacon=state.beacon,
        now_ms=next((line.time_ms for line in state.notes if line.text.startswith("matched")), START_MS),
    )


def money(settlement: Any) -> tuple[Any, ...]:
    return settlement.accepted, settlement.verdict, settlement.payments, settlement.reputation


@settings(max_examples=25)
@given(plan=plans())
@example(plan=Plan(1, "quorum of 3", GIVEN, (TOGETHER,) * 4 + (HONEST,) * 5, 0))
@example(plan=Plan(2, "trust", GIVEN, (DEAD,) * 6, 0))
@example(plan=Plan(3, "rerun 1 in 1", GIVEN, (HONEST, ALONE) * 4, 3))
@example(plan=Plan(4, "quorum of 3", b"exit 7", (ALONE,) * 9, 0))
def test_walk_and_lifecycle_agree(plan: Plan) -> None:
    _, state, still = lived(plan)
    if state.error == "CohortTooLarge" or not state.agreement:
        return
    path = walk(state.value, still)
    assert state.stage == "done"
    assert state.settled is not None
    assert path.verdict.agreement == state.agreement_id
    assert path.outcome.ending == state.state
    assert path.verdict == state.verdict
    assert money(path.settlement) == money(state.settled)


def test_every_ending_is_met() -> None:
    """The property is not true in vain: jobs complete, are rejected, fail and time out."""
    plans_by_ending = {
        "completed": Plan(5, "quorum of 3", GIVEN, (HONEST,) * 6, 0),
        "rejected": Plan(6, "quorum of 3", GIVEN, (ALONE,) * 9, 0),
        "failed": Plan(7, "quorum of 3", GIVEN, (DEAD,) * 6, 0),
        "timed_out": Plan(8, "trust", GIVEN, (LATE,) * 6, 0),
    }
    for ending, plan in plans_by_ending.items():
        _, state, still = lived(plan)
        assert walk(state.value, still).outcome.ending == state.state == ending


def test_another_secret_is_noticed() -> None:
    """Were the walk given another world, the property would not hold."""
    _, state, still = lived(Plan(9, "quorum of 3", GIVEN, (HONEST,) * 9, 0))
    path = walk(state.value, still._replace(beacon=bytes(32)))
    assert path.verdict.agreement == state.agreement_id
    assert path.verdict != state.verdict
