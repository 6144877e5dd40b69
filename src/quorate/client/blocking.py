"""The client for code without asyncio. Each method waits for the method of `Client` with the same name."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Coroutine, Iterator, Sequence
from pathlib import Path
from threading import Thread
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

from quorate.client.access import BlockingAccess
from quorate.client.channels import BlockingChannels
from quorate.client.client import COLLUDERS_PER_MILLE, Client, Home, aconnect
from quorate.client.datasets import AddedData, DataProgress, DataView
from quorate.client.draft import Draft
from quorate.client.draft_origin import Origin
from quorate.client.drafting.defaults import Fitted
from quorate.client.drafting.files import Named
from quorate.client.grants import BlockingGrants
from quorate.client.keyring import USER
from quorate.client.live_log import Live
from quorate.client.reservations import BlockingReservations
from quorate.client.results import Result
from quorate.client.sealing import Parties
from quorate.errors import UnknownJob
from quorate.language.state import EMPTY_STATE
from quorate.model.admission_views import (
    USUAL_MINUTES,
    InvitationView,
    MemberView,
    NewInvitation,
    RemovalView,
)
from quorate.model.contract import Contract
from quorate.model.dataset import DataSet
from quorate.model.demands import Proof
from quorate.model.departure import DepartureView, ServiceView
from quorate.model.dispute import Case
from quorate.model.evm import EvmReceipt
from quorate.model.friends import FriendView
from quorate.model.market_views import MarketOrder, MarketView
from quorate.model.money import AccountView
from quorate.model.monitoring_views import BackupView, Counts, JobChange, Period, ProviderList, Timeline
from quorate.model.network import Genesis
from quorate.model.outcome import Receipt
from quorate.model.price_views import PriceView
from quorate.model.scores import ScoreFeed
from quorate.model.transaction import ContractHead
from quorate.model.views import DeploymentQuote, Explanation, JobList, JobView, LedgerView, NetworkView, NodeView, Quote
from quorate.mpc.blame import Blame
from quorate.products.anonymity.client.anonymous import aconnect_anonymously, client_of_job
from quorate.products.anonymity.client.tickets.client import BlockingTickets
from quorate.products.clauses.client.audits import BlockingAudits
from quorate.products.clauses.client.clauses import BlockingClauses
from quorate.products.shares.client.sessions.retries import ATTEMPTS, OnSubmitted

if TYPE_CHECKING:
    from quorate.products.anonymity.client.notes.client import BlockingNotes
    from quorate.products.services.client.services import BlockingServices

T = TypeVar("T")


def connect(home: Home = None, user: str = USER, *, anonymous: bool | str = False) -> Quorate:
    """The same client for code without asyncio. With `anonymous=True`, it is that of a fresh identity, which one of the
    user's notes or tickets pays. With the id of an anonymous job, it is the client that has sent that job."""
    return Quorate(Path(home) if home is not None else None, user, anonymous)


async def _connected(home: Home, user: str, anonymous: bool | str) -> Client:
    if not isinstance(anonymous, str):
        return await (aconnect_anonymously if anonymous else aconnect)(home, user)
    if (client := client_of_job(anonymous, home, user)) is None:
        raise UnknownJob("none of your tickets and notes has paid it", field="anonymous", fix="quorate ticket list")
    return client


class Quorate:
    """`Client` without asyncio. Its methods run on a background thread, so they also work in a notebook."""

    def __init__(self, home: Path | None, user: str = USER, anonymous: bool | str = False) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = Thread(target=self._loop.run_forever, name="quorate client", daemon=True)
        self._thread.start()
        try:
            self._client = self._run(_connected(home, user, anonymous))
        except BaseException:
            self._stop()
            raise

    def __enter__(self) -> Quorate:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        under_way = asyncio.run_coroutine_threadsafe(work, self._loop)
        try:
            return under_way.result()
        except BaseException:
            under_way.cancel()
            raise

    def close(self) -> None:
        if self._thread.is_alive():
            self._run(self._client.close())
            self._stop()

    def _stop(self) -> None:
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    @property
    def audit(self) -> BlockingAudits:
        return BlockingAudits(self._client.audit, self._run)

    @property
    def clauses(self) -> BlockingClauses:
        return BlockingClauses(self._client.clauses, self._run)

    @property
    def parties(self) -> Parties:
        return self._client.parties

    @property
    def access(self) -> BlockingAccess:
        return BlockingAccess(self._client.access, self._run)

    @property
    def grants(self) -> BlockingGrants:
        return BlockingGrants(self._client.grants, self._run)

    @property
    def channels(self) -> BlockingChannels:
        return BlockingChannels(self._client.channels, self._run)

    @property
    def services(self) -> BlockingServices:
        from quorate.products.services.client.services import BlockingServices

        return BlockingServices(self._client.services, self._run, self._each)

    @property
    def notes(self) -> BlockingNotes:
        from quorate.products.anonymity.client.notes.client import BlockingNotes

        return BlockingNotes(self._client.notes, self._run)

    @property
    def tickets(self) -> BlockingTickets:
        return BlockingTickets(self._client.tickets, self._run)

    @property
    def genesis(self) -> Genesis:
        return self._client.genesis

    def submit(self, draft: Draft, key: str = "") -> str:
        return self._run(self._client.submit(draft, key))

    def run(self, draft: Draft, attempts: int = ATTEMPTS, submitted: OnSubmitted | None = None) -> Result:
        return self._run(self._client.run(draft, attempts, submitted))

    @property
    def reservations(self) -> BlockingReservations:
        return BlockingReservations(self._client.reservations, self._run)

    def resumed(self, draft: Draft, job: str) -> Draft:
        return self._run(self._client.resumed(draft, job))

    def operators_of(self, job: str) -> tuple[str, ...]:
        return self._client.operators_of(job)

    def blame(self, job: str) -> Blame:
        return self._run(self._client.blame(job))

    def submit_many(self, drafts: Sequence[Draft]) -> tuple[str, ...]:
        return self._run(self._client.submit_many(drafts))

    def knows(self, key: str, draft: Draft) -> bool:
        return self._run(self._client.knows(key, draft))

    def name_of(self, job: str) -> str:
        return self._client.name_of(job)

    def origin_of(self, job: str) -> Origin | None:
        return self._client.origin_of(job)

    def status(self, job: str) -> JobView:
        return self._run(self._client.status(job))

    def watch(self, job: str) -> Iterator[JobView]:
        return self._each(self._client.watch(job))

    def live(self, job: str) -> Live:
        return self._run(self._client.live(job))

    def follow(self, job: str) -> Iterator[Live]:
        return self._each(self._client.follow(job))

    def _each(self, views: AsyncIterator[T]) -> Iterator[T]:
        try:
            while (view := self._run(_next(views))) is not None:
                yield view
        finally:
            if self._thread.is_alive():
                self._run(_closed(views))

    def wait(self, job: str, timeout_s: float | None = None, *, final: bool = True) -> Result:
        return self._run(self._client.wait(job, timeout_s, final=final))

    def wait_settled(self, job: str, timeout_s: float | None = None) -> JobView:
        return self._run(self._client.wait_settled(job, timeout_s))

    def wait_all(self, jobs: Sequence[str]) -> tuple[JobView, ...]:
        return self._run(self._client.wait_all(jobs))

    def result(self, job: str) -> Result:
        return self._run(self._client.result(job))

    def logs(self, job: str) -> bytes:
        return self._run(self._client.logs(job))

    def element_logs(self, job: str) -> tuple[bytes, ...]:
        return self._run(self._client.element_logs(job))

    def cancel(self, job: str) -> JobView:
        return self._run(self._client.cancel(job))

    def receipt(self, job: str) -> Receipt:
        return self._run(self._client.receipt(job))

    def evm_receipt(self, job: str) -> EvmReceipt:
        return self._run(self._client.evm_receipt(job))

    def evm_refutation(self, job: str) -> EvmReceipt:
        return self._run(self._client.evm_refutation(job))

    def proof(self, job: str) -> bytes:
        return self._run(self._client.proof(job))

    def add_data(
        self, path: Named, name: str = "", *, fresh: bool = False, progress: DataProgress | None = None
    ) -> AddedData:
        return self._run(self._client.add_data(path, name, fresh=fresh, progress=progress))

    def data(self, name: str) -> DataSet:
        return self._run(self._client.data(name))

    def take_data(self, grant: str, name: str) -> DataView:
        return self._run(self._client.take_data(grant, name))

    def list_data(self) -> tuple[DataView, ...]:
        return self._run(self._client.list_data())

    def remove_data(self, name: str) -> None:
        self._run(self._client.remove_data(name))

    def invite(
        self,
        *,
        operator: str = "",
        neighbourhood: str = "",
        role: str = "",
        machines: int = 1,
        minutes: int = USUAL_MINUTES,
    ) -> NewInvitation:
        return self._run(
            self._client.invite(
                operator=operator, neighbourhood=neighbourhood, role=role, machines=machines, minutes=minutes
            )
        )

    def invitations(self) -> tuple[InvitationView, ...]:
        return self._run(self._client.invitations())

    def revoke_invitation(self, invitation: str) -> InvitationView:
        return self._run(self._client.revoke_invitation(invitation))

    def friends(self) -> tuple[FriendView, ...]:
        return self._run(self._client.friends())

    def add_friend(
        self, node: str, *, free: bool = False, credit_micro: int = 0, vouch: bool = False
    ) -> tuple[FriendView, ...]:
        return self._run(self._client.add_friend(node, free=free, credit_micro=credit_micro, vouch=vouch))

    def remove_friend(self, node: str) -> tuple[FriendView, ...]:
        return self._run(self._client.remove_friend(node))

    def note_repayment(self, node: str, amount_micro: int) -> tuple[FriendView, ...]:
        return self._run(self._client.note_repayment(node, amount_micro))

    def drain(self) -> ServiceView:
        return self._run(self._client.drain())

    def resume(self) -> ServiceView:
        return self._run(self._client.resume())

    def price(
        self, *, floor_micro: int | None = None, standing_micro: int | None = None, auto: bool | None = None
    ) -> PriceView:
        return self._run(self._client.price(floor_micro=floor_micro, standing_micro=standing_micro, auto=auto))

    def leave(self) -> DepartureView:
        return self._run(self._client.leave())

    def members(self) -> tuple[MemberView, ...]:
        return self._run(self._client.members())

    def remove_member(self, node: str, *, keep_invitation: bool = False) -> RemovalView:
        return self._run(self._client.remove_member(node, keep_invitation=keep_invitation))

    def contract(self, contract: str, *accounts: bytes) -> ContractHead:
        return self._run(self._client.contract(contract, *accounts))

    def contracts(self) -> tuple[str, ...]:
        return self._client.contracts()

    def contract_state(self, contract: str) -> dict[bytes, bytes]:
        return self._run(self._client.contract_state(contract))

    def deployment_quote(self, contract: Contract, proof: Proof) -> DeploymentQuote:
        return self._run(self._client.deployment_quote(contract, proof))

    def usual_proof(self, contract: Contract) -> Proof:
        return self._run(self._client.usual_proof(contract))

    def deploy(self, program: bytes, state: bytes = EMPTY_STATE, proof: Proof | None = None) -> str:
        return self._run(self._client.deploy(program, state, proof))

    def jury_terms(self, job: str) -> Case:
        return self._run(self._client.jury_terms(job))

    def dispute(self, job: str, budget_micro: int | None = None) -> str:
        return self._run(self._client.dispute(job, budget_micro))

    def scores(self) -> dict[str, int]:
        return self._run(self._client.scores())

    def score_feed(self, start: int = 0) -> ScoreFeed:
        return self._run(self._client.score_feed(start))

    def recomputed_scores(
        self, start: int = 0, before: dict[str, int] | None = None
    ) -> tuple[dict[str, int], ScoreFeed]:
        return self._run(self._client.recomputed_scores(start, before))

    def account(self, name: str = "") -> AccountView:
        return self._run(self._client.account(name))

    def send(self, amount_micro: int, to: str) -> AccountView:
        return self._run(self._client.send(amount_micro, to))

    def add_stake(self, amount_micro: int) -> AccountView:
        return self._run(self._client.add_stake(amount_micro))

    def take_stake(self, amount_micro: int) -> AccountView:
        return self._run(self._client.take_stake(amount_micro))

    def explain(self, job: str) -> Explanation:
        return self._run(self._client.explain(job))

    def quote(self, draft: Draft, colluders_per_mille: int = COLLUDERS_PER_MILLE) -> Quote:
        return self._run(self._client.quote(draft, colluders_per_mille))

    def fit(self, draft: Draft) -> Fitted:
        return self._run(self._client.fit(draft))

    def list(self, limit: int = 100, *, state: str = "", text: str = "") -> tuple[JobView, ...]:
        return self._run(self._client.list(limit, state=state, text=text))

    def page(
        self, limit: int = 100, *, state: str = "", text: str = "", since_ms: int = 0, cursor: str = ""
    ) -> JobList:
        return self._run(self._client.page(limit, state=state, text=text, since_ms=since_ms, cursor=cursor))

    def changes(self, after: str = "") -> Iterator[JobChange]:
        return self._each(self._client.changes(after))

    def timeline(self, job: str) -> Timeline:
        return self._run(self._client.timeline(job))

    def counts(self, per: Period = "minute", last: int = 60) -> Counts:
        return self._run(self._client.counts(per, last))

    def providers(self) -> ProviderList:
        return self._run(self._client.providers())

    def market(
        self,
        kind: str = "",
        function: str = "",
        privacy: str = "",
        region: str = "",
        *,
        by: MarketOrder = "near",
        pays_micro: int = 0,
    ) -> MarketView:
        return self._run(self._client.market(kind, function, privacy, region, by=by, pays_micro=pays_micro))

    def metrics(self) -> str:
        return self._run(self._client.metrics())

    def is_ready(self) -> bool:
        return self._run(self._client.is_ready())

    def back_up(self) -> BackupView:
        return self._run(self._client.back_up())

    def backups(self) -> tuple[BackupView, ...]:
        return self._run(self._client.backups())

    def check_backup(self, name: str) -> BackupView:
        return self._run(self._client.check_backup(name))

    def restore(self, name: str) -> BackupView:
        return self._run(self._client.restore(name))

    def ledger_state(self) -> LedgerView:
        return self._run(self._client.ledger_state())

    def node_state(self) -> NodeView:
        return self._run(self._client.node_state())

    def network(self) -> NetworkView:
        return self._run(self._client.network())


async def _next(views: AsyncIterator[T]) -> T | None:
    return await anext(views, None)


async def _closed(views: Any) -> None:
    await views.aclose()
