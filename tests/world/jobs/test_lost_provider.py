"""A provider that is lost between `Client.fit` and the submission does not fail a job that the other three can run."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from tests.world.simulation.guests import PROGRAM
from tests.world.simulation.world import World, play

from quorate import Job
from quorate.api import endpoints
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.transport.api_client import ApiClient
from quorate.errors import CohortTooLarge, UnaffordableJob

pytestmark = pytest.mark.slow


NOTICED_S = 15
"""After this time the requester's node knows that a provider is gone."""


async def fit_and_lose(world: World, *, private: bool, replicas: int = 0, lost: int = 1) -> Draft:
    """Return a job that was fitted to four providers, of which `lost` have since died."""
    job = Job.builder().wasm(PROGRAM).everyday(AskedLimits())
    job = job.private_input(b"abc").with_ownership_proof() if private else job.public_input(b"abc")
    draft, _ = await world.customers[0].fit((job.replication(replicas) if replicas else job).build())
    assert draft.proof.replicas == 4
    for number in range(lost):
        await world.computers[f"p0{number}"].kill()
    await asyncio.sleep(NOTICED_S)
    return draft


@pytest.mark.parametrize(("private", "key"), [(True, "mine"), (False, ""), (True, None)], ids=["key", "public", "many"])
def test_three_providers_run_the_job_and_are_paid_once(
    private: bool, key: str | None, capsys: pytest.CaptureFixture[str]
) -> None:
    async def story(world: World) -> None:
        client = world.customers[0]
        had_micro = (await client.account()).balance_micro
        draft = await fit_and_lose(world, private=private)
        (job,) = await client.submit_many([draft]) if key is None else (await client.submit(draft, key),)
        result = await client.wait(job)
        assert result.decrypt() == b"cba"
        if key:
            assert await client.submit(draft, key) == job
        views = {view.job: view for view in await client.list()}
        assert (views.pop(job).replicas, len(views)) == (3, 1)
        (first,) = views.values()
        assert (first.state, first.paid_micro) == ("cancelled", 0)
        assert (await client.account()).balance_micro == had_micro - result.paid_micro
        assert f"job {first.job[:12]} was withdrawn unpaid; job {job[:12]} replaces it" in capsys.readouterr().err

    play(story, providers=4)


@pytest.mark.parametrize(("replicas", "lost"), [(4, 1), (0, 2)], ids=["four were demanded", "two are left"])
def test_a_job_is_not_weakened_beyond_what_its_user_left_open(replicas: int, lost: int) -> None:
    async def story(world: World) -> None:
        draft = await fit_and_lose(world, private=True, replicas=replicas, lost=lost)
        with pytest.raises(CohortTooLarge):
            await world.customers[0].submit(draft)
        assert [view.replicas for view in await world.customers[0].list()] == [4]

    play(story, providers=4)


class Killed(Exception):
    """Stands for the end of the client's process."""


@pytest.mark.parametrize("fault", ["killed after the cancellation", "refused", "delayed"])
def test_a_retry_submits_the_replacement_once(fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    ask = ApiClient.ask
    submissions: list[Any] = []

    async def ask_with_fault(api: ApiClient, endpoint: Any, request: Any, *rest: Any) -> Any:
        if endpoint is endpoints.submit:
            submissions.append(request)
            if len(submissions) == 2 and fault in ("refused", "delayed"):
                raise UnaffordableJob("refused") if fault == "refused" else Killed
            if len(submissions) == 3 and fault == "delayed":  # the lost request arrives just before that of the retry
                await ask(api, endpoint, submissions[1], *rest)
        response = await ask(api, endpoint, request, *rest)
        if endpoint is endpoints.cancel and len(submissions) == 1 and fault.startswith("killed"):
            raise Killed
        return response

    async def story(world: World) -> None:
        client = world.customers[0]
        had_micro = (await client.account()).balance_micro
        draft = await fit_and_lose(world, private=True)
        monkeypatch.setattr(ApiClient, "ask", ask_with_fault)
        with pytest.raises((Killed, UnaffordableJob)):
            await client.submit(draft, "mine")
        job = await client.submit(draft, "mine")
        result = await client.wait(job)
        assert (result.decrypt(), await client.submit(draft, "mine")) == (b"cba", job)
        assert [view.job for view in await client.list() if view.state != "cancelled"] == [job]
        assert (await client.account()).balance_micro == had_micro - result.paid_micro

    play(story, providers=4)
