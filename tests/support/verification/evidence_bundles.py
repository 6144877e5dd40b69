"""Checks a credential from its evidence bundle alone."""

from __future__ import annotations

from collections.abc import Collection

from quorate.credentials.dids import documents_of
from quorate.credentials.evidence_bundle import read_evidence_bundle
from quorate.credentials.token_parser import read_list
from quorate.credentials.verify import ProvedClaims, TrustFiles, proved


def proved_by(data: bytes, issuers: Collection[str], at_ms: int) -> ProvedClaims:
    """Return what the evidence bundle proves at that time."""
    bundle = read_evidence_bundle(data)
    documents = documents_of([bundle.document.encode()] if bundle.document else [])
    return proved(bundle.presentation, TrustFiles(documents, (read_list(bundle.status_list),)), issuers, at_ms)
