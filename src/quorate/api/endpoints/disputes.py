"""The verbs of disputes and scores."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.body_formats import Parameters
from quorate.api.endpoints.jobs import JobName, find_job, require_job_id
from quorate.api.endpoints.registry import SCORES, Caller, Scope, verb
from quorate.model.dispute import CaseNews
from quorate.model.scores import NEWEST, ScoreFeed
from quorate.model.units import DIGEST_BYTES, JobId

if TYPE_CHECKING:
    from quorate.node.roles.requester.job_handler import JobDesk
    from quorate.node.score_reader import ScoreReader


class FeedPlace(Parameters, frozen=True):
    start: Annotated[int, Meta(ge=0, le=NEWEST, description="The `next` of the page before.")] = 0


@verb("POST", "/v1/jobs/{job}/case", Scope.JOBS_SUBMIT, weight=50)
async def case(desk: JobDesk, caller: Caller, ask: JobName) -> CaseNews:
    """Prepares a dispute: brings program and input of a settled public job, and says what the job of its jury must
    state. Submit that job like any other. The node's owner may name anybody's job, by its whole id."""
    require_job_id(ask.job)
    is_whole = len(ask.job) == 2 * DIGEST_BYTES
    return await desk.juries.case(JobId(bytes.fromhex(ask.job)) if is_whole else find_job(desk, caller, ask).job_id)


@verb("GET", "/v1/scores", Scope.SIGNED_IN, role=SCORES, weight=20)
async def score_feed(desk: ScoreReader, caller: Caller, ask: FeedPlace) -> ScoreFeed:
    """The changes of all operators' scores, in the order of the ledger. The last page has the published scores."""
    return await desk.page(ask.start)
