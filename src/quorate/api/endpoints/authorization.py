"""Checks that the objects in a tenant's question are its own, and that they fit its quotas.

`Endpoint.call` finds the guard by the type of the question, so a new endpoint about a job cannot forget the check. What
belongs to another tenant is refused by the same line as what does not exist.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable, Iterable
from types import AsyncGeneratorType
from typing import TYPE_CHECKING, Any, Literal

from msgspec.structs import replace

from quorate.api.endpoints.blobs import BlobName, NamedBlob, digests_named
from quorate.api.endpoints.disputes import FeedPlace
from quorate.api.endpoints.jobs import JobName, receipt, require_job_id, result
from quorate.api.endpoints.money import AccountName
from quorate.api.endpoints.registry import GRANTS, GUARDS, REGISTRY, TENANTS, Guard, TenantCall, digest_named
from quorate.crypto.digests import blob_digest, body_digest
from quorate.errors import InvalidField, NotAllowed, UnknownBlob, UnknownContract, UnknownData, UnknownJob
from quorate.model.codec import decode
from quorate.model.contract import Deployment
from quorate.model.dataset import DataOrder
from quorate.model.enclave import EvidenceOrder
from quorate.model.grant import Grantee, GrantOrder
from quorate.model.job import Job, JobCore
from quorate.model.money import AccountView, MoneyOrder
from quorate.model.scores import ScoreFeed
from quorate.model.submission import Await, DeployOrder, JobIds, QuoteRequest, Submission, Wraps
from quorate.model.transaction import AskContract, ContractHead
from quorate.model.units import DIGEST_BYTES, Digest, JobId
from quorate.model.views import Ids

if TYPE_CHECKING:
    from quorate.node.access.grants import GrantBook
    from quorate.node.access.tenant_usage import TenantUsage
    from quorate.node.roles.requester.job_handler import JobHandler

ThingKind = Literal["job", "blob", "contract"]


def reaches(visit: TenantCall, kind: ThingKind, thing: bytes, function: str = "") -> bool:
    """Whether the caller may use this thing for this endpoint. Only this function decides it."""
    return is_own(visit, kind, thing) or _grants(visit).lets(visit.caller, visit.verb.scope, kind, thing, function)


def is_own(visit: TenantCall, kind: ThingKind, thing: bytes) -> bool:
    kept = _kept(visit)
    if kind == "job":
        return (signer := kept.signer_of(thing)) is not None and visit.caller.sees(signer)
    return (kept.has_blob if kind == "blob" else kept.has_contract)(visit.caller.space, thing)


def guards(*kinds: type) -> Callable[[Guard], Guard]:
    def listed(guard: Guard) -> Guard:
        GUARDS.update(dict.fromkeys(kinds, guard))
        return guard

    return listed


def _kept(visit: TenantCall) -> TenantUsage:
    kept: TenantUsage = visit.handlers[TENANTS].tenant_usage
    return kept


def _grants(visit: TenantCall) -> GrantBook:
    book: GrantBook = visit.handlers[GRANTS]
    return book


def _jobs(visit: TenantCall) -> JobHandler:
    handler: JobHandler = visit.handlers["requester"]
    return handler


def _require_signers(visit: TenantCall, field: str, *accounts: bytes) -> None:
    """The handler verifies the signature afterwards."""
    if not all(map(visit.caller.sees, accounts)):
        limit, fix = "a key of the caller's tenant", "sign with your own key"
        raise NotAllowed("signed by another account", field=field, limit=limit, fix=fix)


# Jobs


def _no_job() -> UnknownJob:
    return UnknownJob("no such job here", field="job", limit="the jobs of your tenant", fix="quorate list")


def _require_jobs(visit: TenantCall, jobs: Iterable[bytes]) -> None:
    if not all(reaches(visit, "job", job) for job in jobs):
        raise _no_job()


def _open_results(visit: TenantCall, jobs: Iterable[bytes]) -> None:
    """The answer names results and logs by their digests, and the tenant will ask for them next."""
    for job in jobs:
        if is_own(visit, "job", job):
            _kept(visit).add_blobs(visit.caller.space, _jobs(visit).outputs(JobId(job)))
        else:
            _grants(visit).open_outputs(visit.caller, job, _jobs(visit).outputs(JobId(job)))


async def _while_granted(visit: TenantCall, job: bytes, items: AsyncGenerator[Any, None]) -> AsyncGenerator[Any, None]:
    async with contextlib.aclosing(items):
        async for item in items:
            if not reaches(visit, "job", job):
                return
            yield item


@guards(JobName)
async def _named_job(visit: TenantCall, request: JobName) -> Any:
    require_job_id(request.job)
    is_whole = len(request.job) == 2 * DIGEST_BYTES
    fitting = [bytes.fromhex(request.job)] if is_whole else _kept(visit).jobs_beginning(request.job)
    found = [job for job in fitting if reaches(visit, "job", job)]
    if not found:
        raise _no_job()
    if len(found) > 1:
        raise InvalidField(f"more than one job begins with {request.job}", field="job", fix="give more of the id")
    answer = await visit.run(request if is_whole else replace(request, job=found[0].hex()))
    if visit.verb in (result, receipt):
        _open_results(visit, found)
    if isinstance(answer, AsyncGeneratorType) and not is_own(visit, "job", found[0]):
        return _while_granted(visit, found[0], answer)
    return answer


@guards(JobIds, Await, EvidenceOrder)
async def _listed_jobs(visit: TenantCall, request: JobIds | Await | EvidenceOrder) -> Any:
    if isinstance(request, Await) and request.results:
        visit = visit._replace(verb=result)  # a grant of the job alone must not show its result
    _require_jobs(visit, request.jobs)
    answer = await visit.run(request)
    _require_jobs(visit, request.jobs)  # a grant may have ended during the wait
    if isinstance(request, Await) and request.results:
        _open_results(visit, request.jobs)
    return answer


@guards(Wraps)
async def _wraps(visit: TenantCall, request: Wraps) -> Any:
    _require_jobs(visit, (entry.job for entry in request.jobs))
    return await visit.run(request)


@guards(Submission)
async def _submission(visit: TenantCall, request: Submission) -> Any:
    kept, space = _kept(visit), visit.caller.space
    brought: dict[bytes, int] = {blob_digest(data): len(data) for data in request.blobs}
    prices: dict[bytes, int] = {}
    for order in request.orders:
        job = decode(order.job.body, Job)
        _require_signers(visit, "requester", order.job.signer, job.core.requester)
        _require_callee(visit, job.core)
        # A job could otherwise print the input of another tenant, which it knows only by its digest.
        _jobs(visit).require_named(
            job, visit.caller, lambda digest: digest in brought or reaches(visit, "blob", digest)
        )
        prices[body_digest("job", order.job.body)] = kept.price_micro(job)
        await asyncio.sleep(0)
    with kept.taking(space, sum(size for digest, size in brought.items() if not kept.has_blob(space, digest)), prices):
        kept.add_blobs(space, brought)
        return await visit.run(request)


# Blobs and data sets


@guards(BlobName)
async def _blob(visit: TenantCall, request: BlobName) -> Any:
    if reaches(visit, "blob", digest_named(request.digest)):
        return await visit.run(request)
    if visit.verb.gives is bool:
        return False
    raise _no_blob()


def _no_blob() -> UnknownBlob:
    return UnknownBlob("no such bytes here", field="digest", limit="the blobs of your tenant", fix="send them first")


@guards(Ids)
async def _missing(visit: TenantCall, request: Ids) -> Ids:
    digests = digests_named(request)
    own = [digest for digest in digests if is_own(visit, "blob", digest)]
    there = {digest.hex() for digest in own}
    there -= set((await visit.run(Ids(tuple(sorted(there))))).digests)
    _kept(visit).add_blobs(visit.caller.space, (digest for digest in own if digest.hex() in there))
    return Ids(tuple(digest.hex() for digest in digests if digest.hex() not in there))


@guards(NamedBlob)
async def _upload(visit: TenantCall, request: NamedBlob) -> None:
    with _kept(visit).taking(visit.caller.space, len(request.body), {}):
        await visit.run(request)
    _kept(visit).add_blobs(visit.caller.space, [digest_named(request.digest)])
    await visit.handlers[REGISTRY].saved()


@guards(DataOrder)
async def _data_set(visit: TenantCall, request: DataOrder) -> Any:
    """The node keeps room for the whole set from now on. `DataHandler` itself keeps the sets of tenants apart."""
    is_new = not _jobs(visit).data.holds(visit.caller.space, request)
    with _kept(visit).taking(visit.caller.space, request.chunks.size_bytes * is_new, {}):
        return await visit.run(request)


# Contracts and money


def _require_contract(visit: TenantCall, contract: bytes, function: str = "") -> None:
    if not reaches(visit, "contract", contract, function):
        limit = "the contracts of your tenant"
        raise UnknownContract("no such contract here", field="contract", limit=limit, fix="deploy it first")


def _require_callee(visit: TenantCall, core: JobCore) -> None:
    if core.call:
        _require_contract(visit, core.call.contract, core.program.entry)


def _opened(visit: TenantCall, answer: ContractHead) -> ContractHead:
    if head := answer.head:
        _kept(visit).add_blobs(visit.caller.space, (head.deployment.contract.program, head.state))
    return answer


@guards(QuoteRequest)
async def _quote(visit: TenantCall, request: QuoteRequest) -> Any:
    """A contract that is not the caller's is quoted like one that is not deployed yet."""
    _jobs(visit).require_bought(request.core, visit.caller)
    if (call := request.core.call) and not reaches(visit, "contract", call.contract):
        request = replace(request, core=replace(request.core, call=replace(call, contract=bytes(DIGEST_BYTES))))
    return await visit.run(request)


@guards(AskContract)
async def _contract(visit: TenantCall, request: AskContract) -> ContractHead:
    _require_contract(visit, request.contract)
    return _opened(visit, await visit.run(request))


@guards(DeployOrder)
async def _deployment(visit: TenantCall, request: DeployOrder) -> ContractHead:
    deployment = decode(request.deployment.body, Deployment)
    _require_signers(visit, "deployer", request.deployment.signer, deployment.deployer)
    with _kept(visit).taking(visit.caller.space, len(request.program) + len(request.state), {}):
        # First, because the ledger may take the contract although its answer never comes.
        _kept(visit).add_contract(visit.caller.space, body_digest("deployment", request.deployment.body))
        return _opened(visit, await visit.run(request))


@guards(MoneyOrder)
async def _money(visit: TenantCall, request: MoneyOrder) -> Any:
    _require_signers(visit, "transaction", request.transaction.signer)
    return await visit.run(request)


@guards(AccountName)
async def _account(visit: TenantCall, request: AccountName) -> AccountView:
    """The movements of a provider name the jobs and accounts of its buyers."""
    view: AccountView = await visit.run(request)
    return view if visit.caller.sees(bytes.fromhex(view.account)) else replace(view, movements=())


@guards(FeedPlace)
async def _scores(visit: TenantCall, request: FeedPlace) -> ScoreFeed:
    """Scores can be recomputed without the ids of the jobs."""
    page: ScoreFeed = await visit.run(request)
    shown = (one if is_own(visit, "job", bytes.fromhex(one.job)) else replace(one, job="") for one in page.changes)
    return replace(page, changes=tuple(shown))


# Grants


@guards(Grantee)
async def _grantee(visit: TenantCall, request: Grantee) -> Any:
    _require_signers(visit, "bundle", visit.handlers[GRANTS].account_of(request.bundle))
    return await visit.run(request)


@guards(GrantOrder)
async def _grant(visit: TenantCall, request: GrantOrder) -> Any:
    """No grant opens this endpoint, so nobody passes on what they were granted."""
    grant = request.grant
    _require_signers(visit, "owner", grant.owner)
    if grant.kind == "function":
        _require_contract(visit, grant.object)
    elif grant.kind == "data":
        if not _jobs(visit).data.is_whole(visit.caller.space, Digest(grant.object)):
            limit = "a whole set of your tenant"
            raise UnknownData("no such data set here", field="data", limit=limit, fix="quorate data list")
    elif grant.kind != "blob":
        _require_jobs(visit, [grant.object])
    elif not reaches(visit, "blob", grant.object):
        raise _no_blob()
    with _kept(visit).taking(visit.caller.space, len(request.data), {}):
        return await visit.run(request)
