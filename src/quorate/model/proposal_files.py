"""The files that a proposer and the data owners exchange for a job on secret shares (docs/adr/secret-shares.md). The
*proposer* suggests a computation, the *plan*, over the owners' data, and alone learns its result."""

from typing import Annotated, ClassVar, Literal, TypeAlias

import msgspec

from quorate.model.job import INPUT_BYTES_MAX, PARTS, Job
from quorate.model.job_parts.mpc_plan import INPUTS_MAX, STUDY_PROTOCOL
from quorate.model.program import ShownProgram
from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.shares.mpc_owners import OwnersProposal, SignedConsent
from quorate.model.shares.study_outline import EDITION_PROTOCOL, StudyOutline
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import SignatureBytes
from quorate.model.submission import Draws
from quorate.model.units import KIB, MIB, Bytes32, Count, Hash, KeyBytes, Small, Word

ColumnRole: TypeAlias = Literal["", "optional", "presence", "identifier", "noise"]


class ProposedColumn(Part, frozen=True):
    """An input column. The plan computes with its values times 10^`places`, or with indexes into `categories`.

    With the `role` "optional", a missing cell is the lowest number of its range. The "presence" of that column is 1 for
    each cell that is not missing, and 0 for the others. An "identifier" is a keyed digest of the cell's text. An input
    of "noise" is no column of the table, and the owner's software draws it.

    A column that `is_date` has the days since 1 January 1970. If `rows_max` is set, the column identifies the people of
    its table, each of whom has at most that many rows.
    """

    name: Word
    places: Annotated[int, msgspec.Meta(ge=0, le=18)]
    categories: Annotated[tuple[Word, ...], msgspec.Meta(max_length=256)]
    role: Annotated[ColumnRole, Since(STUDY_PROTOCOL)] = ""
    is_date: Annotated[bool, Since(EDITION_PROTOCOL)] = False
    rows_max: Annotated[Count, Since(EDITION_PROTOCOL)] = 0


class ProposalSheet(Value, frozen=True, tag="proposal_sheet"):
    """The part of a proposal that owners need and operators do not see. `columns` describes the plan's inputs, except
    each owner's last, a 1 that counts the owners. Rows are matched by the column `key`, if set. For an average, `clip`
    is a vector's maximum length in units of 10^-places (0 for no limit). Owners add noise if `epsilon_milli` > 0.
    A study that does more than add up products has an `outline`, from which its plan is built."""

    salt: Bytes32
    columns: Annotated[tuple[ProposedColumn, ...], msgspec.Meta(max_length=INPUTS_MAX)]
    key: Word
    clip: Count
    epsilon_milli: Small
    outline: Annotated[StudyOutline | None, Since(STUDY_PROTOCOL)] = None


class ProposalFile(Value, frozen=True, tag="proposal_file"):
    """The file that the proposer sends to the owners. `signature` is the proposer's, over the proposal's digest."""

    size_max: ClassVar[int] = 12 * MIB

    proposal: OwnersProposal
    sheet: ProposalSheet
    bundle: KeyBundle
    signature: SignatureBytes


class JoinedFile(Value, frozen=True, tag="joined_file"):
    """An owner's consent, and the sealed secret shares that the consent names."""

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
    """An owner's final decision: its wrapped keys for the job's three members, or no keys to withdraw."""

    proposal: Hash
    wraps: Annotated[tuple[KeyBytes, ...], msgspec.Meta(max_length=PARTS)]


class LastWordFile(Value, frozen=True, tag="last_word_file"):
    """The file with an owner's final decision. `signature` is the owner's, over the digest of `word`."""

    size_max: ClassVar[int] = 32 * KIB

    word: LastWord
    bundle: KeyBundle
    signature: SignatureBytes
