"""Reads the files, states, ids and arguments that are passed to contract commands. Errors name the invalid option."""

from __future__ import annotations

import re
from pathlib import Path

from quorate.cli.terminal.output_files import write_whole
from quorate.client.drafting.contract_calls import function_named, require_parameters, usage
from quorate.client.proofs.arguments import TRUTH_VALUES
from quorate.errors import BadContract, InvalidField, MalformedBytes, WrongArguments, quote_word
from quorate.execute.contract_declaration import WASM_MAGIC
from quorate.files import saved_text
from quorate.language.assembler import assemble
from quorate.language.binary import MAGIC
from quorate.language.compiler.program import Line, compile_contract
from quorate.language.declaration import signatures_of
from quorate.language.host import Argument, Context
from quorate.language.state import ContractState
from quorate.language.verify import VerifiedContract, load
from quorate.model.contracts.contract import FunctionSignature, Parameter

FILE_BYTES_MAX = 32 << 20
NO_ONE = "0x" + bytes(16).hex()  # the default sender
_COMPILERS = {
    ".rs": "rustc --target wasm32-unknown-unknown --crate-type cdylib -O",
    ".c": "clang --target=wasm32 -O2 -nostdlib -Wl,--no-entry",
}
_NUMBER = re.compile(r"-?[0-9]{1,19}")
_HEX = re.compile(r"0x(?:[0-9a-fA-F]{2})*")


def read_file(file: Path, field: str = "file") -> bytes:
    return saved_text.read_bytes(file, field, FILE_BYTES_MAX)


def read_text(source: Path, field: str = "source") -> str:
    return saved_text.read_text(source, field, FILE_BYTES_MAX, error=InvalidField)


def write_file(file: Path, data: bytes) -> None:
    write_whole(file, data, secret=False)


def read_program(file: Path) -> tuple[bytes, dict[int, Line]]:
    """Return a file's binary, compiled from source if needed, and for Python the source line of each instruction."""
    program = read_file(file)
    require_compiled(file, program)
    suffix = "" if program.startswith((MAGIC, WASM_MAGIC)) else file.suffix.lower()
    if suffix == ".py":
        compiled = compile_contract(read_text(file), file.name)
        return compiled.binary, compiled.lines
    return assemble(read_text(file)) if suffix == ".mha" else program, {}


def require_compiled(file: Path, data: bytes) -> None:
    """Raise BadContract if the file is Rust or C source. The error gives the command that compiles it."""
    if file.suffix in _COMPILERS and not data.startswith((MAGIC, WASM_MAGIC)):
        module = quote_word(file.with_suffix(".wasm"))
        fix = f"run {_COMPILERS[file.suffix]} {quote_word(file)} -o {module}, and then quorate contract build {module}"
        raise BadContract(f"{file} must be compiled first", field="file", fix=fix)


def load_contract(file: Path) -> VerifiedContract:
    return verified(read_program(file)[0], file)


def verified(program: bytes, file: Path) -> VerifiedContract:
    """Load and verify bytecode. Raise BadContract if it is invalid or is WebAssembly."""
    if program.startswith(WASM_MAGIC):
        raise BadContract(
            f"{file} is WebAssembly, and this command reads only bytecode",
            field="file",
            limit="a bytecode contract",
            fix=f"pass a source in Python, or see the cycles of a call with quorate contract run {quote_word(file)}",
        )
    return load(program)


def read_state(file: Path | None) -> ContractState:
    """Return the contract state that is stored in a file, or an empty state if there is no file."""
    if file is None or not file.exists():
        return ContractState.of({})
    try:
        return ContractState.decode(read_file(file, "state"))
    except MalformedBytes as error:
        raise InvalidField(
            f"{file}: {error.message}", field="state", fix="pass a state file that this command wrote"
        ) from None


def bytes_of(text: str) -> bytes:
    """Decode an argument as hexadecimal if it is 0x followed by hex bytes. Otherwise, encode it as UTF-8."""
    return bytes.fromhex(text[2:]) if _HEX.fullmatch(text) else text.encode()


def parse_limits(given: tuple[str, ...]) -> dict[str, int]:
    limits = {}
    for one in given:
        name, _, value = one.partition("=")
        if name in limits or not _NUMBER.fullmatch(value):
            fix = "pass each limit once, such as --limit state=1000000"
            raise InvalidField(f"{one[:80]!r} is not NAME=NUMBER, or repeats a name", field="limit", fix=fix)
        limits[name] = int(value)
    return limits


def balance_with(deposit: int, balance: int | None) -> int | None:
    """Return the contract's balance including the deposit, or None if neither a balance nor a deposit is given."""
    if not deposit:
        return balance
    total = deposit if balance is None else balance
    if not 0 < deposit <= total:
        raise InvalidField(
            f"the deposit {deposit} is negative or exceeds the balance of the contract",
            field="deposit",
            limit="0 up to --balance, which includes the deposit",
        )
    return total


def context_of(address: bytes, self_id: str, sender: str, epoch: int, balance: int | None) -> Context:
    """Build the context of a local call. The contract's id defaults to the first 16 bytes of its address. If `balance`
    is None, a contract that reads its balance stops."""
    own = bytes_of(self_id) if self_id else address[:16]
    return Context.of(own, bytes_of(sender), epoch, {} if balance is None else {own: balance}).with_deposit(0)


def arguments_of(function: FunctionSignature, given: tuple[str, ...]) -> tuple[Argument, ...]:
    """Parse NAME=VALUE arguments into values in parameter order. Raise WrongArguments for an invalid argument."""
    named: dict[str, str] = {}
    for one in given:
        name, equals, value = one.partition("=")
        if not equals or name in named:
            raise WrongArguments(
                f"the argument {one[:80]!r} has no name or repeats one",
                field="arg",
                limit="NAME=VALUE, each name once",
                fix=usage(function),
            )
        named[name] = value
    require_parameters(function, named)
    return tuple(_argument(parameter, named[parameter.name]) for parameter in function.parameters)


def _argument(parameter: Parameter, text: str) -> Argument:
    if parameter.kind == "bytes":
        return bytes_of(text)
    text = TRUTH_VALUES.get(text.lower(), text)
    if _NUMBER.fullmatch(text) is None or not -(1 << 63) <= int(text) < 1 << 63:
        raise WrongArguments(f"{text[:80]!r} is not a 64-bit integer", field=parameter.name, limit="-2^63 to 2^63 - 1")
    return int(text)


def local_arguments(contract: VerifiedContract, function: str, given: tuple[str, ...]) -> tuple[Argument, ...]:
    """Parse the arguments for a function of a loaded binary. Raise UnknownFunction or WrongArguments."""
    return arguments_of(function_named(signatures_of(contract.binary), function), given)
