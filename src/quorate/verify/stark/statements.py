"""Builds, checks, compares and formats the statement of a proof. Nothing here loads the proof system."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from quorate.errors import BadProof, InvalidField, MalformedBytes, TooLarge, WrongArguments
from quorate.language.arguments import check_arguments
from quorate.language.binary import ArgumentKind, Export
from quorate.language.host import Argument
from quorate.language.opcodes import Trap
from quorate.model.contracts.stark import ARGUMENT_BYTES_MAX, StarkArgument, StarkStatement
from quorate.model.serialization.codec import decode, encode

BETA: Final = "beta: the proof system has not been audited"
CELL_BYTES: Final = 8  # the size of an integer argument
LAST_PROVABLE_TRAP: Final = Trap.ABORTED
SHOWN_BYTES_MAX: Final = 8


def commitment_sentence(commitment: bytes) -> str:
    """Return the warning that a proof does not show whether its hidden input is true. `commitment` is its hash."""
    return f"committed input {commitment.hex()}: the proof does not say that it is true; ask who signed it"


def list_caveats(statement: StarkStatement) -> list[str]:
    """Return the warnings to show with a valid STARK proof: that the system is in beta, and about any hidden input."""
    return [BETA] if statement.commitment is None else [commitment_sentence(statement.commitment), BETA]


def build_argument(name: str, value: Argument, *, hidden: bool = False) -> StarkArgument:
    """Return the function argument `name` as a proof's statement lists it, without its value if it is `hidden`.

    Raises WrongArguments or TooLarge.
    """
    check_arguments(name, [(name, isinstance(value, bytes))], [value])
    data = value if isinstance(value, bytes) else value.to_bytes(CELL_BYTES, "little", signed=True)
    if len(data) > ARGUMENT_BYTES_MAX:
        raise TooLarge(
            f"the argument has {len(data)} bytes, which is too large",
            field=name,
            limit=f"{ARGUMENT_BYTES_MAX} bytes in a proof",
        )
    return StarkArgument(
        name=name, kind="bytes" if isinstance(value, bytes) else "int", size=len(data), value=None if hidden else data
    )


def build_arguments(
    export: Export, values: Sequence[Argument], hidden: Collection[str] = ()
) -> tuple[StarkArgument, ...]:
    """Return the arguments of a function call as the statement of a STARK proof lists them.

    `export` is the function, and `values` are its arguments in order. `hidden` names the parameters whose values are
    left out. Raises WrongArguments or TooLarge.
    """
    names = [parameter.name for parameter in export.parameters]
    check_arguments(export.name, [(name, kind is ArgumentKind.BYTES) for name, kind in export.parameters], values)
    for name in sorted(set(hidden) - set(names)):
        raise WrongArguments(
            f"the function {export.name} has no such parameter", field=name, limit=", ".join(names) or "none"
        )
    return tuple(build_argument(name, value, hidden=name in hidden) for name, value in zip(names, values, strict=True))


def decode_argument(argument: StarkArgument) -> Argument | None:
    """Return the integer or the bytes of a function argument in a proof's statement, or None if it is hidden."""
    if argument.value is None or argument.kind == "bytes":
        return argument.value
    return int.from_bytes(argument.value, "little", signed=True)


def _format_value(value: object) -> str:
    """Format a value of a statement for a terminal. Long bytes are shortened."""
    if isinstance(value, StarkArgument):
        return format_argument(value)
    if isinstance(value, bytes):
        cut = f"... ({len(value)} bytes)" if len(value) > SHOWN_BYTES_MAX else ""
        return f"0x{value[:SHOWN_BYTES_MAX].hex()}{cut}"
    if isinstance(value, tuple):
        return f"({', '.join(map(_format_value, value))})"
    if isinstance(value, str):  # untrusted text must not control the terminal
        return value if value.isascii() and value.isidentifier() else ascii(value)
    return "none" if value is None else str(value)


def format_argument(argument: StarkArgument) -> str:
    """Format a function argument of a proof for people, as in `years=9` or `income: hidden`."""
    if argument.value is not None:
        return f"{_format_value(argument.name)}={_format_value(decode_argument(argument))}"
    return f"{_format_value(argument.name)}: hidden" + (f" ({argument.size} bytes)" if argument.kind == "bytes" else "")


def format_statement(statement: StarkStatement) -> str:
    """Format a statement, as in `at_least(income: hidden, years=9) = 1` or `half(n=3) traps with ABORTED, code 7`."""
    call = f"{_format_value(statement.function)}({', '.join(map(format_argument, statement.arguments))})"
    if statement.trap == Trap.OUT_OF_CYCLES:  # show the limit: the prover chooses it, and a low one stops any run
        return f"{call} traps with OUT_OF_CYCLES, given at most {statement.cycles_max:,} cycles"
    if statement.trap:
        name = Trap(statement.trap).name if statement.trap <= max(Trap) else f"number {statement.trap}"
        return f"{call} traps with {name}" + (f", code {statement.code}" if statement.trap == Trap.ABORTED else "")
    if not statement.results:
        return f"{call} ends without a result"
    return f"{call} = {_format_value(statement.results[0] if len(statement.results) == 1 else statement.results)}"


def find_difference(statement: StarkStatement, **expected: object) -> BadProof | None:
    """Return an error for the first field of `statement` that differs from its `expected` value, or None.

    For an argument, the error's `field` is `arguments.NAME`.
    """
    for field, wanted in expected.items():
        found = getattr(statement, field)
        if found == wanted:
            continue
        if field == "arguments" and isinstance(wanted, tuple) and len(wanted) == len(found):
            found, wanted = next(pair for pair in zip(found, wanted, strict=True) if pair[0] != pair[1])
            return BadProof(_describe_difference(found, wanted), field=f"arguments.{_format_value(wanted.name)}")
        return BadProof(_describe_difference(found, wanted), field=field)
    return None


def _describe_difference(found: object, wanted: object) -> str:
    """Return the message for a field that has the value `found` instead of `wanted`."""
    if _format_value(found) == _format_value(wanted):
        return f"the proof is for another value that also begins as {_format_value(found)}"
    return f"the proof is for {_format_value(found)}, not for {_format_value(wanted)}"


def require_same(statement: StarkStatement, **expected: object) -> None:
    """Raise BadProof, naming the field, unless the statement has the `expected` values.

    For example: `require_same(statement, purpose=job, nonce=nonce)`.
    """
    if (error := find_difference(statement, **expected)) is not None:
        raise error


def require_matching_arguments(statement: StarkStatement, export: Export) -> None:
    """Raise BadProof unless the arguments in a proof's statement have the names and types that `export` declares."""
    declared = [f"{name}: {kind.name.lower()}" for name, kind in export.parameters]
    stated = [f"{_format_value(argument.name)}: {argument.kind}" for argument in statement.arguments]
    if stated != declared:
        message = f"the proof is for ({', '.join(stated)}), but {export.name} takes ({', '.join(declared)})"
        raise BadProof(message, field="arguments")


def require_canonical(statement: StarkStatement) -> None:
    """Raise BadProof unless `statement` is in its only valid form.

    The proof system reads only part of a statement. Without this check, other fields could contradict that part and
    still pass as proved.
    """
    try:
        decode(encode(statement), StarkStatement)  # validates it, in case it was built and not decoded
    except (MalformedBytes, InvalidField) as error:
        raise BadProof(error.message, field=error.field, limit=error.limit) from None
    for argument in statement.arguments:
        sizes = {argument.size, argument.size if argument.value is None else len(argument.value)}
        if sizes != {CELL_BYTES if argument.kind == "int" else min(argument.size, ARGUMENT_BYTES_MAX)}:
            raise BadProof(
                "the argument's size does not match its kind or value",
                field=f"arguments.{_format_value(argument.name)}",
            )
    hides = any(argument.value is None for argument in statement.arguments)
    rules = (
        (
            "commitment",
            (statement.commitment is not None) == hides,
            "must be present if and only if an argument is hidden",
        ),
        ("pc", (statement.pc is None) == hides, "must be present if and only if no argument is hidden"),
        ("cycles", (statement.cycles is None) == hides, "must be present if and only if no argument is hidden"),
        (
            "cycles_max",
            statement.cycles_max >= max(1, statement.cycles or 0),
            "must be at least 1, and at least the cycles",
        ),
        ("trap", statement.trap <= LAST_PROVABLE_TRAP, "must be one that a provable instruction can give"),
        ("code", statement.trap == Trap.ABORTED or not statement.code, "must be 0 unless the run was aborted"),
        ("results", not (statement.trap and statement.results), "must be empty after a trap"),
    )
    for field, holds, rule in rules:
        if not holds:
            raise BadProof(f"in the statement of a proof, {field} {rule}", field=field)
