"""`quorate contract`: the subcommands that work locally and commit nothing. Network commands are in `calls.py`.

Bytecode runs on the reference interpreter, which defines what a contract does and what it costs. WebAssembly runs in a
jailed worker, and so does a deployed contract, which `run` fetches from the network.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.api import error_codes
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import render
from quorate.client.drafting.contract_calls import function_named
from quorate.errors import ContradictoryOptions, InvalidField
from quorate.execute.contract_declaration import WASM_MAGIC, contract_of
from quorate.execute.contract_wasm.abi import SECTION
from quorate.execute.contract_wasm.section import is_wasm_contract
from quorate.execute.contracts.outcomes import outcome_value
from quorate.language import abort_texts, reference
from quorate.language.assembler import assemble as assembled
from quorate.language.compiler.program import compile_contract
from quorate.language.disassembler import disassemble
from quorate.language.host import Call
from quorate.model.contracts.contract_call import CallOutcome
from quorate.products.contracts.cli import calls, inputs
from quorate.products.contracts.cli.outcomes import as_data, exit_code, show

BUILT_SUFFIX = ".contract.wasm"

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
    return _save(assembled(inputs.read_text(source)), source, out, output)


def _save(program: bytes, source: Path, out: Path | None, output: OutputOptions, suffix: str = "") -> int:
    """Validate and write the contract, and print its address (digest) and any WebAssembly tier (class of limits)."""
    from quorate.execute.kinds import kind_of

    contract = contract_of(program)
    path = out or source.with_suffix(suffix or kind_of(contract.called()).suffix)
    if path.is_file() and path.samefile(source):
        raise InvalidField(
            "the output file would overwrite the source file", field="out", fix="pass another file to --out"
        )
    if suffix and path.is_file() and (old := inputs.read_file(path, "out")) and SECTION.encode() not in old:
        raise InvalidField(f"{path} exists and is not a contract", field="out", fix="pass another file to --out")
    inputs.write_file(path, program)
    address = contract.program.hex()
    if output.json:
        data = {"file": str(path), "address": address, "bytes": len(program), "wasm_tier": contract.wasm_tier}
        render.say_json(data)
    else:
        tier = f", tier {contract.wasm_tier}" if contract.wasm_tier != "none" else ""
        render.say(f"wrote {path}, {len(program)} bytes{tier}")
        render.say(f"address {address}")
    return error_codes.OK


@app.command(
    help_epilogue=epilogue(
        "quorate contract build naming.py\n"
        "quorate contract build naming.py --wasm\n"
        "quorate contract build naming.py --out build/naming.mhb\n"
        "quorate contract build fines.wasm\n"
        "quorate contract build fines.wasm --function 'due(days: u32) -> i64'",
        errors.UnreadableFile,
        errors.InvalidField,
        errors.CompileError,
        errors.BadContract,
        errors.MalformedModule,
        errors.ForbiddenImport,
        errors.MissingEntry,
        errors.ContradictoryOptions,
        errors.TooLarge,
    )
)
def build(
    source: Annotated[Path, Parameter(show_default=False)],
    *,
    wasm: bool = False,
    function: tuple[str, ...] = (),
    limit: tuple[str, ...] = (),
    out: Annotated[Path | None, Parameter(show_default=False)] = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Build a contract from Python, or from a WebAssembly module that rustc or clang has written.

    Parameters
    ----------
    source
        A module, or a source in the Python subset of docs/spec/contract-python.md.
    wasm
        Build a WebAssembly contract (docs/spec/contract-wasm.md) instead of a binary. It does the same, but its cycles
        differ.
    function
        A function of the module that anyone may call, as 'NAME(PARAMETER: TYPE, ...) -> TYPE'. Repeat it for each one.
        The types are i8 to i64, u8 to u64, bool and bytes (default: all exports, with signed parameters p0, p1, ...).
    limit
        A limit of the module as NAME=NUMBER: cycles (default: 10^8), or the bytes of memory (16 MiB), of state (64 KiB)
        or of arguments (0). Repeatable.
    out
        The file to write (default: beside the source, with the suffix .mhb or .wasm, or .contract.wasm for a module).
    """
    data = inputs.read_file(source, "source")
    inputs.require_compiled(source, data)
    if data.startswith(WASM_MAGIC):
        if is_wasm_contract(data):
            raise InvalidField(f"{source} is a contract already", field="source", fix="run or deploy it as it is")
        return _save(_build_module(data, function, limit), source, out, output, BUILT_SUFFIX)
    if function or limit:
        fix = "pass a module, or use @export and limits() in Python"
        raise ContradictoryOptions("--function and --limit apply only to a WebAssembly module", field="source", fix=fix)
    text = inputs.read_text(source)
    if wasm:
        from quorate.execute.contract_wasm.from_bytecode.module import build as built

        return _save(built(text, source.name), source, out, output)
    return _save(compile_contract(text, source.name).binary, source, out, output)


def _build_module(module: bytes, functions: tuple[str, ...] = (), limits: tuple[str, ...] = ()) -> bytes:
    """Build a contract from a WebAssembly module, and print the functions that it exports."""
    from quorate.execute.contract_wasm.from_module import build_contract

    program, signatures = build_contract(module, functions, inputs.parse_limits(limits))
    render.note(f"anyone may call {'; '.join(map(str, signatures))}")
    if not functions:
        render.note("a module has no parameter names or unsigned types; contract build --function declares them")
    return program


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
        "quorate contract run counter.mhb add --arg amount=5 --state counter.state\n"
        "quorate contract run fines.contract.wasm due --arg days=3\n"
        "quorate contract run $CONTRACT add --arg amount=5",
        errors.UnreadableFile,
        errors.BadContract,
        errors.UnknownFunction,
        errors.WrongArguments,
        errors.InvalidField,
        errors.ContradictoryOptions,
        errors.UnknownContract,
        errors.StateUnresolved,
        errors.TransferRefused,
        *SYSTEM_ERRORS,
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
    account: tuple[str, ...] = (),
    self_id: Annotated[str, Parameter(name="--self", show_default=False)] = "",
    balance: Annotated[int | None, Parameter(show_default=False)] = None,
    deposit: int = 0,
    epoch: int = 0,
    cycles: int = 1_000_000_000,
    output: OutputOptions = PLAIN,
) -> int:
    """Call one function of a contract on this machine, and print its results, its changes and its exact cycles.

    A deployed contract runs on its current state, balance and epoch. Nothing is committed or paid.

    Parameters
    ----------
    file
        The contract, its source or module, or the id of a deployed contract.
    function
        An exported function.
    arg
        One argument as NAME=VALUE. Repeat it for each parameter. Write bytes as text, or as hexadecimal after 0x.
    state
        The file that keeps the contract's state between calls; it is created if missing. Without this option,
        the state starts empty and changes are only shown.
    sender
        The caller's id: 16 bytes, hexadecimal after 0x. For a deployed contract, zeros stand for your own id.
    account
        An account whose balance a deployed contract may read: 16 bytes, hexadecimal after 0x. Repeatable.
    self_id
        The contract's own id: the first 16 bytes of its id on a ledger (default: those of its code's digest).
    balance
        The contract's balance, including the deposit of this call, in micro-credits. Without it, bytecode that reads
        its balance stops, and WebAssembly has the balance 0.
    deposit
        The amount that the caller deposits, in micro-credits. It is also the balance, unless you pass --balance.
    epoch
        The ledger epoch that the contract sees. A deployed contract sees the current one.
    cycles
        The maximum number of cycles. The contract's own limit also applies.
    """
    if re.fullmatch("[0-9a-f]{64}", str(file)) and not file.exists():
        for name, is_given in (("state", state), ("self", self_id), ("balance", balance is not None), ("epoch", epoch)):
            if is_given:
                message = f"--{name} cannot be used with a deployed contract, which has its own on the ledger"
                raise ContradictoryOptions(message, field=name, fix="omit the option, or pass the contract's file")
        options = calls.CallOptions(arg=arg, account=account, deposit=deposit, cycles=cycles)
        outcome, program = calls.try_deployed(str(file), function, options, sender)
        return _report(outcome, program, "pass the account with --account", "", output)
    if account:
        fix = "omit the option, or pass the contract's id"
        raise ContradictoryOptions("--account applies only to a deployed contract", field="account", fix=fix)
    program, lines = inputs.read_program(file)
    before = inputs.read_state(state)
    balance = inputs.balance_with(deposit, balance)
    if program.startswith(WASM_MAGIC):
        from quorate.products.contracts.client.trial import run_contract

        program = _as_contract(program, file)
        declared = contract_of(program)
        context = inputs.context_of(declared.program, self_id, sender, epoch, balance)
        if balance is None and b"mehr_transfer" in program:
            render.note("the contract has no money; --deposit and --balance give it some")
        call = Call(function, inputs.arguments_of(function_named(declared.functions, function), arg), cycles)
        outcome = run_contract(program, call, before, context.with_deposit(deposit))
        advice = "only a deployed contract can read other accounts"
    else:
        contract = inputs.verified(program, file)
        context = inputs.context_of(contract.address, self_id, sender, epoch, balance)
        call = Call(function, inputs.local_arguments(contract, function, arg), cycles)
        outcome = outcome_value(reference.run(contract, call, before, context.with_deposit(deposit)), before)
        advice = "pass it with --balance"
    if outcome.status == "ok" and state is not None and outcome.changes:
        inputs.write_file(state, before.updated((change.key, change.value) for change in outcome.changes).encode())
    place = lines.get(outcome.pc)
    return _report(outcome, program, advice, f"{place.file}:{place.line}" if place else "", output)


def _report(outcome: CallOutcome, program: bytes, advice: str, line: str, output: OutputOptions) -> int:
    reason = abort_texts.text_of(program, outcome.code)
    if output.json:
        render.say_json(as_data(outcome, reason))
    else:
        show(outcome, advice, reason, line)
    return exit_code(outcome)


def _as_contract(module: bytes, file: Path) -> bytes:
    """Return the module if it is already a contract. Otherwise, build it as `build` does without options."""
    if is_wasm_contract(module):
        return module
    built = file.with_suffix(BUILT_SUFFIX)
    program = _build_module(module)
    # The built file may declare other types, so running the module could give a different result than the contract.
    if built.is_file() and inputs.read_file(built) != program:
        message = f"{built} was built with options, or from another module than {file}"
        raise InvalidField(message, field="file", fix=f"pass {built}; build it again first if the module has changed")
    return program
