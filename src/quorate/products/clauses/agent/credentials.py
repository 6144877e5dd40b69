"""Serves the credential endpoints, using the keys of the agent's owner."""

from __future__ import annotations

from asyncio import to_thread

from quorate.client.credentials.store import CredentialStore
from quorate.credentials.token_parser import read_credential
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
from quorate.products.clauses.agent.context import AgentContext
from quorate.products.clauses.api.credentials import CredentialAnswers


class CredentialHandler(CredentialAnswers):
    """Runs each request in a thread with its own store, because it may wait for the disk or the issuer's lock."""

    def __init__(self, tools: AgentContext) -> None:
        self._tools = tools

    def _credential_store(self) -> CredentialStore:
        keys = self._tools.client.proposer.keyring.folder
        return CredentialStore(self._tools.folder.parents[1], str(keys.absolute()), self._tools.now_ms)

    async def held(self) -> CredentialList:
        return CredentialList(tuple(await to_thread(self._credential_store().held)))

    async def issuer(self) -> IssuerPapers:
        return await to_thread(self._credential_store().issuer)

    async def issue(self, order: CredentialOrder) -> CredentialView:
        return await to_thread(self._credential_store().issue, order.kind, order.subject, order.claims, order.days)

    async def present(self, order: PresentationOrder) -> CredentialView:
        return await to_thread(self._credential_store().present, order.credential, order.claims)

    async def set_status(self, order: StatusOrder) -> IssuerPapers:
        return await to_thread(self._credential_store().set_status, order.credential, order.status)

    async def add(self, content: bytes) -> CredentialFile:
        return CredentialFile(await to_thread(self._credential_store().add, content))

    async def check(self, request: CredentialCheck) -> CredentialView:
        read_credential(request.presentation)  # reject an id, which would reveal a stored credential's claims
        return await to_thread(
            self._credential_store().check, request.presentation, request.issuers, request.at_ms or None
        )
