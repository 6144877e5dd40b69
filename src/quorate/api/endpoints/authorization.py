"""Checks that the objects in a tenant's question are its own, and that they fit its quotas.

`Verb.call` finds the guard by the type of the question, so a new verb about a job cannot forget the check. What belongs
to another tenant is refused by the same line as what does not exist.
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
from quorate.api.endpoints.registry import GRANTS, GUARDS, REGISTRY, TENANTS, Guard, Visit, digest_named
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
    from quorate.node.access.tenant_usage import Belongings
    from quorate.node.roles.requester.job_handler import JobDesk

ThingKind = Literal["job", "blob", "contract"]


def reaches(visit: Visit, kind: ThingKind, thing: bytes, function: str = "") -> bool:
    """Whether the caller may use this thing for this verb. Only this function decides it."""
    return is_own(visit, kind, thing) or _grants(visit).lets(visit.caller, visit.verb.scope, kind, thing, function)


def is_own(visit: Visit, kind: ThingKind, thing: bytes) -> bool:
    kept = _kept(visit)
    if kind == "job":
        return (signer := kept.signer_of(thing)) is not None and visit.caller.sees(signer)
    return (kept.has_blob if kind == "blob" else kept.has_contract)(visit.caller.space, thing)


def guards(*kinds: type) -> Callable[[Guard], Guard]:
    def listed(guard: Guard) -> Guard:
        GUARDS.update(dict.fromkeys(kinds, guard))
        return guard

    return listed


def _kept(visit: Visit) -> Belongings:
    kept: Belongings = visit.desks[TENANTS].belongings
    return kept


def _grants(visit: Visit) -> GrantBook:
    book: GrantBook = visit.desks[GRANTS]
    return book


def _jobs(visit: Visit) -> JobDesk:
    desk: JobDesk = visit.desks["requester"]
    return desk


def _require_signers(visit: Visit, field: str, *accounts: bytes) -> None:
    """The desk verifies the signature afterwards."""
    if not all(map(visit.caller.sees, accounts)):
        limit, fix = "a key of the caller's tenant", "sign with your own key"
        raise NotAllowed("signed by another account", field=field, limit=limit, fix=fix)


# Jobs


def _no_job() -> UnknownJob:
    return UnknownJob("no such job here", field="job", limit="the jobs of your tenant", fix="quorate list")


def _require_jobs(visit: Visit, jobs: Iterable[bytes]) -> None:
    if not all(reaches(visit, "job", job) for job in jobs):
        raise _no_job()


def _open_results(visit: Visit, jobs: Iterable[bytes]) -> None:
    """The answer names results and logs by their digests, and the tenant will ask for them next."""
    for job in jobs:
        if is_own(visit, "job", job):
            _kept(visit).add_blobs(visit.caller.space, _jobs(visit).outputs(JobId(job)))
        else:
            _grants(visit).open_outputs(visit.caller, job, _jobs(visit).outputs(JobId(job)))


async def _while_granted(visit: Visit, job: bytes, items: AsyncGenerator[Any, None]) -> AsyncGenerator[Any, None]:
    async with contextlib.aclosing(items):
        async for item in items:
            if not reaches(visit, "job", job):
                return
            yield item


@guards(JobName)
async def _named_job(visit: Visit, ask: JobName) -> Any:
    require_job_id(ask.job)
    is_whole = len(ask.job) == 2 * DIGEST_BYTES
    fitting = [bytes.fromhex(ask.job)] if is_whole else _kept(visit).jobs_beginning(ask.job)
    found = [job for job in fitting if reaches(visit, "job", job)]
    if not found:
        raise _no_job()
    if len(found) > 1:
        raise InvalidField(f"more than one job begins with {ask.job}", field="job", fix="give more of the id")
    answer = await visit.run(ask if is_whole else replace(ask, job=found[0].hex()))
    if visit.verb in (result, receipt):
        _open_results(visit, found)
    if isinstance(answer, AsyncGeneratorType) and not is_own(visit, "job", found[0]):
        return _while_granted(visit, found[0], answer)
    return answer


@guards(JobIds, Await, EvidenceOrder)
async def _listed_jobs(visit: Visit, ask: JobIds | Await | EvidenceOrder) -> Any:
    if isinstance(ask, Await) and ask.results:
        visit = visit._replace(verb=result)  # a grant of the job alone must not show its result
    _require_jobs(visit, ask.jobs)
    answer = await visit.run(ask)
    _require_jobs(visit, ask.jobs)  # a grant may have ended during the wait
    if isinstance(ask, Await) and ask.results:
        _open_results(visit, ask.jobs)
    return answer


@guards(Wraps)
async def _wraps(visit: Visit, ask: Wraps) -> Any:
    _require_jobs(visit, (entry.job for entry in ask.jobs))
    return await visit.run(ask)


@guards(Submission)
async def _submission(visit: Visit, ask: Submission) -> Any:
    kept, space = _kept(visit), visit.caller.space
    brought: dict[bytes, int] = {blob_digest(data): len(data) for data in ask.blobs}
    prices: dict[bytes, int] = {}
    for order in ask.orders:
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
        return await visit.run(ask)


# Blobs and data sets


@guards(BlobName)
async def _blob(visit: Visit, ask: BlobName) -> Any:
    if reaches(visit, "blob", digest_named(ask.digest)):
        return await visit.run(ask)
    if visit.verb.gives is bool:
        return False
    raise _no_blob()


def _no_blob() -> UnknownBlob:
    return UnknownBlob("no such bytes here", field="digest", limit="the blobs of your tenant", fix="send them first")


@guards(Ids)
async def _missing(visit: Visit, ask: Ids) -> Ids:
    digests = digests_named(ask)
    own = [digest for digest in digests if is_own(visit, "blob", digest)]
    there = {digest.hex() for digest in own}
    there -= set((await visit.run(Ids(tuple(sorted(there))))).digests)
    _kept(visit).add_blobs(visit.caller.space, (digest for digest in own if digest.hex() in there))
    return Ids(tuple(digest.hex() for digest in digests if digest.hex() not in there))


@guards(NamedBlob)
async def _upload(visit: Visit, ask: NamedBlob) -> None:
    with _kept(visit).taking(visit.caller.space, len(ask.body), {}):
        await visit.run(ask)
    _kept(visit).add_blobs(visit.caller.space, [digest_named(ask.digest)])
    await visit.desks[REGISTRY].saved()


@guards(DataOrder)
async def _data_set(visit: Visit, ask: DataOrder) -> Any:
    """The node keeps room for the whole set from now on. `DataDesk` itself keeps the sets of tenants apart."""
    is_new = not _jobs(visit).data.holds(visit.caller.space, ask)
    with _kept(visit).taking(visit.caller.space, ask.chunks.size_bytes * is_new, {}):
        return await visit.run(ask)


# Contracts and money


def _require_contract(visit: Visit, contract: bytes, function: str = "") -> None:
    if not reaches(visit, "contract", contract, function):
        limit = "the contracts of your tenant"
        raise UnknownContract("no such contract here", field="contract", limit=limit, fix="deploy it first")


def _require_callee(visit: Visit, core: JobCore) -> None:
    if core.call:
        _require_contract(visit, core.call.contract, core.program.entry)


def _opened(visit: Visit, answer: ContractHead) -> ContractHead:
    if head := answer.head:
        _kept(visit).add_blobs(visit.caller.space, (head.deployment.contract.program, head.state))
    return answer


@guards(QuoteRequest)
async def _quote(visit: Visit, ask: QuoteRequest) -> Any:
    """A contract that is not the caller's is quoted like one that is not deployed yet."""
    _jobs(visit).require_bought(ask.core, visit.caller)
    if (call := ask.core.call) and not reaches(visit, "contract", call.contract):
        ask = replace(ask, core=replace(ask.core, call=replace(call, contract=bytes(DIGEST_BYTES))))
    return await visit.run(ask)


@guards(AskContract)
async def _contract(visit: Visit, ask: AskContract) -> ContractHead:
    _require_contract(visit, ask.contract)
    return _opened(visit, await visit.run(ask))


@guards(DeployOrder)
async def _deployment(visit: Visit, ask: DeployOrder) -> ContractHead:
    deployment = decode(ask.deployment.body, Deployment)
    _require_signers(visit, "deployer", ask.deployment.signer, deployment.deployer)
    with _kept(visit).taking(visit.caller.space, len(ask.program) + len(ask.state), {}):
        # First, because the ledger may take the contract although its answer never comes.
        _kept(visit).add_contract(visit.caller.space, body_digest("deployment", ask.deployment.body))
        return _opened(visit, await visit.run(ask))


@guards(MoneyOrder)
async def _money(visit: Visit, ask: MoneyOrder) -> Any:
    _require_signers(visit, "transaction", ask.transaction.signer)
    return await visit.run(ask)


@guards(AccountName)
async def _account(visit: Visit, ask: AccountName) -> AccountView:
    """The movements of a provider name the jobs and accounts of its buyers."""
    view: AccountView = await visit.run(ask)
    return view if visit.caller.sees(bytes.fromhex(view.account)) else replace(view, movements=())


@guards(FeedPlace)
async def _scores(visit: Visit, ask: FeedPlace) -> ScoreFeed:
    """Scores can be recomputed without the ids of the jobs."""
    page: ScoreFeed = await visit.run(ask)
    shown = (one if is_own(visit, "job", bytes.fromhex(one.job)) else replace(one, job="") for one in page.changes)
    return replace(page, changes=tuple(shown))


# Grants


@guards(Grantee)
async def _grantee(visit: Visit, ask: Grantee) -> Any:
    _require_signers(visit, "bundle", visit.desks[GRANTS].account_of(ask.bundle))
    return await visit.run(ask)


@guards(GrantOrder)
async def _grant(visit: Visit, ask: GrantOrder) -> Any:
    """No grant opens this verb, so nobody passes on what they were granted."""
    grant = ask.grant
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
    with _kept(visit).taking(visit.caller.space, len(ask.data), {}):
        return await visit.run(ask)
