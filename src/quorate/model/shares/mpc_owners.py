"""Joint computation on secret shares of several owners' tables (docs/adr/secret-shares.md).

A proposal states what is computed (the *plan*), on whose data, and by which operators. Each owner that joins signs a
consent. The proposal and the consents form the job's program, so the job's id covers them, and its receipt shows them.
"""

from typing import Annotated, ClassVar, TypeAlias

import msgspec

from quorate.errors import InvalidField
from quorate.model.job import PARTS, InputPart, JobCore
from quorate.model.job_parts.mpc_plan import INPUTS_MAX, PLAN_BYTES_MAX
from quorate.model.network_membership import check_name
from quorate.model.serialization.codec import Part, Value, decode
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import SignatureBytes
from quorate.model.units import KIB, MIB, Count, Hash, KeyBytes, Ms, Node, Word

OWNERS_MAX = 64
OWNERS_MEDIA = "application/vnd.quorate.owners"
"""The media type of the input of such a job."""
CONSENT_DOMAIN = "consent"
_THREE = msgspec.Meta(max_length=PARTS)
WrapBytes: TypeAlias = Annotated[bytes, msgspec.Meta(max_length=96 * KIB)]
"""The key that is wrapped for one member, or an encoded `OwnerKeys` for that member."""


class DataOwner(Part, frozen=True):
    """One owner of data. `name` is the proposer's label for `account`. It supplies the plan's next `inputs` inputs."""

    name: Word
    account: Node
    inputs: Annotated[int, msgspec.Meta(ge=2, le=INPUTS_MAX)]


class OwnersProposal(Value, frozen=True, tag="proposal"):
    """A proposed computation, whose result only `proposer` learns. It runs only if at least `least` owners give their
    keys, which none does after `expires_ms`. Each owner's last input is the number 1, and the last output is their sum.
    `sheet` is the digest of the part that operators do not see, such as the names of the columns."""

    size_max: ClassVar[int] = 8 * MIB

    network: Hash
    proposer: Node
    owners: Annotated[tuple[DataOwner, ...], msgspec.Meta(max_length=OWNERS_MAX)]
    least: Count
    operators: Annotated[tuple[Word, ...], _THREE]
    plan: Annotated[bytes, msgspec.Meta(max_length=PLAN_BYTES_MAX)]
    sheet: Hash
    expires_ms: Ms

    def __post_init__(self) -> None:
        """Names and accounts are unique. There are three `operators`, sorted. `least` is from 2 to the owner count."""
        names, accounts = {one.name for one in self.owners}, {one.account for one in self.owners}
        for name in (*sorted(names), *self.operators):
            check_name(name, "proposal")
        if min(len(names), len(accounts)) < len(self.owners):
            raise InvalidField(
                "in the proposal for a joint computation on secret shares, two owners have the same name or key",
                field="owners",
                fix="name each owner once",
            )
        if tuple(sorted(set(self.operators))) != self.operators or len(self.operators) != PARTS:
            raise InvalidField(
                "in the proposal for a joint computation on secret shares, the operators are not a sorted set of "
                f"{PARTS} different names",
                field="operators",
            )
        if not 2 <= self.least <= len(self.owners):
            raise InvalidField(
                f"in the proposal for a joint computation, the minimum number of owners is {self.least}, which is out "
                "of range",
                field="least",
                limit=f"2 to {len(self.owners)}",
                fix="omit this option",
            )


class Consent(Value, frozen=True, tag="consent"):
    """The consent of the owner at position `owner` of a proposal, naming its three sealed shares. If tables are joined,
    `rows` is a keyed digest of the sorted keys of its rows. Otherwise it is zero."""

    size_max: ClassVar[int] = KIB

    proposal: Hash
    owner: Count
    parts: Annotated[tuple[InputPart, ...], _THREE]
    rows: Hash

    def __post_init__(self) -> None:
        """There are three parts."""
        if len(self.parts) != PARTS:
            raise InvalidField(
                f"in a joint computation on secret shares, an owner's input has {len(self.parts)} parts, which is the "
                "wrong number",
                field="parts",
                limit=str(PARTS),
            )


class SignedConsent(Part, frozen=True):
    """A consent with the owner's signature over its digest."""

    consent: Consent
    bundle: KeyBundle
    signature: SignatureBytes


class Gathering(Value, frozen=True, tag="gathering"):
    """The program of a job of several owners. `consents` are in the order of the owners."""

    size_max: ClassVar[int] = PLAN_BYTES_MAX

    proposal: OwnersProposal
    consents: Annotated[tuple[SignedConsent, ...], msgspec.Meta(max_length=OWNERS_MAX)]


class OwnerKeys(Value, frozen=True, tag="owner_keys"):
    """The wrapped keys in an assignment of a job with several owners: the proposer's, and one for each consent. The
    entry of an owner that has dropped out is empty."""

    proposer: KeyBytes
    owners: Annotated[tuple[KeyBytes, ...], msgspec.Meta(max_length=OWNERS_MAX)]


def has_owners(core: JobCore) -> bool:
    return core.input_media == OWNERS_MEDIA


def plan_in(core: JobCore, program: bytes) -> bytes:
    """Return the plan from the program of a job on secret shares, or raise MalformedBytes."""
    return decode(program, Gathering).proposal.plan if has_owners(core) else program
