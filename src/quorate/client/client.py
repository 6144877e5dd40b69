"""The Python client of a network: `quorate.connect()` for plain code, `await quorate.aconnect()` for asyncio. Both have
the same endpoints.

    compute = quorate.connect()
    job = compute.submit(draft)
    plaintext = compute.wait(job).decrypt()

Keys never leave the client's files: the client seals jobs, verifies draws and opens results itself. The node belongs to
the user, but it learns only what it needs.

Longer than 500 lines because it lists every endpoint of the client, each with its documentation.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import AsyncIterator, Callable, Sequence
from functools import cached_property, partial
from os import PathLike
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Self

from quorate.api import endpoints
from quorate.api.endpoints import JobName, digest_named, require_job_id
from quorate.client.access import Access
from quorate.client.address import api_client_for
from quorate.client.api_client import ApiClient
from quorate.client.balances import affordable, may_shrink
from quorate.client.channels import Channels
from quorate.client.data_methods import DataMethods
from quorate.client.datasets import DataSets
from quorate.client.disputes import DisputeMethods
from quorate.client.draft import Draft
from quorate.client.draft_origin import Origin
from quorate.client.drafting.defaults import TRUST, Fitted, best_offered, least_demanding, within_caps, within_offers
from quorate.client.drafting.functions import as_sold
from quorate.client.drafting.lane_choice import in_webassembly
from quorate.client.drafting.programs import outline_of
from quorate.client.draw_verifier import DrawVerifier
from quorate.client.friends import FriendMethods
from quorate.client.grants import GrantsClient
from quorate.client.keyring import USER, Keyring, keyring_of
from quorate.client.live_log import Live, LiveReader
from quorate.client.membership import MemberMethods
from quorate.client.models.results import model_result
from quorate.client.models.split_results import split_result
from quorate.client.money import VALID_MS, account_named, checked_amount, order_of
from quorate.client.monitoring import MonitoringMethods
from quorate.client.network_lanes import NetworkLanes
from quorate.client.preemption import is_stoppable, resumed, run_legs
from quorate.client.receipts import ReceiptMethods
from quorate.client.reservations import Reservations
from quorate.client.response_checks import error_without_result, head_of, node_behind, require_job, status_of
from quorate.client.results import Result, read_array, read_array_log, read_log, read_output
from quorate.client.sealing import Parties
from quorate.client.spot_checks import SpotChecks
from quorate.client.submitter import ProposerTools, Submitter
from quorate.crypto.digests import blob_digest, body_digest
from quorate.errors import BadCommitment, MissingKey, NoNetwork, ProofTooLong, QuorateError, WorldError
from quorate.execute.contract_declaration import contract_of
from quorate.execute.kinds import kind_of
from quorate.execute.wasm.compile_limits import CONTRACTS
from quorate.language.state import EMPTY_STATE, ContractState
from quorate.market.pricing import storage_price
from quorate.model.codec import decode, encode
from quorate.model.contract import Contract
from quorate.model.demands import Proof
from quorate.model.money import AccountView, Move
from quorate.model.outcome import Outcome
from quorate.model.submission import Await, DeployOrder
from quorate.model.tensors import TENSORS
from quorate.model.transaction import AskContract, ContractHead, DepositStake, TakeStake, TransferCredits
from quorate.model.units import DIGEST_BYTES, Digest, JobId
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
from quorate.mpc.blame import Blame
from quorate.node.config import home_folder, load_genesis
from quorate.node.home import FIRST_JOBS, spans_machines
from quorate.privacy.tier import JobKeys
from quorate.products.anonymity.client.tickets.client import Tickets
from quorate.products.clauses.client.audits import Audits
from quorate.products.clauses.client.clauses import Clauses
from quorate.products.contracts.client.call_drafts import check_born_with
from quorate.products.contracts.client.deployment import call_before_deployment, deployment_of, usual_proof
from quorate.products.shares.client.sessions.results import OwnSessions
from quorate.products.shares.client.sessions.retries import ATTEMPTS, OnSubmitted, attempted
from quorate.verify.methods import method_of

if TYPE_CHECKING:
    from quorate.products.anonymity.client.notes.client import Notes
    from quorate.products.services.client.services import Services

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
        raise MissingKey(said, field="QUORATE_HOME", fix=fix)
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


class Client(DataMethods, DisputeMethods, FriendMethods, MemberMethods, ReceiptMethods, MonitoringMethods):
    """One user at one node. Name a job by its id in hexadecimal, or by the beginning of it."""

    def __init__(
        self, parties: Parties, draw_verifier: DrawVerifier, keyring: Keyring, api: ApiClient, home: Path | None = None
    ) -> None:
        self.parties = parties
        self.genesis = draw_verifier.genesis
        self._keyring = keyring
        self._api = api
        self._draw_verifier = draw_verifier
        self._draw = secrets.token_bytes
        self._data = DataSets(draw_verifier.identity, keyring, api, secrets.token_bytes)
        self._submitter = Submitter(parties, draw_verifier, keyring, api, self._draw)
        self._submitter.home = home or self._submitter.home
        self.placer, self.policies = self._submitter.placer, self._submitter.policies
        self.lanes = NetworkLanes(self._submitter, keyring, self.genesis.caps.limits)
        self._spot = SpotChecks(self, draw_verifier.identity, api, self.placer, self._submitter.keys)
        self.access = Access(api, parties.requester, self.send)
        self.clauses = Clauses(api)
        self.audit = Audits(self.clauses)
        self.grants = GrantsClient(parties, draw_verifier.identity, api, self._submitter.keys, self._draw)
        self.proposer = ProposerTools(draw_verifier, keyring, api, self._submitter, self._draw)
        self.tickets = Tickets(draw_verifier, keyring, api, self._draw)
        self.channels = Channels(parties, draw_verifier, api, self._draw, lambda: time.time_ns() // 1_000_000)
        self.reservations = Reservations(api, self.channels, lambda: time.time_ns() // 1_000_000)
        self.shares = OwnSessions(parties.network, keyring, api, self._submitter.keys)

    @cached_property
    def notes(self) -> Notes:
        """Money and results that you can spend without your name (docs/notes.md)."""
        from quorate.products.anonymity.client.notes.client import Notes

        return Notes(self._draw_verifier, self._keyring, self._api, self._draw)

    @cached_property
    def services(self) -> Services:
        """Loaded at its first use, so that a command for jobs does not wait for it."""
        from quorate.products.services.client.services import Services

        tools = self._draw_verifier, self._keyring, self._api, self._draw
        return Services(self.parties.node, *tools, lambda: time.time_ns() // 1_000_000)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        await self._api.close()

    async def submit(self, draft: Draft, key: str = "") -> str:
        """Seals, signs and sends the job. Returns its id once the node no longer needs this client to run it. The same
        `key` always gives the same job."""
        draft = await self.lanes.chosen(draft, key)
        return (await self._submitter.submit(await self.reservations.for_job(draft, key), key)).hex()

    async def run(self, draft: Draft, attempts: int = ATTEMPTS, submitted: OnSubmitted | None = None) -> Result:
        """Submits and waits. After a failed session it tries again with fresh shares: see
        `products/shares/client/sessions/retries.py`. A stoppable job goes on after each stop: see `preemption.py`."""
        if is_stoppable(draft):
            return await run_legs(self, await self.lanes.chosen(draft), submitted)
        return await attempted(self, draft, attempts, submitted)

    async def resumed(self, draft: Draft, job: str) -> Draft:
        """What is left of `draft` after its `job` was stopped. Raises InvalidField."""
        return resumed(in_webassembly(draft), await self.result(job))

    def operators_of(self, job: str) -> tuple[str, ...]:
        """Who got the shares of a job, by the draw that this client has checked. Empty for other jobs."""
        return self.shares.operators(_id(job))

    async def blame(self, job: str) -> Blame:
        """Who lied in a job on shares that has ended. It replays all three parties on this machine."""
        evidence = await self.shares.evidence(job)
        from quorate.products.shares.client.sessions.replay import blame_of

        return await blame_of(evidence)

    async def submit_many(self, drafts: Sequence[Draft]) -> tuple[str, ...]:
        """Submits many jobs in batches, which is faster. If a job cannot be matched, its state says so."""
        drafts = [await self.reservations.for_job(await self.lanes.chosen(draft)) for draft in drafts]
        return tuple(job.hex() for job in await self._submitter.submit_many(drafts))

    async def knows(self, key: str, draft: Draft) -> bool:
        """Whether the node has this draft under `key` already. Raises IdempotencyConflict."""
        return await self._submitter.knows(await self.lanes.chosen(draft, key), key)

    def name_of(self, job: str) -> str:
        """The name of the job's program. Only the client that submitted the job knows it."""
        return self._keyring.name_of(_id(job))

    def origin_of(self, job: str) -> Origin | None:
        """Where the job was drafted. Only the client that submitted the job knows it."""
        return self._keyring.origin_of(_id(job))

    async def status(self, job: str) -> JobView:
        return await self._explained(await status_of(self._api, _named(job).job))

    async def watch(self, job: str) -> AsyncIterator[JobView]:
        """Yields the state at each change, until the job is settled. If the node restarts meanwhile, this goes on with
        the new process."""
        view = None
        while view is None or not view.settled:
            try:
                changes = self._api.changes(endpoints.events, endpoints.JobEventPlace(_named(job).job))
                async for view in (change.job async for change in changes if change.job):
                    yield await self._explained(view)
            except NoNetwork:
                await self._api.wait_for_return()

    async def live(self, job: str) -> Live:
        """What the members are doing now, the progress, and the newest part of the live log. Nobody has voted on it."""
        return await (await self._live_reader(job)).look()

    async def follow(self, job: str) -> AsyncIterator[Live]:
        """Yields `live` twice a second until the job has ended, each time with the new part of the log. The last second
        of a run is only in its result and its `logs`. If the node restarts, this goes on where it was."""
        try:
            reader = await self._live_reader(job)
        except NoNetwork:
            await self._api.wait_for_return()
            reader = await self._live_reader(job)
        async for seen in reader.follow():
            yield seen

    async def _live_reader(self, job: str) -> LiveReader:
        view = await self.status(job)
        return LiveReader(self._api, view.job, await self._keys(view))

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
            if view.needs_wraps and await self._submitter.keys.can_wrap(job_id):
                await self._submitter.wrap_when_drawn([job_id])
            left_ms = _left_ms(until)
            if left_ms < 0:
                raise WorldError(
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
                ask = Await(jobs=part, wait_ms=WAIT_MS, final=True, results=False)
                views.update({view.job: view for view in (await self._listing(ask)).jobs})
        return tuple(views[job.hex()] for job in ids)

    async def _listing(self, ask: Await) -> JobList:
        """Waits for the jobs, also while the node restarts."""
        while True:
            try:
                return await self._api.ask(endpoints.wait, ask, ask.wait_ms)
            except NoNetwork:
                await self._api.wait_for_return()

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
            found = await self._api.ask(endpoints.result, JobName(view.job))
        require_job(found.job.hex(), view.job)
        copies = {copy.result_digest: entry.copy for entry in ready if entry.copy for copy in found.delivered[:1]}

        async def fetch(digest: Digest) -> bytes:
            return copies.get(digest) or await self._api.get(digest)

        try:
            keys = await self._keys(view)
            if keys and keys.job.parts:
                return await self.shares.result(found, keys, fetch)
            if self._submitter.keys.is_proved(_id(view.job)):
                return await self._proved(Result(found, await read_output(found, keys, fetch)))
            is_own_model = self._keyring.has_model(_id(view.job))  # the view is only the node's word
            if view.elements > 1 and not is_own_model:
                return Result(found, await read_array(found, keys, fetch, view.elements))
            output = await read_output(found, keys, fetch)
            if keys and (terms := keys.job.core.split):
                middle = await model_result(found, output, self._keyring, self._api.get)
                return await split_result(middle, terms, self._submitter.splits)
            if is_own_model or view.output_media == TENSORS:
                return await model_result(found, output, self._keyring, self._api.get)
            return Result(found, output)
        except WorldError:
            raise
        except QuorateError as fault:
            if self._submitter.keys.is_proved(_id(view.job)) and not isinstance(fault, ProofTooLong):
                raise  # a result that is not proved must never look ok
            return Result(found, fault)

    async def _keys(self, view: JobView) -> JobKeys | None:
        return await self._submitter.keys.unless_public(_id(view.job))

    async def logs(self, job: str) -> bytes:
        """What the program wrote to standard error; for an array, the text of all runs in order. It is sealed like the
        result."""
        return b"".join(await self.element_logs(job))

    async def element_logs(self, job: str) -> tuple[bytes, ...]:
        """What each run of an array wrote to standard error. An ordinary job has one run."""
        view = await self.status(job)
        found = await self._api.ask(endpoints.result, JobName(view.job))
        keys, fetch = await self._keys(view), self._api.get
        if keys and keys.job.parts:
            return (b"",)  # a plan prints nothing
        if view.elements > 1:
            return await read_array_log(found, keys, fetch, view.elements)
        return ((await read_log(found, keys, fetch)).stderr,)

    async def cancel(self, job: str) -> JobView:
        """Cancels the job, and returns once its program no longer runs anywhere."""
        return await self._api.ask(endpoints.cancel, _named(job))

    async def contract(self, contract: str, *accounts: bytes) -> ContractHead:
        """The head of a contract, which a call needs. `accounts` are ids of 16 bytes whose balances the call may read.
        Raises UnknownContract, or StateUnresolved if no node that answers has the contract's state."""
        ask = AskContract(
            network=self.parties.network, contract=digest_named(contract, "contract"), accounts=tuple(accounts)
        )
        return await head_of(self._api, ask, self.genesis)

    async def contract_state(self, contract: str) -> dict[bytes, bytes]:
        """The entries of the contract's state, by key."""
        head = (await self.contract(contract)).head
        assert head is not None
        data = await self._api.get(Digest(head.state))
        if blob_digest(data) != head.state:
            raise BadCommitment("the bytes do not match the state's digest", field="state")
        return dict(ContractState.decode(data).entries)

    async def deployment_quote(self, contract: Contract, proof: Proof) -> DeploymentQuote:
        """What calls of a contract would cost if it were deployed with `proof`, and how many operators could control
        them."""
        size = len(encode(deployment_of(self.parties, contract, proof)))
        quoted = await self.quote(call_before_deployment(self.parties, contract, proof))
        return DeploymentQuote(quoted, storage_price(self.genesis, size))

    async def usual_proof(self, contract: Contract) -> Proof:
        """The default proof for calls of a contract. Raises CohortTooLarge if there are too few operators for a
        quorum."""
        found = (await self.deployment_quote(contract, TRUST)).calls
        return usual_proof(found.risk.operators if found.risk else 0, found.detail)

    async def deploy(self, program: bytes, state: bytes = EMPTY_STATE, proof: Proof | None = None) -> str:
        """Puts a contract on the ledger and returns its id. All calls will be proved by `proof` (default:
        `usual_proof`). Raises BadContract, the errors of `contract_of` for a module, CohortTooLarge, or PolicyRefused
        with the ledger's reason."""
        declared = contract_of(program)
        if kind_of(declared.called()).is_module:
            outline_of(program, "program", CONTRACTS)
        check_born_with(declared, state)
        rule = method_of(proof or await self.usual_proof(declared)).agreed(self.genesis)
        body = encode(deployment_of(self.parties, declared, rule, self._draw(DIGEST_BYTES)))
        key = body_digest("deployment", body)
        (signed,), stamp = self._draw_verifier.sign("deployment", [(key, body)])
        order = DeployOrder(
            deployment=signed,
            stamps=(stamp,),
            bundles=(self._draw_verifier.identity.bundle,),
            program=program,
            state=state,
        )
        await self._api.ask(endpoints.deploy, order)
        self._keyring.note_contract(key)
        return key.hex()

    def contracts(self) -> tuple[str, ...]:
        """The ids of the contracts that were deployed from this device, newest first."""
        return self._keyring.contracts()

    async def account(self, name: str = "") -> AccountView:
        """Your credits and stake, or those of the member or id `name`. Raises UnknownAccount."""
        key = await account_named(self._api, name) if name else self.parties.requester
        return await self._api.ask(endpoints.account, endpoints.AccountName(key.hex()))

    async def send(self, amount_micro: int, to: str) -> AccountView:
        """Sends credits to the name of a member or to an id. Returns your account. Raises TooFewCredits."""
        return await self._move(partial(TransferCredits, to=await account_named(self._api, to)), amount_micro)

    async def add_stake(self, amount_micro: int) -> AccountView:
        return await self._move(DepositStake, amount_micro)

    async def take_stake(self, amount_micro: int) -> AccountView:
        """Puts stake on its way back. The last entry of `leaving` says when it is free. Raises StakeLocked."""
        return await self._move(TakeStake, amount_micro)

    async def _move(self, kind: Callable[..., Move], amount_micro: int) -> AccountView:
        amount, until = checked_amount(amount_micro), time.time_ns() // 1_000_000 + VALID_MS
        move = kind(network=self.parties.network, amount_micro=amount, expires_ms=until, nonce=self._draw(DIGEST_BYTES))
        return await self._api.ask(endpoints.move, order_of(self._draw_verifier, move))

    async def explain(self, job: str) -> Explanation:
        """Why the job is in its present state: which rule left which provider out, which clock is running, and its
        history."""
        return await self._api.ask(endpoints.explain, _named(job))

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
            affordable(self._api, self.parties.requester, fitting, self.quote) if may_shrink(draft) else fitting
        )

    async def _fit_to_offers(self, draft: Draft) -> Fitted:
        if not draft.is_here and (draft.left_open or draft.choices):
            draft = within_caps(await self._submitter.within_quota(draft), self.genesis.caps.limits)
            quotes = [(each, await self.quote(least_demanding(each))) for each in draft.variants]
            best, offers = best_offered([(each, quote.offers) for each, quote in quotes])
            best = as_sold(best, offers, quotes[0][1].removed) if best.program.function else best
            draft = within_offers(best, offers, quotes[0][1].removed)
        return Fitted(draft, await self.quote(draft))

    async def ledger_state(self) -> LedgerView:
        """Who orders the ledger, and whether it goes on."""
        return await self._api.ask(endpoints.ledger_state, None)

    async def node_state(self) -> NodeView:
        """Who your node is, and whether it does its work."""
        return await self._api.ask(endpoints.node_state, None)

    async def network(self) -> NetworkView:
        return await self._api.ask(endpoints.network, None)


def _left_ms(until: float | None) -> int:
    """How long the next question may wait for its answer. Negative when the time is over."""
    return WAIT_MS if until is None else min(WAIT_MS, int(1000 * (until - time.monotonic())))


def _named(job: str) -> JobName:
    """Checks that `job` can be an id before it becomes part of a path."""
    text = job.strip().lower()
    require_job_id(text)
    return JobName(text)


def _id(job: str) -> JobId:
    return JobId(Digest(digest_named(job, "job")))
