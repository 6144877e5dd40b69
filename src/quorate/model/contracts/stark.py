"""The statement that a STARK proves: a function of a program, called with given arguments, ended in a given way."""

from typing import Annotated, Final, Literal, TypeAlias

import msgspec

from quorate.errors import InvalidField
from quorate.model.contracts.contract_call import Cell
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import KIB, Bytes32, Count, Hash, Word

PROOF_BYTES_MAX = 1536 * KIB
ARGUMENT_BYTES_MAX = 1024 * KIB
CYCLES_MAX: Final = 1 << 22
"""The maximum fuel of a proved job. That is 16 for each row of the largest table, where programs use about five."""
PROVE_MS: Final = 300_000
"""The default `prove_ms`: enough for the largest table on a busy machine."""

CLASSES: Final = (256, 1024, 4096, 16_384, 65_536, 262_144)
TableClass: TypeAlias = Annotated[int, msgspec.Meta(ge=CLASSES[0], le=CLASSES[-1])]
"""The size class of a proof: the number of rows in its longest table. A row is one step of the run."""


class StarkArgument(Part, frozen=True):
    """An argument of a proved call. An int `value` has 8 little-endian bytes. A hidden one has only its `size`."""

    name: Word
    kind: Literal["int", "bytes"]
    size: Count
    value: Annotated[bytes, msgspec.Meta(max_length=ARGUMENT_BYTES_MAX)] | None


class StarkStatement(Value, frozen=True, tag="stark_statement"):
    """What a STARK proves. `verifier` is the digest of the file that proves and verifies, and `program` is that of the
    bytecode. `trap` is 0 if the run succeeded. With a hidden argument there is a `commitment`, and `pc` and `cycles`
    are None because they would reveal the branches taken. `purpose` binds the proof to a job, clause or challenge."""

    verifier: Hash
    program: Hash
    function: Word
    arguments: Annotated[tuple[StarkArgument, ...], msgspec.Meta(max_length=16)]
    commitment: Bytes32 | None
    trap: Annotated[int, msgspec.Meta(ge=0, le=255)]
    code: Cell
    results: Annotated[tuple[Cell, ...], msgspec.Meta(max_length=16)]
    pc: Annotated[int, msgspec.Meta(ge=0, le=65_535)] | None
    cycles: Count | None
    cycles_max: Count
    purpose: Hash
    nonce: Bytes32
    rows: TableClass
    maturity: Literal["beta"]

    def __post_init__(self) -> None:
        """`rows` is a power of four."""
        if self.rows not in CLASSES:
            raise InvalidField(
                f"a proof cannot have {self.rows} rows: the execution table of a STARK proof has one of a few fixed "
                "sizes",
                field="rows",
                limit=f"one of {', '.join(map(str, CLASSES))}",
            )


class StarkProof(Value, frozen=True, tag="stark_proof"):
    """A proof file. The transcript of `proof` begins with the digest of the statement."""

    statement: StarkStatement
    proof: Annotated[bytes, msgspec.Meta(max_length=PROOF_BYTES_MAX)]
