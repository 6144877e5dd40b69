"""Converts credentials and their statuses to W3C Verifiable Credentials 2.0.

The documents are returned unsigned. An exported credential has the same index in the status lists as its SD-JWT, so one
revocation covers both.
"""

from __future__ import annotations

from typing import Any
from urllib.parse import unquote

from quorate.credentials import sd_jwt_library
from quorate.credentials.dids import WEB
from quorate.credentials.issue import PLACES
from quorate.credentials.token_parser import TYPE_PREFIX
from quorate.credentials.verify import STATUSES, ProvedClaims
from quorate.model.responses.credential_views import CredentialStatus
from quorate.texts.strict_parsers import moment_of

BASE_CONTEXT = "https://www.w3.org/ns/credentials/v2"
ISSUER_TERMS_CONTEXT = "https://www.w3.org/ns/credentials/undefined-terms/v2"
"""Used instead of a Quorate context, which would need a URL because some verifiers refuse an inline context."""
PURPOSES: dict[str, CredentialStatus] = {"revocation": "revoked", "suspension": "suspended"}
LIST_BITS = 131_072
"""The shortest list that Bitstring Status List 1.0 allows."""


def name_list_file(issuer: str, purpose: str) -> str:
    """Return a status list's file name. It includes the DID method, because an issuer can have a DID of each method."""
    return f"{issuer.split(':')[1]}-{purpose}.json"


def locate_list(issuer: str, purpose: str) -> str:
    """Return the URL of a status list. For a did:web, the list is in the same directory as its did.json."""
    base = issuer
    if issuer.startswith(WEB):
        host, *path = issuer.removeprefix(WEB).split(":")
        base = f"https://{unquote(host)}/{'/'.join(path) or '.well-known'}"
    return f"{base}/{name_list_file(issuer, purpose)}"


def build_credential(proved: ProvedClaims, index: int) -> dict[str, Any]:
    """Return the credential that states `proved`, and whose status is at `index` of its issuer's lists."""
    # As a property, a claim named `id` or `type` would change what the credential is about.
    claims = [{"name": name, "value": value} for name, value in proved.claims.items()]
    return {
        "@context": [BASE_CONTEXT, ISSUER_TERMS_CONTEXT],
        "id": TYPE_PREFIX + proved.id,
        "type": ["VerifiableCredential", "QuorateCredential"],
        "issuer": proved.issuer,
        "validFrom": _format_time(proved.issued_ms),
        "validUntil": _format_time(proved.expires_ms),
        "credentialSubject": {"id": proved.subject, "kind": proved.kind, "claims": claims},
        "credentialStatus": [
            {
                "type": "BitstringStatusListEntry",
                "statusPurpose": purpose,
                "statusListIndex": str(index),
                "statusListCredential": locate_list(proved.issuer, purpose),
            }
            for purpose in PURPOSES
        ],
    }


def build_status_list(issuer: str, purpose: str, statuses: bytes, at_ms: int) -> dict[str, Any]:
    """Return the list for one purpose. `statuses` has two bits for each credential, as in a token status list."""
    wanted = STATUSES.index(PURPOSES[purpose])
    not_all_valid = (index for index in range(PLACES) if statuses[index // 4])
    marked = [index for index in not_all_valid if sd_jwt_library.status_at(statuses, index, 2) == wanted]
    url = locate_list(issuer, purpose)
    return {
        "@context": [BASE_CONTEXT],
        "id": url,
        "type": ["VerifiableCredential", "BitstringStatusListCredential"],
        "issuer": issuer,
        "validFrom": _format_time(at_ms),
        "credentialSubject": {
            "id": f"{url}#list",
            "type": "BitstringStatusList",
            "statusPurpose": purpose,
            "encodedList": sd_jwt_library.encode_bitstring(marked, LIST_BITS),
        },
    }


def _format_time(at_ms: int) -> str:
    return f"{moment_of(at_ms):%Y-%m-%dT%H:%M:%SZ}"
