"""`quorate contract`: contracts of the contract machine. The commands in this file work on this machine and send
nothing. Those that need a network are in `calls.py`.

Contracts run here on the reference interpreter. It decides what a contract does and what it costs.
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.api import error_codes
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import render
from quorate.errors import InvalidField
from quorate.execute.contract_declaration import contract_of
from quorate.execute.contracts.outcomes import outcome_value
from quorate.language import abort_texts, reference
from quorate.language.assembler import assemble as assembled
from quorate.language.compiler.program import compile_contract
from quorate.language.disassembler import disassemble
from quorate.language.host import Call
from quorate.products.contracts.cli import calls, inputs
from quorate.products.contracts.cli.outcomes import as_data, exit_code, show

app = App(
    name="contract",
    help="Build, inspect and run contracts; deploy and call them on a network.",
    help_epilogue=epilogue(
        "quorate contract build naming.py\nquorate contract run counter.mhb add --arg amount=5",
        errors.UnreadableFile,
        errors.BadContract,
        errors.WrongArguments,
    ),
)

app.command(
    "quorate.products.contracts.cli.test_command:app", name="test", help="Run the tests stored next to a contract."
)
app.command(
    "quorate.products.contracts.cli.cost:app", name="cost", help="Show what calls of a contract cost, in cycles."
)
app.command(
    "quorate.products.contracts.cli.vectors:app",
    name="verify-vectors",
    help="Check this machine's engines against the conformance vectors.",
)


app.command(calls.deploy, help_epilogue=calls.DEPLOY_PAGE)
app.command(calls.call, help_epilogue=calls.CALL_PAGE)
app.command(calls.state, name="state", help_epilogue=calls.STATE_PAGE)


@app.command(
    help_epilogue=epilogue(
        "quorate contract assemble counter.mha\nquorate contract assemble counter.mha --out build/counter.mhb",
        errors.UnreadableFile,
        errors.InvalidField,
        errors.BadContract,
        errors.WorldError,
    )
)
def assemble(
    source: Annotated[Path, Parameter(show_default=False)],
    *,
    out: Annotated[Path | None, Parameter(show_default=False)] = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Assemble a contract into a binary, and validate it as every engine does.

    Parameters
    ----------
    source
        The assembly file, in the form that `quorate contract disasm` prints (docs/spec/bytecode.md, section 10).
    out
        The file to write (default: beside the source, with the suffix .mhb).
    """
    return _keep(assembled(inputs.read_text(source)), source, out, output)


def _keep(program: bytes, source: Path, out: Path | None, output: OutputOptions) -> int:
    """Checks the contract as every engine will, writes it, and says its address."""
    from quorate.execute.kinds import kind_of

    contract = contract_of(program)
    path = out or source.with_suffix(kind_of(contract.called()).suffix)
    if path == source:
        raise InvalidField(
            "the output file would overwrite the source file", field="out", fix="pass another file to --out"
        )
    inputs.write_file(path, program)
    address = contract.program.hex()
    if output.json:
        told = {"file": str(path), "address": address, "bytes": len(program), "wasm_tier": contract.wasm_tier}
        render.say_json(told)
    else:
        tier = f", tier {contract.wasm_tier}" if contract.wasm_tier != "none" else ""
        render.say(f"wrote {path}, {len(program)} bytes{tier}")
        render.say(f"address {address}")
    return error_codes.OK


@app.command(
    help_epilogue=epilogue(
        "quorate contract build naming.py\n"
        "quorate contract build naming.py --wasm\n"
        "quorate contract build naming.py --out build/naming.mhb",
        errors.UnreadableFile,
        errors.InvalidField,
        errors.CompileError,
        errors.TooLarge,
    )
)
def build(
    source: Annotated[Path, Parameter(show_default=False)],
    *,
    wasm: bool = False,
    out: Annotated[Path | None, Parameter(show_default=False)] = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Compile a contract written in the Python subset of docs/spec/contract-python.md.

    Parameters
    ----------
    source
        The contract. If a line is outside the subset, the error names it and says what to write instead.
    wasm
        Build a WebAssembly contract (docs/spec/contract-wasm.md) instead of a binary. It does the same, but its cycles
        differ.
    out
        The file to write (default: beside the source, with the suffix .mhb or .wasm).
    """
    if wasm:
        from quorate.execute.contract_wasm.from_bytecode.module import build as built

        return _keep(built(inputs.read_text(source), source.name), source, out, output)
    return _keep(compile_contract(inputs.read_text(source), source.name).binary, source, out, output)


@app.command(
    help_epilogue=epilogue(
        "quorate contract disasm counter.mhb\nquorate contract disasm counter.mhb > counter.mha",
        errors.UnreadableFile,
        errors.BadContract,
    )
)
def disasm(file: Annotated[Path, Parameter(show_default=False)], *, output: OutputOptions = PLAIN) -> int:
    """Print a binary as assembly. Assembling it again gives the same bytes.

    Parameters
    ----------
    file
        The binary, or its source.
    """
    contract = inputs.load_contract(file)
    text = disassemble(contract)
    if output.json:
        render.say_json({"address": contract.address.hex(), "assembly": text})
    else:
        print(text, end="")
    return error_codes.OK


@app.command(
    help_epilogue=epilogue(
        "quorate contract run counter.mhb add --arg amount=5\n"
        "quorate contract run counter.mhb add --arg amount=5 --state counter.state",
        errors.UnreadableFile,
        errors.BadContract,
        errors.UnknownFunction,
        errors.WrongArguments,
        errors.InvalidField,
        done="the function returned",
        others="51 the contract trapped or aborted, or needed a balance that was not given",
    )
)
def run(
    file: Annotated[Path, Parameter(show_default=False)],
    function: str,
    *,
    arg: Annotated[tuple[str, ...], Parameter(allow_leading_hyphen=True)] = (),
    state: Annotated[Path | None, Parameter(show_default=False)] = None,
    sender: str = inputs.NO_ONE,
    self_id: Annotated[str, Parameter(name="--self", show_default=False)] = "",
    balance: Annotated[int | None, Parameter(show_default=False)] = None,
    deposit: int = 0,
    epoch: int = 0,
    cycles: int = 1_000_000_000,
    output: OutputOptions = PLAIN,
) -> int:
    """Call one function of a contract on this machine, and print its results, its changes and its exact cycles.

    Parameters
    ----------
    file
        The binary, or its source.
    function
        An exported function.
    arg
        One argument as NAME=VALUE. Repeat it for each parameter. Write bytes as text, or as hexadecimal after 0x.
    state
        The file that keeps the contract's state between calls; it is created if missing. Without this option,
        the state starts empty and changes are only shown.
    sender
        The caller's id: 16 bytes, hexadecimal after 0x.
    self_id
        The contract's own id: the first 16 bytes of its id on a ledger (default: of its address).
    balance
        The contract's balance, including the deposit of this call, in micro-credits. Without it, a contract that reads
        its balance stops.
    deposit
        The amount that the caller deposits, in micro-credits. It is also the balance, unless you pass --balance.
    epoch
        The ledger epoch that the contract sees.
    cycles
        The maximum number of cycles. The contract's own limit also applies.
    """
    program, lines = inputs.read_program(file)
    contract = inputs.verified(program, file)
    before = inputs.read_state(state)
    context = inputs.context_of(contract, self_id, sender, epoch, inputs.balance_with(deposit, balance))
    call = Call(function, inputs.local_arguments(contract, function, arg), cycles)
    outcome = reference.run(contract, call, before, context.with_deposit(deposit))
    if outcome.status == "ok" and state is not None and outcome.changes:
        inputs.write_file(state, before.updated(outcome.changes).encode())
    value = outcome_value(outcome, before)
    reason = abort_texts.text_of(program, outcome.code)
    if output.json:
        render.say_json(as_data(value, reason))
    else:
        place = lines.get(outcome.pc)
        show(value, "pass it with --balance", reason, f"{place.file}:{place.line}" if place else "")
    return exit_code(value)
