"""How a user names a job at the prompt: by its id, by the beginning of it, or not at all for the newest."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from cyclopts import Parameter

from quorate.errors import UnknownJob

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.model.views import JobView

JobArgument = Annotated[str | None, Parameter(help="The job id, or its beginning (default: your newest job).")]


async def job_named(client: Client, job: str | None) -> JobView:
    """The state of that job. An empty word is refused: `quorate cancel "$JOB"` must not hit another job."""
    if job is None:
        newest = await client.list(1)
        if not newest:
            raise UnknownJob("you have no jobs yet", field="job", fix="quorate run --help shows how to run one")
        job = newest[0].job
    return await client.status(job)
