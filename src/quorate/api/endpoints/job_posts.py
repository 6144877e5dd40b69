"""The endpoints of *posts* on a job: a share gives a person access, a copy names a new job, and a comment is text."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.api.endpoints.jobs import JobName, find_job
from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.model.users.job_posts import JobThread, SignedPost

if TYPE_CHECKING:
    from quorate.node.access.job_posts import PostBook

POSTS: ApiRole[PostBook] = ApiRole("posts")


@POSTS.endpoint("POST", "/v1/posts", Scope.GRANTS_WRITE, status=204, weight=50)
async def add_post(handler: PostBook, caller: Caller, request: SignedPost) -> None:
    """Adds a share, a comment or a copy to a job of the caller's tenant. Repeating the request changes nothing."""
    await handler.add(caller, request)


@POSTS.endpoint("GET", "/v1/jobs/{job}/posts", Scope.RESULTS_READ, weight=10)
async def job_thread(handler: PostBook, caller: Caller, request: JobName) -> JobThread:
    """Lists the shares, comments and copies of a job. A person of another tenant gets none, even with a grant."""
    state = find_job(handler.jobs, caller, request)
    return handler.thread(caller, state.job_id) if caller.owns(state.job) else JobThread((), ())
