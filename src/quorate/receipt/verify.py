"""Verifies a receipt offline, using only its own public keys and a network id (protocol message 12, R11).

    0 form         the encoding is canonical and within the size limit; lists are sorted and rounds are numbered
    1 network      the genesis has the network id that the reader trusts
    2 keys         each key bundle matches its NodeId, and uses a signature suite that the network accepts
    3 signatures   every statement is covered by a batch signature (a `Stamp`) of its signer
    4 job          the requester signed the job, which is within the caps and has a valid ownership proof
    5 agreement    the job's node signed the agreement, on the job's terms and for this network's ledger
    6 roster       the roster is the agreed one; each offer is signed by its provider and fits the job
    7 escrow       a signed checkpoint proves that the ledger opened the escrow, and any key replacement
    8 members      repeating the draw gives the members that were assigned the job, in the same order
    9 ballots      commitments, round closings and reveals (`Opening`) match; so does any enclave evidence
    10 verdict     recomputing the verdict from the revealed claims gives the same one
    11 delivery    the delivered result is one that the members agreed on
    12 settlement  the settlement is in the ledger's log, and recomputing it gives the same payments
    13 trust       the list of trust assumptions is complete
    14 simulated   every simulated part is named
    15 proof       only with proof stark: the statement matches the job and the claim, and the proof is valid

If a channel paid, step 7 checks its opening and step 12 the voucher (`channel.py`).

The first step that fails ends the check, and the receipt is `invalid`. Without a network id from the reader, or before
the settlement, a receipt is at best `unauthenticated`: it is consistent, but nothing outside of it confirms its ledger.
The same applies if the proof file is missing.
The receipt of a job that ran on the requester's own node is `unauthenticated` too. No step is tried on it.
A receipt of a newer release is never `invalid` (`newer_releases.py`). One of release 0.1.0 goes to `quorate.legacy`.
Registrations and revocations are those at the checkpoint that the report names.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Literal, NamedTuple, cast

import msgspec

from quorate.errors import BadCommitment, MalformedBytes, QuorateError, UnsupportedMachine
from quorate.ledger.status_codes import Refusal
from quorate.model.network import Checkpoint
from quorate.model.outcome import Receipt
from quorate.model.program import NATIVE
from quorate.model.protocols import require_supported_protocol
from quorate.model.sentences.sentence_wording import CARRIED, SHOWN
from quorate.model.serialization.codec import decode, encode
from quorate.model.text_encodings import as_utf8
from quorate.model.units import CLOCK_SKEW_MS_MAX, Digest, Millis
from quorate.privacy.tiers import tier_of
from quorate.receipt.api_forms import from_api_json, from_cbor, is_api_json, is_cbor
from quorate.receipt.channel import CHOSE, UNPAID, is_paid
from quorate.receipt.enclaves import list_advisories
from quorate.receipt.job_and_agreement import (
    check_agreement,
    check_escrow,
    check_form,
    check_job,
    check_keys,
    check_network,
    check_roster,
    check_signatures,
)
from quorate.receipt.json_files import read_format_name, readable_json, require_same_values
from quorate.receipt.jury import describe_jury_finding
from quorate.receipt.mpc_session import describe_session
from quorate.receipt.newer_releases import refuse_newer_file, refuse_newer_value
from quorate.receipt.parsed_receipt import ParsedReceipt, StepFailed, require
from quorate.receipt.proofs import NOT_AT_HAND, SEAL, check_proof, proof_digest
from quorate.receipt.rounds import check_ballots, check_delivery, check_members, check_verdict
from quorate.receipt.runtime_and_packages import Package, describe_files, describe_program
from quorate.receipt.settlement import PENDING, check_settlement
from quorate.receipt.trust_assumptions import list_trust_assumptions, simulated_list
from quorate.verify.methods import OWN, method_of

Finding = Literal["valid", "valid_simulated", "unauthenticated", "invalid"]
FORMAT = "quorate receipt 1"
JSON_BYTES_MAX = 2 * Receipt.size_max
"""The size limit of a receipt file. Base64 adds a third to the bytes, and the rest is room for the JSON syntax."""
UNPINNED = "no network id was given: the receipt is consistent, but nothing confirms its ledger"


class StepResult(msgspec.Struct, frozen=True):
    """The result of one numbered step. `holds` is true if it passed, and `sentence` says what it found."""

    number: int
    name: str
    holds: bool
    sentence: str


class ReceiptCheck(msgspec.Struct, frozen=True, kw_only=True):
    """The report on a receipt. Show `line`, the one-line summary, first.

    `step` is the number of the step that failed, or -1. `accepted` says whether the job has a result, according to this
    receipt or to the ledger. `given` lists what the program could use besides its input. `session` repeats the lines of
    `trust` about members that computed on secret shares.

    `seal` is `stark` if this check verified a proof of the run, and `proof` is the digest of the proof file. `builds`
    has the build digests that the assigned members state in their offers; an empty string means that one states none.

    `packages` is None if the job's packages are unknown. `packages_detail` says why, or where the list comes from.
    `needs_lock` is true if the lock file would reveal them. `files_detail` says which files are not shown.
    """

    outcome: Finding
    step: int
    line: str
    steps: tuple[StepResult, ...]
    network: str
    job: str = ""
    agreement: str = ""
    channel: str = ""
    accepted: bool = False
    settled: bool = False
    height: int = 0  # the ledger's height at the checkpoint of the receipt's latest event
    given: tuple[str, ...] = ()
    session: tuple[str, ...] = ()
    simulated: tuple[str, ...] = ()
    trust: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    seal: str = ""
    proof: str = ""
    builds: tuple[str, ...] = ()
    runtime: str = ""
    packages: tuple[Package, ...] | None = None
    packages_detail: str = ""
    needs_lock: bool = False
    files_detail: str = ""

    def to_dict(self) -> dict[str, Any]:
        """Return the report as JSON-compatible dictionaries and tuples."""
        plain: dict[str, Any] = msgspec.to_builtins(self)
        return plain


class Pins(NamedTuple):
    """What the reader trusts from another source: the network id, and optionally a checkpoint."""

    network: Digest | None = None
    checkpoint: Checkpoint | None = None


class SuppliedProof(NamedTuple):
    """The content of the receipt's proof file. `verifier` is its proof system, if Quorate does not ship that one."""

    file: bytes | None = None
    verifier: bytes | None = None


NO_PROOF = SuppliedProof()
ReceiptStep = Callable[[ParsedReceipt, Pins], str]
STEPS: tuple[tuple[str, ReceiptStep], ...] = (
    ("form", lambda parsed, pins: check_form(parsed)),
    ("network", lambda parsed, pins: check_network(parsed, pins.network)),
    ("keys", lambda parsed, pins: check_keys(parsed)),
    ("signatures", lambda parsed, pins: check_signatures(parsed)),
    ("job", lambda parsed, pins: check_job(parsed)),
    ("agreement", lambda parsed, pins: check_agreement(parsed)),
    ("roster", lambda parsed, pins: check_roster(parsed)),
    ("escrow", lambda parsed, pins: check_escrow(parsed, pins.checkpoint)),
    ("members", lambda parsed, pins: check_members(parsed)),
    ("ballots", lambda parsed, pins: check_ballots(parsed)),
    ("verdict", lambda parsed, pins: check_verdict(parsed)),
    ("delivery", lambda parsed, pins: check_delivery(parsed)),
    ("settlement", lambda parsed, pins: check_settlement(parsed, pins.checkpoint)),
    ("trust", lambda parsed, pins: _check_trust(parsed)),
    ("simulated", lambda parsed, pins: _check_simulated(parsed)),
)


def check(
    receipt: Receipt,
    *,
    network: Digest | None,
    checkpoint: Checkpoint | None = None,
    now_ms: Millis | None = None,
    proof: SuppliedProof = NO_PROOF,
    lock: bytes | None = None,
) -> ReceiptCheck:
    """Verify a receipt step by step, and return the report. An invalid receipt gives a report, not an exception.

    `network` is the id of the network that you trust; with None, the outcome is at best `unauthenticated`. Pass a
    `checkpoint` that you trust to detect a ledger with two histories. With `now_ms`, the current Unix time in
    milliseconds, the report notes a receipt that is dated in the future. `proof` has the files that a job with proof
    `stark` needs. `lock` is the package list of a native job: it is shown if the job names it, and never changes the
    outcome.

    Raises OtherVersion for a receipt of a newer release.
    """
    if not isinstance(receipt, Receipt):
        return _load_legacy_reader().check(receipt, network=network, checkpoint=checkpoint, now_ms=now_ms)
    require_supported_protocol(receipt.genesis.version)
    own = method_of(OWN)
    # No provider and no ledger took part in such a job, so there is no evidence to check.
    if receipt.verdict.rule == own.rule:
        return ReceiptCheck(outcome="unauthenticated", step=-1, line=own.trusted(receipt.verdict), steps=(), network="")
    parsed = ParsedReceipt(receipt)
    pins = Pins(network, checkpoint)
    steps = []
    for number, (name, step) in enumerate(_list_steps(parsed, proof)):
        holds, sentence = _run_step(step, parsed, pins)
        steps.append(StepResult(number=number, name=name, holds=holds, sentence=sentence))
        if not holds:
            # A step can also fail on a rule that this release does not know. That is no evidence of forgery.
            refuse_newer_value(receipt)
            return _report_invalid(number, f"step {number}, {name}: {sentence}", tuple(steps), receipt.simulated)
    program = parsed.job.core.program
    report = _report_consistent(parsed, pins, tuple(steps), now_ms)
    return add_program(report, kind=program.kind, entry=program.entry, digest=program.digest, lock=lock)


def add_program(report: ReceiptCheck, kind: str, entry: str, digest: bytes, lock: bytes | None = None) -> ReceiptCheck:
    """Return a copy of the report that also describes the runtime and the packages of the job's program.

    `kind`, `entry` and `digest` are the fields of that program. `lock` is the package list beside the receipt, if any.
    """
    described = describe_program(kind, entry, digest, lock)
    return msgspec.structs.replace(
        report,
        runtime=described.runtime,
        packages=described.packages,
        packages_detail=described.packages_detail,
        needs_lock=kind == NATIVE and described.packages is None,
        files_detail=describe_files(kind, report.job, report.accepted),
    )


def _list_steps(parsed: ParsedReceipt, proof: SuppliedProof) -> Iterator[tuple[str, ReceiptStep]]:
    """Yield the name and the function of each step of verifying a receipt.

    `proof` has the STARK proof files that the reader passed, if any. This is lazy, so that the agreement is read only
    after its own step has passed.
    """
    yield from STEPS
    if method_of(parsed.agreement.proof).is_proved or proof.file is not None:
        yield "proof", lambda parsed, pins: check_proof(parsed, file=proof.file, verifier=proof.verifier)


def _run_step(step: ReceiptStep, parsed: ParsedReceipt, pins: Pins) -> tuple[bool, str]:
    """Run one step of verifying a receipt. Return whether it passed, and its summary or error message.

    `pins` has the network id and the checkpoint that the reader trusts.
    """
    try:
        return True, step(parsed, pins)
    except UnsupportedMachine:  # a library that fails to load does not make the receipt invalid
        raise
    except Refusal as refusal:
        return False, f"{refusal.status} {refusal.detail}".strip()
    except (StepFailed, QuorateError) as error:
        return False, str(error)


def _report_invalid(
    number: int, sentence: str, steps: tuple[StepResult, ...], simulated: tuple[str, ...] = ()
) -> ReceiptCheck:
    """Return the report on a receipt that failed step `number`, for the reason in `sentence`.

    `steps` are the verification steps so far, and `simulated` names the protections that were only simulated.
    """
    line = f"{format_simulated_prefix(simulated)}INVALID: {sentence}"
    return ReceiptCheck(outcome="invalid", step=number, line=line, steps=steps, network="", simulated=simulated)


def format_simulated_prefix(simulated: tuple[str, ...]) -> str:
    """Return the warning before a receipt's summary that names the simulated protections, or an empty string."""
    return f"SIMULATED PARTS: {', '.join(simulated)}. " if simulated else ""


def _report_consistent(
    parsed: ParsedReceipt, pins: Pins, steps: tuple[StepResult, ...], now_ms: Millis | None
) -> ReceiptCheck:
    """Return the report on a receipt that passed all steps, and decide whether it is valid or only unauthenticated.

    `pins` has the network id that the reader trusts. Without it, the payment or a required proof, the receipt is only
    unauthenticated. `now_ms` is the current Unix time in milliseconds, for a warning about a date in the future.
    """
    simulated = parsed.receipt.simulated
    settlement = parsed.settlement
    result = _add_ledger_ruling(parsed, steps[10].sentence) + describe_jury_finding(parsed)
    uses_channel = bool(parsed.agreement.channel)
    settled = is_paid(parsed) if uses_channel else settlement is not None
    proof = proof_digest(parsed.receipt)
    lacks_proof = steps[-1].sentence.startswith(NOT_AT_HAND)
    if proof and not lacks_proof:
        result = f"{steps[-1].sentence}; seal {SEAL}, beta"
    # Anybody can found a network and produce a consistent receipt on it. So `valid` also needs a network id from the
    # reader and a completed payment, and, for proof `stark`, the proof itself.
    if lacks_proof:
        outcome: Finding = "unauthenticated"
        line = f"consistent, unauthenticated: {steps[-1].sentence}"
    elif pins.network is None or not settled:
        outcome = "unauthenticated"
        unpaid = UNPAID if uses_channel else PENDING
        line = f"consistent, unauthenticated: {UNPINNED if pins.network is None else unpaid}; it says: {result}"
    else:
        outcome = "valid_simulated" if simulated else "valid"
        line = f"valid: {result}; {CHOSE}" if uses_channel else f"valid: {result}"
    if parsed.job.core.demands.launch_measurements:
        line += f"; {tier_of(parsed.job.core).words.warning}"
    latest_event = parsed.receipt.settlement or parsed.receipt.escrow
    return ReceiptCheck(
        outcome=outcome,
        step=-1,
        line=format_simulated_prefix(simulated) + line,
        steps=steps,
        network=parsed.network.hex(),
        job=parsed.job_id.hex(),
        agreement=parsed.agreement_id.hex(),
        channel=parsed.agreement.channel.hex(),
        accepted=parsed.receipt.verdict.accepted or (settlement is not None and settlement.accepted),
        settled=settled,
        height=decode(latest_event.checkpoints[0].body, Checkpoint).height,
        given=parsed.job.core.program.given,
        session=describe_session(parsed, SHOWN),
        simulated=simulated,
        trust=list_trust_assumptions(parsed, SHOWN),
        seal=SEAL if proof and not lacks_proof else "",
        proof=proof.hex() if proof else "",
        builds=tuple(sorted({offer.build.hex() for member, offer in parsed.offers.items() if member in parsed.asked})),
        notes=(*_list_clock_notes(parsed, now_ms), *list_advisories(parsed)),
    )


def _add_ledger_ruling(parsed: ParsedReceipt, result: str) -> str:
    """Return `result`, the sentence about a job's verdict, corrected if the ledger ruled differently from the receipt.

    The ledger may have seen evidence that the requester's node did not receive, or that the node hides.
    """
    settlement = parsed.settlement
    if settlement is None or settlement.accepted == parsed.receipt.verdict.accepted:
        return result
    if settlement.accepted:
        return "the ledger accepted a result that this receipt does not show"
    return f"{result}; the ledger accepted none ({settlement.cause})"


def _list_clock_notes(parsed: ParsedReceipt, now_ms: Millis | None) -> tuple[str, ...]:
    """Return a warning if a receipt is dated in the future by more than the allowed clock skew, or else an empty tuple.

    `now_ms` is the current Unix time in milliseconds; None skips the check.
    """
    last = (parsed.settlement or parsed.opened).time_ms
    if now_ms is None or last <= now_ms + CLOCK_SKEW_MS_MAX:
        return ()
    return (
        f"the receipt is dated {last - now_ms} ms in the future, so the clock of the ledger or of this machine is "
        "wrong",
    )


def _check_trust(parsed: ParsedReceipt) -> str:
    """Check that the receipt lists exactly the trust assumptions that follow from its signed parts (step 13).

    Returns a summary sentence for the verification report, or raises StepFailed.
    """
    # Nobody signs this list. Without the comparison, whoever passes the receipt on could drop a caveat.
    require(
        parsed.receipt.trust == list_trust_assumptions(parsed, CARRIED),
        "the trust list differs from the assumptions that the receipt depends on",
    )
    return f"{len(parsed.receipt.trust)} assumptions, all named"


def _check_simulated(parsed: ParsedReceipt) -> str:
    """Check that a receipt names exactly the protections that were only simulated, such as an enclave (step 14).

    Returns a summary sentence for the verification report, or raises StepFailed.
    """
    expected = simulated_list(parsed.receipt)
    named = ", ".join(parsed.receipt.simulated) or "nothing"
    actual = ", ".join(expected) or "nothing"
    require(
        parsed.receipt.simulated == expected, f"the receipt names {named} as simulated, but its offers name {actual}"
    )
    return f"simulated: {', '.join(expected)}" if expected else "nothing simulated"


def check_result(receipt: Receipt, output: bytes, tag_key: bytes = b"") -> None:
    """Check that `output`, the canonical bytes of an `Output`, is the result that the receipt accepts.

    This does not verify the receipt, so call `check` first. For a private job, `tag_key` is its disclosed result key
    (K_out in rule R1 of docs/spec/protocol.md). Raises BadCommitment or BadSeal.
    """
    if not isinstance(receipt, Receipt):
        _load_legacy_reader().check_result(receipt, output, tag_key)
        return
    parsed = ParsedReceipt(receipt)
    vote = receipt.verdict.vote
    if vote is None:
        raise BadCommitment("the job has no accepted result", field="result")
    tag = tier_of(parsed.job.core).public.result_tag(parsed.job, parsed.agreement_id, output, tag_key)
    if tag != vote.tag:
        raise BadCommitment("this output is not the accepted result of the job", field="result")


# The file format
# ----------------------------------------------------------------------------------------------------------------------
# ----------------------------------------------------------------------------------------------------------------------


class _File(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The JSON layout of a receipt file. `simulated` and `network` are derived, and come first for human readers."""

    format: str
    simulated: tuple[str, ...]
    network: str
    receipt: Receipt


def to_json(receipt: Receipt) -> bytes:
    """Return the content of a receipt file: indented JSON, with bytes in base64.

    Args:
        receipt: The receipt of a job, from `Client.receipt`.
    """
    if not isinstance(receipt, Receipt):
        return _load_legacy_reader().to_json(receipt)
    return msgspec.json.format(encode_compact_json(receipt), indent=1) + b"\n"


def encode_compact_json(receipt: Receipt) -> bytes:
    """Return the content of a job's receipt file as JSON without whitespace."""
    return msgspec.json.encode(_File(FORMAT, receipt.simulated, ParsedReceipt(receipt).network.hex(), receipt))


def from_json(data: bytes) -> Receipt:
    """Parse a receipt file without verifying it. The HTTP API's JSON and CBOR responses are accepted too.

    Raises MalformedBytes, or OtherVersion if the receipt uses an unsupported version of the protocol.
    """
    if len(data) > JSON_BYTES_MAX:
        raise MalformedBytes(
            f"the file has {len(data)} bytes, which is too large for a receipt",
            field="size",
            limit=f"{JSON_BYTES_MAX} bytes",
            evidence=data[:256],
        )
    if is_cbor(data):
        return _require_known_protocol(from_cbor(data))
    data = readable_json(data)
    try:
        return _require_known_protocol(decode_file(data))
    except MalformedBytes:
        if is_api_json(data):
            return _require_known_protocol(from_api_json(data))
        if is_of_first_release(data):
            return cast(Receipt, _load_legacy_reader().from_json(data))
        refuse_newer_file(data)
        raise


def _require_known_protocol(receipt: Receipt) -> Receipt:
    """Return the receipt, or raise OtherVersion if this release does not support the protocol of its genesis."""
    require_supported_protocol(receipt.genesis.version)
    return receipt


def decode_file(data: bytes) -> Receipt:
    """Decode a receipt file. Raises MalformedBytes unless it has exactly the JSON values that `to_json` writes."""
    try:
        file = msgspec.json.decode(data, type=_File, strict=True)
        receipt = decode(encode(file.receipt), Receipt)
        require_same_values(data, encode_compact_json(receipt))
    except MalformedBytes:
        raise
    except (msgspec.MsgspecError, QuorateError, RecursionError, ValueError) as error:
        raise _build_parse_error(data, error) from None
    return receipt


def _build_parse_error(data: bytes, error: Exception) -> MalformedBytes:
    """Return the error for an unparsable file. It quotes the parser only if the file claims to be a receipt.

    `data` is the file's content, and `error` the parser's exception.
    """
    start = data[:256]
    message = f"the file is damaged: {error}" if read_format_name(data) == FORMAT else "the file is not a receipt"
    return MalformedBytes(message, field="receipt", fix="create one with quorate receipt JOB", evidence=start)


class _FirstReceipt(msgspec.Struct, frozen=True):
    genesis: dict[str, msgspec.Raw]
    delivery: msgspec.Raw


class _FirstFile(msgspec.Struct, frozen=True):
    receipt: _FirstReceipt


def _load_legacy_reader() -> Any:
    """Import and return the module that reads the receipts of release 0.1.0, which have a class of their own."""
    from quorate.legacy import receipts

    return receipts


def is_of_first_release(data: bytes) -> bool:
    """Return whether the file is a receipt of release 0.1.0: it has a `delivery`, and a genesis without a version."""
    try:
        return "version" not in msgspec.json.decode(as_utf8(data), type=_FirstFile).receipt.genesis
    except (msgspec.MsgspecError, RecursionError, ValueError):
        return False


def check_json(
    data: bytes,
    *,
    network: Digest | None,
    checkpoint: Checkpoint | None = None,
    now_ms: Millis | None = None,
    proof: SuppliedProof = NO_PROOF,
    lock: bytes | None = None,
) -> ReceiptCheck:
    """Parse and verify the content of a receipt file, and return the report. Data that is not a receipt is invalid.

    `network` and `checkpoint` are the network id and the ledger checkpoint that you trust, if any. `now_ms` is the
    current Unix time in milliseconds. `proof` has the files of a STARK proof, and `lock` is the package list of a
    native job. Raises OtherVersion for a receipt that this release cannot verify.
    """
    try:
        receipt = from_json(data)
    except MalformedBytes as error:
        return _report_invalid(
            0, f"step 0, form: {error}", (StepResult(number=0, name="form", holds=False, sentence=str(error)),)
        )
    return check(receipt, network=network, checkpoint=checkpoint, now_ms=now_ms, proof=proof, lock=lock)
