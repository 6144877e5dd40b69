"""The endpoints for witnesses, who need no account at the node. Each statement is signed, and the agent accepts it only
from a witness that the cover contract of one of its clauses lists. `Heard` is the response to a statement."""

from __future__ import annotations

from typing import Protocol

from quorate.api.endpoints.registry import ApiRole, BodyPool, Caller, Scope
from quorate.model.responses.witness_views import CosignedNotes, Heard
from quorate.model.units import MIB
from quorate.products.clauses.api.agent_relay import RELAY


class WitnessHandler(Protocol):
    def cosigned(self) -> CosignedNotes: ...

    async def cosign(self, envelope: bytes) -> Heard: ...

    async def take_objection(self, envelope: bytes) -> Heard: ...

    async def disclose(self, envelope: bytes) -> bytes: ...

    async def take_approval(self, envelope: bytes) -> Heard: ...


WITNESSES: ApiRole[WitnessHandler] = ApiRole("agent witnesses", RELAY)


@WITNESSES.endpoint("GET", "/v1/cosignatures", Scope.PUBLIC)
async def cosignatures(handler: WitnessHandler, caller: Caller, request: None) -> CosignedNotes:
    """Return the newest checkpoint of the log that each witness has cosigned."""
    return handler.cosigned()


@WITNESSES.endpoint("POST", "/v1/cosignatures", Scope.PUBLIC)
async def cosign(handler: WitnessHandler, caller: Caller, request: bytes) -> Heard:
    """Submit a witness's cosignature of a checkpoint."""
    return await handler.cosign(request)


@WITNESSES.endpoint("POST", "/v1/objections", Scope.PUBLIC)
async def object_to_step(handler: WitnessHandler, caller: Caller, request: bytes) -> Heard:
    """Submit a witness's objection to a step. If too few witnesses are left to approve, the job is cancelled."""
    return await handler.take_objection(request)


@WITNESSES.endpoint("POST", "/v1/disclosures", Scope.PUBLIC, weight=2)
async def disclose(handler: WitnessHandler, caller: Caller, request: bytes) -> bytes:
    """Return the private outputs on which an owed payment is based, encrypted for the requesting witness."""
    return await handler.disclose(request)


@WITNESSES.endpoint("POST", "/v1/approvals", Scope.PUBLIC, weight=2, pool=BodyPool("approvals", 16 * MIB))
async def hand_in_approval(handler: WitnessHandler, caller: Caller, request: bytes) -> Heard:
    """Submit the receipt of a witness's approval. The agent verifies it against the network id."""
    return await handler.take_approval(request)
