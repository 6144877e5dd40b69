"""Makes, checks, compares and words the statement of a proof. Nothing here loads the proof system."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from quorate.errors import BadProof, InvalidField, MalformedBytes, TooLarge, WrongArguments
from quorate.language.arguments import check_arguments
from quorate.language.binary import ArgumentKind, Export
from quorate.language.host import Argument
from quorate.language.opcodes import Trap
from quorate.model.codec import decode, encode
from quorate.model.stark import ARGUMENT_BYTES_MAX, StarkArgument, StarkStatement

BETA: Final = "beta: the proof system has not been audited"
CELL_BYTES: Final = 8
LAST_PROVABLE_TRAP: Final = Trap.ABORTED
SHOWN_BYTES_MAX: Final = 8


def commitment_sentence(commitment: bytes) -> str:
    """Every surface says this when an input is hidden."""
    return f"committed input {commitment.hex()}: the proof does not say that it is true; ask who signed it"


def sentences(statement: StarkStatement) -> list[str]:
    """What a reader of a valid proof must be told besides the result."""
    return [BETA] if statement.commitment is None else [commitment_sentence(statement.commitment), BETA]


def argument_of(name: str, value: Argument, *, hidden: bool = False) -> StarkArgument:
    """One argument as it stands in a statement. Raises WrongArguments or TooLarge."""
    check_arguments(name, [(name, isinstance(value, bytes))], [value])
    data = value if isinstance(value, bytes) else value.to_bytes(CELL_BYTES, "little", signed=True)
    if len(data) > ARGUMENT_BYTES_MAX:
        raise TooLarge(f"{len(data)} bytes", field=name, limit=f"{ARGUMENT_BYTES_MAX} bytes in a proof")
    return StarkArgument(name, "bytes" if isinstance(value, bytes) else "int", len(data), None if hidden else data)


def arguments_of(export: Export, values: Sequence[Argument], hidden: Collection[str] = ()) -> tuple[StarkArgument, ...]:
    """The arguments of a call of `export`. `hidden` has names of parameters. Raises WrongArguments or TooLarge."""
    names = [parameter.name for parameter in export.parameters]
    check_arguments(export.name, [(name, kind is ArgumentKind.BYTES) for name, kind in export.parameters], values)
    for name in sorted(set(hidden) - set(names)):
        raise WrongArguments(f"{export.name} has no such parameter", field=name, limit=", ".join(names) or "none")
    return tuple(argument_of(name, value, hidden=name in hidden) for name, value in zip(names, values, strict=True))


def value_of(argument: StarkArgument) -> Argument | None:
    """None if the argument is hidden."""
    if argument.value is None or argument.kind == "bytes":
        return argument.value
    return int.from_bytes(argument.value, "little", signed=True)


def _shown(value: object) -> str:
    if isinstance(value, StarkArgument):
        return argument_line(value)
    if isinstance(value, bytes):
        cut = f"... ({len(value)} bytes)" if len(value) > SHOWN_BYTES_MAX else ""
        return f"0x{value[:SHOWN_BYTES_MAX].hex()}{cut}"
    if isinstance(value, tuple):
        return f"({', '.join(map(_shown, value))})"
    if isinstance(value, str):  # a stranger's text must not steer the terminal
        return value if value.isascii() and value.isidentifier() else ascii(value)
    return "none" if value is None else str(value)


def argument_line(argument: StarkArgument) -> str:
    """`years=9`, or `income: hidden`."""
    if argument.value is not None:
        return f"{_shown(argument.name)}={_shown(value_of(argument))}"
    return f"{_shown(argument.name)}: hidden" + (f" ({argument.size} bytes)" if argument.kind == "bytes" else "")


def line_of(statement: StarkStatement) -> str:
    """`at_least(income: hidden, years=9) = 1`, or `half(n=3) traps with ABORTED, code 7`."""
    call = f"{_shown(statement.function)}({', '.join(map(argument_line, statement.arguments))})"
    if statement.trap == Trap.OUT_OF_CYCLES:  # the maker sets the limit, and with a low one every function ends so
        return f"{call} traps with OUT_OF_CYCLES, given at most {statement.cycles_max:,} cycles"
    if statement.trap:
        name = Trap(statement.trap).name if statement.trap <= max(Trap) else f"number {statement.trap}"
        return f"{call} traps with {name}" + (f", code {statement.code}" if statement.trap == Trap.ABORTED else "")
    if not statement.results:
        return f"{call} ends without a result"
    return f"{call} = {_shown(statement.results[0] if len(statement.results) == 1 else statement.results)}"


def difference(statement: StarkStatement, **expected: object) -> BadProof | None:
    """The error for the first of the named fields that has another value in `statement`. For an argument, its `field`
    is `arguments.NAME`."""
    for field, wanted in expected.items():
        found = getattr(statement, field)
        if found == wanted:
            continue
        if field == "arguments" and isinstance(wanted, tuple) and len(wanted) == len(found):
            found, wanted = next(pair for pair in zip(found, wanted, strict=True) if pair[0] != pair[1])
            return BadProof(_other(found, wanted), field=f"arguments.{_shown(wanted.name)}")
        return BadProof(_other(found, wanted), field=field)
    return None


def _other(found: object, wanted: object) -> str:
    if _shown(found) == _shown(wanted):
        return f"the proof is for another value that also begins as {_shown(found)}"
    return f"the proof is for {_shown(found)}, not for {_shown(wanted)}"


def require_same(statement: StarkStatement, **expected: object) -> None:
    """Raises BadProof, which names the field that differs: `require_same(statement, purpose=job, nonce=nonce)`."""
    if (error := difference(statement, **expected)) is not None:
        raise error


def require_fit(statement: StarkStatement, export: Export) -> None:
    """Raises BadProof unless the arguments have the names and kinds of the parameters of `export`."""
    declared = [f"{name}: {kind.name.lower()}" for name, kind in export.parameters]
    stated = [f"{_shown(argument.name)}: {argument.kind}" for argument in statement.arguments]
    if stated != declared:
        said = f"the proof is for ({', '.join(stated)}), but {export.name} takes ({', '.join(declared)})"
        raise BadProof(said, field="arguments")


def require_canonical(statement: StarkStatement) -> None:
    """Raises BadProof unless `statement` is the one way to say what it says. The proof system reads only a part of a
    statement, so a rest that disagreed with that part would pass as proved."""
    try:
        decode(encode(statement), StarkStatement)  # a value that was made in this process has met no decoder
    except (MalformedBytes, InvalidField) as fault:
        raise BadProof(fault.message, field=fault.field, limit=fault.limit) from None
    for argument in statement.arguments:
        sizes = {argument.size, argument.size if argument.value is None else len(argument.value)}
        if sizes != {CELL_BYTES if argument.kind == "int" else min(argument.size, ARGUMENT_BYTES_MAX)}:
            raise BadProof("its size does not fit its kind or value", field=f"arguments.{_shown(argument.name)}")
    hides = any(argument.value is None for argument in statement.arguments)
    rules = (
        ("commitment", (statement.commitment is not None) == hides, "is there exactly if an argument is hidden"),
        ("pc", (statement.pc is None) == hides, "is there exactly if no argument is hidden"),
        ("cycles", (statement.cycles is None) == hides, "are there exactly if no argument is hidden"),
        ("cycles_max", statement.cycles_max >= max(1, statement.cycles or 0), "is at least 1, and at least the cycles"),
        ("trap", statement.trap <= LAST_PROVABLE_TRAP, "is one that a provable instruction can give"),
        ("code", statement.trap == Trap.ABORTED or not statement.code, "is 0 unless the run was aborted"),
        ("results", not (statement.trap and statement.results), "are empty after a trap"),
    )
    for field, holds, rule in rules:
        if not holds:
            raise BadProof(f"in a statement, {field} {rule}", field=field)
