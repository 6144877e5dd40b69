"""The client attributes through which products are used. Each is imported on first use, so a plain job loads none.

A product adds one property to `ProductNamespaces`, and one to `BlockingNamespaces` for code without asyncio.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar, cast

from quorate.client.blocking_methods import Blocking
from quorate.errors import MissingExtra, UnknownJob

if TYPE_CHECKING:
    from quorate.client.checks.draw_verifier import DrawVerifier
    from quorate.client.draft import Draft
    from quorate.client.hooks.job_hook import JobHook
    from quorate.client.hooks.secure_sum import SecureSum
    from quorate.client.keys.job_keys import KeyFinder
    from quorate.client.keys.keyring import Keyring
    from quorate.client.keys.sealing import Parties
    from quorate.client.transport.api_client import ApiClient
    from quorate.execute.models.split.worker_messages import FirstLayers
    from quorate.model.responses.views import Quote
    from quorate.mpc.blame import Blame
    from quorate.privacy.tier import Tier
    from quorate.products.anonymity.client.anonymous import AnonymousClient
    from quorate.products.anonymity.client.notes.client import BlockingNotes, Notes
    from quorate.products.anonymity.client.tickets.client import BlockingTickets, Tickets
    from quorate.products.clauses.client.audits import Audits, BlockingAudits
    from quorate.products.clauses.client.clauses import BlockingClauses, Clauses
    from quorate.products.contracts.client.contracts import Contracts
    from quorate.products.models.client.models import BlockingModels, Models
    from quorate.products.services.client.services import BlockingServices, Services
    from quorate.products.shares.client.program import ProgramOptions as ProgramOptions
    from quorate.products.shares.client.sessions.results import OwnSessions

C = TypeVar("C", bound="ProductNamespaces")


class ProductNamespaces(ABC):
    """The base class of `Client`. Products may use the attributes below and `quote`, besides the public methods."""

    parties: Parties
    api: ApiClient
    _draw: Callable[[int], bytes]
    _draw_verifier: DrawVerifier
    _job_keys: KeyFinder
    _keyring: Keyring
    _now_ms: Callable[[], int]

    @abstractmethod
    async def quote(self, draft: Draft) -> Quote: ...

    @cached_property
    def services(self) -> Services:
        """Web sites and apps that providers host; see `Services`."""
        from quorate.products.services.client.services import Services

        return Services(self.parties.node, self._draw_verifier, self._keyring, self.api, self._draw, self._now_ms)

    @cached_property
    def models(self) -> Models:
        """Speech, translation, embedding, chat and image models that providers sell; see `Models`."""
        from quorate.products.models.client.models import Models

        return Models(cast(Any, self))  # `Models` submits ordinary jobs through the public `Client` methods

    @cached_property
    def clauses(self) -> Clauses:
        """The automation rules (clauses) that your node's agent runs, with their events and cases; see `Clauses`."""
        from quorate.products.clauses.client.clauses import Clauses

        return Clauses(self.api)

    @cached_property
    def audit(self) -> Audits:
        """The audit log of the agent that runs automation rules (clauses) on your node; see `Audits`."""
        from quorate.products.clauses.client.audits import Audits

        return Audits(self.clauses)

    @cached_property
    def notes(self) -> Notes:
        """Credits and results that you can spend anonymously; see `Notes`."""
        from quorate.products.anonymity.client.notes.client import Notes

        return Notes(self._draw_verifier, self._keyring, self.api, self._draw)

    @cached_property
    def tickets(self) -> Tickets:
        """Blindly signed credits that pay for anonymous jobs; see `Tickets`."""
        from quorate.products.anonymity.client.tickets.client import Tickets

        return Tickets(self._draw_verifier, self._keyring, self.api, self._draw)

    @cached_property
    def _contracts(self) -> Contracts:
        from quorate.products.contracts.client.contracts import Contracts

        return Contracts(self.parties, self._draw_verifier, self.api, self._draw, self.quote)

    @cached_property
    def shares(self) -> OwnSessions:
        """The results and the evidence of your jobs on secret shares.

        For internal use.
        """
        from quorate.products.shares.client.sessions.results import OwnSessions

        return OwnSessions(self.parties.network, self._keyring, self.api, self._job_keys)

    async def blame(self, job: str) -> Blame:
        """Find out which operator cheated in a finished job on secret shares, by replaying all three on this machine.

        Args:
            job: The id of the job in hexadecimal, or a unique prefix of it.

        Raises:
            NotFinished: The job is still running.
            InvalidField: The job did not run on secret shares.
        """
        evidence = await self.shares.evidence(job)
        from quorate.products.shares.client.sessions.replay import blame_of

        return await blame_of(evidence)

    def _job_hook(self, tier: Tier) -> JobHook | None:
        """Return the hook for jobs of this privacy tier, if there is one."""
        if tier.is_joint:
            from quorate.products.shares.client.sessions.job_hook import SharesHook

            return SharesHook(self.shares, self._keyring)
        return None


class BlockingNamespaces(Blocking[C]):
    """The base class of `Quorate`, with the same products for code without asyncio."""

    @property
    def services(self) -> BlockingServices:
        """Web sites and apps that providers host; see `Services`."""
        from quorate.products.services.client.services import BlockingServices

        return BlockingServices(self._client.services, self._loop)

    @property
    def models(self) -> BlockingModels:
        """Speech, translation, embedding, chat and image models that providers sell; see `Models`."""
        from quorate.products.models.client.models import BlockingModels

        return BlockingModels(self._client.models, self._loop)

    @property
    def clauses(self) -> BlockingClauses:
        """The automation rules (clauses) that your node's agent runs, with their events and cases; see `Clauses`."""
        from quorate.products.clauses.client.clauses import BlockingClauses

        return BlockingClauses(self._client.clauses, self._loop)

    @property
    def audit(self) -> BlockingAudits:
        """The audit log of the agent that runs automation rules (clauses) on your node; see `Audits`."""
        from quorate.products.clauses.client.audits import BlockingAudits

        return BlockingAudits(self._client.audit, self._loop)

    @property
    def notes(self) -> BlockingNotes:
        """Credits and results that you can spend anonymously; see `Notes`."""
        from quorate.products.anonymity.client.notes.client import BlockingNotes

        return BlockingNotes(self._client.notes, self._loop)

    @property
    def tickets(self) -> BlockingTickets:
        """Blindly signed credits that pay for anonymous jobs; see `Tickets`."""
        from quorate.products.anonymity.client.tickets.client import BlockingTickets

        return BlockingTickets(self._client.tickets, self._loop)


# Entry points for the options of public functions that need a product.


async def anonymous_client(home: Path | None, user: str, anonymous: bool | str) -> AnonymousClient:
    """Return the client for `connect(anonymous=...)`, with a fresh identity or the one that sent the given job id."""
    from quorate.products.anonymity.client.anonymous import aconnect_anonymously, client_of_job

    if not isinstance(anonymous, str):
        return await aconnect_anonymously(home, user)
    if (client := client_of_job(anonymous, home, user)) is None:
        raise UnknownJob(
            "none of your tickets and notes has paid for this job",
            field="anonymous",
            fix="list your tickets with quorate ticket list",
        )
    return client


def layers_on_shares(layers: FirstLayers, tensors: bytes, options: Mapping[str, Any]) -> Draft:
    """Return the draft that runs a model's first layers on secret shares, for `Split.on_shares`."""
    from quorate.products.shares.client.model_layers import draft_on_shares

    return draft_on_shares(layers, tensors, options)


def open_secure_sum(directory: Path) -> SecureSum:
    """Open a proposal for `request release --into`. Raises a QuorateError if it would reveal more than a sum."""
    try:
        import numpy  # noqa: F401
    except ImportError:
        raise MissingExtra("numpy", "shares") from None
    from quorate.products.shares.client.owners.blocking import joiner_of
    from quorate.products.shares.client.owners.secure_sum import ExactAverage

    return ExactAverage(joiner_of(directory))


def clause_digest(text: bytes, name: str) -> str:
    """Return a clause's digest, for a proof that is bound to that clause. Raises BadText if `text` is not a clause."""
    from quorate.products.clauses.rules.parser import read_clause

    return read_clause(text, name).digest
