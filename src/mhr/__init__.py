"""What contracts import, for editors, type checkers and tests (docs/spec/contract-python.md).

The compiler does not read this file. When Python calls an `@export` function, the compiled contract runs. The builtins
work only in there.
"""

from __future__ import annotations

import functools
import importlib
from collections.abc import Callable
from types import ModuleType
from typing import TYPE_CHECKING, Any, NoReturn, ParamSpec, TypeAlias, TypeVar, cast

if TYPE_CHECKING:
    from quorate.language.library import cbor as cbor
    from quorate.language.library import crdt as crdt
    from quorate.language.library import json as json
    from quorate.language.library import memory as memory
else:

    def __getattr__(name: str) -> ModuleType:
        if name not in ("cbor", "crdt", "json", "memory"):
            raise AttributeError(f"mhr has no {name}")
        return importlib.import_module(f"quorate.language.library.{name}")


_Parameters = ParamSpec("_Parameters")
_Result = TypeVar("_Result")

nat: TypeAlias = int
"""An int that is at least zero."""

if TYPE_CHECKING:

    class buffer(bytearray, bytes):  # type: ignore[misc]  # noqa: N801
        """So many bytes at a fixed place, zero when a run starts. It may stand for `bytes`."""

        def __getitem__(self, index: Any) -> Any: ...

else:

    class buffer(bytearray):  # noqa: N801
        def __getitem__(self, index: int | slice) -> int:
            if isinstance(index, slice):  # a contract gets a view, and Python would make a copy
                raise _outside("buffer[a:b]")
            return super().__getitem__(index)


def export(function: Callable[_Parameters, _Result]) -> Callable[_Parameters, _Result]:
    """Lets a function be called from outside."""
    function.__globals__.pop("__contract__", None)  # `importlib.reload` begins with an empty state

    @functools.wraps(function)
    def compiled(*arguments: _Parameters.args, **named: _Parameters.kwargs) -> _Result:
        from mhr.testing import call_exported

        return cast("_Result", call_exported(function, arguments, named))

    return compiled


def stored(key: bytes, default: int, /) -> int:
    """A state field: an int that lasts from call to call. A function that assigns to it says `global`."""
    return default


def limits(
    *, cycles: int = 10_000_000, state: int = 65_536, arguments: int = 4096, cells: int = 1024, heap: int = 16_384
) -> None:
    """Declares the most that a call may use. The compiler reads it from the source."""


def _outside(name: str) -> RuntimeError:
    return RuntimeError(f"mhr.{name} works only in a compiled contract; fix: call a function that has @export")


class _State:
    """The entries that last from call to call. Keys and values are bytes."""

    def __contains__(self, key: bytes) -> bool:
        raise _outside("state")

    def __getitem__(self, key: bytes) -> bytes:
        raise _outside("state")

    def __setitem__(self, key: bytes, value: bytes) -> None:
        raise _outside("state")

    def __delitem__(self, key: bytes) -> None:
        raise _outside("state")

    def get(self, key: bytes, default: bytes) -> bytes:
        raise _outside("state")

    def read(self, key: bytes, out: buffer) -> int:
        """Copies what fits. Gives the size of the whole entry, or -1 if there is none."""
        raise _outside("state")

    def number(self, key: bytes, default: int = 0) -> int:
        raise _outside("state")

    def set_number(self, key: bytes, value: int) -> None:
        raise _outside("state")


state = _State()


def digest(data: bytes, out: buffer | None = None) -> bytes:
    """The BLAKE3-256 of the data, 32 bytes. With `out`, they are written there instead."""
    raise _outside("digest")


def verify_sig(message: bytes, public_key: bytes, signature: bytes) -> bool:
    """Whether an Ed25519 signature holds."""
    raise _outside("verify_sig")


def verify_vrf(message: bytes, public_key: bytes, proof: bytes, out: buffer) -> bool:
    """Whether the proof holds; its 64 bytes of output go to `out`."""
    raise _outside("verify_vrf")


def emit(data: bytes) -> None:
    """Appends to the bytes that the run gives."""
    raise _outside("emit")


def log(data: bytes) -> None:
    """One record of the log."""
    raise _outside("log")


def self_id(out: buffer | None = None) -> bytes:
    """The id of the contract, 16 bytes. With `out`, they are written there instead."""
    raise _outside("self_id")


def sender(out: buffer | None = None) -> bytes:
    """The id of the caller, 16 bytes. With `out`, they are written there instead."""
    raise _outside("sender")


def balance(account: bytes) -> nat:
    """What the account with this id has."""
    raise _outside("balance")


def transfer(to: bytes, amount: int) -> bool:
    """Pays from the contract; False if it has not as much."""
    raise _outside("transfer")


def deposit() -> nat:
    """What the caller pays in with this call."""
    raise _outside("deposit")


def epoch() -> nat:
    """The epoch of the call."""
    raise _outside("epoch")


def memory_size() -> nat:
    """The bytes of memory."""
    raise _outside("memory_size")


def abort(code: int) -> NoReturn:
    """Ends the run as failed, with a code; nothing of it remains."""
    raise _outside("abort")


def halt() -> NoReturn:
    """Ends the run as done, without a result."""
    raise _outside("halt")


def address(data: bytes) -> nat:
    """Where bytes lie in memory."""
    raise _outside("address")


def view(at: int, length: int) -> buffer:
    """The memory at an address, of a length."""
    raise _outside("view")


def u8(at: int) -> nat:
    """The byte at an address."""
    raise _outside("u8")


def u16(at: int) -> nat:
    """Two bytes at an address, little-endian."""
    raise _outside("u16")


def u32(at: int) -> nat:
    """Four bytes at an address."""
    raise _outside("u32")


def i64(at: int) -> int:
    """Eight bytes at an address."""
    raise _outside("i64")


def set_u8(at: int, value: int) -> None:
    """Writes the low 8 bits to an address."""
    raise _outside("set_u8")


def set_u16(at: int, value: int) -> None:
    """Writes the low 16 bits."""
    raise _outside("set_u16")


def set_u32(at: int, value: int) -> None:
    """Writes the low 32 bits."""
    raise _outside("set_u32")


def set_i64(at: int, value: int) -> None:
    """Writes all 64 bits."""
    raise _outside("set_i64")


def quotient(a: int, b: int) -> int:
    """Division that rounds toward zero."""
    raise _outside("quotient")


def remainder(a: int, b: int) -> int:
    """What is left of it, with the sign of the first."""
    raise _outside("remainder")


def shift_left(value: int, count: int) -> int:
    """Bits that leave at the top are lost."""
    raise _outside("shift_left")


def shift_right(value: int, count: int) -> int:
    """Zeros come in at the top."""
    raise _outside("shift_right")
