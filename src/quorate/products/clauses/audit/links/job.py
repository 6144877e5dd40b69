"""Checks a step's receipt, program, input and result. A `Story` is the audit's state; the *office* owns the agent."""

from __future__ import annotations

import re

from msgspec.structs import replace

from quorate.crypto.commitments import salted
from quorate.crypto.digests import blob_digest
from quorate.execute.contracts.outcomes import arguments_value
from quorate.execute.functions.task import function_program
from quorate.execute.kinds import kind_of
from quorate.execute.native.program import native_program
from quorate.execute.runtimes.published import runtime_of
from quorate.execute.wasm.import_policy import ENTRY_DEFAULT
from quorate.model.contracts.contract_call import CALL_OUTCOME
from quorate.model.demands import THIN_POOL
from quorate.model.job import JobCore
from quorate.model.job_parts.job_labels import Cause, JobLabels
from quorate.model.network import Checkpoint
from quorate.model.outcome import Receipt
from quorate.model.program import BYTECODE
from quorate.model.protocols import RULES
from quorate.model.runs.workspace import RUN_INPUT
from quorate.model.serialization.codec import decode, encode
from quorate.model.users.grant import did_of
from quorate.products.clauses.audit.attachments import unsalted
from quorate.products.clauses.audit.links.context import Story, VerifiedStep
from quorate.products.clauses.rules.clause import SEALED_SOURCE, Input, Step
from quorate.products.clauses.rules.conditions import arguments_of, event_input, output_words, step_output
from quorate.products.clauses.rules.events import AHEAD_MS_MAX
from quorate.products.clauses.rules.log_entries import FileName, StepInput, StepSubmitted, StepVoted, file_name
from quorate.products.clauses.rules.parser import steps_read_by
from quorate.products.clauses.rules.step_files import KeptOutput, step_input
from quorate.products.clauses.rules.wheel_list import read_wheel_list
from quorate.receipt.parsed_receipt import ParsedReceipt, StepFailed, require
from quorate.receipt.verify import SuppliedProof, check, check_result
from quorate.texts.cel import Fault
from quorate.texts.strict_parsers import time_text
from quorate.verify.methods import method_named, method_of, uses_check
from quorate.verify.stark.statements import BETA

AGREEING_MIN = 3
"""The smallest quorum that a client chooses by itself."""
EARLY_MS_MAX = 2 * AHEAD_MS_MAX
"""How long a job may predate its event: the sender's clock may lead the agent's, which may lead the ledger's."""
_ANY_EDITION = re.compile(r"python 3\.[0-9]+ [0-9a-f]{16}")
"""Matches any edition: an export outlives its release, and an honest member runs only an edition that it has."""


def receipt_in(story: Story, name: FileName | None, what: str) -> Receipt:
    story.receipts.append(decode(story.file(name, what), Receipt))
    return story.receipts[-1]


def check_receipt(story: Story, step: Step, vote: StepVoted) -> ParsedReceipt:
    """Verify the receipt, and check that the log's owner signed its job for this step on the clause's terms."""
    receipt = receipt_in(story, vote.receipt, f"the receipt of {step.name}")
    is_proved = vote.verified and step.kind == "proved"
    require(is_proved or not vote.proof, "the entry names a proof, and the step has none")
    proof = story.file(vote.proof or None, f"the proof of {step.name}") if is_proved else None
    report = check(receipt, network=story.records.network, proof=SuppliedProof(proof))
    # A failed job may not be settled yet. A report without steps means that the job ran on the owner's own node.
    is_enough = report.outcome == "valid" or (not vote.verified and report.outcome != "invalid" and bool(report.steps))
    require(is_enough, f"the receipt is {report.line}")
    parsed, clause = ParsedReceipt(receipt), story.clause
    core = parsed.job.core
    require(report.job == vote.job, "the receipt belongs to a different job")
    require(did_of(core.requester) == story.opened.owner, "the job was not requested by the log's owner")
    if core.cause is None or core.disputes is not None:
        raise StepFailed("the job refers to no clause, or is a jury's job")
    _check_cause(story, step, vote, core.cause)
    require_after_event(story, parsed)
    labels = JobLabels(clause.region, clause.domain, clause.risk, step.data_class, step.purpose)
    require(core.labels == labels, "the job has different labels than the clause")
    privacy = ("private" if step.private else "public", ())
    require((core.privacy_level, core.privacy) == privacy, f"the clause requires a {privacy[0]} job")
    _check_method(step, parsed)
    for operator in (parsed.operators[member] for member in parsed.asked if step.operators):
        require(
            operator in step.operators,
            f"a provider of the operator {operator} ran the job, but the clause does not list that operator",
        )
    for name, expected in (("fuel", step.fuel), ("memory_bytes", step.memory_bytes)):
        require(expected in (None, getattr(core.limits, name)), f"the job has a different {name} limit than the clause")
    require(
        core.budget_micro <= (step.budget_micro or core.budget_micro),
        "the job's budget exceeds the budget in the clause",
    )
    return parsed


def _check_method(step: Step, parsed: ParsedReceipt) -> None:
    method = method_of(parsed.agreement.proof)
    is_named = type(method) is method_named(step.proof)
    if step.kind == "proved":
        require(is_named, f"the clause requires the proof method {step.proof}")
    elif step.kind != "call":
        # A clause's `quorum` names no way to choose those who agree, so a check meets it too.
        is_quorum = (is_named or uses_check(parsed.agreement.proof)) and method.least >= AGREEING_MIN
        require(is_quorum, f"the clause requires a {step.proof} in which {AGREEING_MIN} or more agree")
        require(THIN_POOL not in parsed.job.core.demands.allow, f"the job allows {THIN_POOL}, but a clause does not")
    elif not step.accepts_contract(parsed.agreement.proof):
        protocols = (decode(one.body, Checkpoint).protocol for one in parsed.receipt.escrow.checkpoints)
        is_earlier = not any(RULES[protocol].clauses_name_trust for protocol in protocols)
        require(is_earlier, 'one provider alone decided the call, and the step does not have proof = "trust"')


def require_after_event(story: Story, parsed: ParsedReceipt) -> None:
    """Check the job's date on the ledger. The agent dates its own entries, so it could run a schedule early."""
    opened_ms, at_ms = parsed.opened.time_ms, story.event.at_ms
    message = f"the ledger dates the job {time_text(opened_ms)}, before its event of {time_text(at_ms)}"
    require(at_ms <= opened_ms + EARLY_MS_MAX, message)


def _check_cause(story: Story, step: Step, vote: StepVoted, cause: Cause) -> None:
    clause = story.clause
    read = {each.step for each in step.inputs if each.step} | {
        one for each in step.values for one in steps_read_by(each)
    }
    for what, named, expected in (
        ("clause", (cause.clause, cause.digest.hex()), (clause.id, clause.digest)),
        ("count of signatures", (cause.signed, cause.authorities), (len(story.signers), len(clause.authorities.dids))),
        ("case", cause.case, vote.case),
        ("attempt or step", (cause.attempt, cause.step), (vote.attempt, step.name)),
        ("parent", {job.hex() for job in cause.parents}, {story.results[name].job for name in read}),
    ):
        require(named == expected, f"the job specifies a different {what}")


def check_program(story: Story, step: Step, core: JobCore) -> None:
    """Check that the job ran the step's program. A script is part of the input, so `check_input` verifies it."""
    program = core.program
    form = (core.elements, core.arguments, core.data, program.dependencies, core.output_media)
    plain = form == (1, (), (), (), CALL_OUTCOME if step.kind == "proved" else "")
    require(plain, "the job has elements, arguments, data sets or modules that the clause does not name")
    if step.kind == "call":
        called = core.call and (core.call.contract.hex(), program.entry, core.call.deposit_micro)
        require(
            called == (step.contract, step.program, 0),
            f"the job is not a call of {step.program} in the clause's contract",
        )
    elif step.kind == "proved":
        signed = (BYTECODE, blob_digest(_program(story, step)), step.function)
        message = f"the job ran a different function than {step.function} of {step.program}"
        require((program.kind, program.digest, program.entry) == signed, message)
    elif step.kind == "function":
        expected = function_program(step.program.removeprefix("fn:"))
        require(
            (program.kind, program.digest, program.entry) == (expected.kind, expected.digest, expected.entry),
            "the job ran a different function than the clause specifies",
        )
    elif step.wheels:
        _check_wheels(story, step, core)
    elif step.kind == "script":
        known = runtime_of(program.digest)
        require(not (known and known.runs_chunks), "the script ran in a runtime for chunks of calls")
        require(not (known and known.preloading), "the script ran in a preloaded edition, which no clause uses")
        is_known = known is not None and known.program == program and step.runtime in ("", known.name)
        require(is_known, "the runtime is not that of the clause, or this version of Quorate does not know it")
    else:
        expected_module = ("wasm", blob_digest(_module(_program(story, step))), ENTRY_DEFAULT.get(program.profile))
        require(
            (program.kind, program.digest, program.entry) == expected_module,
            f"the job ran a different module than {step.program}",
        )


def _check_wheels(story: Story, step: Step, core: JobCore) -> None:
    """Check the job's wheels, and that it chose no core count or CPU vendor, which can change numeric results."""
    lock = read_wheel_list(story.file(story.clause.files[step.wheels], step.wheels), step.wheels)
    signed, _ = native_program(lock)
    require(
        replace(core.program, entry=signed.entry) == signed,
        f"the job used different wheels than those in {step.wheels}",
    )
    is_plain = core.resources.cpu_cores == 1 and bool(_ANY_EDITION.fullmatch(core.program.entry))
    require(is_plain, "the job chooses cores or a processor, which the clause does not name")


def _program(story: Story, step: Step) -> bytes:
    return story.file(story.clause.files[step.program], step.program)


def _module(program: bytes) -> bytes:
    if program.startswith(b"\0asm"):
        return program
    import wasmtime

    try:
        return bytes(wasmtime.wat2wasm(program.decode()))
    except (wasmtime.WasmtimeError, UnicodeDecodeError):
        raise StepFailed("the program of the clause is not valid WebAssembly") from None


def check_input(story: Story, step: Step, entry: StepSubmitted, parsed: ParsedReceipt) -> None:
    """Rebuild the job's input from the sources that the clause names, and compare it with the signed job."""
    job, logged = parsed.job, {each.name: each for each in entry.inputs}
    named = [(each.name, each.source) for each in entry.inputs]
    require(
        named == [(each.name, each.source) for each in step.inputs], "the step's inputs differ from those in the clause"
    )
    signed = story.clause.files.get(step.program) or file_name(step.program.encode())
    require(
        (entry.program, entry.private) == (signed, step.private),
        "the step's program differs from the one in the clause",
    )
    inputs = {each.name: _load_input(story, each, logged[each.name]) for each in step.inputs}
    script = _program(story, step) if step.kind == "script" else b""
    salt = story.disclosed(entry.opening, f"the salt of the input of {step.name}") if step.private else b""
    words = ", ".join(_describe_input(story, each) for each in step.inputs) or "no file"
    shown = {name: content for name, content in inputs.items() if content is not None}
    if salt is None or len(shown) < len(inputs):
        inside = f", and the script {step.program}" if script else ""
        story.found(f"not disclosed: {words}{inside}", is_shown=False)
        return
    is_bare = kind_of(job.core.program).is_bare(job.core.program)
    require(
        job.core.input_media == ("" if is_bare else RUN_INPUT),
        "the job reads its input in a different format than the clause requires",
    )
    has_values = step.kind in ("call", "proved")
    plain = _arguments(story, step) if has_values else step_input(step, script, shown, is_bare=is_bare)
    is_same = salted(salt, plain) == job.salted if step.private else blob_digest(plain) == job.input_digest
    require(is_same, "the job received a different input or script than the clause specifies")
    story.found("the arguments of the clause" if has_values else words)


def _describe_input(story: Story, given: Input) -> str:
    if given.source in ("file", SEALED_SOURCE):
        return f"{given.name} {'as signed' if given.name in story.clause.files else 'of the office'}"
    return f"{given.name} from {given.source}"


def _load_input(story: Story, given: Input, logged: StepInput) -> bytes | None:
    """Verify and return the content of one input, or return None if it is private and not disclosed."""
    content: bytes | None
    if given.is_sealed:
        require(logged.salted, f"{given.name} has no salt")
        pinned = story.clause.files.get(given.name, logged.digest)
        require(logged.digest == pinned, f"{given.name} is not the file that the clause pins")
        kept = story.disclosed(logged.digest, f"{given.name}, with its salt")
        return kept and unsalted(kept)
    if given.step:
        expected, content = story.results[given.step].file, story.results[given.step].content
    elif given.source == "file":
        content = story.file(expected := story.clause.files[given.name], given.name)
    else:
        expected = file_name(content := event_input(given.source, story.event))
    require(logged.digest == expected, f"{given.name} does not come from {given.source}")
    return content


def _arguments(story: Story, step: Step) -> bytes:
    values = arguments_of(step, story.event, story.values)
    if isinstance(values, Fault):
        raise StepFailed(f"the step's arguments cannot be computed from the clause: {values.reason}")
    return encode(arguments_value(tuple(value.encode() if isinstance(value, str) else value for value in values)))


def check_output(story: Story, step: Step, vote: StepVoted, parsed: ParsedReceipt) -> None:
    """Check that the logged output won the vote, and that the ledger accepted that vote."""
    verdict, settlement = parsed.receipt.verdict, parsed.settlement
    if verdict.vote is None or settlement is None or not (verdict.accepted and settlement.accepted):
        raise StepFailed("the receipt of the step's job shows that no result was accepted")
    require(verdict.vote.status == "success", f"the members agree that the program ended with {verdict.vote.status}")
    require(not settlement.call or settlement.call.result in ("applied", "read"), "the contract call had no effect")
    agreed = len(verdict.rounds[-1].agreed)
    require(vote.agreed == agreed, f"{agreed} members have agreed, not {vote.agreed}")
    how = f"the proof is valid; {BETA}" if vote.proof else f"{agreed} of {len(parsed.asked)} agree"
    story.found(f"{step.program}: {how}" + (", sealed" if step.private else ""))
    story.link, what = f"{step.name}: result", f"the output of {step.name}"
    content = story.disclosed(vote.output, what) if step.private and vote.output else story.file(vote.output, what)
    assert vote.output is not None
    if content is None:
        story.results[step.name] = VerifiedStep(vote.job, vote.output, None, None)
        story.found("sealed, and not disclosed", is_shown=False)
        return
    kept = KeptOutput.of(content, private=step.private)
    check_result(parsed.receipt, kept.canonical, kept.out_key)
    stdout = kept.output.stdout
    story.results[step.name] = result = VerifiedStep(vote.job, vote.output, stdout, step_output(step, stdout))
    story.found(output_words(step, result.value) or f"{len(stdout):,} bytes")
