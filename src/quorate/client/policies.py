"""The policies of this machine's users, in the file `policies.jsonl` under QUORATE_HOME.

The node uses a copy to match jobs with offers. The client does not trust the node, so it never wraps a job's key for a
member that the client's own copy rejects.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Sequence
from functools import lru_cache, partial
from pathlib import Path
from typing import NamedTuple

from quorate.api.endpoints import policies
from quorate.client.checks.draw_verifier import Drawn, offer_of
from quorate.client.keys.keyring import POLICIES_FILE
from quorate.client.transport.api_client import ApiClient
from quorate.client.wall_clock import now_ms
from quorate.credentials.verify import IssuersClaims, ProvedClaims, TrustFiles, claims_of, holding
from quorate.files.private import lock_file, replace_file, world_error
from quorate.home.trust_store import TrustStore
from quorate.model.job import Job
from quorate.model.offer import Offer
from quorate.model.responses.policy_views import FactsWanted, PolicyView, ShownOffer
from quorate.model.submission import Draws
from quorate.model.users.grant import did_of
from quorate.policy.facts import Fields, JobQuestion, job_facts, offer_facts
from quorate.policy.rulebook import Rulebook, view_of
from quorate.policy.rules import decide_each
from quorate.texts.signed import SignedText

_read = lru_cache(maxsize=4)(Rulebook.from_bytes)


class ProvenQuestion(NamedTuple):
    """The input of a policy decision, with the credential `presentations` that are valid under `trust`."""

    question: JobQuestion
    presentations: tuple[str, ...] = ()
    trust: TrustFiles = TrustFiles()


def rulebook_in(home: Path) -> Rulebook:
    """Load the rulebook. A missing file means no policies, but an unreadable file is an error."""
    try:
        return _read((home / POLICIES_FILE).read_bytes())
    except (FileNotFoundError, NotADirectoryError):
        return Rulebook()
    except OSError as fault:
        raise world_error(fault, home / POLICIES_FILE, "reading") from None


def require_members(book: Rulebook, claims: Callable[[Offer], IssuersClaims], job: Job, drawn: Drawn) -> None:
    """Raise PolicyRefused unless the enforced policies allow every drawn member to get the job's key."""
    if not book.enforced:
        return
    operators = [""] * len(drawn.offers) if drawn.is_by_channel else drawn.operators
    facts = [offer_facts(offer, name, claims(offer)) for offer, name in zip(drawn.offers, operators, strict=True)]
    for offer, decision in zip(
        drawn.offers, decide_each(book.enforced, "offer", job_facts(job.core), facts), strict=True
    ):
        fix = (
            "submit the job again (its key was not released), and check with quorate policy list whether the node has "
            "your policy"
        )
        decision.require(f"member {offer.provider.hex()[:8]}", fix)


class OwnPolicies:
    def __init__(self, home: Path, api: ApiClient) -> None:
        self._home = home
        self._api = api
        self._trust_store = TrustStore(home)

    def book(self) -> Rulebook:
        return rulebook_in(self._home)

    def check(self, text: SignedText) -> tuple[str, ...]:
        """Validate `text` and return its signers. Raises BadText, StaleText, TooFewSignatures or BadSignature."""
        return self.book().checked(text, now_ms(), self.trust().resolver(now_ms()))

    async def adopt(self, text: SignedText) -> PolicyView:
        """Store a signed policy or emergency order here and at the user's own node. A tenant stores it only here."""
        self.check(text)
        if not self._api.signs_in:
            await self._api.ask(policies.adopt_policy, text.to_bytes())
        view = view_of(await asyncio.to_thread(self._store, text), text.digest)
        for warning in view.warnings:
            logging.getLogger(__name__).warning("%s", warning)
        return view

    def _store(self, text: SignedText) -> Rulebook:
        with lock_file(self._home / f"{POLICIES_FILE}.lock"):
            self.check(text)  # another process may have changed the file since the first check
            replace_file(self._home / POLICIES_FILE, (book := self.book().taking(text)).to_bytes())
        return book

    async def question(self, job: Fields, issuers: Collection[str]) -> ProvenQuestion:
        """Collect the facts on which a policy would decide this job now. Credentials are verified locally."""
        facts = await self._api.ask(policies.policy_facts, FactsWanted(job["region"]))
        trust = self.trust()
        held = [self._verify_held(one, trust, issuers) for one in facts.offers]
        offers = (
            offer_facts(offer_of(one.offer), one.operator, claims_of(own.values(), "node"))
            for one, own in zip(facts.offers, held, strict=True)
        )
        return ProvenQuestion(
            JobQuestion(job, facts.open, tuple(offers)), tuple(text for own in held for text in own), trust
        )

    async def for_draws(self, answer: Draws) -> Callable[[Job, Drawn], None]:
        """Return a function that checks the members of a draw in `answer` against the policies."""
        book, shown = self.book(), list[ShownOffer]()
        if book.enforced and book.issuers:
            providers = tuple(sorted({signed.signer.hex() for signed in answer.offers}))
            shown += (await self._api.ask(policies.policy_facts, FactsWanted(providers=providers))).offers
        return partial(require_members, book, partial(self._claims, shown, book.issuers))

    def _claims(self, shown: Sequence[ShownOffer], issuers: Collection[str], offer: Offer) -> IssuersClaims:
        own = next((one for one in shown if offer_of(one.offer).provider == offer.provider), None)
        return claims_of(self._verify_held(own, self.trust(), issuers).values(), "node") if own else {}

    def _verify_held(self, shown: ShownOffer, trust: TrustFiles, issuers: Collection[str]) -> dict[str, ProvedClaims]:
        return holding(shown.presentations, did_of(offer_of(shown.offer).provider), trust, issuers, now_ms())

    def trust(self) -> TrustFiles:
        return self._trust_store.trust()
