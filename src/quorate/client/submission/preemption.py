"""Resumes a job that its provider has stopped (docs/adr/market.md).

Each part of the run between stops, called a *leg*, is a separate job with its own receipt. Only the client can decrypt
the files that one leg saved and seal them as the input of the next. The keyring records which job a leg continues, so
that the leg's result includes the results of earlier legs.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable
from typing import Protocol

from quorate.client.draft import Draft
from quorate.client.drafting.defaults import Fitted
from quorate.client.hooks.job_hook import OnSubmitted, RunsJobs
from quorate.client.keys.sealed_arguments import read_run_input
from quorate.client.results.array_elements import packed, with_workspace
from quorate.client.results.leg_trees import apply_leg
from quorate.client.results.result import Result
from quorate.crypto.run_seeds import branch_seed, has_own_seed
from quorate.errors import (
    CohortTooLarge,
    InvalidField,
    JobStopped,
    MatchTimeout,
    NoDeal,
    QuotaReached,
    UnaffordableJob,
    cause_and_fix,
)
from quorate.execute.trees.result_trees import read_result_tree
from quorate.model.buying import STOPPABLE
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RUN_INPUT
from quorate.model.units import MicroCredits

FRESH_STARTS_MAX = 5
"""The job is abandoned after this many consecutive stops at which it had saved nothing."""
ROOM_TRIES = 60
ROOM_PAUSE_S = 5
"""The retries, and the pause between them, while no provider is free or a quota blocks the next leg."""
Leg = Callable[[Draft], Awaitable[str]]
Wait = Callable[[str], Awaitable[Result]]
OnStop = Callable[[str, int | None], None]
"""Called after each stop with the job's id and the amount paid, which is None if the job had saved nothing."""


class RunsLegs(RunsJobs, Protocol):
    async def fit(self, draft: Draft) -> Fitted: ...


def is_stoppable(draft: Draft) -> bool:
    return draft.buy is not None and draft.buy.hold == STOPPABLE


async def run_legs(client: RunsLegs, draft: Draft, submitted: OnSubmitted | None) -> Result:
    """Run a stoppable job for `Client.run`, and resume it after each stop."""

    async def leg(following: Draft) -> str:
        job = await client.submit(following if following is draft else (await client.fit(following)).draft)
        if submitted:
            submitted(job, ())
        return job

    return await client.wait(await last_leg(draft, await leg(draft), client.wait, leg))


async def last_leg(draft: Draft, job: str, wait: Wait, leg: Leg, stopped: OnStop | None = None) -> str:
    """Wait for `job`, let `leg` start the next job after each stop, and return the job that was not stopped.

    All legs share the budget of `draft`. Raises JobStopped, and the errors of `wait`.
    """
    fresh_starts = 0
    tries = ROOM_TRIES
    following = draft
    while True:
        try:
            job = job or await leg(following)
            result = await wait(job)
        except (CohortTooLarge, MatchTimeout, NoDeal, QuotaReached, UnaffordableJob) as error:
            if not (fresh_starts or following.continues):
                raise
            if not tries or isinstance(error, UnaffordableJob):
                raise _stopped_error(f"and cannot resume: {cause_and_fix(error.message)[0]}", following) from None
            job = ""
            tries = tries - 1
            await asyncio.sleep(ROOM_PAUSE_S)
            continue
        except JobStopped:
            paid_micro = None
            fresh_starts = fresh_starts + 1
            if fresh_starts == FRESH_STARTS_MAX:
                raise _stopped_error(f"{fresh_starts} times in a row before it had saved its work", following) from None
        else:
            if result.status != RunStatus.STOPPED:
                return job
            paid_micro = result.outcome.paid_micro
            fresh_starts = 0
            budget_micro = MicroCredits(max(1, following.budget_micro - paid_micro))
            following = dataclasses.replace(continued(following, result.own), budget_micro=budget_micro)
        if stopped:
            stopped(job, paid_micro)
        job = ""
        tries = ROOM_TRIES


def _stopped_error(why: str, draft: Draft) -> JobStopped:
    fix = (
        f"run it again with --resume {draft.continues[:12]}"
        if draft.continues
        else "call quorate.save in the script, or use --buy now"
    )
    return JobStopped(f"the job was stopped {why}", field="job", fix=fix)


def resumed(draft: Draft, stopped: Result) -> Draft:
    """Return the work of `draft` that remains after `stopped` and any earlier legs. Raises InvalidField."""
    if stopped.status != RunStatus.STOPPED:
        raise InvalidField(
            f"job {stopped.job[:12]} was not stopped, so it cannot be resumed",
            field="resume",
            fix="show its result with quorate result",
        )
    for leg in (*stopped.earlier, stopped.own):
        draft = continued(draft, leg)
    return draft


def continued(draft: Draft, leg: Result) -> Draft:
    """Return the draft of the next leg: an array's unfinished elements, or else the same run with its saved files."""
    has_files = draft.input_media == RUN_INPUT
    parts = leg.read_runs()
    if len(parts) != draft.elements:
        message = f"job {leg.job[:12]} had {len(parts)} inputs, and this one has {draft.elements}"
        raise InvalidField(message, field="resume", fix="pass the same program and input as before")
    given = read_run_input(draft)
    left = [item for item, part in zip(given.inputs, parts, strict=True) if part.status == RunStatus.STOPPED]
    items = packed(draft.private, left)
    workspace = given.workspace
    if draft.elements == 1:
        has_files = True
        workspace = apply_leg(workspace, parts[0].files, read_result_tree(parts[0].record))
    elif has_own_seed(workspace) and len(set(given.inputs)) < draft.elements:
        workspace = branch_seed(workspace, leg.job.encode())  # the new leg counts equal inputs from 0 again
    return dataclasses.replace(
        draft,
        input=with_workspace(items, workspace, given.arguments) if has_files else items.content,
        input_media=RUN_INPUT if has_files else draft.input_media,
        elements=items.elements,
        continues=leg.job,
    )
