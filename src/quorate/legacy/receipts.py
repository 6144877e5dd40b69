"""Checks a receipt of release 0.1.0, in the fifteen steps and with the verdicts of that release."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.crypto.digests import value_digest
from quorate.crypto.sealing import check_out_key, public_result_tag, result_tag
from quorate.errors import BadCommitment, MalformedBytes, QuorateError
from quorate.legacy.parsed_receipt import Case
from quorate.legacy.rounds import check_ballots, check_delivery, check_members, check_verdict
from quorate.legacy.rules import (
    Fault,
    require,
)
from quorate.legacy.settlement import (
    PENDING,
    check_settlement,
)
from quorate.legacy.terms import (
    check_agreement,
    check_escrow,
    check_form,
    check_job,
    check_keys,
    check_network,
    check_roster,
    check_signatures,
)
from quorate.legacy.trust import (
    simulated_list,
    trust_list,
)
from quorate.legacy.values import (
    Checkpoint,
    Genesis,
    Receipt,
)
from quorate.model.codec import decode, encode
from quorate.model.units import (
    Digest,
    Millis,
)
from quorate.node.home import FIRST_JOBS
from quorate.receipt.verify import Finding, ReceiptCheck, StepResult

FORMAT = "quorate receipt 1"
JSON_BYTES_MAX = 2 * Receipt.size_max
CLOCK_SKEW_MS = 300_000
UNPINNED = "no network id was given: the receipt agrees with itself, and nothing vouches for its ledger"


class Pins(NamedTuple):
    """What the reader knows for itself: the network id, and perhaps a checkpoint it has seen and trusts."""

    network: Digest | None = None
    checkpoint: Checkpoint | None = None


Step = Callable[[Case, Pins], str]
STEPS: tuple[tuple[str, Step], ...] = (
    ("form", lambda case, pins: check_form(case)),
    ("network", lambda case, pins: check_network(case, pins.network)),
    ("keys", lambda case, pins: check_keys(case)),
    ("signatures", lambda case, pins: check_signatures(case)),
    ("job", lambda case, pins: check_job(case)),
    ("agreement", lambda case, pins: check_agreement(case)),
    ("roster", lambda case, pins: check_roster(case)),
    ("escrow", lambda case, pins: check_escrow(case, pins.checkpoint)),
    ("members", lambda case, pins: check_members(case)),
    ("ballots", lambda case, pins: check_ballots(case)),
    ("verdict", lambda case, pins: check_verdict(case)),
    ("delivery", lambda case, pins: check_delivery(case)),
    ("settlement", lambda case, pins: check_settlement(case, pins.checkpoint)),
    ("trust", lambda case, pins: _check_trust(case)),
    ("simulated", lambda case, pins: _check_simulated(case)),
)


def check(
    receipt: Receipt,
    *,
    network: Digest | None,
    checkpoint: Checkpoint | None = None,
    now_ms: Millis | None = None,
) -> ReceiptCheck:
    """The report on `receipt`. Raises nothing for a bad one. `checkpoint` is one the reader trusts, to catch a ledger
    with two histories; `now_ms` adds a note when the receipt is from the future."""
    case, pins, steps = Case(receipt), Pins(network, checkpoint), []
    for number, (name, step) in enumerate(STEPS):
        holds, sentence = _held(step, case, pins)
        steps.append(StepResult(number, name, holds, sentence))
        if not holds:
            return _invalid(number, f"step {number}, {name}: {sentence}", tuple(steps), receipt.simulated)
    return _consistent(case, pins, tuple(steps), now_ms)


def _held(step: Step, case: Case, pins: Pins) -> tuple[bool, str]:
    try:
        return True, step(case, pins)
    except (Fault, QuorateError) as fault:
        return False, str(fault)


def _invalid(
    number: int, sentence: str, steps: tuple[StepResult, ...], simulated: tuple[str, ...] = ()
) -> ReceiptCheck:
    line = f"{_simulated_first(simulated)}INVALID: {sentence}"
    return ReceiptCheck(outcome="invalid", step=number, line=line, steps=steps, network="", simulated=simulated)


def _simulated_first(simulated: tuple[str, ...]) -> str:
    return f"SIMULATED PARTS: {', '.join(simulated)}. " if simulated else ""


def _consistent(case: Case, pins: Pins, steps: tuple[StepResult, ...], now_ms: Millis | None) -> ReceiptCheck:
    simulated, settlement = case.receipt.simulated, case.settlement
    result = steps[10].sentence
    if pins.network is None or settlement is None:
        outcome: Finding = "unauthenticated"
        line = f"consistent, unauthenticated: {UNPINNED if pins.network is None else PENDING}; it says: {result}"
    else:
        outcome = "valid_simulated" if simulated else "valid"
        line = f"valid: {result}"
    proven = case.receipt.settlement or case.receipt.escrow
    return ReceiptCheck(
        outcome=outcome,
        step=-1,
        line=_simulated_first(simulated) + line,
        steps=steps,
        network=case.network.hex(),
        job=case.job_id.hex(),
        agreement=case.agreement_id.hex(),
        accepted=case.receipt.verdict.accepted,
        settled=settlement is not None,
        height=decode(proven.checkpoint.body, Checkpoint).height,
        simulated=simulated,
        trust=case.receipt.trust,
        notes=_notes(case, now_ms),
    )


def _notes(case: Case, now_ms: Millis | None) -> tuple[str, ...]:
    last = (case.settlement or case.opened).time_ms
    if now_ms is None or last <= now_ms + CLOCK_SKEW_MS:
        return ()
    return (f"the ledger dates this {last - now_ms} ms after the clock of this machine: one of them is wrong",)


def _check_trust(case: Case) -> str:
    require(case.receipt.trust == trust_list(case.receipt), "the trust list is not what the receipt rests on")
    return f"{len(case.receipt.trust)} assumptions, all named"


def _check_simulated(case: Case) -> str:
    found = simulated_list(case.receipt)
    named, due = ", ".join(case.receipt.simulated) or "nothing", ", ".join(found) or "nothing"
    require(case.receipt.simulated == found, f"it names {named} as simulated, its offers {due}")
    return f"simulated: {', '.join(found)}" if found else "nothing simulated"


def check_result(receipt: Receipt, output: bytes, tag_key: bytes = b"") -> None:
    """Raises BadCommitment or BadSeal unless `output` (the canonical bytes of an Output) is the accepted one of a
    receipt that was checked. A private job needs its disclosed result key K_out (R1)."""
    case = Case(receipt)
    vote = receipt.verdict.vote
    if vote is None:
        raise BadCommitment("the job has no accepted result", field="result")
    if case.job.private:
        check_out_key(tag_key, Digest(case.job.out_key_commitment))
        tag = result_tag(tag_key, case.job_id, case.agreement_id, output)
    else:
        tag = public_result_tag(output)
    if tag != vote.tag:
        raise BadCommitment("not the accepted result", field="result")


class _File(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`simulated` and `network` stand first for readers; both follow from the receipt."""

    format: str
    simulated: tuple[str, ...]
    network: str
    receipt: Receipt


def to_json(receipt: Receipt) -> bytes:
    """The receipt as a file: indented JSON, bytes in base64."""
    return msgspec.json.format(_plain_json(receipt), indent=1) + b"\n"


def _plain_json(receipt: Receipt) -> bytes:
    return msgspec.json.encode(_File(FORMAT, receipt.simulated, Case(receipt).network.hex(), receipt))


def from_json(data: bytes) -> Receipt:
    """The receipt in a file. Only white space may differ from what `to_json` writes. Raises MalformedBytes."""
    if len(data) > JSON_BYTES_MAX:
        raise MalformedBytes(f"{len(data)} bytes", field="size", limit=f"{JSON_BYTES_MAX} bytes", evidence=data[:256])
    try:
        file = msgspec.json.decode(data, type=_File, strict=True)
        receipt = decode(encode(file.receipt), Receipt)
        plain = msgspec.json.format(data, indent=-1)
    except MalformedBytes:
        raise
    except (msgspec.MsgspecError, QuorateError, RecursionError, ValueError) as fault:
        raise MalformedBytes(f"not a receipt: {fault}", field="receipt", evidence=data[:256]) from None
    if plain.strip() != _plain_json(receipt) or file.format != FORMAT:
        raise MalformedBytes("not the one form of a receipt file", field="receipt", limit=FORMAT, evidence=data[:256])
    return receipt


def check_json(
    data: bytes,
    *,
    network: Digest | None,
    checkpoint: Checkpoint | None = None,
    now_ms: Millis | None = None,
) -> ReceiptCheck:
    """The report on the file of a receipt: bytes that are none fail step 0."""
    try:
        receipt = from_json(data)
    except MalformedBytes as fault:
        return _invalid(0, f"step 0, form: {fault}", (StepResult(0, "form", False, str(fault)),))
    return check(receipt, network=network, checkpoint=checkpoint, now_ms=now_ms)


def network_under(home: Path) -> Digest | None:
    """The id of the network of release 0.1.0 that `home` has, or had before its migration."""
    for path in (home / FIRST_JOBS / "network.cbor", home / "network.cbor"):
        with contextlib.suppress(OSError, MalformedBytes):
            return value_digest(decode(path.read_bytes(), Genesis))
    return None
