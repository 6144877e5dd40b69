"""The names that a contract can import from `mhr`, with their signatures, and the Python builtins that it can use."""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.language.compiler.value_types import Declared, Kind

_INT, _BOOL = Kind.INT, Kind.BOOL
_BYTES, _BUFFER = Kind.BYTES, Kind.BUFFER


class Builtin(NamedTuple):
    """A builtin's signature and description. `sizes` has the minimum length of each argument, or 0 for no minimum."""

    parameters: dict[str, Kind]
    result: Declared
    about: str
    sizes: tuple[int, ...] = ()


def _gives(kind: Kind, natural: bool = False) -> Declared:
    return Declared(kind, natural or kind is Kind.BOOL)


_NOTHING: Final = _gives(Kind.NONE)
_NATURAL: Final = _gives(_INT, True)  # an int that is never negative

BUILTINS: Final[dict[str, Builtin]] = {
    "digest": Builtin({"data": _BYTES, "out": _BUFFER}, _NOTHING, "the BLAKE3-256 of the data, 32 bytes", (0, 32)),
    "verify_sig": Builtin(
        {"message": _BYTES, "public_key": _BYTES, "signature": _BYTES},
        _gives(_BOOL),
        "whether an Ed25519 signature holds",
        (0, 32, 64),
    ),
    "verify_vrf": Builtin(
        {"message": _BYTES, "public_key": _BYTES, "proof": _BYTES, "out": _BUFFER},
        _gives(_BOOL),
        "whether the proof holds; its 64 bytes of output go to `out`",
        (0, 32, 80, 64),
    ),
    "emit": Builtin({"data": _BYTES}, _NOTHING, "appends to the bytes that the run gives"),
    "log": Builtin({"data": _BYTES}, _NOTHING, "one record of the log"),
    "self_id": Builtin({"out": _BUFFER}, _NOTHING, "the id of the contract, 16 bytes", (16,)),
    "sender": Builtin({"out": _BUFFER}, _NOTHING, "the id of the caller, 16 bytes", (16,)),
    "balance": Builtin({"account": _BYTES}, _NATURAL, "what the account with this id has", (16,)),
    "transfer": Builtin(
        {"to": _BYTES, "amount": _INT}, _gives(_BOOL), "pays from the contract; False if it has not as much", (16,)
    ),
    "deposit": Builtin({}, _NATURAL, "what the caller pays in with this call"),
    "epoch": Builtin({}, _NATURAL, "the epoch of the call"),
    "memory_size": Builtin({}, _NATURAL, "the bytes of memory"),
    "abort": Builtin({"code": _INT}, _NOTHING, "ends the run as failed, with a code; nothing of it remains"),
    "halt": Builtin({}, _NOTHING, "ends the run as done, without a result"),
    "address": Builtin({"data": _BYTES}, _NATURAL, "the address of the bytes in memory"),
    "view": Builtin({"at": _INT, "length": _INT}, _gives(_BUFFER), "the memory at an address, of a length"),
    "u8": Builtin({"at": _INT}, _NATURAL, "the byte at an address"),
    "u16": Builtin({"at": _INT}, _NATURAL, "two bytes at an address, little-endian"),
    "u32": Builtin({"at": _INT}, _NATURAL, "four bytes at an address"),
    "i64": Builtin({"at": _INT}, _gives(_INT), "eight bytes at an address"),
    "set_u8": Builtin({"at": _INT, "value": _INT}, _NOTHING, "writes the low 8 bits to an address"),
    "set_u16": Builtin({"at": _INT, "value": _INT}, _NOTHING, "writes the low 16 bits"),
    "set_u32": Builtin({"at": _INT, "value": _INT}, _NOTHING, "writes the low 32 bits"),
    "set_i64": Builtin({"at": _INT, "value": _INT}, _NOTHING, "writes all 64 bits"),
    "quotient": Builtin({"a": _INT, "b": _INT}, _gives(_INT), "division that rounds toward zero"),
    "remainder": Builtin({"a": _INT, "b": _INT}, _gives(_INT), "what is left of it, with the sign of the first"),
    "shift_left": Builtin({"value": _INT, "count": _INT}, _gives(_INT), "bits that leave at the top are lost"),
    "shift_right": Builtin({"value": _INT, "count": _INT}, _gives(_INT), "zeros come in at the top"),
}
OPTIONAL_OUT: Final = frozenset({"digest", "self_id", "sender"})
"""The builtins that return their bytes if `out` is omitted."""
RESERVED: Final = frozenset({"buffer", "nat", "stored", "limits", "export", "state"})
"""Names in the contract language that are not functions. Contracts import them so that editors recognize them."""
PLAIN: Final = frozenset({"len", "abs", "min", "max", "range", "int", "bool", "bytes"})
"""The Python builtins that a contract may use, and may not redefine."""
