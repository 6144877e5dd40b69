"""The endpoints for credentials. The agent serves them, because a node must not hold an issuer's key."""

from __future__ import annotations

from typing import Protocol

from quorate.api.endpoints.registry import ApiRole, Caller, Scope
from quorate.model.responses.credential_views import (
    CredentialCheck,
    CredentialFile,
    CredentialList,
    CredentialOrder,
    CredentialView,
    IssuerPapers,
    PresentationOrder,
    StatusOrder,
)
from quorate.products.clauses.api.agent_relay import RELAY


class CredentialAnswers(Protocol):
    async def held(self) -> CredentialList: ...

    async def issuer(self) -> IssuerPapers: ...

    async def issue(self, order: CredentialOrder) -> CredentialView: ...

    async def present(self, order: PresentationOrder) -> CredentialView: ...

    async def set_status(self, order: StatusOrder) -> IssuerPapers: ...

    async def add(self, content: bytes) -> CredentialFile: ...

    async def check(self, request: CredentialCheck) -> CredentialView: ...


AGENT_CREDENTIALS: ApiRole[CredentialAnswers] = ApiRole("agent credentials", RELAY)


@AGENT_CREDENTIALS.endpoint("GET", "/v1/credentials", Scope.NODE_OPERATE, weight=5)
async def list_credentials(handler: CredentialAnswers, caller: Caller, request: None) -> CredentialList:
    """List the credentials that this machine holds, with all their claims."""
    return await handler.held()


@AGENT_CREDENTIALS.endpoint("POST", "/v1/credentials", Scope.NODE_OPERATE, weight=5)
async def issue_credential(handler: CredentialAnswers, caller: Caller, request: CredentialOrder) -> CredentialView:
    """Issue a credential in the name of the agent's owner."""
    return await handler.issue(request)


@AGENT_CREDENTIALS.endpoint("GET", "/v1/credential-issuer", Scope.NODE_OPERATE)
async def issuer_papers(handler: CredentialAnswers, caller: Caller, request: None) -> IssuerPapers:
    """Return the owner's issuer id, with its DID document and its newest status list."""
    return await handler.issuer()


@AGENT_CREDENTIALS.endpoint("POST", "/v1/presentations", Scope.NODE_OPERATE)
async def present_credential(handler: CredentialAnswers, caller: Caller, request: PresentationOrder) -> CredentialView:
    """Return a presentation of a credential that reveals only the chosen claims. A provider on this machine refers to
    its own presentation in its offers.
    """
    return await handler.present(request)


@AGENT_CREDENTIALS.endpoint("POST", "/v1/credential-statuses", Scope.NODE_OPERATE, weight=5)
async def set_credential_status(handler: CredentialAnswers, caller: Caller, request: StatusOrder) -> IssuerPapers:
    """Revoke or suspend a credential that the agent's owner issued, or lift a suspension."""
    return await handler.set_status(request)


@AGENT_CREDENTIALS.endpoint("POST", "/v1/credential-files", Scope.NODE_OPERATE, weight=5)
async def add_credential_file(handler: CredentialAnswers, caller: Caller, request: bytes) -> CredentialFile:
    """Store a credential, a status list or a DID document on this machine. Only the owner may add a DID document,
    because it is unsigned and lists the keys of an authority.
    """
    if b"{" in request:
        caller.require(Scope.OWNER, "set the keys of a did:web")
    return await handler.add(request)


@AGENT_CREDENTIALS.endpoint("POST", "/v1/credential-checks", Scope.CLAUSES_READ, weight=5)
async def check_credential(handler: CredentialAnswers, caller: Caller, request: CredentialCheck) -> CredentialView:
    """Verify a presentation against this machine's DID documents and status lists, and return what it proves. The
    request fails if the presentation is invalid.
    """
    return await handler.check(request)
