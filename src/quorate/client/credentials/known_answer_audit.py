"""Audits a node that holds a credential of yours, by sending it an ordinary job whose result this machine knows.

The job is not started by a clause, because its recorded cause would reveal the audit. Node and time are random. A wrong
result suspends the node's credentials. A missing result does not, because the network may be to blame.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from typing import Literal

import msgspec

from quorate.client.client import Client
from quorate.client.credentials.store import CredentialStore
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.runtime_choice import in_webassembly
from quorate.client.local.local_run import arun_here
from quorate.client.submission.spot_checks import difference_of
from quorate.client.wall_clock import now_ms
from quorate.errors import CohortTooLarge, InvalidField, JobError
from quorate.execute.kinds import kind_of
from quorate.model.units import Millis
from quorate.model.users.grant import DID, did_of

_RANDOM = secrets.SystemRandom()


class NodeAudit(msgspec.Struct, frozen=True):
    """The outcome of one audit. `suspended` lists credential ids. The receipt of `job` proves the node's result."""

    node: str
    name: str
    job: str
    found: Literal["right", "wrong", "no answer"]
    detail: str
    suspended: tuple[str, ...]


def challenge() -> bytes:
    """Return a random input that no node has seen before."""
    return b"%d\n" % secrets.randbits(63)


async def audit_node(client: Client, store: CredentialStore, work: Builder, node: str = "") -> NodeAudit:
    """Audit `node`, a did:quorate, or else a random node. `work` is the job, which must be deterministic. A job can
    only select an operator, so another node of the same operator may be audited instead."""
    valid = [one for one in store.issued() if one.kind == "node" and not one.fault]
    subjects = {one.subject for one in valid if node in ("", one.subject)}
    members = {DID + one.id: one for one in await client.members() if one.operator}
    if not (audited := sorted(subjects & members.keys())):
        message = "no matching provider has a valid credential that you issued"
        raise InvalidField(message, field="node", fix="issue one with quorate credential issue node NAME")
    member, job = members[node := _RANDOM.choice(audited)], ""
    draft = in_webassembly(work.proof("trust").operators(member.operator).away().build())
    if not kind_of(draft.program).runs_in_client:
        raise InvalidField(
            "this machine cannot run the audit's program to learn the correct result",
            field="program",
            fix="pass a WebAssembly module or a Python script",
        )
    try:
        draft = replace((await client.fit(draft)).draft, started_ms=Millis(now_ms()))
        known = (await arun_here(draft)).elements
        result = await client.wait(job := await client.submit(draft))
    except (JobError, CohortTooLarge) as error:
        return NodeAudit(node, member.name, job, "no answer", error.message, ())
    member = members.get(node := did_of(result.outcome.delivered[0].member), member)
    if not (difference := difference_of(draft.program, result.read_runs(), known)):
        return NodeAudit(node, member.name, job, "right", "", ())
    suspended = tuple(one.id for one in store.issued() if one.subject == node and not one.fault)
    for credential in suspended:
        store.set_status(credential, "suspended")
    return NodeAudit(node, member.name, job, "wrong", difference, suspended)


async def audits(
    client: Client, store: CredentialStore, work: Callable[[], Builder], every_s: float, node: str = ""
) -> AsyncIterator[NodeAudit]:
    """Yield an audit now, then one every `every_s` on average. The pauses are exponentially distributed, so the time
    since the last audit does not predict the next. Raises InvalidField when no credential is left to audit."""
    while True:
        yield await audit_node(client, store, work(), node)
        await asyncio.sleep(_RANDOM.expovariate(1 / every_s))
