"""A program that fails makes a failed job. Its members agree on that and are paid, and there is a receipt."""

from __future__ import annotations

import pytest
from tests.world.simulation.world import World, play

from quorate.receipt.verify import check

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("given", "reason"), [(b"exit", "nonzero exit"), (b"fuel", "out of fuel")])
def test_a_failed_program_is_a_failed_job_at_every_verb(given: bytes, reason: str) -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        job = await world.submit(world.draft(given))
        result = await client.wait(job)
        assert (result.ok, result.outcome.ending, result.paid_micro > 0) == (False, "failed", True)
        view = await client.status(job)
        assert (view.line, view.program_failed, view.vote_line) == (f"failed ({reason})", True, "3 of 3 agree")
        for said in (view, *await client.list(), await client.explain(job)):
            assert (said.state, said.error, said.detail) == ("failed", "JobFailed", f"the program ended with {reason}")
        assert await client.logs(job) == b""
        assert check(await client.receipt(job), network=world.town.network).outcome == "valid"

    assert play(story, providers=3).ends() == {"failed": 1}
