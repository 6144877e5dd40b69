"""The verbs for witnesses. They need no account at the node: each statement is signed, and the agent takes it only from
a witness of a cover that one of its clauses names."""

from __future__ import annotations

from typing import Protocol

from quorate.api.endpoints.registry import WITNESSES, Caller, Scope, verb
from quorate.model.witness_views import CosignedNotes, Heard


class WitnessDesk(Protocol):
    def cosigned(self) -> CosignedNotes: ...

    async def cosign(self, envelope: bytes) -> Heard: ...

    async def take_objection(self, envelope: bytes) -> Heard: ...

    async def disclose(self, envelope: bytes) -> bytes: ...

    async def take_approval(self, envelope: bytes) -> Heard: ...


@verb("GET", "/v1/cosignatures", Scope.PUBLIC, role=WITNESSES)
async def cosignatures(desk: WitnessDesk, caller: Caller, ask: None) -> CosignedNotes:
    """The newest checkpoint of the log that each witness has cosigned."""
    return desk.cosigned()


@verb("POST", "/v1/cosignatures", Scope.PUBLIC, role=WITNESSES)
async def cosign(desk: WitnessDesk, caller: Caller, ask: bytes) -> Heard:
    """Takes a witness's cosignature of a checkpoint."""
    return await desk.cosign(ask)


@verb("POST", "/v1/objections", Scope.PUBLIC, role=WITNESSES)
async def object_to_step(desk: WitnessDesk, caller: Caller, ask: bytes) -> Heard:
    """Takes a witness's objection to a step. When too few witnesses are left to approve, the job is cancelled."""
    return await desk.take_objection(ask)


@verb("POST", "/v1/disclosures", Scope.PUBLIC, role=WITNESSES, weight=2)
async def disclose(desk: WitnessDesk, caller: Caller, ask: bytes) -> bytes:
    """The private outputs that an owed payment rests on, sealed to the witness that asks."""
    return await desk.disclose(ask)


@verb("POST", "/v1/approvals", Scope.PUBLIC, role=WITNESSES, weight=2)
async def hand_in_approval(desk: WitnessDesk, caller: Caller, ask: bytes) -> Heard:
    """Takes the receipt of a witness's approval. The agent checks it against the network's id."""
    return await desk.take_approval(ask)
