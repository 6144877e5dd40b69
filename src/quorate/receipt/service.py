"""Verifies the receipt of one service response offline, using only its own keys and a network id.

    0 form      the file has the values of a receipt, and nothing else
    1 network   the genesis is that of the pinned network id
    2 seats     the record of the service is in the ledger's log, under a checkpoint that the ledger signed
    3 members   enough of the service's members have signed the same response, each with its own keys
    4 answer    the request and the response in the receipt are the signed ones
    5 trust     the list of trust assumptions is complete

A service with one member is at best `unauthenticated`. The client checks records and members with the same functions.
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
from quorate.model.network import Genesis
from quorate.model.protocols import require_supported_protocol
from quorate.model.sentences.sentence_wording import CARRIED, SHOWN, Wording
from quorate.model.serialization.codec import V, decode, encode, type_tag
from quorate.model.services.service import ServiceChanged, ServiceRecord
from quorate.model.services.service_receipt import SERVICE_FORMAT, MemberWord, RecordProof, ServiceReceipt
from quorate.model.services.service_slot import MessageAnswered
from quorate.model.services.web import WebRequest
from quorate.model.units import Digest
from quorate.receipt.events import verify_recorded_event
from quorate.receipt.json_files import readable_json, require_same_values
from quorate.receipt.newer_releases import refuse_newer_file
from quorate.receipt.parsed_receipt import StepFailed, require, short
from quorate.receipt.verify import UNPINNED, Finding, StepResult

ALONE = "the word of one member proves nothing"


def verify_service_record(genesis: Genesis, proof: RecordProof) -> ServiceRecord:
    """Verify that the ledger of `genesis` recorded a web service, and return its record with the providers that run it.

    `proof` shows that the record is in the ledger's log. Raises PeerError.
    """
    return verify_recorded_event(genesis, proof, ServiceChanged).record


def verify_member_statement(word: MemberWord, kind: type[V], genesis: Genesis) -> V:
    """Verify a statement that a provider of a web service signed, and return it decoded as `kind`.

    `word` (a `MemberWord`) has the statement, its signature and the signer's public keys. Raises PeerError unless it is
    validly signed for the network of `genesis`.
    """
    signed = word.signed
    bundle = word.bundle
    if node_id(bundle) != signed.signer or bundle.suite not in genesis.suites:
        raise BadSignature(
            f"the service receipt is invalid: these are not the keys of {short(signed.signer)}, the member that it "
            "names as signer",
            field="bundle",
        )
    if signed.noun != type_tag(kind) or signed.stamp != value_digest(word.stamp):
        raise BadSignature(
            f"the service receipt is invalid: there is no {type_tag(kind)} under this stamp (batch signature)",
            field="signed",
        )
    check_bundle(bundle)
    Verifier({signed.signer: bundle}, value_digest(genesis)).check_signed(signed, word.stamp)
    return decode(signed.body, kind)


def service_trust(
    genesis: Genesis, proof: RecordProof, record: ServiceRecord, wording: Wording = CARRIED
) -> tuple[str, ...]:
    """Return sentences about everything that the reader of a web service's receipt must still trust, in a fixed order.

    `record` is the ledger's record of the service, and `proof` shows that it is in the ledger. `wording` is the table
    of sentence templates to use.
    """
    operators = ", ".join(sorted(seat.operator for seat in record.seats))
    members = wording.say("service_members" if record.needed > 1 else "service_member", operators=operators)
    ledger = wording.say("service_sequencer", network=genesis.name[:32])
    if genesis.validators or proof.handovers:
        fault_tolerance = tolerance(ValidatorHistory(genesis, proof.handovers).of(last_era([proof.proven])), wording)
        name = "service_validators" if genesis.validators else "service_handed_over"
        ledger = wording.say(name, network=genesis.name[:32], tolerance=fault_tolerance)
    fixed = (wording[f"service_{name}"] for name in ("history", "program", "visitor", "keys"))
    return members, wording["operators"], ledger, *fixed


class AnswerCheck(msgspec.Struct, frozen=True, kw_only=True):
    """The report on a service receipt. Show `line` first. `request` has method and target; `program` is a digest."""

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
    """A service receipt that is being verified.

    Each method is a step, and its name is the step's name in the report. It returns a summary sentence, or raises. The
    error messages are the same in all SDKs, and the test vectors in `tests/vectors/service_receipts` check them.
    """

    def __init__(self, data: bytes, pinned: Digest | None) -> None:
        """Keep the content of the receipt file. `pinned` is the trusted network id, if any."""
        self._data = data
        self._pinned = pinned

    @cached_property
    def receipt(self) -> ServiceReceipt:
        """The web service's receipt, parsed but not verified. Raises MalformedBytes."""
        return decode_service_receipt(self._data)

    @cached_property
    def record(self) -> ServiceRecord:
        """The ledger's verified record of the web service and its providers. Raises PeerError."""
        return verify_service_record(self.receipt.genesis, self.receipt.seats)

    @cached_property
    def answered(self) -> MessageAnswered:
        """The statement about the HTTP request and its response that the web service's providers signed.

        Raises PeerError if a signature is invalid, and StepFailed if they signed different statements.
        """
        statements = {
            verify_member_statement(word, MessageAnswered, self.receipt.genesis) for word in self.receipt.words
        }
        require(len(statements) == 1, "the members have signed different answers")
        return statements.pop()

    @cached_property
    def operators(self) -> tuple[str, ...]:
        """The operators of the service's members that signed, each member counted once."""
        signers = {word.signed.signer for word in self.receipt.words}
        return tuple(sorted(seat.operator for seat in self.record.seats if seat.member in signers))

    def form(self) -> str:
        """Check that the receipt file can be parsed (step 0). Raises MalformedBytes."""
        return f"a receipt of a service, {len(encode(self.receipt))} bytes"

    def network(self) -> str:
        """Check that the genesis has the network id that the reader trusts, if any (step 1). Raises StepFailed."""
        network = value_digest(self.receipt.genesis)
        require(
            self._pinned in (None, network),
            f"the receipt is of network {network.hex()}, not of the one that you mean",
        )
        return f"of network {network.hex()}" + ("" if self._pinned else ", which is not verified")

    def seats(self) -> str:
        """Check that the ledger recorded the service and its members, each in a *seat* (step 2). Raises PeerError."""
        return (
            f"the ledger has appointed {', '.join(seat.operator for seat in self.record.seats)} for {self.record.name}"
        )

    def members(self) -> str:
        """Check that enough different members of this service signed the same response (step 3). Raises StepFailed."""
        count = len(self.operators)
        needed = max(1, self.record.needed)
        # Otherwise one member could reach the threshold by repeating its signature, or with keys of outsiders.
        require(count == len(self.receipt.words), "a signer has no seat, or is there twice")
        require(count >= needed, f"{count} members have signed, and {needed} must")
        require(self.answered.service == self.record.service, "the answer is of another service")
        return f"{', '.join(self.operators)} have signed"

    def answer(self) -> str:
        """Check that the request and the response in the receipt are the signed ones (step 4). Raises StepFailed."""
        require(value_digest(self.receipt.request) == self.answered.request, "the members have signed another request")
        require(value_digest(self.receipt.reply) == self.answered.reply, "the members have signed another reply")
        return "request and reply are those that they have signed"

    def trust(self) -> str:
        """Check that the receipt lists exactly the assumptions that its reader must trust (step 5). Raises
        StepFailed."""
        expected = service_trust(self.receipt.genesis, self.receipt.seats, self.record)
        require(self.receipt.trust == expected, "the trust list is not what the receipt rests on")
        return f"{len(expected)} assumptions, all named"


def check_service_receipt(data: bytes, network: Digest | None) -> AnswerCheck:
    """Verify the content of a service receipt file, and return the report. An invalid file gives a report too.

    `network` is the id of the network that you trust; with None, the outcome is at best `unauthenticated`. Raises
    OtherVersion for a receipt that this release cannot verify.
    """
    parsed = _ParsedAnswer(data, network)
    steps = list[StepResult]()
    checks = (parsed.form, parsed.network, parsed.seats, parsed.members, parsed.answer, parsed.trust)
    for number, step in enumerate(checks):
        holds, sentence = _run_step(step)
        last = StepResult(number=number, name=step.__name__, holds=holds, sentence=sentence)
        steps.append(last)
        if not last.holds:
            refuse_newer_file(data)
            line = f"INVALID: step {number}, {last.name}: {last.sentence}"
            return AnswerCheck(outcome="invalid", line=line, steps=tuple(steps))
        require_supported_protocol(parsed.receipt.genesis.version)
    receipt = parsed.receipt
    record = parsed.record
    answered = parsed.answered
    program = (answered.release or b"").hex()
    summary = (
        f"{len(parsed.operators)} of {len(record.seats)} members gave this answer; "
        f"message {answered.number} of {record.name}, program {program[:12] or 'none'}"
    )
    doubt = ALONE if record.needed < 2 else "" if network else UNPINNED
    return AnswerCheck(
        outcome="unauthenticated" if doubt else "valid",
        line=f"consistent, unauthenticated: {doubt}; it says: {summary}" if doubt else f"valid: {summary}",
        steps=tuple(steps),
        network=value_digest(receipt.genesis).hex(),
        service=record.service.hex(),
        name=record.name,
        number=answered.number,
        time_ms=answered.time_ms,
        program=program,
        operators=parsed.operators,
        request=f"{receipt.request.method} {receipt.request.target}",
        request_body=_describe_body(receipt.request),
        status=receipt.reply.status,
        reply_body=receipt.reply.body.decode(errors="replace"),
        trust=service_trust(receipt.genesis, receipt.seats, record, SHOWN),
    )


def _describe_body(request: WebRequest) -> str:
    """Return the body of a request as text. For a large upload, the receipt has only its size and digest."""
    if body := request.chunked:
        return f"(an upload of {body.size_bytes} bytes with the Merkle root {body.root.hex()})"
    return request.body.decode(errors="replace")


def _run_step(step: Callable[[], str]) -> tuple[bool, str]:
    """Run one step of verifying a web service's receipt. Return whether it passed, and its summary or error message."""
    try:
        return True, step()
    except (StepFailed, QuorateError) as error:
        return False, str(error)


class _ServiceFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    format: str
    receipt: ServiceReceipt


def encode_service_receipt(receipt: ServiceReceipt) -> bytes:
    """Return the content of a service receipt file: indented JSON, with bytes in base64."""
    return msgspec.json.format(_encode_compact_json(receipt), indent=1) + b"\n"


def _encode_compact_json(receipt: ServiceReceipt) -> bytes:
    """Return a web service's receipt with its format name, as JSON without whitespace."""
    return msgspec.json.encode(_ServiceFile(SERVICE_FORMAT, receipt))


def decode_service_receipt(data: bytes) -> ServiceReceipt:
    """Parse a file that `encode_service_receipt` wrote, without verifying it. Raises MalformedBytes."""
    data = readable_json(data)
    try:
        receipt = decode(encode(msgspec.json.decode(data, type=_ServiceFile).receipt), ServiceReceipt)
    except (msgspec.MsgspecError, QuorateError, RecursionError, ValueError) as error:
        fix = "create one with quorate service receipt NAME NUMBER"
        raise MalformedBytes(f"the file is damaged: {error}", field="receipt", fix=fix) from None
    require_same_values(data, _encode_compact_json(receipt))
    return receipt
