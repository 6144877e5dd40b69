"""Effects: what a machine asks its node to do. The roles of a node (`node/roles/`) carry them out after
the state is saved. Some do not have to wait for the save, because a crash may undo them: starting a guest, and sending
messages that can be repeated."""

from typing import TypeAlias

import msgspec

from quorate.model.claim import ClaimBody, Opening
from quorate.model.serialization.codec import Value
from quorate.model.units import Digest, NodeId


class Send(msgspec.Struct, frozen=True):
    """Send `value` with the next envelope to `to`. With `after_save`, it is sent only after the new state is saved."""

    to: NodeId
    value: Value
    after_save: bool = True


class Post(msgspec.Struct, frozen=True):
    """Sign `transaction` and send it to the ledger until it answers. `own` has statements of this node that are signed
    first and added to the evidence. `beside` is signed together with the transaction, but not sent."""

    transaction: Value
    own: tuple[Value, ...] = ()
    beside: tuple[Value, ...] = ()


class FindOffers(msgspec.Struct, frozen=True):
    """Find valid offers that fit the job. The answer is an event."""


class Fetch(msgspec.Struct, frozen=True):
    """Fetch these blobs into the local store. Try the `sources` in their order."""

    digests: tuple[Digest, ...]
    sources: tuple[NodeId, ...]


class Check(msgspec.Struct, frozen=True):
    """Check an assignment: signatures, escrow proof, ownership proof, capability (protocol message 6)."""


class Run(msgspec.Struct, frozen=True):
    """Unwrap the key, check the commitments, run the guest in the jail, seal the result and save it."""


class Prove(msgspec.Struct, frozen=True):
    """Prove the run that ended with the claim `ran`. The answer is an event."""

    ran: ClaimBody


class VerifyProof(msgspec.Struct, frozen=True):
    """Fetch the proof that this claim names, and check it. The answer is an event, unless the proof does not come.
    With `is_kept`, the member has sent it before."""

    opening: Opening
    is_kept: bool = False


class Stop(msgspec.Struct, frozen=True):
    """End the process of the guest or of its prover."""


class Keep(msgspec.Struct, frozen=True):
    """Store these bytes before any later effect sends something."""

    data: bytes


class Cover(msgspec.Struct, frozen=True):
    """Sign the agreement, and get the proof of the channel that pays for it. The answer is an event."""


class Bill(msgspec.Struct, frozen=True):
    """The channel of the agreement owes so much for it. The payer signs a voucher, and the payee expects one."""

    amount_micro: int


Effect: TypeAlias = Send | Post | FindOffers | Fetch | Check | Run | Prove | VerifyProof | Stop | Keep | Cover | Bill
