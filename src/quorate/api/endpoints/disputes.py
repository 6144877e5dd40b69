"""The endpoints of disputes and of operators' scores. A `case` here is a dispute's, and not that of a clause."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from quorate.api.endpoints.jobs import JobName, any_job_id
from quorate.api.endpoints.registry import REQUESTER, ApiRole, Caller, Scope
from quorate.api.http_forms import Parameters
from quorate.model.dispute import CaseNews
from quorate.model.market.score_feed import NEWEST, ScoreFeed

if TYPE_CHECKING:
    from quorate.node.ledger_queries.score_reader import ScoreReader
    from quorate.node.roles.requester.job_handler import JobHandler

SCORES: ApiRole[ScoreReader] = ApiRole("scores")


class FeedPlace(Parameters, frozen=True):
    start: Annotated[int, Meta(ge=0, le=NEWEST, description="The `next` value of the previous page.")] = 0


@REQUESTER.endpoint("POST", "/v1/jobs/{job}/case", Scope.JOBS_SUBMIT, weight=50)
async def case(handler: JobHandler, caller: Caller, request: JobName) -> CaseNews:
    """Prepares a dispute: fetches the program and input of a settled job, and returns what the jury's job must contain.
    Submit that job like any other. The node's owner may specify anybody's job, by its full id.
    """
    return await handler.juries.case(any_job_id(handler, caller, request))


@SCORES.endpoint("GET", "/v1/scores", Scope.SIGNED_IN, weight=20)
async def score_feed(handler: ScoreReader, caller: Caller, request: FeedPlace) -> ScoreFeed:
    """Lists the changes to all operators' scores, in ledger order. The last page contains the published scores."""
    return await handler.page(request.start)
