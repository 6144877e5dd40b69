"""Builds the parts of a job that runs one function of undeployed bytecode. Only such a job can use proof `stark`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, TypeAlias

from quorate.client.drafting import contract_calls
from quorate.client.drafting.input_sources import is_contract, module_of
from quorate.client.drafting.proof_choice import unprovable
from quorate.client.drafting.wasm_programs import is_command
from quorate.client.proofs.arguments import NamedValues, measure_bytes, value_for
from quorate.client.proofs.programs import FileOrBytes, ProvableProgram, name_of, program_of, start_of
from quorate.errors import NotProvable, TooLarge, WrongArguments
from quorate.execute.contract_declaration import WASM_MAGIC
from quorate.execute.contracts.outcomes import arguments_value
from quorate.language.arguments import place_arguments
from quorate.language.compiler.module import LIMITS
from quorate.language.declaration import contract_of
from quorate.language.host import Argument
from quorate.model.contracts.contract import Contract, FunctionSignature
from quorate.model.contracts.stark import CLASSES, CYCLES_MAX
from quorate.model.job import DEFAULT_LIMITS, JobLimits
from quorate.model.program import Program
from quorate.model.serialization.codec import encode
from quorate.model.transaction import PROVED_INPUT_BYTES_MAX
from quorate.model.units import Fuel, Millis
from quorate.verify.stark.provable_functions import require_provable

CallValues: TypeAlias = NamedValues | Sequence[int | bytes | str]


class AppliedFunction(NamedTuple):
    """A function with its arguments, which are encoded in `input`, the job's input."""

    loaded: ProvableProgram
    contract: Contract
    function: str
    input: bytes

    @property
    def program(self) -> Program:
        return self.contract.applied(self.function)

    def limits(self, named: Mapping[str, int], *, is_proved: bool) -> JobLimits:
        """Return the limits that the user set (`named`), plus defaults. Fuel is at most the program's declared
        cycles."""
        contract = self.contract
        fuel = named.get("fuel") or min(contract.cycles_by_default, CYCLES_MAX if is_proved else contract.max_cycles)
        return JobLimits(
            memory_bytes=named.get("memory_bytes") or max(contract_calls.MEMORY_BYTES_MIN, contract.max_memory_bytes),
            fuel=Fuel(min(fuel, contract.max_cycles)),
            run_ms=Millis(named.get("run_ms") or DEFAULT_LIMITS.run_ms),
            output_bytes=named.get("output_bytes") or contract_calls.OUTPUT_BYTES,
        )

    def require_provable(self, fuel: int | None) -> None:
        """Raise NotProvable or TooLarge if the run cannot be proved. A cycle is one unit of fuel. The cycle limit is
        checked only if the user (`fuel`) or the program chose it, as the compiler's default says nothing about a
        run."""
        require_provable(self.loaded.contract, self.function, self.loaded.lines)
        declared = self.contract.max_cycles
        chosen = fuel or (0 if declared == LIMITS["cycles"] else declared)
        if chosen > CYCLES_MAX:
            raise NotProvable(
                f"a run of {chosen:,} cycles is too long to prove, because the largest proof table has "
                f"{CLASSES[-1]:,} rows",
                field="fuel" if fuel else "cycles",
                limit=f"{CYCLES_MAX:,} cycles",
                fix="use --proof confirm, or a lower --fuel if this run is short",
            )
        if len(self.input) > PROVED_INPUT_BYTES_MAX:
            limit = f"{PROVED_INPUT_BYTES_MAX:,} bytes with proof stark"
            raise TooLarge(
                f"the arguments have {len(self.input):,} bytes, which is too large to prove",
                field="arguments",
                limit=limit,
                fix="choose --proof confirm",
            )


def applied(source: FileOrBytes, function: str, given: CallValues, *, public: bool = False) -> AppliedFunction:
    """Load a function and bind its arguments. An empty `function` means the contract's only one. Raises a UserError.

    The program is not encrypted, so it is specialised for the arguments only if they are `public`.
    """
    loaded = program_of(source, function, measure_bytes(given) if isinstance(given, Mapping) else None)
    if isinstance(given, Mapping):
        given = {**given, **loaded.find_missing_lengths(given)}
    contract = contract_of(loaded.binary)
    only = contract.functions[0].name if len(contract.functions) == 1 else ""
    signature = contract_calls.function_named(contract.functions, function or only)
    arguments = _arguments(signature, given)
    place_arguments(arguments, loaded.contract.binary.reserved, loaded.contract.binary.max_memory)
    loaded = loaded.for_run(arguments, hidden=() if public else [one.name for one in signature.parameters])
    return AppliedFunction(loaded, contract_of(loaded.binary), signature.name, encode(arguments_value(arguments)))


def _arguments(function: FunctionSignature, given: CallValues) -> tuple[Argument, ...]:
    names = [parameter.name for parameter in function.parameters]
    if not isinstance(given, Mapping):
        if isinstance(given, str | bytes) or len(given) != len(names):
            raise WrongArguments(
                f"the function needs a list of {len(names)} values as its arguments",
                field="arguments",
                fix=contract_calls.usage(function),
            )
        given = dict(zip(names, given, strict=True))
    contract_calls.require_parameters(function, given)
    return tuple(value_for(one.name, given[one.name], takes_bytes=one.kind == "bytes") for one in function.parameters)


def require_kind_with_proofs(path: Path, function: str) -> None:
    """Raise NotProvable, naming the file's kind, unless it is a contract or a module with a function to prove."""
    if path.is_dir() or path.suffix.lower() in (".go", ".rs"):
        raise unprovable("source code in Go or Rust", "build a WebAssembly module from it, or choose --proof confirm")
    if is_contract(path):
        return
    start = start_of(path, "program", len(WASM_MAGIC))
    if path.suffix.lower() in (".py", ".onnx"):
        raise (
            unprovable("a Python script")
            if path.suffix.lower() == ".py"
            else unprovable("a model", "choose --proof spot")
        )
    if not (start.startswith(WASM_MAGIC) or path.suffix.lower() == ".wat"):
        raise unprovable(name_of(path, ""))
    if not function:
        if is_command(module_of(path, "program")):
            raise unprovable("a WASI command")
        raise WrongArguments(
            "no function of the module was specified",
            field="function",
            fix=f"put the function's name after the module: {path.name} FUNCTION",
        )
