"""The Python client of a network: `quorate.connect()` for plain code, `await quorate.aconnect()` for asyncio. Both have
the same methods.

    compute = quorate.connect()
    job = compute.submit(draft)
    plaintext = compute.wait(job).decrypt()

Keys never leave the client's files: the client seals jobs, verifies draws and opens results itself. The node belongs to
the user, but it learns only what it needs.

What a plain job does not need is imported at its first use, because every command waits for this module.
"""

from __future__ import annotations

import contextlib
import secrets
import time
from collections.abc import AsyncIterator, Callable, Sequence
from functools import cached_property, partial
from os import PathLike
from pathlib import Path
from typing import TYPE_CHECKING, Self

from msgspec.structs import replace

from quorate import errors
from quorate.api import endpoints
from quorate.api.endpoints import (
    JobName,
    admission,
    digest_named,
    disputes,
    evm,
    friends,
    monitoring,
    operations,
    require_job_id,
)
from quorate.client import wall_clock
from quorate.client.api_client import ApiClient
from quorate.client.budget_fit import affordable, may_shrink
from quorate.client.draft import Draft
from quorate.client.draft_origin import Origin
from quorate.client.drafting.defaults import Fitted, best_offered, quote_variants, within_caps, within_offers
from quorate.client.drafting.lane_choice import in_webassembly
from quorate.client.drafting.offered_limits import raise_to_offers
from quorate.client.drafting.sold_functions import as_sold, depends_on_build, with_one_build
from quorate.client.draw_verifier import DrawVerifier
from quorate.client.friend_names import node_named
from quorate.client.job_hook import ATTEMPTS, OnSubmitted
from quorate.client.keyring import USER, Keyring, keyring_of
from quorate.client.money import VALID_MS, account_named, checked_amount, order_of
from quorate.client.network_lanes import NetworkLanes
from quorate.client.node_address import api_client_for
from quorate.client.preemption import is_stoppable, resumed, run_legs
from quorate.client.products import ProductNamespaces
from quorate.client.response_checks import error_without_result, node_behind, require_job, status_of
from quorate.client.results import Result, make_result, read_array, read_array_log, read_log, read_output
from quorate.client.sealing import Parties
from quorate.client.spot_checks import SpotChecks
from quorate.client.submitter import ClientParts, Submitter
from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.digests import body_digest
from quorate.language.state import EMPTY_STATE
from quorate.model.admission_views import (
    USUAL_MINUTES,
    InvitationOrder,
    InvitationView,
    MemberView,
    NewInvitation,
    RemovalOrder,
    RemovalView,
)
from quorate.model.codec import decode
from quorate.model.contract import Contract
from quorate.model.dataset import DataSet
from quorate.model.demands import Proof
from quorate.model.dispute import Case
from quorate.model.evm import EvmReceipt
from quorate.model.friends import FriendOrder, FriendView, Repayment
from quorate.model.money import AccountView, Move
from quorate.model.monitoring_views import BackupView, Counts, JobChange, Period, ProviderList, Timeline
from quorate.model.outcome import Outcome, Receipt
from quorate.model.output import Output
from quorate.model.score_feed import NEWEST, ScoreFeed
from quorate.model.submission import Await
from quorate.model.tensors import TENSORS
from quorate.model.transaction import ContractHead, DepositStake, TakeStake, TransferCredits
from quorate.model.units import DIGEST_BYTES, HOUR_MS, Digest, JobId
from quorate.model.views import (
    DISAGREE,
    DeploymentQuote,
    Explanation,
    JobList,
    JobView,
    LedgerView,
    NetworkView,
    NodeView,
    Quote,
    Ready,
)
from quorate.node.config import home_folder, load_genesis
from quorate.node.home import FIRST_JOBS, spans_machines
from quorate.privacy.tier import JobKeys
from quorate.privacy.tiers import tier_of_keys

if TYPE_CHECKING:
    from quorate.client.access import Access
    from quorate.client.channels import Channels
    from quorate.client.datasets import AddedData, DataProgress, DataSets, DataView
    from quorate.client.drafting.files import Named
    from quorate.client.grants import GrantsClient
    from quorate.client.live_log import Live, LiveReader
    from quorate.client.models.results import ModelResult
    from quorate.client.policies import OwnPolicies
    from quorate.client.reservations import Reservations
    from quorate.client.team import TeamClient
    from quorate.model.market_views import MarketOrder, MarketView
    from quorate.model.node_departure import DepartureView, ServiceView
    from quorate.model.provider_price_views import PriceView

WAIT_MS = 10_000
COLLUDERS_PER_MILLE = 200
Home = str | PathLike[str] | None


async def aconnect(home: Home = None, user: str = USER) -> Client:
    """A client of the network under `home` (default: QUORATE_HOME), with the keys in its folder `user`. Raises
    NoNetwork, MissingKey, or PolicyRefused if the node belongs to another network."""
    folder = home_folder("" if home is None else str(home))
    genesis = load_genesis(folder)
    if user == USER and spans_machines(str(folder)) and not (folder / USER).exists():
        fix = "under another QUORATE_HOME: quorate node join INVITATION --role requester, or both"
        said = f"the node under {folder} has not joined as a requester, so it cannot buy"
        raise errors.MissingKey(said, field="QUORATE_HOME", fix=fix)
    keyring = keyring_of(folder, user)
    draw_verifier = DrawVerifier(keyring.identity(), genesis, secrets.token_bytes)
    api = api_client_for(folder, user)
    try:
        node, runs_jobs = await node_behind(api, genesis)
    except BaseException:
        await api.close()
        raise
    parties = Parties(draw_verifier.network, draw_verifier.identity.node_id, node)
    client = _client_for(folder)(parties, draw_verifier, keyring, api, folder)
    client.placer.may_ask = runs_jobs and not api.signs_in
    return client


def _client_for(home: Path) -> type[Client]:
    if not (home / FIRST_JOBS).is_dir():
        return Client
    from quorate.legacy.client import CarriedClient

    return CarriedClient


class Client(ProductNamespaces):
    """One user at one node. Name a job by its id in hexadecimal, or by the beginning of it."""

    def __init__(
        self, parties: Parties, draw_verifier: DrawVerifier, keyring: Keyring, api: ApiClient, home: Path | None = None
    ) -> None:
        self.parties = parties
        self.genesis = draw_verifier.genesis
        self._keyring = keyring
        self.api = api
        self._draw_verifier = draw_verifier
        self._now_ms = wall_clock.now_ms
        self._submitter = Submitter(parties, draw_verifier, keyring, api, self._job_hook, home)
        self._draw = self._submitter.draw
        self._job_keys = self._submitter.keys
        self.placer = self._submitter.placer
        self.lanes = NetworkLanes(self._submitter, keyring, self.genesis.caps.limits)
        self._spot = SpotChecks(self, draw_verifier.identity, api, self.placer, self._job_keys)
        self.proposer = ClientParts(draw_verifier, keyring, api, self._submitter, self._draw)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def close(self) -> None:
        await self.api.close()

    @cached_property
    def access(self) -> Access:
        from quorate.client.access import Access

        return Access(self.api, self.parties.requester, self.send)

    @cached_property
    def grants(self) -> GrantsClient:
        from quorate.client.grants import GrantsClient

        return GrantsClient(
            self.parties, self._draw_verifier.identity, self.api, self._job_keys, self._draw, self.contract
        )

    @cached_property
    def team(self) -> TeamClient:
        from quorate.client.team import TeamClient

        return TeamClient(self)

    @cached_property
    def channels(self) -> Channels:
        from quorate.client.channels import Channels

        return Channels(self.parties, self._draw_verifier, self.api, self._draw, self._now_ms)

    @cached_property
    def reservations(self) -> Reservations:
        from quorate.client.reservations import Reservations

        return Reservations(self.api, self.channels, self._now_ms)

    @property
    def policies(self) -> OwnPolicies:
        return self._submitter.policies

    def sender_facts(self) -> dict[str, object]:
        """What `--json` says about the identity that sends the jobs."""
        return {}

    # Starting jobs ----------------------------------------------------------------------------------------------------

    async def quote(self, draft: Draft, colluders_per_mille: int = COLLUDERS_PER_MILLE) -> Quote:
        """The price, who can read what, and the odds of a wrong result if that share of the operators colludes. The
        input is not sent."""
        (draft,) = await self.placer.placed([await self.lanes.chosen(draft)])
        return await self._submitter.quote(draft, colluders_per_mille)

    async def fit(self, draft: Draft) -> Fitted:
        """Fits what the draft leaves open to this network: see `client/drafting/defaults.py`. Raises CohortTooLarge."""
        (draft,) = await self.placer.placed([await self.lanes.chosen(draft)])
        fitting = self._fit_to_offers(draft)
        return await (
            affordable(self.api, self.parties.requester, fitting, self.quote) if may_shrink(draft) else fitting
        )

    async def _fit_to_offers(self, draft: Draft) -> Fitted:
        if not draft.is_here and (draft.left_open or draft.choices):
            draft = within_caps(await self._submitter.within_quota(draft), self.genesis.caps.limits)
            quotes = await quote_variants(draft, self.quote)
            best, offers = best_offered([(each, quote.offers) for each, quote in quotes])
            best = as_sold(best, offers, quotes[0][1].removed) if best.program.function else best
            draft = within_offers(best, offers, quotes[0][1].removed)
            draft = raise_to_offers(draft, offers, self.genesis.caps.limits)
        return Fitted(draft, await self.quote(draft))

    def report_uploads(self, progress: DataProgress | None) -> None:
        """Call `progress` while a submission sends large inputs, with the step, the bytes done and their total."""
        self._submitter.upload_progress = progress

    async def submit(self, draft: Draft, key: str = "") -> str:
        """Seals, signs and sends the job. Returns its id once the node no longer needs this client to run it. The same
        `key` always gives the same job."""
        return (await self._submitter.submit(await self._ready(draft, key), key)).hex()

    async def submit_many(self, drafts: Sequence[Draft]) -> tuple[str, ...]:
        """Submits many jobs in batches, which is faster. If a job cannot be matched, its state says so."""
        drafts = [await self._ready(draft) for draft in drafts]
        return tuple(job.hex() for job in await self._submitter.submit_many(drafts))

    async def _ready(self, draft: Draft, key: str = "") -> Draft:
        """The draft in its lane or with its build, and with its reservation if it buys one."""
        draft = await self.lanes.chosen(draft, key)
        if depends_on_build(draft) and not (await self.placer.placed([draft]))[0].is_here:
            draft = await with_one_build(draft, self.quote)
        return await self.reservations.for_job(draft, key) if draft.buy else draft

    async def run(self, draft: Draft, attempts: int = ATTEMPTS, submitted: OnSubmitted | None = None) -> Result:
        """Submits and waits. After a failed session it tries again with fresh shares, in at most `attempts` jobs. A
        stoppable job goes on after each stop."""
        if is_stoppable(draft):
            return await run_legs(self, await self.lanes.chosen(draft), submitted)
        if attempts < 1:
            raise errors.InvalidField(str(attempts), field="attempts", limit="at least 1", fix="leave it out")
        if hook := self._job_hook(draft.tier):
            return await hook.run(self, draft, attempts, submitted)
        job = await self.submit(draft)
        if submitted:
            submitted(job, ())
        return await self.wait(job)

    async def resumed(self, draft: Draft, job: str) -> Draft:
        """What is left of `draft` after its `job` was stopped. Raises InvalidField."""
        return resumed(in_webassembly(draft), await self.result(job))

    async def knows(self, key: str, draft: Draft) -> bool:
        """Whether the node has this draft under `key` already. Raises IdempotencyConflict."""
        return await self._submitter.knows(await self.lanes.chosen(draft, key), key)

    # Following jobs ---------------------------------------------------------------------------------------------------

    async def status(self, job: str) -> JobView:
        return await self._explained(await status_of(self.api, _named(job).job))

    async def _explained(self, view: JobView) -> JobView:
        """The view of a split vote with its cause and fix, if this client has the job's keys."""
        if view.detail != DISAGREE:
            return view
        from quorate.client.split_votes import cause_and_fix

        try:
            keys = await self._keys(view)
            cause, fix = await cause_and_fix(await self.receipt(view.job), keys, self.api.get)
        except errors.QuorateError:
            return view
        # A provider's text must not pass for the fix.
        return replace(view, detail=f"{DISAGREE}: {cause.replace('; fix:', ', fix:')}; fix: {fix}")

    async def explain(self, job: str) -> Explanation:
        """Why the job is in its present state: which rule left which provider out, which clock is running, and its
        history."""
        return await self.api.ask(endpoints.explain, _named(job))

    async def timeline(self, job: str) -> Timeline:
        """The steps of a job with their times, who ran it, how they voted, and what they were paid."""
        return await self.api.ask(monitoring.timeline, _named(job))

    def name_of(self, job: str) -> str:
        """The name of a job's program, or of a contract. Only the client that sent it knows it."""
        return self._keyring.name_of(_id(job))

    def origin_of(self, job: str) -> Origin | None:
        """Where the job was drafted. Only the client that submitted the job knows it."""
        return self._keyring.origin_of(_id(job))

    def operators_of(self, job: str) -> tuple[str, ...]:
        """Who got the shares of a job, by the draw that this client has checked. Empty for other jobs."""
        return self._keyring.operators(_id(job))

    async def watch(self, job: str) -> AsyncIterator[JobView]:
        """Yields the state at each change, until the job is settled. If the node restarts meanwhile, this goes on with
        the new process."""
        view = None
        while view is None or not view.settled:
            try:
                changes = self.api.changes(monitoring.events, monitoring.JobEventPlace(_named(job).job))
                async for view in (change.job async for change in changes if change.job):
                    yield await self._explained(view)
            except errors.NoNetwork:
                await self.api.wait_for_return()

    async def live(self, job: str) -> Live:
        """What the members are doing now, the progress, and the newest part of the live log. Nobody has voted on it."""
        return await (await self._live_reader(job)).read()

    async def follow(self, job: str) -> AsyncIterator[Live]:
        """Yields `live` twice a second until the job has ended, each time with the new part of the log. The last second
        of a run is only in its result and its `logs`. If the node restarts, this goes on where it was."""
        try:
            reader = await self._live_reader(job)
        except errors.NoNetwork:
            await self.api.wait_for_return()
            reader = await self._live_reader(job)
        async for seen in reader.follow():
            yield seen

    async def _live_reader(self, job: str) -> LiveReader:
        from quorate.client.live_log import LiveReader

        view = await self.status(job)
        return LiveReader(self.api, view.job, await self._keys(view))

    async def page(
        self, limit: int = 100, *, state: str = "", text: str = "", since_ms: int = 0, cursor: str = ""
    ) -> JobList:
        """Jobs, newest first. `state` is `open`, or states with commas between them. `text` is a part of the name, or
        the beginning of the id. `cursor` is the `next` of the page before."""
        jobs: tuple[JobView, ...] = ()
        while True:
            part = await self.api.ask(
                monitoring.listing, monitoring.Newest(limit - len(jobs), state, text, since_ms, cursor)
            )
            jobs, cursor = jobs + part.jobs, part.next
            if not cursor or len(jobs) >= limit:
                return JobList(jobs, next=cursor)

    async def list(self, limit: int = 100, *, state: str = "", text: str = "") -> tuple[JobView, ...]:
        """The jobs of the first `page`."""
        return (await self.page(limit, state=state, text=text)).jobs

    async def changes(self, after: str = "") -> AsyncIterator[JobChange]:
        """Yields the newest view of each job that changes after this cursor, or from now on. The first change, and one
        in 15 s, has no job. Raises NoNetwork when the node goes: call it again with the last cursor."""
        while True:  # a stream ends with its session
            async with contextlib.aclosing(
                self.api.changes(monitoring.changes, monitoring.EventPlace(after))
            ) as stream:
                async for change in stream:
                    after = change.cursor
                    yield change

    async def cancel(self, job: str) -> JobView:
        """Cancels the job, and returns once its program no longer runs anywhere."""
        return await self.api.ask(endpoints.cancel, _named(job))

    # Results ----------------------------------------------------------------------------------------------------------

    async def wait(self, job: str, timeout_s: float | None = None, *, final: bool = True) -> Result:
        """Waits for the result and returns it once the job is settled. With `final=False` it returns as soon as the
        result is there. A program that failed has a result too, whose `ok` is false. Raises the JobError that ended a
        job without result, or WorldError after `timeout_s`."""
        listing = await self._when(job, timeout_s, final=final, results=True)
        (view,) = listing.jobs
        if not view.has_result:
            raise error_without_result(await self._explained(view))
        return await self._result(view, listing.results)

    async def wait_settled(self, job: str, timeout_s: float | None = None) -> JobView:
        """Waits until the job is settled and returns its state, whether it succeeded or not. If the process that
        submitted the job died, this client gives the node the wrapped keys that are still due."""
        return (await self._when(job, timeout_s, final=True, results=False)).jobs[0]

    async def _when(self, job: str, timeout_s: float | None, *, final: bool, results: bool) -> JobList:
        until = None if timeout_s is None else time.monotonic() + timeout_s
        named = _named(job).job
        job_id = _id(named if len(named) == 2 * DIGEST_BYTES else (await self.status(named)).job)
        # If another process submitted the job, the node may still wait for wrapped keys: ask that first.
        left_ms = _left_ms(until) if self._submitter.has_finished(job_id) else 0
        while True:
            listing = await self._listing(Await(jobs=(job_id,), wait_ms=max(0, left_ms), final=final, results=results))
            (view,) = listing.jobs
            require_job(view.job, job_id.hex())
            if view.settled or (view.ended and not final):
                return listing
            if view.needs_wraps and await self._job_keys.can_wrap(job_id):
                await self._submitter.wrap_when_drawn([job_id])
            left_ms = _left_ms(until)
            if left_ms < 0:
                raise errors.WorldError(
                    f"job {view.job[:16]} is still {view.doing}",
                    field="timeout",
                    limit=f"{timeout_s} s",
                    fix="wait longer",
                )

    async def wait_all(self, jobs: Sequence[str]) -> tuple[JobView, ...]:
        """Waits until all jobs are settled and returns their states, in the same order."""
        ids = tuple(_id(job) for job in jobs)
        views: dict[str, JobView] = {}
        for start in range(0, len(ids), 1024):
            part = ids[start : start + 1024]
            while not all((found := views.get(job.hex())) and found.settled for job in part):
                request = Await(jobs=part, wait_ms=WAIT_MS, final=True, results=False)
                views.update({view.job: view for view in (await self._listing(request)).jobs})
        return tuple(views[job.hex()] for job in ids)

    async def _listing(self, request: Await) -> JobList:
        """Waits for the jobs, also while the node restarts."""
        while True:
            try:
                return await self.api.ask(endpoints.wait, request, request.wait_ms)
            except errors.NoNetwork:
                await self.api.wait_for_return()

    async def result(self, job: str) -> Result:
        """The result, without waiting. Raises NotFinished, or the JobError that ended the job."""
        view = await self.status(job)
        if view.detail.startswith(DISAGREE):
            raise error_without_result(view)
        return await self._result(view, ())

    async def _result(self, view: JobView, ready: Sequence[Ready]) -> Result:
        found = await self._spot.checked(view, await self._opened(view, ready))
        earlier = self._keyring.earlier_legs(_id(view.job))
        return found.after(tuple([await self._opened(await self.status(job), ()) for job in earlier]))

    async def _opened(self, view: JobView, ready: Sequence[Ready]) -> Result:
        """Opens and checks the result. Fetches it from the node unless it is in `ready`."""
        if ready:
            found = decode(ready[0].result, Outcome)
        else:
            found = await self.api.ask(endpoints.result, JobName(view.job))
        require_job(found.job.hex(), view.job)
        copies = {copy.result_digest: entry.copy for entry in ready if entry.copy for copy in found.delivered[:1]}

        async def fetch(digest: Digest) -> bytes:
            return copies.get(digest) or await self.api.get(digest)

        try:
            keys = await self._keys(view)
            if keys and (hook := self._job_hook(tier_of_keys(keys))):
                return await hook.finish(found, keys, fetch)
            if self._job_keys.is_proved(_id(view.job)):
                return await self._proved(Result(found, await read_output(found, keys, fetch)))
            is_own_model = self._keyring.has_model(_id(view.job))  # the view is only the node's word
            if view.elements > 1 and not is_own_model:
                return Result(found, await read_array(found, keys, fetch, view.elements))
            output = await read_output(found, keys, fetch)
            if keys and (terms := keys.job.core.split):
                from quorate.client.models.split_results import split_result

                return await split_result(await self._model_result(found, output), terms, self._submitter.splits)
            if is_own_model or view.output_media == TENSORS:
                result = await self._model_result(found, output)
                if view.agreed > 1 and not result.is_checked:
                    result.check_line = view.vote_line
                return result
            return make_result(found, output, keys, self.api)
        except errors.WorldError:
            raise
        except errors.QuorateError as fault:
            if self._job_keys.is_proved(_id(view.job)) and not isinstance(fault, errors.ProofTooLong):
                raise  # a result that is not proved must never look ok
            return Result(found, fault)

    async def _model_result(self, outcome: Outcome, output: Output) -> ModelResult:
        from quorate.client.models.results import model_result

        return await model_result(outcome, output, self._keyring, self.api.get)

    async def _proved(self, found: Result) -> Result:
        from quorate.client.proof_check import proved_result

        return await proved_result(found, await self.receipt(found.job), self.api, self.parties.network)

    async def _keys(self, view: JobView) -> JobKeys | None:
        return await self._job_keys.unless_public(_id(view.job))

    async def logs(self, job: str) -> bytes:
        """What the program wrote to standard error; for an array, the text of all runs in order. It is sealed like the
        result."""
        return b"".join(await self.element_logs(job))

    async def element_logs(self, job: str) -> tuple[bytes, ...]:
        """What each run of an array wrote to standard error. An ordinary job has one run."""
        view = await self.status(job)
        found = await self.api.ask(endpoints.result, JobName(view.job))
        keys = await self._keys(view)
        if keys and keys.job.parts:
            return (b"",)  # a plan prints nothing
        if view.elements > 1:
            return await read_array_log(found, keys, self.api.get, view.elements)
        return ((await read_log(found, keys, self.api.get)).stderr,)

    # Receipts and disputes --------------------------------------------------------------------------------------------

    async def receipt(self, job: str) -> Receipt:
        named = _named(job)
        receipt = await self.api.ask(endpoints.receipt, named)
        require_job(body_digest("job", receipt.job.body).hex(), named.job)
        return receipt

    async def proof(self, job: str) -> bytes:
        """The proof of a job with proof `stark`, as a file. A check of its receipt needs it. Raises InvalidField if the
        job has none."""
        from quorate.client.proof_check import proof_of

        return await proof_of(self.api, await self.receipt(job))

    async def evm_receipt(self, job: str) -> EvmReceipt:
        """The word of the ledger's signers on a public job that was settled in the last day, for the contract of
        `quorate.receipt.evm.contract_source`. It is not post-quantum."""
        return await self._for_evm(job, refuted=False)

    async def evm_refutation(self, job: str) -> EvmReceipt:
        """Their word that a jury has refuted a job. With it, that contract refuses the job's receipt."""
        return await self._for_evm(job, refuted=True)

    async def _for_evm(self, job: str, *, refuted: bool) -> EvmReceipt:
        """A contract believes its constructor for ever. So that is made here, from the genesis of this client."""
        from quorate.receipt.evm import evm_receipt_of

        named = _named(job)
        endpoint = evm.evm_refutation if refuted else evm.evm_receipt
        answer = await self.api.ask(endpoint, named)
        require_job(answer.job.hex(), named.job)
        if refuted != (answer.statement is None):
            raise errors.BadCommitment("the node answered another question", field="statement", fix="check your node")
        history = ValidatorHistory(self.genesis, answer.handovers)
        return evm_receipt_of(history, answer.job, answer.statement, answer.stdout, answer.signatures)

    async def dispute(self, job: str, budget_micro: int | None = None, *, disclose_to_jury: bool = False) -> str:
        """Has a settled job judged by a jury, and returns the id of the jury's job. You pay the jury, and
        pledge one bond for each member that you accuse. You get both back only if it refutes the result. Name the job
        of somebody else by its whole id. Raises NotDisputable, DisputeTooLate,
        NeverSettled, AlreadyRefuted, JuryTooSmall and UnaffordableJob; nothing is charged then.

        Your own sealed job needs `disclose_to_jury`. The jurors then read its script, files, data sets and result.
        The ledger draws them from all other operators, whatever operators and regions the job had named.

        Each juror needs the limits of the first job. So by default each has the usual budget of a job."""
        from quorate.client.disputes import submit_jury

        case = await self.jury_terms(job)
        return await submit_jury(case, budget_micro, self.parties, self.proposer, disclose_to_jury)

    async def jury_terms(self, job: str) -> Case:
        """The terms on which the ledger would let a jury judge this job now. It is free. Raises like `dispute`."""
        named = _named(job)
        case = (await self.api.ask(disputes.case, named)).case
        if case is None or not body_digest("job", case.job).hex().startswith(named.job):
            raise errors.BadCommitment("the node has shown another job", field="job")
        return case

    async def scores(self) -> dict[str, int]:
        """The published scores, by operator. An operator that is missing still has 500."""
        return dict((await self.score_feed(NEWEST)).scores or {})

    async def score_feed(self, start: int = 0) -> ScoreFeed:
        """The next changes of scores, from this place of the ledger's log on. Ask again with its `next`."""
        return await self.api.ask(disputes.score_feed, disputes.FeedPlace(start))

    async def recomputed_scores(
        self, start: int = 0, before: dict[str, int] | None = None
    ) -> tuple[dict[str, int], ScoreFeed]:
        """The scores that follow from the feed, and its last page, which has the published ones. To go on later, pass
        that page's `next` and these scores. Raises ResultGone if the ledger has removed a part of the feed."""
        from quorate.client.disputes import recompute_scores

        return await recompute_scores(self.score_feed, self.genesis, start, before)

    # Data sets --------------------------------------------------------------------------------------------------------

    @cached_property
    def _data(self) -> DataSets:
        from quorate.client.datasets import DataSets

        return DataSets(self._draw_verifier.identity, self._keyring, self.api, self._draw)

    async def add_data(
        self, path: Named, name: str = "", *, fresh: bool = False, progress: DataProgress | None = None
    ) -> AddedData:
        """Seals a file or a folder as a data set, and sends what the node lacks of it. It replaces an earlier set of
        this name (default: the file's name without its suffix). With `fresh`, unchanged content gets a new key too."""
        return await self._data.add(path, name, fresh, progress)

    async def data(self, name: str) -> DataSet:
        """The data set of this name, for the workspace of a job. It holds the key. Raises UnknownData."""
        return self._keyring.data(name).data

    async def take_data(self, grant: str, name: str) -> DataView:
        """Lets your jobs use a data set that you were granted, under this name."""
        return await self._data.take(grant, name)

    async def list_data(self) -> tuple[DataView, ...]:
        return await self._data.listing()

    async def remove_data(self, name: str) -> None:
        """Removes a data set from the node, and its key from this machine. Running jobs keep it until they end."""
        await self._data.remove(name)

    # Contracts --------------------------------------------------------------------------------------------------------

    async def contract(self, contract: str, *accounts: bytes) -> ContractHead:
        """The head of a contract, which a call needs. `accounts` are ids of 16 bytes whose balances the call may read.
        Raises UnknownContract, or StateUnresolved if no node that answers has the contract's state."""
        return await self._contracts.head(contract, *accounts)

    async def contract_state(self, contract: str) -> dict[bytes, bytes]:
        """The entries of the contract's state, by key."""
        return await self._contracts.state(contract)

    async def deployment_quote(self, contract: Contract, proof: Proof) -> DeploymentQuote:
        """What calls of a contract would cost if it were deployed with `proof`, and how many operators could control
        them."""
        return await self._contracts.deployment_quote(contract, proof)

    async def usual_proof(self, contract: Contract) -> Proof:
        """The default proof for calls of a contract. Raises CohortTooLarge if there are too few operators for a
        quorum."""
        return await self._contracts.usual_proof(contract)

    async def deploy(
        self, program: bytes, state: bytes = EMPTY_STATE, proof: Proof | None = None, *, name: str = ""
    ) -> str:
        """Puts a contract on the ledger and returns its id. All calls will be proved by `proof` (default:
        `usual_proof`). Raises BadContract, the errors of `contract_of` for a module, CohortTooLarge, or PolicyRefused
        with the ledger's reason. `name` is for your own lists, and stays on this device."""
        contract = await self._contracts.deploy(program, state, proof)
        self._keyring.note_contract(contract, name)
        return contract.hex()

    def contracts(self) -> tuple[str, ...]:
        """The ids of the contracts that were deployed from this device, newest first."""
        return self._keyring.contracts()

    # Money and friends ------------------------------------------------------------------------------------------------

    async def account(self, name: str = "") -> AccountView:
        """Your credits and stake, or those of the member or id `name`. Raises UnknownAccount."""
        key = await account_named(self.api, name) if name else self.parties.requester
        return await self.api.ask(endpoints.account, endpoints.AccountName(key.hex()))

    async def send(self, amount_micro: int, to: str) -> AccountView:
        """Sends credits to the name of a member or to an id. Returns your account. Raises TooFewCredits."""
        return await self._move(partial(TransferCredits, to=await account_named(self.api, to)), amount_micro)

    async def add_stake(self, amount_micro: int) -> AccountView:
        return await self._move(DepositStake, amount_micro)

    async def take_stake(self, amount_micro: int) -> AccountView:
        """Puts stake on its way back. The last entry of `leaving` says when it is free. Raises StakeLocked."""
        return await self._move(TakeStake, amount_micro)

    async def _move(self, kind: Callable[..., Move], amount_micro: int) -> AccountView:
        amount = checked_amount(amount_micro)
        until = self._now_ms() + VALID_MS
        move = kind(network=self.parties.network, amount_micro=amount, expires_ms=until, nonce=self._draw(DIGEST_BYTES))
        return await self.api.ask(endpoints.move, order_of(self._draw_verifier, move))

    async def friends(self) -> tuple[FriendView, ...]:
        """The friends of your node, their friends, and who owes what. Each change returns this whole list too."""
        return (await self.api.ask(friends.friends, None)).friends

    async def add_friend(
        self, node: str, *, free: bool = False, credit_micro: int = 0, vouch: bool = False
    ) -> tuple[FriendView, ...]:
        """Writes the rule for the node with this name or id; `FriendOrder` explains it. Raises UnknownAccount."""
        return (
            await self.api.ask(friends.add_friend, FriendOrder(node_named(node), free, credit_micro, vouch))
        ).friends

    async def remove_friend(self, node: str) -> tuple[FriendView, ...]:
        """Raises UnknownFriend."""
        return (await self.api.ask(friends.remove_friend, friends.FriendName(node_named(node)))).friends

    async def note_repayment(self, node: str, amount_micro: int) -> tuple[FriendView, ...]:
        """Lowers the debt of a node. No money moves."""
        return (await self.api.ask(friends.note_repayment, Repayment(node_named(node), amount_micro))).friends

    # The network and its members --------------------------------------------------------------------------------------

    async def network(self) -> NetworkView:
        return await self.api.ask(endpoints.network, None)

    async def ledger_state(self) -> LedgerView:
        """Who orders the ledger, and whether it goes on."""
        return await self.api.ask(endpoints.ledger_state, None)

    async def providers(self) -> ProviderList:
        return await self.api.ask(monitoring.providers, None)

    async def market(
        self,
        kind: str = "",
        function: str = "",
        privacy: str = "",
        region: str = "",
        *,
        by: MarketOrder = "near",
        pays_micro: int = 0,
    ) -> MarketView:
        """Who offers what, the median prices, and the open auctions. `privacy` and `region` may have several names,
        with commas between."""
        from quorate.api.endpoints.market import MarketQuery, market

        return await self.api.ask(market, MarketQuery(kind, function, privacy, region, by, pays_micro))

    async def members(self) -> tuple[MemberView, ...]:
        """The members, with those that were removed."""
        views = await self.api.ask(admission.members, None)
        return tuple(views)

    async def invite(
        self,
        *,
        operator: str = "",
        neighbourhood: str = "",
        role: str = "",
        machines: int = 1,
        minutes: int = USUAL_MINUTES,
    ) -> NewInvitation:
        """Makes an invitation; `InvitationOrder` explains the defaults. Only a governor's node can do this."""
        return await self.api.ask(admission.invite, InvitationOrder(operator, neighbourhood, role, machines, minutes))

    async def invitations(self) -> tuple[InvitationView, ...]:
        views = await self.api.ask(admission.invitations, None)
        return tuple(views)

    async def revoke_invitation(self, invitation: str) -> InvitationView:
        return await self.api.ask(admission.revoke_invitation, admission.invitation_named(invitation))

    async def remove_member(self, node: str, *, keep_invitation: bool = False) -> RemovalView:
        """Removes the member with this name or id for ever, and revokes its invitation. Raises NotAMember."""
        return await self.api.ask(admission.remove_member, RemovalOrder(node, keep_invitation))

    # Your node --------------------------------------------------------------------------------------------------------

    async def node_state(self) -> NodeView:
        """Who your node is, and whether it does its work."""
        return await self.api.ask(endpoints.node_state, None)

    async def is_ready(self) -> bool:
        """Whether your node takes work."""
        try:
            await self.api.ask(operations.readiness, None)
        except errors.NotServing:
            return False
        return True

    async def counts(self, per: Period = "minute", last: int = 60) -> Counts:
        """Your settled jobs in each of the `last` minutes or hours."""
        return await self.api.ask(monitoring.counts, monitoring.LastPeriods(per, last))

    async def metrics(self) -> str:
        """The metrics of your node, as Prometheus reads them."""
        return await self.api.ask(operations.metrics, None)

    async def price(
        self,
        *,
        floor_micro: int | None = None,
        standing_micro: int | None = None,
        auto: bool | None = None,
        proof_micro: int | None = None,
        proves: bool | None = None,
    ) -> PriceView:
        """The price of the node's provider for a million of fuel, after the changes that are given. With `auto` it
        follows the load, and never falls under the floor. `proof_micro` is the price of the smallest proof, and
        `proves` says whether it sells proofs at all."""
        from quorate.api.endpoints.prices import own_price, set_price
        from quorate.model.provider_price_views import PriceOrder

        order = PriceOrder(floor_micro, standing_micro, auto, proof_micro, proves)
        if order == PriceOrder():
            return await self.api.ask(own_price, None)
        return await self.api.ask(set_price, order)

    async def drain(self) -> ServiceView:
        """Lets the node take no new jobs until `resume`. Jobs under way go on."""
        from quorate.api.endpoints.drain import drain

        return await self.api.ask(drain, None)

    async def resume(self) -> ServiceView:
        """Lets a drained node take jobs again."""
        from quorate.api.endpoints.drain import resume

        return await self.api.ask(resume, None)

    async def leave(self) -> DepartureView:
        """Lets the node leave the network; its process keeps running. Raises JobsUnderWay."""
        from quorate.api.endpoints.drain import leave

        return await self.api.ask(leave, None)

    async def back_up(self) -> BackupView:
        """Lets the node write a backup on its own machine."""
        return await self.api.ask(operations.back_up, None, HOUR_MS)

    async def backups(self) -> tuple[BackupView, ...]:
        views = await self.api.ask(operations.backups, None)
        return tuple(views)

    async def check_backup(self, name: str) -> BackupView:
        """Raises BadBackup unless the backup passes the checks that a restore makes of its file."""
        return await self.api.ask(operations.check_backup, operations.BackupName(name), HOUR_MS)

    async def restore(self, name: str) -> BackupView:
        """Sets the drained node back to this backup; it restarts. Returns a new backup of the state before."""
        return await self.api.ask(operations.restore, operations.BackupName(name), HOUR_MS)


def _left_ms(until: float | None) -> int:
    """How long the next request may wait for its answer. Negative when the time is over."""
    return WAIT_MS if until is None else min(WAIT_MS, int(1000 * (until - time.monotonic())))


def _named(job: str) -> JobName:
    """Checks that `job` can be an id before it becomes part of a path."""
    text = job.strip().lower()
    require_job_id(text)
    return JobName(text)


def _id(job: str) -> JobId:
    return JobId(Digest(digest_named(job, "job")))
