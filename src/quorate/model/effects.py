"""Effects are the actions that a state machine requests from its node. The node's roles (`node/roles/`) carry them out
after the new state is saved. Effects that are harmless if a crash loses that state need not wait: starting a guest, and
sending messages that can be repeated."""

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
    """Sign `transaction` and resend it to the ledger until it responds. The statements in `own` are signed first and
    added to its evidence. The values in `beside` are signed together with the transaction, but not sent."""

    transaction: Value
    own: tuple[Value, ...] = ()
    beside: tuple[Value, ...] = ()


class FindOffers(msgspec.Struct, frozen=True):
    """Find valid offers that fit the job. The result arrives as an event."""


class Review(msgspec.Struct, frozen=True):
    """Compare a check with the other checks of its user, and see who can be asked. The result arrives as an event."""


class Fetch(msgspec.Struct, frozen=True):
    """Fetch these blobs into the local store. Try the `sources` in their order."""

    digests: tuple[Digest, ...]
    sources: tuple[NodeId, ...]


class Check(msgspec.Struct, frozen=True):
    """Check an assignment: signatures, escrow proof, ownership proof, capability (protocol message 6)."""


class Run(msgspec.Struct, frozen=True):
    """Unwrap the key, check the commitments, run the guest in the jail, seal the result and save it."""


class Prove(msgspec.Struct, frozen=True):
    """Prove the run that ended with the claim `ran`. The result arrives as an event."""

    ran: ClaimBody


class VerifyProof(msgspec.Struct, frozen=True):
    """Fetch and check the proof that this claim names. The result arrives as an event, unless the proof never comes.
    `is_kept` means that the member has already sent the proof."""

    opening: Opening
    is_kept: bool = False


class Stop(msgspec.Struct, frozen=True):
    """End the process of the guest or of its prover."""


class Keep(msgspec.Struct, frozen=True):
    """Store these bytes before any later effect sends something."""

    data: bytes


class Cover(msgspec.Struct, frozen=True):
    """Sign the agreement, and get the proof of the channel that pays for it. The result arrives as an event."""


class Bill(msgspec.Struct, frozen=True):
    """Charge `amount_micro` to the agreement's payment channel. The payer signs a voucher; the payee expects one."""

    amount_micro: int


Effect: TypeAlias = (
    Send | Post | FindOffers | Review | Fetch | Check | Run | Prove | VerifyProof | Stop | Keep | Cover | Bill
)
