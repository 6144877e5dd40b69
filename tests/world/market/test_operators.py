"""Any job may name its operators."""

from __future__ import annotations

import pytest
from tests.world.simulation.guests import PROGRAM
from tests.world.simulation.world import LIMITS, World, play

from quorate import Job
from quorate.client.draft import Draft
from quorate.client.drafting.builder import NO_DEMANDS
from quorate.client.functions.options import FunctionOptions
from quorate.errors import CohortTooLarge, InvalidField
from quorate.model.job import demand_on_members

pytestmark = pytest.mark.slow


def naming(*operators: str) -> Draft:
    job = Job.builder().wasm(PROGRAM).limits(LIMITS).replication(2).private_input(b"abc").with_ownership_proof()
    return job.operators(*operators).demands(NO_DEMANDS).build()


def test_only_the_named_operators_get_the_job() -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        with pytest.raises(
            CohortTooLarge, match="operator acme has no offer on this network; fix: choose among operator-0, "
        ):
            await client.submit(naming("operator-1", "operator-3", "acme"))
        with pytest.raises(CohortTooLarge, match="1 can run this job among the named operators"):
            await client.submit(naming("operator-1"))
        assert await client.list() == ()
        result = await client.run(naming("operator-3", "operator-1"))
        assert result.decrypt() == b"cba"
        roster = (await client.receipt(result.job)).roster
        assert {entry.operator for entry in roster.entries} == {"operator-1", "operator-3"}

    play(story, providers=4)


@pytest.mark.parametrize("names", [("a", "b", "a"), ("",), ("a\x1b",), tuple(map(str, range(65)))])
def test_a_bad_list_of_operators_is_refused(names: tuple[str, ...]) -> None:
    with pytest.raises(InvalidField, match="operators"):
        naming(*names)


def test_a_function_can_name_operators_and_a_call_cannot() -> None:
    draft = FunctionOptions().changed({"operators": ["b", "a"]}).applied(Job.builder().wasm(PROGRAM)).build()
    assert draft.demands.operators == ("a", "b")
    assert demand_on_members((), draft.resources, draft.demands) == "operators"
