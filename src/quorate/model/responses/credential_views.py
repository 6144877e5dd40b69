"""Requests and views for issuing, presenting, checking and revoking credentials."""

from typing import Annotated, Literal

import msgspec

CredentialKind = Literal["node", "person", "program", "model", "consent"]
CredentialStatus = Literal["valid", "revoked", "suspended"]
CREDENTIAL_DAYS, CREDENTIAL_DAYS_MAX = 365, 36_500
_Text = Annotated[str, msgspec.Meta(max_length=4096)]


class CredentialOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to issue a credential. The `subject` of a node or a person is its did:quorate. For any other kind it is
    `urn:sha256:` followed by the digest of the file."""

    kind: CredentialKind
    subject: _Text
    claims: dict[str, _Text]
    days: Annotated[int, msgspec.Meta(ge=1, le=CREDENTIAL_DAYS_MAX)] = CREDENTIAL_DAYS


class PresentationOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request for a presentation that shows only these `claims`. `credential` is an id or a prefix of it."""

    credential: _Text
    claims: Annotated[tuple[_Text, ...], msgspec.Meta(max_length=16)]


class StatusOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to set a credential's status. `valid` lifts a suspension. A revocation is permanent."""

    credential: _Text
    status: CredentialStatus


class CredentialCheck(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A request to verify the text `presentation`, trusting only `issuers`. An `at_ms` of 0 means now."""

    presentation: _Text
    issuers: Annotated[tuple[_Text, ...], msgspec.Meta(min_length=1, max_length=64)]
    at_ms: Annotated[int, msgspec.Meta(ge=0, le=2**47)] = 0


class CredentialView(msgspec.Struct, frozen=True):
    """A credential. `text` is the SD-JWT with exactly these `claims`. `fault` is why it is invalid, or empty."""

    id: str
    kind: str
    subject: str
    issuer: str
    claims: dict[str, str]
    issued_ms: int
    expires_ms: int
    fault: str
    text: str


class CredentialList(msgspec.Struct, frozen=True):
    credentials: tuple[CredentialView, ...]


class IssuerPapers(msgspec.Struct, frozen=True):
    """What other machines need to check an issuer's credentials. `document` is empty for a did:key."""

    issuer: str
    document: str
    status_list: str


class CredentialFile(msgspec.Struct, frozen=True):
    """The response to adding a file. `added` describes it: a credential, a status list or a DID document."""

    added: str
