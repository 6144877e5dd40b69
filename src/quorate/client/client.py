"""The Python client: `quorate.connect()` for blocking code, `await quorate.aconnect()` for asyncio. Both have the same
methods.

    compute = quorate.connect()
    job = compute.submit(draft)
    plaintext = compute.wait(job).decrypt()

Keys never leave the client's files: the client encrypts jobs, verifies draws and decrypts results itself. The node
belongs to the user, but still receives only what it needs.

Modules that an ordinary job does not need are imported lazily, because every command imports this module.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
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
from quorate.api.endpoints.jobs import release_result
from quorate.client import wall_clock
from quorate.client.checks.draw_verifier import DrawVerifier
from quorate.client.data.source_changes import find_current_set
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import (
    Fitted,
    best_offered,
    put_fuel_first,
    quote_variants,
    within_caps,
    within_offers,
)
from quorate.client.drafting.offered_limits import choose_scratch, raise_to_offers
from quorate.client.drafting.runtime_choice import in_webassembly
from quorate.client.drafting.sold_functions import as_sold, depends_on_build, with_one_build
from quorate.client.hooks.job_hook import ATTEMPTS, OnSubmitted
from quorate.client.keys.keyring import USER, Keyring, keyring_of, require_data_name
from quorate.client.keys.sealing import Parties
from quorate.client.node_address import api_client_for
from quorate.client.payments.money import VALID_MS, account_named, checked_amount, order_of
from quorate.client.products import ProductNamespaces
from quorate.client.records.draft_origin import Origin
from quorate.client.results.result import (
    Result,
    make_result,
    read_array,
    read_array_log,
    read_log,
    read_output,
    read_unchecked,
)
from quorate.client.results.run_entries import is_stopped
from quorate.client.results.unchecked import Unchecked, has_unchecked_log
from quorate.client.submission.budget_fit import affordable, may_shrink
from quorate.client.submission.network_runtimes import NetworkRuntimes
from quorate.client.submission.preemption import is_stoppable, resumed, run_legs
from quorate.client.submission.run_counts import RunCounter
from quorate.client.submission.spot_checks import SpotChecks
from quorate.client.submission.submitter import ClientParts, Submitter
from quorate.client.transport.api_client import ApiClient
from quorate.client.transport.response_checks import error_without_result, node_behind, require_job, status_of
from quorate.client.user_text.friend_names import node_named
from quorate.client.user_text.user_warnings import warn_if_refuted
from quorate.crypto.checkpoints import ValidatorHistory
from quorate.crypto.digests import body_digest
from quorate.home.config import home_folder, load_genesis
from quorate.home.paths import FIRST_JOBS, spans_machines
from quorate.language.host import Call
from quorate.language.state import EMPTY_STATE
from quorate.model.contracts.contract import Contract
from quorate.model.contracts.contract_call import CallOutcome
from quorate.model.contracts.evm import EvmReceipt
from quorate.model.demands import Proof
from quorate.model.dispute import Case
from quorate.model.job_parts.dataset import DataSet
from quorate.model.market.friends import FriendOrder, FriendView, Repayment
from quorate.model.market.score_feed import NEWEST, ScoreFeed
from quorate.model.outcome import Outcome, Receipt
from quorate.model.payments.money import AccountView, Move
from quorate.model.program import CONTAINER_KINDS, NATIVE
from quorate.model.responses.admission_views import (
    USUAL_MINUTES,
    InvitationOrder,
    InvitationView,
    MemberView,
    NewInvitation,
    RemovalOrder,
    RemovalView,
)
from quorate.model.responses.monitoring_views import BackupView, Counts, JobChange, Period, ProviderList, Timeline
from quorate.model.responses.views import (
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
from quorate.model.runs.output import ArrayOutcome, Output
from quorate.model.runs.tensors import TENSORS
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RunInput
from quorate.model.serialization.codec import decode
from quorate.model.submission import Await
from quorate.model.transaction import ContractHead, DepositStake, TakeStake, TransferCredits
from quorate.model.units import DIGEST_BYTES, HOUR_MS, Digest, JobId
from quorate.privacy.tier import JobKeys
from quorate.privacy.tiers import tier_of_keys

if TYPE_CHECKING:
    from quorate.client.data.datasets import AddedData, DataProgress, DataSets, DataView
    from quorate.client.grants import GrantsClient
    from quorate.client.models.results import ModelResult
    from quorate.client.payments.channels import Channels
    from quorate.client.payments.reservations import Reservations
    from quorate.client.policies import OwnPolicies
    from quorate.client.teams.access import Access
    from quorate.client.teams.team import TeamClient
    from quorate.client.transport.live_log import Live, LiveReader
    from quorate.model.networks.node_departure import DepartureView, ServiceView
    from quorate.model.responses.market_views import MarketOrder, MarketView
    from quorate.model.responses.provider_price_views import PriceView
    from quorate.scripts.job_files import Named

WAIT_MS = 10_000  # the longest wait of one long-polling request
COLLUDERS_PER_MILLE = 200
Home = str | PathLike[str] | None


async def aconnect(home: Home = None, user: str = USER) -> Client:
    """Connect to your node, and return a client for asyncio.

    Args:
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        user: The subdirectory of `home` that contains your keys. Default: `client`.

    Returns:
        A client. Close it, or use it in an `async with` statement.

    Raises:
        NoNetwork: No node is running under `home`.
        MissingKey: This machine has no keys with which to submit jobs.
        PolicyRefused: The node belongs to another network.

    Example:
        async with await quorate.aconnect() as compute:
            result = await compute.run(draft)
    """
    folder = home_folder("" if home is None else str(home))
    genesis = load_genesis(folder)
    if user == USER and spans_machines(str(folder)) and not (folder / USER).exists():
        fix = "under another QUORATE_HOME, run: quorate node join INVITATION --role requester, or both"
        message = f"the node under {folder} has not joined as a requester, so it cannot submit jobs"
        raise errors.MissingKey(message, field="QUORATE_HOME", fix=fix)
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
    """The asyncio client of one user at one node. `quorate.aconnect` creates it.

    The client encrypts jobs, verifies which providers were drawn, and decrypts results itself, so your keys never leave
    this machine. `Quorate` has the same methods for code without asyncio. Amounts are in micro-credits (1,000,000 are
    one credit).

    Attributes:
        parties: The ids of the network, of you as the requester, and of your node.
        genesis: The founding parameters of the network.
    """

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
        self._draw = self._submitter.draw  # returns random bytes
        self._job_keys = self._submitter.keys
        self.placer = self._submitter.placer  # decides between the user's own node and other providers
        self.lanes = NetworkRuntimes(self._submitter, keyring, self.genesis.caps.limits)  # chooses native or Wasm
        self._spot = SpotChecks(self, draw_verifier.identity, api, self.placer, self._job_keys)
        self.proposer = ClientParts(draw_verifier, keyring, api, self._submitter, self._draw)
        self._run_counter = RunCounter(keyring, lambda view: self._opened(view, ()))
        self._last_array: dict[tuple[bytes, bytes], ArrayOutcome] = {}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the connection to the node. Submitted jobs keep running."""
        await self.api.close()

    @cached_property
    def access(self) -> Access:
        """Tenants, roles and API tokens of your node; see `Access`."""
        from quorate.client.teams.access import Access

        return Access(self.api, self.parties.requester, self.send)

    @cached_property
    def grants(self) -> GrantsClient:
        """Access for other people to your results and data; see `GrantsClient`."""
        from quorate.client.grants import GrantsClient

        return GrantsClient(
            self.parties, self._draw_verifier.identity, self.api, self._job_keys, self._draw, self.contract
        )

    @cached_property
    def team(self) -> TeamClient:
        """Shared jobs, comments and copies within your tenant; see `TeamClient`."""
        from quorate.client.teams.team import TeamClient

        return TeamClient(self)

    @cached_property
    def channels(self) -> Channels:
        """Payment channels to single providers; see `Channels`."""
        from quorate.client.payments.channels import Channels

        return Channels(self.parties, self._draw_verifier, self.api, self._draw, self._now_ms)

    @cached_property
    def reservations(self) -> Reservations:
        """Machines that a provider reserves for you; see `Reservations`."""
        from quorate.client.payments.reservations import Reservations

        return Reservations(self.api, self.channels, self._now_ms)

    @property
    def policies(self) -> OwnPolicies:
        """The policies that this client applies to its own jobs.

        For internal use.
        """
        return self._submitter.policies

    def sender_facts(self) -> dict[str, object]:
        """Return extra fields for `--json` output about the identity that submits the jobs. An ordinary client has
        none.

        For internal use.
        """
        return {}

    # Starting jobs ----------------------------------------------------------------------------------------------------

    async def quote(self, draft: Draft, colluders_per_mille: int = COLLUDERS_PER_MILLE) -> Quote:
        """Estimate the price of a job, who could read its data, and the odds of a wrong result.

        Nothing is charged, and the input is not uploaded.

        Args:
            draft: The job, from `Builder.build`.
            colluders_per_mille: How many in 1,000 operators are assumed to collude when the odds are computed. Default:
                200.

        Returns:
            The quote. Its `error` is set if the job could not be matched now.
        """
        if draft.needs_fit:
            draft = (await self.fit(draft)).draft
        (draft,) = await self.placer.placed([await self.lanes.chosen(draft)])
        return await self._submitter.quote(draft, colluders_per_mille)

    async def fit(self, draft: Draft) -> Fitted:
        """Choose the limits and the way of checking the result that you left unspecified in a job, to suit the current
        offers.

        Args:
            draft: The job, from `Builder.build`.

        Returns:
            The adapted `draft` and its `quote`.

        Raises:
            CohortTooLarge: Too few providers can run the job.
        """
        (draft,) = await self.placer.placed([await self.lanes.chosen(dataclasses.replace(draft, needs_fit=False))])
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
        elif not draft.is_here and draft.can_use_disk:
            draft = choose_scratch(draft, (await self.quote(draft)).offers)
        draft = put_fuel_first(draft)
        quote = await self.quote(draft)
        draft.note_choice()
        return Fitted(draft, quote)

    def report_uploads(self, progress: DataProgress | None) -> None:
        """Set a callback that reports progress while large inputs are uploaded.

        Args:
            progress: Called with the name of the step, the bytes done and the total bytes. None removes the callback.
        """
        self._submitter.upload_progress = progress

    async def submit(self, draft: Draft, key: str = "") -> str:
        """Encrypt, sign and submit a job, without waiting for its result.

        The method returns once the node can run the job without this client.

        Args:
            draft: The job, from `Builder.build`.
            key: An idempotency key: submitting the same draft with the same key again returns the same job. Default:
                every call creates a new job.

        Returns:
            The id of the job in hexadecimal.

        Raises:
            UnaffordableJob: Your balance or the job's budget does not cover the price.
            IdempotencyConflict: `key` was already used for a different job.
        """
        return (await self._submitter.submit(await self._prepare_draft(draft, key), key)).hex()

    async def submit_many(self, drafts: Sequence[Draft]) -> tuple[str, ...]:
        """Submit many jobs in batches, which is faster than one at a time.

        Args:
            drafts: The jobs, from `Builder.build`.

        Returns:
            The job ids, in the same order. If no providers are found for a job, its `status` reports that.
        """
        drafts = [await self._prepare_draft(draft) for draft in drafts]
        return tuple(job.hex() for job in await self._submitter.submit_many(drafts))

    async def _prepare_draft(self, draft: Draft, key: str = "") -> Draft:
        """Choose the draft's runtime, bind it to one build of its function if needed, and buy any reservation."""
        if draft.needs_fit and not await self._is_submitted(draft, key):
            draft = (await self.fit(draft)).draft
        draft = await self.lanes.chosen(draft, key)
        draft.note_choice()
        if depends_on_build(draft) and not (await self.placer.placed([draft]))[0].is_here:
            draft = await with_one_build(draft, self.quote)
        return await self.reservations.for_job(draft, key) if draft.buy else draft

    async def _is_submitted(self, draft: Draft, key: str) -> bool:
        """Return whether `key` names this draft's job, which must then be found even if its providers have gone."""
        try:
            return bool(key) and await self._submitter.knows(draft, key)
        except errors.IdempotencyConflict:  # `fit` may have lowered the budget, so `submit` compares the fitted draft
            return False

    async def run(self, draft: Draft, attempts: int = ATTEMPTS, submitted: OnSubmitted | None = None) -> Result:
        """Submit a job and wait for its result. A preemptible job is resubmitted each time that it is stopped.

        Args:
            draft: The job, from `Builder.build`.
            attempts: For a job on secret shares, the maximum number of jobs to try, each with new shares. Default: 3.
            submitted: Called after each submission with the job id and, for secret shares, the operators' names.

        Returns:
            The result. Check its `ok`, because a program that failed has a result too.

        Raises:
            JobError: The job ended without a result.
        """
        if is_stoppable(draft):
            return await run_legs(self, await self.lanes.chosen(draft), submitted)
        if attempts < 1:
            raise errors.InvalidField(
                f"a job cannot be attempted {attempts} times", field="attempts", limit="at least 1", fix="omit attempts"
            )
        if hook := self._job_hook(draft.tier):
            return await hook.run(self, draft, attempts, submitted)
        job = await self.submit(draft)
        if submitted:
            submitted(job, ())
        return await self.wait(job)

    async def resumed(self, draft: Draft, job: str) -> Draft:
        """Return a draft that continues a preemptible job from the state that it saved.

        Args:
            draft: The draft of the job that was stopped.
            job: The id of the job in hexadecimal, or a unique prefix of it.

        Raises:
            InvalidField: The job cannot be continued.
        """
        return resumed(in_webassembly(draft), await self.result(job))

    async def knows(self, key: str, draft: Draft) -> bool:
        """Return whether this draft has already been submitted under an idempotency key.

        Args:
            key: The key that was passed to `submit`.
            draft: The job, from `Builder.build`.

        Raises:
            IdempotencyConflict: `key` was used for a different job.
        """
        return await self._submitter.knows(await self.lanes.chosen(draft, key), key)

    # Following jobs ---------------------------------------------------------------------------------------------------

    async def status(self, job: str) -> JobView:
        """Return the current state of a job, without waiting.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.

        Raises:
            UnknownJob: The node has no such job.
        """
        return await self._explained(await status_of(self.api, _parse_job_name(job).job))

    async def _explained(self, view: JobView) -> JobView:
        """Add the details that need the job's keys: the count of failed runs, or the cause and fix of a split vote."""
        if view.detail != DISAGREE:
            return await self._run_counter.count(view)
        from quorate.client.results.split_votes import explain_split

        try:
            keys = await self._keys(view)
            cause, fix = await explain_split(await self.receipt(view.job), keys, self.api.get)
        except errors.QuorateError:
            return view
        # Text from a provider must not be able to pose as Quorate's suggested fix.
        return replace(view, detail=f"{DISAGREE}: {cause.replace('; fix:', ', fix:')}; fix: {fix}")

    async def explain(self, job: str) -> Explanation:
        """Explain why a job is in its current state.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.

        Returns:
            Which rule excluded which provider, which timeout is running, and the job's history.
        """
        found = await self.api.ask(endpoints.explain, _parse_job_name(job))
        if found.state != "completed":
            return found
        return replace(found, runs_failed=(await self.status(found.job)).runs_failed)

    async def timeline(self, job: str) -> Timeline:
        """Return the steps of a job with their times, who ran it, how they voted, and what they were paid.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        found = await self.api.ask(monitoring.timeline, _parse_job_name(job))
        return replace(found, job=await self._run_counter.count(found.job))

    def name_of(self, job: str) -> str:
        """Return the name of a job's program, or of a contract. Only the client that submitted it knows the name.

        Args:
            job: The full id of the job or contract, in hexadecimal.
        """
        return self._keyring.name_of(_id(job))

    def origin_of(self, job: str) -> Origin | None:
        """Return where on this machine a job was drafted, or None if this client has no record of that.

        Args:
            job: The full id of the job, in hexadecimal.
        """
        return self._keyring.origin_of(_id(job))

    def operators_of(self, job: str) -> tuple[str, ...]:
        """Return the operators that received the secret shares of a job.

        The result is empty for other kinds of jobs, and for jobs whose keys are not on this machine.

        Args:
            job: The full id of the job, in hexadecimal.
        """
        return self._keyring.operators(_id(job))

    async def watch(self, job: str) -> AsyncIterator[JobView]:
        """Follow the state of a job until it is settled, even across restarts of the node.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.

        Yields:
            The state of the job after each change.
        """
        view = None
        while view is None or not view.settled:
            try:
                changes = self.api.changes(monitoring.events, monitoring.JobEventPlace(_parse_job_name(job).job))
                async for view in (change.job async for change in changes if change.job):
                    yield await self._explained(view)
            except errors.NoNetwork:
                await self.api.wait_for_return()

    async def live(self, job: str) -> Live:
        """Return what the providers of a running job are doing, its progress, and the newest part of its log.

        This is unverified: the providers have not voted on it.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        return await (await self._live_reader(job)).read()

    async def follow(self, job: str) -> AsyncIterator[Live]:
        """Follow the progress and the log of a running job until it ends, even across restarts of the node.

        The output of the last second of a run appears only in its result and in `logs`.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.

        Yields:
            Twice a second, the same as `live`, with only the new part of the log.
        """
        try:
            reader = await self._live_reader(job)
        except errors.NoNetwork:
            await self.api.wait_for_return()
            reader = await self._live_reader(job)
        async for seen in reader.follow():
            yield seen

    async def _live_reader(self, job: str) -> LiveReader:
        from quorate.client.transport.live_log import LiveReader

        view = await self.status(job)
        return LiveReader(self.api, view.job, await self._keys(view))

    async def page(
        self, limit: int = 100, *, state: str = "", text: str = "", since_ms: int = 0, cursor: str = ""
    ) -> JobList:
        """Return one page of your jobs, newest first.

        Args:
            limit: The maximum number of jobs to return. Default: 100.
            state: `open` for unfinished jobs, or state names separated by commas. Default: all states.
            text: Only jobs whose name contains this text, or whose id starts with it.
            since_ms: Only jobs from this time on, in milliseconds since 1970. Default: all.
            cursor: The `next` field of the previous page. Default: the first page.

        Returns:
            The `jobs`, and the cursor `next`, which is empty on the last page.
        """
        jobs: tuple[JobView, ...] = ()
        while True:
            part = await self.api.ask(
                monitoring.listing, monitoring.Newest(limit - len(jobs), state, text, since_ms, cursor)
            )
            jobs, cursor = jobs + part.jobs, part.next
            if not cursor or len(jobs) >= limit:
                return JobList(await self._run_counter.count_all(jobs), next=cursor)

    async def list(self, limit: int = 100, *, state: str = "", text: str = "") -> tuple[JobView, ...]:
        """Return your most recent jobs, newest first. Use `page` to read further.

        Args:
            limit: The maximum number of jobs to return. Default: 100.
            state: `open` for unfinished jobs, or state names separated by commas. Default: all states.
            text: Only jobs whose name contains this text, or whose id starts with it.
        """
        return (await self.page(limit, state=state, text=text)).jobs

    async def changes(self, after: str = "") -> AsyncIterator[JobChange]:
        """Follow the changes of all your jobs, indefinitely.

        Args:
            after: The `cursor` of the last change that you have seen. Default: start now.

        Yields:
            The newest state of each job that changes. The first item, and a heartbeat every 15 seconds, have no job.

        Raises:
            NoNetwork: The node went away. Call the method again with the last cursor.
        """
        while True:  # the stream ends when the API session does, so reopen it
            async with contextlib.aclosing(
                self.api.changes(monitoring.changes, monitoring.EventPlace(after))
            ) as stream:
                async for change in stream:
                    after = change.cursor
                    yield replace(change, job=await self._run_counter.count(change.job)) if change.job else change

    async def cancel(self, job: str) -> JobView:
        """Cancel a job, and return its state once its program no longer runs anywhere.

        It waits at most 60 seconds for that. After this time, the state may show a job that has not ended yet.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        return await self._run_counter.count(await self.api.ask(endpoints.cancel, _parse_job_name(job)))

    # Results ----------------------------------------------------------------------------------------------------------

    async def wait(self, job: str, timeout_s: float | None = None, *, final: bool = True) -> Result:
        """Wait for a job to finish, and return its result.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
            timeout_s: How long to wait, in seconds. Default: no limit.
            final: Also wait until the job is settled (paid). False returns as soon as the result exists. Default: True.

        Returns:
            The result. Check its `ok`, because a program that failed has a result too.

        Raises:
            JobError: The job ended without a result.
            WorldError: The timeout expired. The job keeps running.
        """
        listing = await self._when(job, timeout_s, final=final, results=True)
        (view,) = listing.jobs
        if not view.has_result:
            raise error_without_result(await self._explained(view))
        return await self._result(view, listing.results)

    async def wait_settled(self, job: str, timeout_s: float | None = None) -> JobView:
        """Wait until a job is settled (paid or refunded), and return its state, whether it succeeded or not.

        If the process that submitted the job has died, this client sends the keys that the providers still need.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
            timeout_s: How long to wait, in seconds. Default: no limit.

        Raises:
            WorldError: The timeout expired. The job keeps running.
        """
        listing = await self._when(job, timeout_s, final=True, results=False)
        return await self._run_counter.count(listing.jobs[0])

    async def _when(self, job: str, timeout_s: float | None, *, final: bool, results: bool) -> JobList:
        until = None if timeout_s is None else time.monotonic() + timeout_s
        named = _parse_job_name(job).job
        job_id = _id(named if len(named) == 2 * DIGEST_BYTES else (await self.status(named)).job)
        # If another process submitted the job, its members may still lack the job's key, which this client must encrypt
        # ("wrap") for them. So first poll without waiting.
        left_ms = _left_ms(until) if self._submitter.has_finished(job_id) else 0
        while True:
            listing = await self._poll_jobs(
                Await(jobs=(job_id,), wait_ms=max(0, left_ms), final=final, results=results)
            )
            (view,) = listing.jobs
            require_job(view.job, job_id.hex())
            if view.settled or (view.ended and not final):
                return listing
            if view.needs_wraps and await self._job_keys.can_wrap(job_id):
                await self._submitter.wrap_when_drawn([job_id])
            left_ms = _left_ms(until)
            if left_ms < 0:
                raise errors.WorldError(
                    f"timed out waiting for job {view.job[:16]}, which is still {view.doing}",
                    field="timeout",
                    limit=f"{timeout_s} s",
                    fix="wait again, or increase the timeout",
                )

    async def wait_all(self, jobs: Sequence[str]) -> tuple[JobView, ...]:
        """Wait until several jobs are settled, and return their states in the same order.

        Args:
            jobs: The full ids of the jobs, in hexadecimal.
        """
        ids = tuple(_id(job) for job in jobs)
        views: dict[str, JobView] = {}
        for start in range(0, len(ids), 1024):
            part = ids[start : start + 1024]
            while not all((found := views.get(job.hex())) and found.settled for job in part):
                request = Await(jobs=part, wait_ms=WAIT_MS, final=True, results=False)
                views.update({view.job: view for view in (await self._poll_jobs(request)).jobs})
        return tuple([await self._run_counter.count(views[job.hex()]) for job in ids])

    async def poll(self, jobs: Sequence[str], wait_s: float) -> tuple[JobView, ...]:
        """Return the states of up to 1,024 jobs once all are settled, or after `wait_s` seconds. For internal use."""
        if not jobs:
            await asyncio.sleep(wait_s)
            return ()
        request = Await(jobs=tuple(map(_id, jobs)), wait_ms=int(1000 * wait_s), final=True, results=False)
        return (await self._poll_jobs(request)).jobs

    async def _poll_jobs(self, request: Await) -> JobList:
        """Long-poll the state of the jobs, and retry if the node restarts."""
        while True:
            try:
                return await self.api.ask(endpoints.wait, request, request.wait_ms)
            except errors.NoNetwork:
                await self.api.wait_for_return()

    async def result(self, job: str) -> Result:
        """Return the result of a finished job, without waiting.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.

        Raises:
            NotFinished: The job has no result yet.
            JobError: The job ended without a result.
        """
        view = await self.status(job)
        if view.detail.startswith(DISAGREE):
            raise error_without_result(view)
        return await self._result(view, ())

    async def unfinished(self, job: str) -> Unchecked | None:
        """Return what a native script or a container had written when its job ended with RunTimeout.

        It comes from one provider, and may be false. The result is None if no provider has delivered anything.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        from quorate.client.results.split_votes import read_timed_out

        view = await self.status(job)
        if view.error != errors.RunTimeout.__name__ or view.kind not in (NATIVE, *CONTAINER_KINDS):
            return None
        with contextlib.suppress(errors.UserError, errors.JobError, errors.PeerError):  # its own error matters more
            return await read_timed_out(await self.receipt(view.job), await self._keys(view), self.api.get)
        return None

    async def _result(self, view: JobView, ready: Sequence[Ready]) -> Result:
        found = await self._spot.checked(view, await self._opened(view, ready))
        if type(found) is Result:  # A subclass, as for a model or a job on shares, has only one run.
            self._run_counter.note_result(found)
        earlier = [await self.status(job) for job in self._keyring.earlier_legs(_id(view.job))]
        whole = found.after(tuple([await self._opened(leg, ()) for leg in earlier]))
        for leg in (*earlier, view):  # a leg is one job of a stopped and resumed run; their outputs are joined
            warn_if_refuted(leg)
            whole.refuted_by = leg.refuted_by or whole.refuted_by
        if view.kind in CONTAINER_KINDS:
            from quorate.client.records.clock_and_seed_check import describe_false_duration

            whole.withhold(describe_false_duration(self.origin_of(view.job), whole))
        return whole

    async def _opened(self, view: JobView, ready: Sequence[Ready]) -> Result:
        """Decrypt and check the result. It is fetched from the node unless it is in `ready`."""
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
            is_own_model = self._keyring.has_model(_id(view.job))  # from local records: the node could lie
            if view.elements > 1 and not is_own_model:
                # An array is often decrypted twice in a row: to count its failed runs, and then for its output.
                agreed = (found.job, found.accepted.tag)
                array = self._last_array.get(agreed) or await read_array(found, keys, fetch, view.elements)
                self._last_array = {agreed: array}
                return Result(found, array)
            output = await read_output(found, keys, fetch)
            if keys and (terms := keys.job.core.split):
                from quorate.client.models.split_results import split_result

                return await split_result(await self._model_result(found, output, keys), terms, self._submitter.splits)
            if is_own_model or view.output_media == TENSORS:
                result = await self._model_result(found, output, keys)
                if view.agreed > 1 and not result.is_checked:
                    result.check_line = view.vote_line
                return result
            whole = make_result(found, output, keys, self.api)
            is_unfinished = output.status == RunStatus.OUT_OF_FUEL and is_stopped(whole.read_runs()[0])
            if output.vote_on or is_unfinished:
                whole.unchecked = await read_unchecked(found, keys, fetch, output.vote_on, is_unfinished=is_unfinished)
            return whole
        except errors.WorldError:
            raise
        except errors.QuorateError as error:
            if self._job_keys.is_proved(_id(view.job)) and not isinstance(error, errors.ProofTooLong):
                raise  # a result that is not proved must never look ok
            return Result(found, error)

    async def _model_result(self, outcome: Outcome, output: Output, keys: JobKeys | None) -> ModelResult:
        from quorate.client.models.results import model_result

        return await model_result(outcome, output, self._keyring, self.api.get, keys)

    async def _proved(self, found: Result) -> Result:
        from quorate.client.proof_check import proved_result

        return await proved_result(found, await self.receipt(found.job), self.api, self.parties.network)

    async def _keys(self, view: JobView) -> JobKeys | None:
        return await self._job_keys.unless_public(_id(view.job))

    async def logs(self, job: str) -> bytes:
        """Return what a finished job wrote to standard error. For an array, the logs of all runs are concatenated.

        The log of a job with `vote_on` is one provider's, and unchecked.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        return b"".join(await self.element_logs(job))

    async def element_logs(self, job: str) -> tuple[bytes, ...]:
        """Return what each run of an array wrote to standard error. An ordinary job has one run.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        view = await self.status(job)
        # The voted output decides, so that a node cannot make the client skip the check of an ordinary log.
        if has_unchecked_log(view) and (unchecked := (await self._opened(view, ())).unchecked):
            return (unchecked.log,)
        found = await self.api.ask(endpoints.result, JobName(view.job))
        keys = await self._keys(view)
        if keys and keys.job.parts:
            return (b"",)  # a job on secret shares has no log
        if view.elements > 1:
            return await read_array_log(found, keys, self.api.get, view.elements)
        return ((await read_log(found, keys, self.api.get)).stderr,)

    # Receipts and disputes --------------------------------------------------------------------------------------------

    async def receipt(self, job: str) -> Receipt:
        """Return the receipt of a job: signed evidence of how it ran and was paid, which anyone can verify offline.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        named = _parse_job_name(job)
        receipt = await self.api.ask(endpoints.receipt, named)
        require_job(body_digest("job", receipt.job.body).hex(), named.job)
        return receipt

    async def proof(self, job: str) -> bytes:
        """Return the proof file of a job with proof method `stark`. It is needed to verify the job's receipt.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.

        Raises:
            InvalidField: The job has no such proof.
        """
        from quorate.client.proof_check import proof_of

        return await proof_of(self.api, await self.receipt(job))

    async def evm_receipt(self, job: str) -> EvmReceipt:
        """Return a receipt that an Ethereum contract can verify, signed by the ledger's signers.

        The job must be public, and settled within the last day. `quorate.receipt.evm.contract_source` returns the
        verifying contract. These signatures are not post-quantum.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        return await self._for_evm(job, refuted=False)

    async def evm_refutation(self, job: str) -> EvmReceipt:
        """Return a signed statement that a jury has refuted a job, for the contract of `evm_receipt`.

        Once that contract has the statement, it rejects the job's receipt.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        return await self._for_evm(job, refuted=True)

    async def _for_evm(self, job: str, *, refuted: bool) -> EvmReceipt:
        """Build an EVM receipt or refutation. A contract trusts its constructor arguments forever, so they are derived
        from this client's genesis and not taken from the node."""
        from quorate.receipt.evm import build_evm_receipt

        named = _parse_job_name(job)
        endpoint = evm.evm_refutation if refuted else evm.evm_receipt
        response = await self.api.ask(endpoint, named)
        require_job(response.job.hex(), named.job)
        if refuted != (response.statement is None):
            raise errors.BadCommitment(
                "the node's response does not match the request: it sent "
                f"{'a receipt' if refuted else 'a refutation'} for an EVM contract instead of "
                f"{'a refutation' if refuted else 'a receipt'}",
                field="statement",
                fix="report this to the operator of your node, which is faulty or dishonest",
            )
        history = ValidatorHistory(self.genesis, response.handovers)
        return build_evm_receipt(history, response.job, response.statement, response.stdout, response.signatures)

    async def dispute(self, job: str, budget_micro: int | None = None, *, disclose_to_jury: bool = False) -> str:
        """Dispute the result of a settled job: a jury of other providers runs it again.

        You pay the jury, and pledge one bond for each provider that you accuse. You get both back only if the jury
        refutes the result. Nothing is charged if this method raises an error.

        Args:
            job: The id of the job. A prefix is enough only for your own jobs.
            budget_micro: The maximum to spend on the jury, in micro-credits. Default: the usual budget of a job for
                each juror.
            disclose_to_jury: Required for your own encrypted job. The jurors can then read its script, files, data sets
                and result. They are drawn from all other operators, whichever operators and regions the job specified.

        Returns:
            The id of the jury's job.

        Raises:
            NotDisputable: No jury can judge this kind of job.
            DisputeTooLate: The period for disputes is over.
            NeverSettled: The ledger has not paid for a result of this job.
            AlreadyRefuted: A jury has already refuted the result.
            JuryTooSmall: Too few other operators are available.
            UnaffordableJob: Your balance or the budget does not cover the jury.
        """
        from quorate.client.submission.disputes import submit_jury

        case = await self.jury_terms(job)
        return await submit_jury(case, budget_micro, self.parties, self.proposer, disclose_to_jury)

    async def jury_terms(self, job: str) -> Case:
        """Return the terms on which a jury of other providers would run a job again if you disputed its result now.

        This is free, and raises the errors of `dispute`.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        named = _parse_job_name(job)
        case = (await self.api.ask(disputes.case, named)).case
        if case is None or not body_digest("job", case.job).hex().startswith(named.job):
            raise errors.BadCommitment("the node responded with a different job than the one requested", field="job")
        return case

    async def scores(self) -> dict[str, int]:
        """Return the reputation score (0 to 10,000) of each operator. An operator that is not listed has 500."""
        return dict((await self.score_feed(NEWEST)).scores or {})

    async def score_feed(self, start: int = 0) -> ScoreFeed:
        """Return one page of the changes to the operators' reputation scores.

        Args:
            start: The position in the ledger's log at which to start: 0 (the default), or `next` of the previous page.
        """
        return await self.api.ask(disputes.score_feed, disputes.FeedPlace(start))

    async def recomputed_scores(
        self, start: int = 0, before: dict[str, int] | None = None
    ) -> tuple[dict[str, int], ScoreFeed]:
        """Recompute the reputation scores from the ledger's log, so that you can check the published ones.

        Args:
            start: The position in the log at which to start: 0 (the default), or `next` of the page from an earlier
                call.
            before: The scores that the earlier call returned.

        Returns:
            The recomputed scores by operator, and the last page of the feed, which contains the published scores.

        Raises:
            ResultGone: The ledger has pruned a part of the feed.
        """
        from quorate.client.submission.disputes import recompute_scores

        return await recompute_scores(self.score_feed, self.genesis, start, before)

    # Data sets --------------------------------------------------------------------------------------------------------

    @cached_property
    def _data(self) -> DataSets:
        from quorate.client.data.datasets import DataSets

        return DataSets(self._draw_verifier.identity, self._keyring, self.api, self._draw)

    async def add_data(
        self, path: Named, name: str = "", *, fresh: bool = False, progress: DataProgress | None = None
    ) -> AddedData:
        """Encrypt a file or a directory as a data set that many jobs can use, and upload it to your node.

        Only the parts that the node is missing are uploaded. An earlier data set of the same name is replaced.

        Args:
            path: The file or directory.
            name: The name by which jobs refer to the data set. Default: the file's name without its suffix.
            fresh: Use a new key even if the content is unchanged. Default: False.
            progress: Called with the step (reading, sealing or sending), the bytes done and the total bytes.
        """
        return await self._data.add(path, name, fresh, progress)

    async def hold_inputs(self, draft: Draft, prefix: str) -> Draft:
        """Upload a job's large inputs, and name each of its data sets with `prefix` and a number, so that none expires.

        Returns the draft without local files. For internal use.
        """
        (draft,) = await self._submitter.upload_local_files([draft])
        for number, data in enumerate(decode(draft.input, RunInput).workspace.data):
            await self._data.hold(data, f"{prefix}{number}", draft.name)
        return draft

    async def add_result_data(self, job: str, name: str) -> DataSet:
        """Turn the large files of a finished job's result into a data set, without another upload.

        The call waits until your node has fetched the files from the providers. An earlier data set of the same name
        is replaced. The set contains the files that `Result.large_files` names; pass the others as ordinary files.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
            name: The name by which jobs refer to the data set.

        Returns:
            The data set, as `data` returns it.

        Raises:
            InvalidField: The result has no large files.
            NotFinished: The job has no result yet, or no provider has sent anything for five minutes.
            ResultGone: Neither your node nor the providers have the files.
        """
        from quorate.client.data.result_data import fetch_result_set

        require_data_name(name)
        result = await self.result(job)
        keys = await self._job_keys.unless_public(_id(result.job))
        data = await fetch_result_set(self.api, result.job, keys, result.large_files())
        await self._data.hold(data, name, f"job {result.job[:12]}")
        return data

    async def remove_large_files(self, job: str) -> None:
        """Delete the large files of a finished job's result from your node and from its providers.

        The receipt and the other files of the result stay, as does a data set that `add_result_data` has made.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.
        """
        await self.api.ask(release_result, _parse_job_name(job))

    async def data(self, name: str, *, allow: Sequence[str] = ()) -> DataSet:
        """Return a data set, including its key, for use in the workspace of a job.

        Args:
            name: The name of the data set.
            allow: With "old-data", accept a set whose files you have changed since you added it.

        Raises:
            InvalidField: The files from which you added the set have changed.
            UnknownData: You have no data set of this name.
        """
        return await asyncio.to_thread(find_current_set, self._keyring, name, allow)

    async def take_data(self, grant: str, name: str) -> DataView:
        """Accept a data set that somebody has granted to you, so that your jobs can use it.

        Args:
            grant: The id of the grant.
            name: The name under which your jobs will refer to the data set.
        """
        return await self._data.take(grant, name)

    async def list_data(self) -> tuple[DataView, ...]:
        """Return your data sets."""
        return await self._data.listing()

    async def remove_data(self, name: str) -> None:
        """Delete a data set from the node, and its key from this machine. Running jobs keep it until they end.

        Args:
            name: The name of the data set.
        """
        await self._data.remove(name)

    # Contracts --------------------------------------------------------------------------------------------------------

    async def contract(self, contract: str, *accounts: bytes) -> ContractHead:
        """Return the latest version (head) of a deployed smart contract, which `Builder.call` needs to prepare a call.

        Args:
            contract: The id of the deployed contract, in hexadecimal.
            *accounts: The 16-byte ids of the accounts whose balances the call may read.

        Raises:
            UnknownContract: No such contract is deployed.
            StateUnresolved: No reachable node has the contract's state.
        """
        return await self._contracts.head(contract, *accounts)

    async def contract_state(self, contract: str) -> dict[bytes, bytes]:
        """Return the stored state of a deployed contract, as values by key.

        Args:
            contract: The id of the deployed contract, in hexadecimal.
        """
        return await self._contracts.state(contract)

    async def try_call(
        self, head: ContractHead, call: Call, *, sender: bytes = b"", deposit_micro: int = 0
    ) -> CallOutcome:
        """Run a call of a deployed contract on this machine, and return its outcome. Nothing is committed or paid.

        Args:
            head: The version of the contract, from `contract`.
            call: The function and its arguments.
            sender: The 16-byte id of the caller. Default: your own.
            deposit_micro: The deposit that the contract sees, in micro-credits. Default: 0.
        """
        return await self._contracts.try_call(head, call, sender, deposit_micro)

    async def deployment_quote(self, contract: Contract, proof: Proof) -> DeploymentQuote:
        """Estimate what calls of a contract would cost, and how many operators could control their results.

        Args:
            contract: The contract, which need not be deployed.
            proof: How its calls would be checked.
        """
        return await self._contracts.deployment_quote(contract, proof)

    async def usual_proof(self, contract: Contract) -> Proof:
        """Return how the calls of a smart contract are checked by default (its proof method), if `deploy` is given
        none.

        Args:
            contract: The contract, which need not be deployed.

        Raises:
            CohortTooLarge: The network has too few operators for a quorum.
        """
        return await self._contracts.usual_proof(contract)

    async def deploy(
        self, program: bytes, state: bytes = EMPTY_STATE, proof: Proof | None = None, *, name: str = ""
    ) -> str:
        """Deploy a contract on the ledger.

        Args:
            program: The compiled contract, or a WebAssembly module.
            state: The encoded initial state. Default: empty.
            proof: How all future calls are checked. Default: the result of `usual_proof`.
            name: A name for your own lists. It stays on this machine.

        Returns:
            The id of the contract, in hexadecimal.

        Raises:
            BadContract: The program is not a valid contract.
            CohortTooLarge: The network has too few operators for this proof method.
            PolicyRefused: The ledger rejected the contract.
        """
        contract = await self._contracts.deploy(program, state, proof)
        self._keyring.note_contract(contract, name)
        return contract.hex()

    def contracts(self) -> tuple[str, ...]:
        """Return the ids of the contracts that were deployed from this machine, newest first."""
        return self._keyring.contracts()

    # Money and friends ------------------------------------------------------------------------------------------------

    async def account(self, name: str = "") -> AccountView:
        """Return the balance and the stake of an account.

        Args:
            name: The name of a member, or the id of an account. Default: your own account.

        Raises:
            UnknownAccount: There is no such account.
        """
        key = await account_named(self.api, name) if name else self.parties.requester
        return await self.api.ask(endpoints.account, endpoints.AccountName(key.hex()))

    async def send(self, amount_micro: int, to: str) -> AccountView:
        """Transfer credits from your account to another one, and return your updated account.

        Args:
            amount_micro: The amount, in micro-credits.
            to: The name of a member, or the id of an account.

        Raises:
            TooFewCredits: Your free balance is less than the amount.
        """
        return await self._move(partial(TransferCredits, to=await account_named(self.api, to)), amount_micro)

    async def add_stake(self, amount_micro: int) -> AccountView:
        """Move credits from your balance into your stake, the deposit that you can lose for cheating. Return your
        updated account.

        Args:
            amount_micro: The amount, in micro-credits.
        """
        return await self._move(DepositStake, amount_micro)

    async def take_stake(self, amount_micro: int) -> AccountView:
        """Start moving credits from your stake back into your balance.

        Args:
            amount_micro: The amount, in micro-credits.

        Returns:
            Your updated account. The last entry of its `leaving` specifies when the credits become free.

        Raises:
            StakeLocked: The stake is lent, or backs an offer.
        """
        return await self._move(TakeStake, amount_micro)

    async def _move(self, kind: Callable[..., Move], amount_micro: int) -> AccountView:
        amount = checked_amount(amount_micro)
        until = self._now_ms() + VALID_MS
        move = kind(network=self.parties.network, amount_micro=amount, expires_ms=until, nonce=self._draw(DIGEST_BYTES))
        return await self.api.ask(endpoints.move, order_of(self._draw_verifier, move))

    async def friends(self) -> tuple[FriendView, ...]:
        """Return the nodes that your node serves free or on credit, their friends, and the debts between them."""
        return (await self.api.ask(friends.friends, None)).friends

    async def add_friend(
        self, node: str, *, free: bool = False, credit_micro: int = 0, vouch: bool = False
    ) -> tuple[FriendView, ...]:
        """Let another node run jobs on your node free or on credit, and return the updated `friends`.

        Args:
            node: The name or the id of the member's node.
            free: Run its jobs free of charge. Default: False.
            credit_micro: The maximum that it may owe, in micro-credits. Default: 0.
            vouch: Let it use a tenth of your node's credit at other nodes. Your node bears what it does not pay.
                Default: False.

        Raises:
            UnknownAccount: The network has no such member.
        """
        return (
            await self.api.ask(friends.add_friend, FriendOrder(node_named(node), free, credit_micro, vouch))
        ).friends

    async def remove_friend(self, node: str) -> tuple[FriendView, ...]:
        """Stop treating a node as a friend, and return the updated `friends`.

        Args:
            node: The name or the id of the member's node.

        Raises:
            UnknownFriend: The node is not a friend.
        """
        return (await self.api.ask(friends.remove_friend, friends.FriendName(node_named(node)))).friends

    async def note_repayment(self, node: str, amount_micro: int) -> tuple[FriendView, ...]:
        """Record that a friend has repaid a debt outside Quorate, and return the updated `friends`.

        No credits are transferred.

        Args:
            node: The name or the id of the member's node.
            amount_micro: The amount, in micro-credits.
        """
        return (await self.api.ask(friends.note_repayment, Repayment(node_named(node), amount_micro))).friends

    # The network and its members --------------------------------------------------------------------------------------

    async def network(self) -> NetworkView:
        """Return an overview of the network, as your node sees it."""
        return await self.api.ask(endpoints.network, None)

    async def ledger_state(self) -> LedgerView:
        """Return which nodes order the ledger, and whether it is making progress."""
        return await self.api.ask(endpoints.ledger_state, None)

    async def providers(self) -> ProviderList:
        """Return the providers that your node knows."""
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
        """Return the current offers of providers, the median prices, and the open auctions.

        Args:
            kind: Only offers for this kind of program (such as `wasm`) or capability. Default: all.
            function: Only offers that sell the function of this name.
            privacy: Only offers that support all of these privacy tiers, separated by commas.
            region: Only offers from one of these regions, separated by commas. Regions are stated by providers, not
                proven.
            by: The sort order: `near` (the default), `price` or `reputation`.
            pays_micro: Only auctions that may pay at least this much for a run, in micro-credits. Default: 0.
        """
        from quorate.api.endpoints.market import MarketQuery, market

        return await self.api.ask(market, MarketQuery(kind, function, privacy, region, by, pays_micro))

    async def members(self) -> tuple[MemberView, ...]:
        """Return the members of the network, including those that were removed."""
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
        """Create an invitation with which machines can join the network. Only a governor's node can do this.

        Args:
            operator: The operator that the new machines belong to. Default: a new operator.
            neighbourhood: The group of operators that might collude, to which this one belongs. Default: its current
                group, or a group of its own.
            role: `provider`, `requester` or `validator`. Default: the new machine chooses one of the first two.
            machines: How many machines may join with it. Default: 1.
            minutes: How long it is valid, in minutes. Default: 15.
        """
        return await self.api.ask(admission.invite, InvitationOrder(operator, neighbourhood, role, machines, minutes))

    async def invitations(self) -> tuple[InvitationView, ...]:
        """Return the invitations that your node has created."""
        views = await self.api.ask(admission.invitations, None)
        return tuple(views)

    async def revoke_invitation(self, invitation: str) -> InvitationView:
        """Revoke an invitation, so that no further machine can join with it.

        Args:
            invitation: The id of the invitation, as listed by `invitations`.
        """
        return await self.api.ask(admission.revoke_invitation, admission.invitation_named(invitation))

    async def remove_member(
        self, node: str, *, keep_invitation: bool = False, allow_no_endpoint: bool = False
    ) -> RemovalView:
        """Remove a member from the network permanently.

        Args:
            node: The name of the member, or at least eight digits of its id.
            keep_invitation: Do not revoke the invitation with which it joined. The member could then join again with
                new keys. Default: False.
            allow_no_endpoint: Remove it even if it has the last admission endpoint, without which the network stops
                within 30 days. Default: False.

        Raises:
            NotAMember: The network has no such member.
        """
        return await self.api.ask(admission.remove_member, RemovalOrder(node, keep_invitation, allow_no_endpoint))

    # Your node --------------------------------------------------------------------------------------------------------

    async def node_state(self) -> NodeView:
        """Return the identity and the health of your node."""
        return await self.api.ask(endpoints.node_state, None)

    async def is_ready(self) -> bool:
        """Return whether your node accepts new work."""
        try:
            await self.api.ask(operations.readiness, None)
        except errors.NotServing:
            return False
        return True

    async def counts(self, per: Period = "minute", last: int = 60) -> Counts:
        """Return how many of your jobs were settled in each recent minute or hour.

        Args:
            per: The length of a period: `minute` (the default) or `hour`.
            last: The number of periods. Default: 60.
        """
        return await self.api.ask(monitoring.counts, monitoring.LastPeriods(per, last))

    async def metrics(self) -> str:
        """Return the metrics of your node in the Prometheus text format."""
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
        """Show or change what your node charges as a provider. A setting that is None (the default) stays unchanged.

        Args:
            floor_micro: The lowest price for a million units of fuel, in micro-credits.
            standing_micro: The advertised price for a million units of fuel, in micro-credits.
            auto: Whether the price follows the load. It never falls below the floor.
            proof_micro: The price of the smallest STARK proof, in micro-credits.
            proves: Whether the node sells such proofs at all.

        Returns:
            The prices after the change.
        """
        from quorate.api.endpoints.prices import own_price, set_price
        from quorate.model.responses.provider_price_views import PriceOrder

        order = PriceOrder(floor_micro, standing_micro, auto, proof_micro, proves)
        if order == PriceOrder():
            return await self.api.ask(own_price, None)
        return await self.api.ask(set_price, order)

    async def drain(self) -> ServiceView:
        """Make your node stop accepting new jobs until `resume` is called. Running jobs continue."""
        from quorate.api.endpoints.drain import drain

        return await self.api.ask(drain, None)

    async def resume(self) -> ServiceView:
        """Make a drained node accept jobs again."""
        from quorate.api.endpoints.drain import resume

        return await self.api.ask(resume, None)

    async def leave(self) -> DepartureView:
        """Make your node leave the network. Its process keeps running.

        Raises:
            JobsUnderWay: The node still takes part in unfinished jobs.
        """
        from quorate.api.endpoints.drain import leave

        return await self.api.ask(leave, None)

    async def back_up(self) -> BackupView:
        """Make your node write a backup on its own machine, and return the description of that backup."""
        return await self.api.ask(operations.back_up, None, HOUR_MS)

    async def backups(self) -> tuple[BackupView, ...]:
        """Return the backups that are stored on your node's machine."""
        views = await self.api.ask(operations.backups, None)
        return tuple(views)

    async def check_backup(self, name: str) -> BackupView:
        """Check that a backup file is complete and undamaged, without restoring it.

        Args:
            name: The name of the backup, as listed by `backups`.

        Raises:
            BadBackup: The file could not be restored.
        """
        return await self.api.ask(operations.check_backup, operations.BackupName(name), HOUR_MS)

    async def restore(self, name: str) -> BackupView:
        """Restore your node from a backup. The node must be drained first, and it restarts.

        Args:
            name: The name of the backup, as listed by `backups`.

        Returns:
            A new backup of the state before the restore.
        """
        return await self.api.ask(operations.restore, operations.BackupName(name), HOUR_MS)


def _left_ms(until: float | None) -> int:
    """Return how long the next request may wait for its response. It is negative after the deadline `until`."""
    return WAIT_MS if until is None else min(WAIT_MS, int(1000 * (until - time.monotonic())))


def _parse_job_name(job: str) -> JobName:
    """Normalise and validate a job id or prefix, before it becomes part of a URL path."""
    text = job.strip().lower()
    require_job_id(text)
    return JobName(text)


def _id(job: str) -> JobId:
    return JobId(Digest(digest_named(job, "job")))
