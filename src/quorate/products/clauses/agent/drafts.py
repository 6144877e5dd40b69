"""Builds the job of a step. A case always yields the same draft, so its idempotency key finds the same job."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from pathlib import Path

from quorate.client.draft import Draft
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.contract_calls import function_named
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.drafting.input_sources import module_of
from quorate.client.drafting.wasm_programs import is_command
from quorate.errors import BadText, NotProvable, PolicyRefused, WrongArguments
from quorate.execute.native.program import native_program
from quorate.language.declaration import contract_of
from quorate.model.program import Program
from quorate.model.transaction import ContractHead
from quorate.products.clauses.rules.clause import Clause, Step
from quorate.products.clauses.rules.conditions import Outputs, arguments_of
from quorate.products.clauses.rules.events import Event
from quorate.products.clauses.rules.step_files import STDIN, step_workspace
from quorate.products.clauses.rules.wheel_list import read_wheel_list
from quorate.scripts.languages.python.script import Script, packed_script
from quorate.texts.cel import Fault

NOWHERE = Path("/dev/null")
"""The directory of a step's script. It is a placeholder, so that no unsigned module next to the script is used."""
CALL_INSTEAD = "deploy the contract, and make the step a `call`"
MAY_DIFFER = frozenset({"cause", "demands", "call"})
"""Fields that may differ between agents that run one case, as they may see other policies, offers or states. If they
do, the job that was submitted first counts."""


def run_builder(step: Step, program: bytes, inputs: Mapping[str, bytes], wheels: bytes = b"") -> Builder:
    """Build a script, module or function step. `wheels` is a native step's signed list. May raise a UserError."""
    files, builder = {name: content for name, content in inputs.items() if name != STDIN}, Builder()
    if step.wheels:
        builder.program(*native_program(read_wheel_list(wheels, step.wheels)))
        files[step.program] = program
    elif step.kind == "script":
        builder.any_program(*_list_runtimes(step.program, program, step.runtime, tuple(files), step.memory_bytes))
        files[step.program] = program
    elif step.kind == "function":
        builder.function_named(step.program.removeprefix("fn:"))
    else:
        builder.wasm(program).without_seed()  # an audit rebuilds the input from the clause
    if step.kind != "module" or files or _is_command(program):
        builder.workspace(step_workspace(step.program.removeprefix("fn:"), files))
    if step.private:
        builder.private_input(inputs.get(STDIN, b"")).with_ownership_proof()
    else:
        builder.public_input(inputs.get(STDIN, b""))
    limits = AskedLimits(memory_bytes=step.memory_bytes, fuel=step.fuel)
    return builder.arguments(*step.arguments).everyday(limits).proof("confirm").away()


def step_arguments(step: Step, event: Event, outputs: Outputs) -> list[int | bytes]:
    """Return the arguments of a contract call or a proved step. Raise WrongArguments."""
    values = arguments_of(step, event, outputs)
    if isinstance(values, Fault):
        raise WrongArguments(values.reason, field="arguments")
    return [value.encode() if isinstance(value, str) else value for value in values]


def require_accepted_contract(step: Step, found: ContractHead) -> None:
    """Raise PolicyRefused if one provider decides the contract that the step calls, and the step does not say so."""
    if found.head and not step.accepts_contract(found.head.deployment.proof):
        raise PolicyRefused(
            f"one provider alone decides the results of the contract that step {step.name} calls, and nobody checks it",
            field=f"step {step.name}.call",
            fix='sign a version that calls a contract with a quorum, or that has proof = "trust" in this step',
        )


def proved_builder(step: Step, program: bytes, arguments: Sequence[int | bytes]) -> Builder:
    """Build a proved step, or raise a UserError. The proof binds the job, and through it the clause."""
    builder = Builder().bytecode(program, step.function, arguments, public=True)
    return builder.everyday(AskedLimits(fuel=step.fuel)).proof("stark")


def require_provable_step(step: Step, program: bytes) -> None:
    """Raise a UserError unless the step can be built with placeholder arguments of the right types."""
    parameters = function_named(contract_of(program).functions, step.function).parameters
    if len(parameters) != len(step.values):
        limit = ", ".join(each.name for each in parameters) or "none"
        raise BadText(
            f"the step passes {len(step.values)} arguments, but its function takes {len(parameters)}",
            field=f"step {step.name}.arguments",
            limit=limit,
        )
    try:
        draft = proved_builder(step, program, [b"" if each.kind == "bytes" else 0 for each in parameters]).build()
    except NotProvable as error:
        error.field = f"step {step.name}: {error.field}"
        error.fix = "set a lower `fuel` for the step" if error.limit else CALL_INSTEAD
        raise
    if step.fuel not in (None, draft.limits.fuel):
        limit = f"the {draft.limits.fuel:,} cycles that {step.program} declares"
        raise BadText(
            f"the step sets a fuel of {step.fuel:,}, which its program does not allow",
            field=f"step {step.name}.fuel",
            limit=limit,
            fix="lower the step's `fuel`",
        )


def step_draft(builder: Builder, clause: Clause, step: Step) -> Draft:
    labels = {"region": clause.region, "domain": clause.domain, "risk": clause.risk}
    builder.labels(**labels, data_class=step.data_class, purpose=step.purpose).name(f"{clause.name[:24]}.{step.name}")
    builder.operators(*step.operators)
    draft = (builder.budget(step.budget_micro) if step.budget_micro else builder).build()
    return replace(draft, left_open=draft.left_open | MAY_DIFFER)


def require_runnable(clause: Clause, files: Mapping[str, bytes]) -> None:
    """Raise a UserError if a step cannot be built, so that a bad program fails at publication, not at an event."""
    for step in clause.all_steps:
        if step.kind in ("script", "module", "function"):
            inputs = {each.name: b"" for each in step.inputs}
            builder = run_builder(step, files.get(step.program, b""), inputs, files.get(step.wheels, b""))
            step_draft(builder, clause, step)
        elif step.kind == "proved":
            require_provable_step(step, files[step.program])


@lru_cache(maxsize=32)
def _is_command(program: bytes) -> bool:
    return is_command(module_of(program, "program"))


@lru_cache(maxsize=256)
def _list_runtimes(
    path: str, source: bytes, runtime: str, sent: tuple[str, ...], memory_bytes: int | None
) -> tuple[tuple[Program, bytes], ...]:
    files, runtimes, _ = packed_script(Script(path, source, NOWHERE, is_alone=True), runtime, sent, lambda line: None)
    if more := set(files) - {path, *sent}:
        fix = "import only modules that the runtime provides, or that the step lists as inputs"
        raise BadText(
            f"the script needs {min(more)}, which the clause's authorities have not signed", field=path, fix=fix
        )
    fitting = [each for each in runtimes if memory_bytes is None or memory_bytes >= each.runtime.memory_bytes_min]
    return tuple((each.program, each.description) for each in fitting or runtimes[-1:])
