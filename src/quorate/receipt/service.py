"""Checks the receipt of one answer of a service offline, with the keys in it and a network id.

    0 form      the file has the values of a receipt, and nothing else
    1 network   the genesis is that of the pinned network id
    2 seats     the record of the service is in the ledger's log, under a checkpoint that the ledger signed
    3 members   enough of its seats have signed the same answer, each with its identity
    4 answer    request and reply are those of that answer
    5 trust     the trust list is whole

The word of a single member is at best `unauthenticated`. The client checks records and members with the same functions.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property

import msgspec

from quorate.crypto.batch import Verifier
from quorate.crypto.checkpoints import ValidatorHistory, last_era, tolerance
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import check_bundle, node_id
from quorate.errors import BadSignature, MalformedBytes, QuorateError
from quorate.model.codec import V, decode, encode, type_tag
from quorate.model.network import Genesis
from quorate.model.protocols import require_spoken
from quorate.model.sentence_wording import CARRIED, SHOWN, Wording
from quorate.model.service import ServiceChanged, ServiceRecord
from quorate.model.service_receipt import SERVICE_FORMAT, MemberWord, RecordProof, ServiceReceipt
from quorate.model.service_slot import MessageAnswered
from quorate.model.units import Digest
from quorate.receipt.events import recorded
from quorate.receipt.json_files import readable_json, require_same_values
from quorate.receipt.newer_releases import refuse_newer_file
from quorate.receipt.parsed_receipt import StepFailed, require, short
from quorate.receipt.verify import UNPINNED, Finding, StepResult

ALONE = "the word of one member proves nothing"


def proven_record(genesis: Genesis, proof: RecordProof) -> ServiceRecord:
    """Raises PeerError unless the ledger of this genesis has recorded it."""
    return recorded(genesis, proof, ServiceChanged).record


def said_in(word: MemberWord, kind: type[V], genesis: Genesis) -> V:
    """What `word.signed.signer` has said. Raises PeerError unless it has signed that for this network."""
    signed, bundle = word.signed, word.bundle
    if node_id(bundle) != signed.signer or bundle.suite not in genesis.suites:
        raise BadSignature(f"not the keys of {short(signed.signer)}", field="bundle")
    if signed.noun != type_tag(kind) or signed.stamp != value_digest(word.stamp):
        raise BadSignature(f"no {type_tag(kind)} under this stamp", field="signed")
    check_bundle(bundle)
    Verifier({signed.signer: bundle}, value_digest(genesis)).check_signed(signed, word.stamp)
    return decode(signed.body, kind)


def service_trust(
    genesis: Genesis, proof: RecordProof, record: ServiceRecord, wording: Wording = CARRIED
) -> tuple[str, ...]:
    """Every assumption that a receipt rests on, in a fixed order."""
    operators = ", ".join(sorted(seat.operator for seat in record.seats))
    members = wording.say("service_members" if record.needed > 1 else "service_member", operators=operators)
    ledger = wording.say("service_sequencer", network=genesis.name[:32])
    if genesis.validators:
        survived = tolerance(ValidatorHistory(genesis, proof.handovers).of(last_era([proof.proven])), wording)
        ledger = wording.say("service_validators", network=genesis.name[:32], tolerance=survived)
    fixed = (wording[f"service_{name}"] for name in ("history", "program", "visitor", "keys"))
    return members, wording["operators"], ledger, *fixed


class AnswerCheck(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a check. Show `line` first. `request` has method and target, and `program` is a digest."""

    outcome: Finding
    line: str
    steps: tuple[StepResult, ...]
    network: str = ""
    service: str = ""
    name: str = ""
    number: int = 0
    time_ms: int = 0
    program: str = ""
    operators: tuple[str, ...] = ()
    request: str = ""
    request_body: str = ""
    status: int = 0
    reply_body: str = ""
    trust: tuple[str, ...] = ()


class _ParsedAnswer:
    """One file. Each step returns what it has found, or raises."""

    def __init__(self, data: bytes, pinned: Digest | None) -> None:
        self._data, self._pinned = data, pinned

    @cached_property
    def receipt(self) -> ServiceReceipt:
        return service_receipt_in(self._data)

    @cached_property
    def record(self) -> ServiceRecord:
        return proven_record(self.receipt.genesis, self.receipt.seats)

    @cached_property
    def answered(self) -> MessageAnswered:
        said = {said_in(word, MessageAnswered, self.receipt.genesis) for word in self.receipt.words}
        require(len(said) == 1, "the members have signed different answers")
        return said.pop()

    @cached_property
    def operators(self) -> tuple[str, ...]:
        signers = {word.signed.signer for word in self.receipt.words}
        return tuple(sorted(seat.operator for seat in self.record.seats if seat.member in signers))

    def form(self) -> str:
        return f"a receipt of a service, {len(encode(self.receipt))} bytes"

    def network(self) -> str:
        network = value_digest(self.receipt.genesis)
        require(self._pinned in (None, network), f"it is of network {network.hex()}, not of the one that you mean")
        return f"of network {network.hex()}" + ("" if self._pinned else ", which nothing vouches for")

    def seats(self) -> str:
        return f"the ledger has seated {', '.join(seat.operator for seat in self.record.seats)} for {self.record.name}"

    def members(self) -> str:
        count, needed = len(self.operators), max(1, self.record.needed)
        require(count == len(self.receipt.words), "a signer has no seat, or is there twice")
        require(count >= needed, f"{count} members have signed, and {needed} must")
        require(self.answered.service == self.record.service, "the answer is of another service")
        return f"{', '.join(self.operators)} have signed"

    def answer(self) -> str:
        require(value_digest(self.receipt.request) == self.answered.request, "the members have signed another request")
        require(value_digest(self.receipt.reply) == self.answered.reply, "the members have signed another reply")
        return "request and reply are those that they have signed"

    def trust(self) -> str:
        due = service_trust(self.receipt.genesis, self.receipt.seats, self.record)
        require(self.receipt.trust == due, "the trust list is not what the receipt rests on")
        return f"{len(due)} assumptions, all named"


def check_service_receipt(data: bytes, network: Digest | None) -> AnswerCheck:
    """The report on a file. A bad one gives a report too. Raises OtherVersion if this program cannot judge it."""
    parsed, steps = _ParsedAnswer(data, network), list[StepResult]()
    checks = (parsed.form, parsed.network, parsed.seats, parsed.members, parsed.answer, parsed.trust)
    for number, step in enumerate(checks):
        steps.append(last := StepResult(number, step.__name__, *_tried(step)))
        if not last.holds:
            refuse_newer_file(data)
            line = f"INVALID: step {number}, {last.name}: {last.sentence}"
            return AnswerCheck(outcome="invalid", line=line, steps=tuple(steps))
        require_spoken(parsed.receipt.genesis.version)
    receipt, record, answered = parsed.receipt, parsed.record, parsed.answered
    program = (answered.release or b"").hex()
    said = (
        f"{len(parsed.operators)} of {len(record.seats)} members gave this answer; "
        f"message {answered.number} of {record.name}, program {program[:12] or 'none'}"
    )
    doubt = ALONE if record.needed < 2 else "" if network else UNPINNED
    return AnswerCheck(
        outcome="unauthenticated" if doubt else "valid",
        line=f"consistent, unauthenticated: {doubt}; it says: {said}" if doubt else f"valid: {said}",
        steps=tuple(steps),
        network=value_digest(receipt.genesis).hex(),
        service=record.service.hex(),
        name=record.name,
        number=answered.number,
        time_ms=answered.time_ms,
        program=program,
        operators=parsed.operators,
        request=f"{receipt.request.method} {receipt.request.target}",
        request_body=receipt.request.body.decode(errors="replace"),
        status=receipt.reply.status,
        reply_body=receipt.reply.body.decode(errors="replace"),
        trust=service_trust(receipt.genesis, receipt.seats, record, SHOWN),
    )


def _tried(step: Callable[[], str]) -> tuple[bool, str]:
    try:
        return True, step()
    except (StepFailed, QuorateError) as fault:
        return False, str(fault)


class _ServiceFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    format: str
    receipt: ServiceReceipt


def service_receipt_file(receipt: ServiceReceipt) -> bytes:
    """Indented JSON, bytes in base64."""
    return msgspec.json.format(_plain_json(receipt), indent=1) + b"\n"


def _plain_json(receipt: ServiceReceipt) -> bytes:
    return msgspec.json.encode(_ServiceFile(SERVICE_FORMAT, receipt))


def service_receipt_in(data: bytes) -> ServiceReceipt:
    """The file must have the values that `service_receipt_file` writes. Raises MalformedBytes."""
    data = readable_json(data)
    try:
        receipt = decode(encode(msgspec.json.decode(data, type=_ServiceFile).receipt), ServiceReceipt)
    except (msgspec.MsgspecError, QuorateError, RecursionError, ValueError) as fault:
        fix = "quorate service receipt NAME NUMBER writes one"
        raise MalformedBytes(f"the file is damaged: {fault}", field="receipt", fix=fix) from None
    require_same_values(data, _plain_json(receipt))
    return receipt
