"""Checks that the node has answered about the thing that was asked. A tenant's node is somebody else's."""

from __future__ import annotations

from quorate.client.courier import Courier
from quorate.crypto.digests import value_digest
from quorate.doors import verbs
from quorate.errors import BadCommitment
from quorate.model.transaction import AskContract, ContractHead
from quorate.model.views import JobView


def require_job(answered: str, asked: str) -> None:
    """`asked` may be the beginning of an id."""
    if not answered.startswith(asked):
        raise _another("job")


async def status_of(courier: Courier, job: str) -> JobView:
    verbs.require_job_id(job)
    view = await courier.ask(verbs.status, verbs.JobName(job))
    require_job(view.job, job)
    return view


async def head_of(courier: Courier, ask: AskContract) -> ContractHead:
    """A call is built from this answer, and its deposit goes to the contract that the answer names."""
    told = await courier.ask(verbs.contract, ask)
    if told.head is None or {told.contract, value_digest(told.head.deployment)} != {ask.contract}:
        raise _another("contract")
    return told


def _another(thing: str) -> BadCommitment:
    return BadCommitment(f"the node answered with another {thing}", field=thing, fix="check your node")
