"""The files through which a proposer and the owners talk. No node reads them (docs/adr/secret-shares.md)."""

from typing import Annotated, ClassVar

import msgspec

from quorate.model.job import INPUT_BYTES_MAX, PARTS, Job
from quorate.model.job_parts.mpc_plan import INPUTS_MAX
from quorate.model.program import ShownProgram
from quorate.model.serialization.codec import Part, Value
from quorate.model.shares.mpc_owners import OwnersProposal, SignedConsent
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import SignatureBytes
from quorate.model.submission import Draws
from quorate.model.units import KIB, MIB, Bytes32, Count, Hash, KeyBytes, Small, Word


class ProposedColumn(Part, frozen=True):
    """The plan has the numbers of this column times 10 to the power of `places`, or the indexes of its `categories`."""

    name: Word
    places: Annotated[int, msgspec.Meta(ge=0, le=18)]
    categories: Annotated[tuple[Word, ...], msgspec.Meta(max_length=256)]


class ProposalSheet(Value, frozen=True, tag="proposal_sheet"):
    """What owners need and operators do not see. `columns` are the inputs of the plan, but the last of each owner. With
    a `key`, rows are matched by that column. `clip` is 0, or the longest vector of an average, in its last places.
    With `epsilon_milli` above 0, its owners add noise."""

    salt: Bytes32
    columns: Annotated[tuple[ProposedColumn, ...], msgspec.Meta(max_length=INPUTS_MAX)]
    key: Word
    clip: Count
    epsilon_milli: Small


class ProposalFile(Value, frozen=True, tag="proposal_file"):
    """`signature` is the proposer's, over the digest of the proposal."""

    size_max: ClassVar[int] = 12 * MIB

    proposal: OwnersProposal
    sheet: ProposalSheet
    bundle: KeyBundle
    signature: SignatureBytes


class JoinedFile(Value, frozen=True, tag="joined_file"):
    """An owner's consent, and the sealed parts that it names."""

    size_max: ClassVar[int] = PARTS * INPUT_BYTES_MAX

    signed: SignedConsent
    parts: Annotated[
        tuple[Annotated[bytes, msgspec.Meta(max_length=INPUT_BYTES_MAX)], ...], msgspec.Meta(max_length=PARTS)
    ]


class JobFile(Value, frozen=True, tag="job_file"):
    """The job as it was signed, its program, and the evidence of its draw."""

    size_max: ClassVar[int] = 48 * MIB

    job: Annotated[bytes, msgspec.Meta(max_length=Job.size_max)]
    program: ShownProgram
    draws: Draws


class LastWord(Value, frozen=True, tag="last_word"):
    """An owner's wraps for the three places of a job. Without wraps, it withdraws."""

    proposal: Hash
    wraps: Annotated[tuple[KeyBytes, ...], msgspec.Meta(max_length=PARTS)]


class LastWordFile(Value, frozen=True, tag="last_word_file"):
    """`signature` is the owner's, over the digest of its word."""

    size_max: ClassVar[int] = 32 * KIB

    word: LastWord
    bundle: KeyBundle
    signature: SignatureBytes
