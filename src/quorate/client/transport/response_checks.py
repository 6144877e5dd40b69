"""Checks that the node's responses match the requests. A tenant's user cannot trust the node, which is not theirs."""

from __future__ import annotations

from quorate.api import endpoints
from quorate.api.error_codes import decode_error
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.digests import value_digest
from quorate.errors import BadCommitment, PolicyRefused, QuorateError
from quorate.model.network import Genesis
from quorate.model.responses.views import JobView, NetworkView, NodeView
from quorate.model.units import NodeId, digest_named


def require_job(answered: str, asked: str) -> None:
    """Raise BadCommitment unless the job id in a response starts with `asked`, the requested id or prefix."""
    if not answered.startswith(asked):
        raise BadCommitment(
            "the node responded with a different job than the one requested",
            field="job",
            fix="report this to the operator of your node, which is faulty or dishonest",
        )


async def status_of(api: ApiClient, job: str) -> JobView:
    endpoints.require_job_id(job)
    view = await api.ask(endpoints.status, endpoints.JobName(job))
    require_job(view.job, job)
    return view


async def node_behind(api: ApiClient, genesis: Genesis) -> tuple[NodeId, bool]:
    """Return the id of the node behind `api`, and whether it runs jobs itself. Refuse a node of another network."""
    overview: NetworkView | NodeView
    try:
        overview = await api.ask(endpoints.network, None)
    except PolicyRefused:  # a provider-only node refuses that endpoint, but still serves payments
        overview = await api.ask(endpoints.node_state, None)
    if overview.network != value_digest(genesis).hex():
        raise PolicyRefused(
            "the node serves another network", field="network", fix="restart the network under this QUORATE_HOME"
        )
    return NodeId(digest_named(overview.node, "node")), isinstance(overview, NetworkView) and overview.runs_jobs


def error_without_result(view: JobView) -> QuorateError:
    return decode_error(view.error or "JobFailed", view.detail or f"the job is {view.state}")
