"""A file ("dossier") with everything needed to verify a credential: its presentation (the credential with the claims
that its holder discloses), its status list and the issuer's document.

A logged decision refers to its evidence bundles, so an export can be verified on a machine that has no issuer data. DID
documents are unsigned, so for a did:web the verifier must trust the bundle's author for the document.
"""

from __future__ import annotations

import msgspec

from quorate.credentials.dids import document_bytes
from quorate.credentials.token_parser import read_credential
from quorate.credentials.verify import TrustFiles
from quorate.errors import BadCredential

BUNDLE_BYTES_MAX = 160 * 1024


class EvidenceBundle(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The content of the file. `document` is empty for a did:key."""

    presentation: str
    status_list: str
    document: str


def evidence_bundle_of(presentation: str, trust: TrustFiles, at_ms: int) -> bytes:
    """Return the encoded evidence bundle for a presentation that has already been verified."""
    fields = read_credential(presentation).fields
    document = document_bytes(trust.documents[fields.iss]).decode() if fields.iss in trust.documents else ""
    return msgspec.json.encode(EvidenceBundle(presentation, trust.lists_for(fields, at_ms)[-1][0].token, document))


def read_evidence_bundle(data: bytes) -> EvidenceBundle:
    if len(data) > BUNDLE_BYTES_MAX:
        raise BadCredential(
            f"the credential's evidence file has {len(data):,} bytes, which is too large",
            field="dossier",
            limit=f"{BUNDLE_BYTES_MAX:,} bytes",
        )
    try:
        return msgspec.json.decode(data, type=EvidenceBundle)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise BadCredential(
            f"the credential's evidence file cannot be read: {str(error)[:120]}", field="dossier"
        ) from None
