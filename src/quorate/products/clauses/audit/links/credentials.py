"""Verifies the credentials that a policy decision relied on, as of its time. A `Story` is the audit's state."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from quorate.credentials.dids import documents_of
from quorate.credentials.evidence_bundle import EvidenceBundle, read_evidence_bundle
from quorate.credentials.token_parser import read_list
from quorate.credentials.verify import ProvedClaims, TrustFiles, claims_of, holding, proved
from quorate.errors import MissingExtra
from quorate.policy.facts import Fields
from quorate.policy.rulebook import Rulebook
from quorate.products.clauses.audit.links.context import Story
from quorate.products.clauses.rules.clause import Step
from quorate.products.clauses.rules.log_entries import StepJudged
from quorate.products.clauses.rules.required_credentials import demands_at, require_demands

UNCHECKED = "this program cannot check credentials: pip install quorate[credentials]"


class HeldCredentials(NamedTuple):
    """The verified credentials of a decision. `is_checked` is false if the credentials library is not installed."""

    credentials: tuple[ProvedClaims, ...] = ()
    is_checked: bool = True
    dossiers: tuple[EvidenceBundle, ...] = ()  # each credential's file, with its status list

    def of(self, provider: object) -> dict[str, Fields]:
        """Return each issuer's claims about one provider."""
        return dict(claims_of((one for one in self.credentials if one.subject == provider), "node"))

    def ended_by(self, story: Story, at_ms: int) -> Iterator[str]:
        """Yield the ids of the credentials that are no longer valid at this time."""
        for held, bundle in zip(self.credentials, self.dossiers, strict=True):
            trust = _trust(story, bundle, at_ms)
            if not holding([bundle.presentation], held.subject, trust, [held.issuer], at_ms):
                yield held.id


def check_credentials(story: Story, step: Step, entry: StepJudged, book: Rulebook) -> HeldCredentials:
    """Verify that each credential was valid, and came from an issuer that a policy or the clause lists."""
    story.link = f"{step.name}: credentials"
    dossiers = [
        read_evidence_bundle(story.file(name, "a credential with its status list")) for name in entry.credentials
    ]
    issuers = {*book.issuers, *(issuer for _, demand in demands_at(story.clause, step) for issuer in demand.issuers)}
    try:
        found = tuple(
            proved(one.presentation, _trust(story, one, entry.at_ms), issuers, entry.at_ms) for one in dossiers
        )
    except MissingExtra:
        story.found(f"{len(dossiers)} credentials; {UNCHECKED}", is_shown=False)
        return HeldCredentials(is_checked=False)
    if entry.allowed:
        require_demands(story.clause, step, found)
    if found:
        key_remark = story.told_of(one.issuer for one in found)
        kinds = ", ".join(sorted({one.kind for one in found}))
        story.found(f"{len(found)} valid at the time of the decision ({kinds}){key_remark}", is_shown=not key_remark)
    return HeldCredentials(found, dossiers=tuple(dossiers))


def _trust(story: Story, bundle: EvidenceBundle, at_ms: int) -> TrustFiles:
    """Add the reader's own trust files to the bundle's, since the agent's owner may supply an outdated status list."""
    own = story.records.trust
    documents = documents_of([bundle.document.encode()] if bundle.document else [])
    lists = [one for one in own.lists if one.fields.issued_ms <= at_ms]
    return TrustFiles({**documents, **own.documents}, (read_list(bundle.status_list), *lists))
