"""Checks a receipt of release 0.1.0, in the fifteen steps and with the verdicts of that release.

Each `check_*` step returns a summary or raises. If the ledger may have had more evidence than the receipt shows, its
payments are only checked against the bounds of the agreement.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.crypto import merkle
from quorate.crypto.digests import body_digest, digest, value_digest
from quorate.crypto.ownership_proof import OwnershipStatement
from quorate.crypto.ownership_proof import verify as verify_ownership
from quorate.crypto.sealing import check_out_key, public_result_tag, result_tag
from quorate.crypto.signing import check_bundle
from quorate.errors import BadCommitment, MalformedBytes, PeerError, QuorateError
from quorate.legacy.parsed_receipt import Case, body_of
from quorate.legacy.rules import (
    OWN_SEQUENCER,
    Fault,
    attempt_pay,
    escrow_micro,
    operators,
    price,
    require,
    spend_at_most,
    threshold,
    vote_of,
    width_of,
)
from quorate.legacy.settle import NOTHING, Ballot, Ballots, Seat, judged, payments, settlement_value, short
from quorate.legacy.trust import simulated_list, trust_list
from quorate.legacy.values import (
    ID_BYTES,
    Ack,
    Assignment,
    CallSettled,
    Caps,
    Checkpoint,
    Commit,
    ContractCall,
    DeliveryAck,
    Genesis,
    Job,
    Offer,
    Output,
    Payment,
    Proven,
    Receipt,
    RosterEntry,
    RoundAbort,
    RoundClose,
    RoundRecord,
    Settlement,
    Signed,
    node_id,
)
from quorate.model.contracts.contract_call import CallOutcome, ContractTransfer
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import ROUNDS_MAX, Digest, Millis, NodeId
from quorate.receipt.json_files import readable_json, require_same_values
from quorate.receipt.verify import Finding, ReceiptCheck, StepResult, add_program

FORMAT = "quorate receipt 1"
JSON_BYTES_MAX = 2 * Receipt.size_max
CLOCK_SKEW_MS = 300_000
UNPINNED = "no network id was given: the receipt agrees with itself, and nothing vouches for its ledger"
PENDING = "not settled yet: the ledger has not confirmed who was paid"


class Pins(NamedTuple):
    """What the reader trusts independently of the receipt: the network id, and optionally a checkpoint."""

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
    """Check `receipt`, and return the report. An invalid receipt gives a report, not an error.

    A trusted `checkpoint` detects a forked ledger. With `now_ms`, the report notes a receipt dated in the future.
    """
    case = Case(receipt)
    pins = Pins(network, checkpoint)
    steps = []
    for number, (name, step) in enumerate(STEPS):
        holds, sentence = _run_step(step, case, pins)
        steps.append(StepResult(number, name, holds, sentence))
        if not holds:
            return _report_invalid(number, f"step {number}, {name}: {sentence}", tuple(steps), receipt.simulated)
    return _report_consistent(case, pins, tuple(steps), now_ms)


def _run_step(step: Step, case: Case, pins: Pins) -> tuple[bool, str]:
    try:
        return True, step(case, pins)
    except (Fault, QuorateError) as error:
        return False, str(error)


def _report_invalid(
    number: int, sentence: str, steps: tuple[StepResult, ...], simulated: tuple[str, ...] = ()
) -> ReceiptCheck:
    line = f"{_simulated_first(simulated)}INVALID: {sentence}"
    return ReceiptCheck(outcome="invalid", step=number, line=line, steps=steps, network="", simulated=simulated)


def _simulated_first(simulated: tuple[str, ...]) -> str:
    return f"SIMULATED PARTS: {', '.join(simulated)}. " if simulated else ""


def _report_consistent(case: Case, pins: Pins, steps: tuple[StepResult, ...], now_ms: Millis | None) -> ReceiptCheck:
    simulated, settlement = case.receipt.simulated, case.settlement
    result = steps[10].sentence
    if pins.network is None or settlement is None:
        outcome: Finding = "unauthenticated"
        line = f"consistent, unauthenticated: {UNPINNED if pins.network is None else PENDING}; it says: {result}"
    else:
        outcome = "valid_simulated" if simulated else "valid"
        line = f"valid: {result}"
    proven = case.receipt.settlement or case.receipt.escrow
    report = ReceiptCheck(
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
        notes=_list_notes(case, now_ms),
    )
    program = case.job.core.program
    return add_program(report, program.kind, program.entry, program.digest)


def _list_notes(case: Case, now_ms: Millis | None) -> tuple[str, ...]:
    last = (case.settlement or case.opened).time_ms
    if now_ms is None or last <= now_ms + CLOCK_SKEW_MS:
        return ()
    return (f"the ledger dates this {last - now_ms} ms after the clock of this machine: one of them is wrong",)


def _check_trust(case: Case) -> str:
    require(case.receipt.trust == trust_list(case.receipt), "the trust list is not what the receipt rests on")
    return f"{len(case.receipt.trust)} assumptions, all named"


def _check_simulated(case: Case) -> str:
    found = simulated_list(case.receipt)
    named, actual = ", ".join(case.receipt.simulated) or "nothing", ", ".join(found) or "nothing"
    require(case.receipt.simulated == found, f"it names {named} as simulated, its offers {actual}")
    return f"simulated: {', '.join(found)}" if found else "nothing simulated"


def check_result(receipt: Receipt, output: bytes, tag_key: bytes = b"") -> None:
    """Raise BadCommitment or BadSeal unless `output`, an encoded Output, is a verified receipt's accepted result.

    For a private job, `tag_key` must be its disclosed result key (K_out).
    """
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
    """The JSON file of a receipt. `simulated` and `network` repeat facts of the receipt for human readers."""

    format: str
    simulated: tuple[str, ...]
    network: str
    receipt: Receipt


def to_json(receipt: Receipt) -> bytes:
    """Return the receipt as indented JSON, with bytes in base64."""
    return msgspec.json.format(_plain_json(receipt), indent=1) + b"\n"


def _plain_json(receipt: Receipt) -> bytes:
    return msgspec.json.encode(_File(FORMAT, receipt.simulated, Case(receipt).network.hex(), receipt))


def from_json(data: bytes) -> Receipt:
    """Parse a receipt file, which must have exactly the values that `to_json` writes. Raises MalformedBytes."""
    if len(data) > JSON_BYTES_MAX:
        raise MalformedBytes(f"{len(data)} bytes", field="size", limit=f"{JSON_BYTES_MAX} bytes", evidence=data[:256])
    data = readable_json(data)
    try:
        file = msgspec.json.decode(data, type=_File, strict=True)
        receipt = decode(encode(file.receipt), Receipt)
        require_same_values(data, _plain_json(receipt))
    except MalformedBytes:
        raise
    except (msgspec.MsgspecError, QuorateError, RecursionError, ValueError) as error:
        raise MalformedBytes(f"not a receipt: {error}", field="receipt", evidence=data[:256]) from None
    return receipt


def check_json(
    data: bytes,
    *,
    network: Digest | None,
    checkpoint: Checkpoint | None = None,
    now_ms: Millis | None = None,
) -> ReceiptCheck:
    """Check a receipt file, and return the report. Data that is not a receipt fails step 0."""
    try:
        receipt = from_json(data)
    except MalformedBytes as error:
        return _report_invalid(0, f"step 0, form: {error}", (StepResult(0, "form", False, str(error)),))
    return check(receipt, network=network, checkpoint=checkpoint, now_ms=now_ms)


def network_under(home: Path) -> Digest | None:
    """Return the id of the 0.1.0 network that `home` has, or had before its migration."""
    from quorate.home.paths import FIRST_JOBS  # Imported late: quorate-verify ships without the node's code.

    for path in (home / FIRST_JOBS / "network.cbor", home / "network.cbor"):
        with contextlib.suppress(OSError, MalformedBytes):
            return value_digest(decode(path.read_bytes(), Genesis))
    return None


# Steps 0 to 7: the terms ----------------------------------------------------------------------------------------------


def check_form(case: Case) -> str:
    """Step 0: check that the receipt encodes canonically, its lists are sorted, and its rounds are numbered."""
    data = encode(case.receipt)
    require(decode(data, Receipt) == case.receipt, "it does not decode to itself")
    stamps = [value_digest(stamp) for stamp in case.receipt.stamps]
    keys = [node_id(bundle) for bundle in case.receipt.bundles]
    for name, items in (("stamps", stamps), ("key bundles", keys)):
        require(all(low < high for low, high in pairwise(items)), f"its {name} are not sorted, or one is there twice")
    numbers = [record.round for record in case.receipt.rounds]
    require(numbers == [*range(1, len(numbers) + 1)], "its rounds are not numbered from 1 on")
    return f"a receipt of {len(data)} bytes, {len(numbers)} round(s)"


def check_network(case: Case, trusted: Digest | None) -> str:
    """Step 1: check that the genesis in the receipt is that of the trusted network."""
    if trusted is None:
        return f"it speaks of network {case.network.hex()}, which nothing vouches for: no network id was given"
    require(case.network == trusted, f"it is of network {case.network.hex()}, not of {trusted.hex()}")
    return f"of network {case.network.hex()}"


def check_keys(case: Case) -> str:
    """Step 2: check that each signer has a key bundle of an accepted suite. A node id is the digest of its bundle."""
    signers = {signed.signer for signed in case.signed}
    known = {node_id(account.bundle) for account in case.receipt.genesis.accounts} | case.ledger
    for bundle in case.receipt.bundles:
        name = short(node_id(bundle))
        require(bundle.suite in case.receipt.genesis.suites, f"{name} has {bundle.suite}, which the network refuses")
        require(node_id(bundle) in signers, f"the key bundle of {name} signs nothing")
        check_bundle(bundle.today())
    missing = signers - {node_id(bundle) for bundle in case.receipt.bundles}
    require(not missing, f"the key bundle of {short(min(missing, default=b''))} is missing")
    return (
        f"{len(signers)} signers, {len(signers & known)} of them in the genesis; the ledger registered the others "
        "before it took their word"
    )


def check_signatures(case: Case) -> str:
    """Step 3: check that each statement has a stamp (batch signature) of its signer, and no stamp is unused."""
    for signed in case.signed:
        case.verify(signed)
    unused = {value_digest(stamp) for stamp in case.receipt.stamps} - {signed.stamp for signed in case.signed}
    require(not unused, f"stamp {short(min(unused, default=b''))} signs nothing")
    return f"{len(case.signed)} statements under {len(case.receipt.stamps)} signatures"


def check_job(case: Case) -> str:
    """Step 4: check the requester's signature, the network's caps, and a private job's ownership proof."""
    job, core = case.job, case.job.core
    require(case.receipt.job.signer == core.requester, "the job is not signed by its requester")
    require(core.network == case.network, "the job is for another network")
    _check_caps(job, case.receipt.genesis.caps)
    if job.private:
        statement = OwnershipStatement(
            value_digest(core), job.pedersen, job.key_commitment, job.input_digest, core.ownership_key
        )
        verify_ownership(statement, job.ownership_proof)
    kind = "private" if job.private else "public"
    return f"{kind} job {case.job_id.hex()} of {short(core.requester)}"


def _check_caps(job: Job, caps: Caps) -> None:
    core = job.core
    asked = {name: (getattr(core.limits, name), getattr(caps.limits, name)) for name in core.limits.__struct_fields__}
    asked["replicas"] = (core.proof.replicas, caps.replicas)
    asked["program"] = (core.program.size_bytes, caps.program_bytes)
    asked["input"] = (job.input_bytes, caps.input_bytes)
    for name, (value, cap) in asked.items():
        require(value <= cap, f"{name}: {value} is above {cap}, the cap of this network")
    require(core.program.size_bytes > 0, "program: empty")


def check_agreement(case: Case) -> str:
    """Step 5: check that the agreement matches the job, and is signed by the node that the job names."""
    terms, core = case.agreement, case.job.core
    require(case.receipt.agreement.signer == core.node, "the agreement is not signed by the node that the job names")
    named = (terms.network, terms.job, terms.requester, terms.node)
    require(named == (case.network, case.job_id, core.requester, core.node), "the agreement is of another job")
    require(terms.proof == core.proof, "the agreement has another proof method than the job")
    require(terms.timeouts == core.timeouts, "the agreement has other clocks than the job")
    require(terms.bond_micro == case.receipt.genesis.bond_micro, "the bond is not that of the network")
    require(spend_at_most(terms) <= core.budget_micro, "the agreement may cost more than the budget of the job")
    trust = terms.ledger_trust
    known = trust.kind == "sequencer" and trust.sequencer in case.ledger
    require(known, "the agreement trusts a ledger that is not of this network")
    own = trust.sequencer in (terms.requester, terms.node)
    require(not own or OWN_SEQUENCER in core.policy.allow, "the requester's side orders the ledger itself")
    return f"{terms.proof.method}, up to {terms.rounds} round(s), at most {spend_at_most(terms)} micro-credits"


def check_roster(case: Case) -> str:
    """Step 6: check that the roster (the eligible providers) is the agreed one, and each offer fits it and the job."""
    roster, terms = case.receipt.roster, case.agreement
    require(value_digest(roster) == terms.roster, "the roster is not the one of the agreement")
    require(roster.network == case.network, "the roster is of another network")
    providers = [entry.provider for entry in roster.entries]
    require(bool(providers), "the roster is empty")
    require(all(low < high for low, high in pairwise(providers)), "the roster is not sorted, or names one twice")
    entries = {entry.provider: entry for entry in roster.entries}
    for signed in case.receipt.offers:
        _check_offer(case, signed, entries.get(signed.signer))
    require(len(case.offers) == len(case.receipt.offers), "two offers of one provider")
    replicas, found = terms.proof.replicas, operators(roster)
    require(terms.rounds <= min(ROUNDS_MAX, found // replicas), f"{terms.rounds} rounds, {found} operators")
    require(terms.reserves <= found - terms.rounds * replicas, f"{terms.reserves} reserves, {found} operators")
    return f"{len(providers)} providers of {found} operators, {len(case.receipt.offers)} offers shown"


def _check_offer(case: Case, signed: Signed, entry: RosterEntry | None) -> None:
    offer = body_of(signed, Offer)
    terms = case.agreement
    name = short(signed.signer)
    if entry is None or body_digest("offer", signed.body) != entry.offer:
        raise Fault(f"the offer of {name} is not the one in the roster")
    named = (offer.network, offer.provider, offer.operator)
    require(named == (case.network, entry.provider, entry.operator), f"the offer of {name} is not as the roster says")
    require(offer.engine == terms.engine, f"{name} offers engine {offer.engine}, agreed was {terms.engine}")
    core = case.job.core
    require(core.limits.fuel <= offer.fuel_max, f"{name} offers less fuel than the job may use")
    require(core.limits.memory_bytes <= offer.memory_bytes_max, f"{name} offers less memory than the job may use")
    lacking = offer.lacks(core.resources)
    require(not lacking, f"{name} has {lacking}")
    require(not core.regions or offer.region in core.regions, f"{name} is in {offer.region}, which the job excludes")
    is_costly = price(offer.prices, core.fuel_most) > terms.price_max_micro
    is_costly = is_costly or offer.prices.attempt_micro > terms.attempt_max_micro
    require(not is_costly, f"{name} asks for more than the agreement covers")
    _check_policy(case, offer)


def _check_policy(case: Case, offer: Offer) -> None:
    policy, name = case.job.core.policy, short(offer.provider)
    refused = set(offer.simulated) - set(policy.allow)
    require(not refused, f"{name} simulates {', '.join(sorted(refused))}, which the job refuses")
    require(set(policy.jail_layers_min) <= set(offer.isolation), f"{name} lacks a jail layer that the job demands")
    bundle = next(bundle for bundle in case.receipt.bundles if node_id(bundle) == offer.provider)
    weak = policy.require_post_quantum and not bundle.suite.post_quantum
    require(not weak, f"{name} signs with {bundle.suite}, the job demands post-quantum signatures")


def checkpoint_of(case: Case, proven: Proven, trusted: Checkpoint | None) -> Checkpoint:
    """Verify that an event is in the ledger's log, and return the checkpoint that proves it. Raises otherwise."""
    require(proven.checkpoint.signer in case.ledger, "the checkpoint is not signed by the ledger")
    checkpoint = body_of(proven.checkpoint, Checkpoint)
    require(checkpoint.network == case.network, "the checkpoint is of another network")
    require(checkpoint.sequencer in case.ledger, "the checkpoint names another sequencer")
    merkle.verify(checkpoint.root, digest("ledger event", proven.event), proven.index, checkpoint.size, proven.path)
    if trusted is not None and trusted.size == checkpoint.size:
        require(trusted.root == checkpoint.root, f"the ledger has shown another log of {trusted.size} events")
    return checkpoint


def check_escrow(case: Case, trusted: Checkpoint | None) -> str:
    """Step 7: check that the ledger opened this agreement's escrow before the job and the offers expired."""
    checkpoint = checkpoint_of(case, case.receipt.escrow, trusted)
    opened = case.opened
    terms = case.agreement
    named = (opened.network, opened.agreement, opened.job)
    require(named == (case.network, case.agreement_id, case.job_id), "the escrow is of another agreement")
    deposit = case.job.core.call.deposit_micro if case.job.core.call else 0
    require(
        opened.escrow_micro == escrow_micro(terms) + deposit, "the escrow holds another sum than the agreement asks for"
    )
    early = opened.height <= checkpoint.height and opened.time_ms <= checkpoint.time_ms
    require(early, "the escrow is dated after its checkpoint")
    require(opened.time_ms < min(case.job.core.expires_ms, terms.settle_by_ms), "the escrow was opened too late")
    late = [offer for offer in case.offers.values() if offer.expires_ms <= opened.time_ms]
    require(not late, f"the offer of {short(late[0].provider) if late else ''} had expired")
    return f"{opened.escrow_micro} micro-credits held at height {opened.height}, as of checkpoint {checkpoint.height}"


# Steps 8 to 11: the rounds --------------------------------------------------------------------------------------------


def check_members(case: Case) -> str:
    """Step 8: check that each assigned member was drawn, was assigned in draw order, and is in only one round."""
    terms = case.terms
    require(tuple(case.offers) == terms.members, "the offers are not those of the drawn members, in draw order")
    require(len(case.receipt.rounds) <= terms.agreement.rounds, "more rounds than agreed")
    former: set[NodeId] = set()
    for record, asked in zip(case.receipt.rounds, case.assignments, strict=True):
        _check_asked(case, record, asked, former)
        _check_acks(case, record)
        former.update(item.member for item in asked)
    return f"{len(former)} of {len(terms.members)} drawn members were asked, in draw order"


def _check_asked(case: Case, record: RoundRecord, asked: Sequence[Assignment], former: set[NodeId]) -> None:
    number = record.round
    require(bool(asked), f"round {number}: nobody was asked")
    for signed, item in zip(record.assignments, asked, strict=True):
        require(signed.signer == case.agreement.node, f"round {number}: an assignment is not the node's")
        placed = (item.network, item.agreement, item.round) == (case.network, case.agreement_id, number)
        require(placed, f"round {number}: an assignment of another agreement or round")
        require(bool(item.wrap) == case.job.private, f"round {number}: an assignment with a wrong wrap")
    remaining = [member for member in case.terms.members if member not in former]
    members = [item.member for item in asked]
    require(members == remaining[: len(members)], f"round {number}: members were asked out of the order of the draw")
    cohort = _hash_cohort(case, record, remaining)
    require({item.cohort for item in asked} == {cohort or asked[0].cohort}, f"round {number}: another cohort root")


def _hash_cohort(case: Case, record: RoundRecord, remaining: Sequence[NodeId]) -> bytes:
    """Recompute the digest of the round's cohort with the salt of its closing (RoundClose), or return b"" if none."""
    close = body_of(record.close, RoundClose) if record.close else None
    if close is None:
        return b""
    proof = case.agreement.proof
    # The method "rerun" starts with one member. Whether a second is added is decided after the first commitment.
    first = proof.method == "rerun" and record.round == 1
    width = 1 if first else width_of(proof, record.round, b"", b"")
    return digest("cohort", close.salt, *remaining[:width])


def _check_acks(case: Case, record: RoundRecord) -> None:
    assigned = {
        body_digest("assignment", signed.body): body_of(signed, Assignment).member for signed in record.assignments
    }
    seen: list[NodeId] = []
    for signed in record.acks:
        ack = body_of(signed, Ack)
        where = f"round {record.round}: the acknowledgement of {short(signed.signer)}"
        require(signed.signer == ack.member and ack.member not in seen, f"{where} is another's, or there twice")
        placed = (ack.network, ack.agreement, ack.round) == (case.network, case.agreement_id, record.round)
        require(placed and assigned.get(ack.assignment) == ack.member, f"{where} is of another assignment")
        seen.append(ack.member)
    ordered = seen == [member for member in assigned.values() if member in seen]
    require(ordered, f"round {record.round}: acknowledgements out of the order of the assignments")


def check_ballots(case: Case) -> str:
    """Step 9: check that members signed their commitments, closings list them all, and openings match them."""
    for record in case.receipt.rounds:
        _check_round(record)
    rounds = case.ballots.rounds
    require(len(rounds) == len(case.receipt.rounds), "a round without any evidence")
    openings = sum(1 for ballot in rounds for seat in ballot.seats if seat.opening)
    return f"{sum(len(ballot.seats) for ballot in rounds)} commitments, {openings} openings"


def _check_round(record: RoundRecord) -> None:
    """Check what the ledger does not require: unique commitments that match the closing, and no opening without one."""
    number = record.round
    require(not (record.close and record.abort), f"round {number} was both closed and aborted")
    ends = [body_of(record.close, RoundClose)] if record.close else []
    aborts = [body_of(record.abort, RoundAbort)] if record.abort else []
    committed = [body_of(signed, Commit) for signed in record.commits]
    rounds = [item.round for group in (ends, aborts, committed, record.openings) for item in group]
    require(set(rounds) <= {number}, f"round {number}: a statement of another round")
    asked = {body_of(signed, Assignment).member for signed in record.assignments}
    members = [item.member for item in committed]
    opened = [opening.member for opening in record.openings]
    require(len(set(members)) == len(members), f"round {number}: two commitments of one member")
    require(len(set(opened)) == len(opened), f"round {number}: two openings of one member")
    require(asked.issuperset(members), f"round {number}: a commitment of a member that was not asked")
    if not ends:
        require(not opened, f"round {number}: openings without a closing")
        return
    require(set(ends[0].members) == set(members), f"round {number}: the closing does not list all who committed")
    listed = list(ends[0].members)
    ordered = members == listed and opened == [member for member in listed if member in opened]
    require(ordered, f"round {number}: commitments or openings out of the closing's order")


def check_verdict(case: Case) -> str:
    """Step 10: check that the verdict follows from the openings under the agreement's voting rule."""
    found = case.ruling.verdict
    require(case.receipt.verdict == found, "the verdict is not what the openings say")
    require(len(found.rounds) == len(case.receipt.rounds), "rounds went on after a vote was accepted")
    if not found.accepted:
        return f"no result: {found.reason}"
    assert found.vote is not None
    proof, agreed = case.agreement.proof, len(found.rounds[-1].agreed)
    asked = f", {threshold(proof)} of {proof.replicas} needed" if proof.method == "quorum" else ""
    return f"{found.vote.status}: {agreed} equal claim(s){asked}, in round {found.rounds[-1].round}"


def check_delivery(case: Case) -> str:
    """Step 11: check that the delivered result is that of a member who agreed with the verdict."""
    verdict, signed = case.receipt.verdict, case.receipt.delivery
    if signed is None:
        return "the result was not delivered" if verdict.accepted else "nothing to deliver"
    ack = body_of(signed, DeliveryAck)
    require(signed.signer == case.agreement.node, "the delivery is not acknowledged by the requester's node")
    placed = (ack.network, ack.agreement) == (case.network, case.agreement_id)
    require(placed and verdict.accepted, "the delivery is of another agreement, or of no accepted result")
    ended = verdict.rounds[-1]
    results = {
        opening.body.result_digest for opening in case.receipt.rounds[-1].openings if opening.member in ended.agreed
    }
    require(ack.round == ended.round and ack.result_digest in results, "what was delivered is not the agreed result")
    return f"result {short(ack.result_digest)} delivered"


# Step 12: the settlement ----------------------------------------------------------------------------------------------


def check_settlement(case: Case, trusted: Checkpoint | None) -> str:
    check_outcome(case)
    settlement, proven = case.settlement, case.receipt.settlement
    if settlement is None or proven is None:
        return PENDING
    checkpoint = checkpoint_of(case, proven, trusted)
    _check_one_log(case, checkpoint)
    named = (settlement.network, settlement.agreement, settlement.job)
    require(named == (case.network, case.agreement_id, case.job_id), "the settlement is of another agreement")
    after = settlement.height >= case.opened.height and settlement.time_ms >= case.opened.time_ms
    require(after, "the settlement is dated before the escrow")
    within = settlement.height <= checkpoint.height and settlement.time_ms <= checkpoint.time_ms
    require(within, "the settlement is dated after its checkpoint")
    paid = sum(item.amount_micro for item in settlement.payments if item.reason in ("price", "attempt"))
    effect = effect_of(case, settlement)
    how = _check_amounts(case, settlement, effect)
    called = f"; the call is {effect.settled.result}" if effect.settled else ""
    return f"{settlement.cause}: {paid} micro-credits paid, {how}, as of checkpoint {checkpoint.height}{called}"


def _check_one_log(case: Case, checkpoint: Checkpoint) -> None:
    """Check that the escrow's and the settlement's checkpoints can belong to one log, judging by sizes and heights."""
    first = checkpoint_of(case, case.receipt.escrow, None)
    require(first.size != checkpoint.size or first.root == checkpoint.root, "the ledger has shown two logs of one size")
    ordered = (first.size <= checkpoint.size) == (first.height <= checkpoint.height)
    require(ordered or first.size == checkpoint.size, "the ledger's log shrank")


def _check_amounts(case: Case, settlement: Settlement, effect: CallEffect) -> str:
    if any(settlement == expected for expected in _list_rulings(case, settlement, effect)):
        return "recomputed to the unit"
    open_to_others = settlement.cause == "force" or (
        settlement.cause in ("cancel", "settle") and not settlement.accepted and not case.receipt.verdict.accepted
    )
    require(open_to_others, "the settlement is not what the evidence says")
    _check_bounds(case, settlement)
    return "within the agreement, on evidence that others posted"


def _list_rulings(case: Case, settlement: Settlement, effect: CallEffect) -> Iterator[Settlement]:
    """Yield each settlement that the ledger could have computed from this receipt's evidence.

    Each comes with and without the requester's bond, which is forfeited if its node signed two closings.
    """
    terms = case.terms
    for ballots in _list_evidence(case, settlement):
        ruling = judged(terms, ballots, pay_commits=settlement.cause == "cancel")
        for bond in (terms.agreement.bond_micro, 0):
            back = bond + effect.refund_micro
            transfers = payments(terms, ruling.dues, spend_at_most(terms.agreement), back)
            all_paid = (*transfers, *effect.payments)
            yield settlement_value(terms, ruling, all_paid, settlement, effect.settled)


def _list_evidence(case: Case, settlement: Settlement) -> Iterator[Ballots]:
    if settlement.cause == "expire":
        yield NOTHING
    elif settlement.cause == "cancel":
        yield _keep_openings(case.ballots, frozenset())
    else:
        yield case.ballots
        for ballot in case.ballots.rounds:
            yield from _list_member_evidence(case, ballot, settlement)


def _list_member_evidence(case: Case, ballot: Ballot, settlement: Settlement) -> Iterator[Ballots]:
    """Yield the evidence that a member may have posted: only its own round, with the openings that it had received.

    Those are the openings of the members that the settlement names, with or without those that claim a failure.
    """
    if ballot.close is None:
        return
    named = frozenset(event.account for event in settlement.reputation)
    failed = frozenset(seat.member for seat in ballot.seats if seat.opening and vote_of(seat.opening) is None)
    for members in (named | failed, named - failed):
        yield _keep_openings(msgspec.structs.replace(case.ballots, rounds=(ballot,)), members)


def _keep_openings(ballots: Ballots, members: frozenset[NodeId]) -> Ballots:
    """Return the ballots with only the openings of `members`."""

    def kept(seat: Seat) -> Seat:
        return seat if seat.member in members else msgspec.structs.replace(seat, opening=None)

    rounds = tuple(
        msgspec.structs.replace(ballot, seats=tuple(kept(seat) for seat in ballot.seats)) for ballot in ballots.rounds
    )
    return msgspec.structs.replace(ballots, rounds=rounds)


def _check_bounds(case: Case, settlement: Settlement) -> None:
    """Check that the payments empty the escrow, and pay only drawn members, once each, at the agreed prices."""
    terms = case.agreement
    out = sum(item.amount_micro for item in settlement.payments if item.reason not in ("slash", "transfer"))
    whole = spend_at_most(terms) + (case.job.core.call.deposit_micro if case.job.core.call else 0)
    require(out in (whole, whole + terms.bond_micro), "the settlement does not empty the escrow")
    for item in settlement.payments:
        _check_payment(case, item)
    paid = [item.account for item in settlement.payments if item.reason in ("price", "attempt")]
    require(len(set(paid)) == len(paid), "the settlement pays a member twice")
    members = set(case.terms.members)
    strangers = {event.account for event in settlement.reputation} - members
    require(not strangers, "the settlement moves the reputation of someone who was not drawn")


def _check_payment(case: Case, item: Payment) -> None:
    terms, requester = case.agreement, case.agreement.requester
    if item.reason in ("deposit", "transfer"):
        return  # `effect_of` has checked these against the call's outcome.
    if item.reason == "refund":
        require((item.source, item.account) == (requester, requester), "a refund to somebody else")
        return
    if item.reason == "slash":
        fair = item.source in case.offers and item.account == requester and item.amount_micro <= terms.bond_micro
        require(fair, "a bond is lost that is not at stake")
        return
    offer = case.offers.get(item.account)
    require(offer is not None and item.source == requester, f"{short(item.account)} is paid and was not drawn")
    assert offer is not None
    attempt = item.reason == "attempt"
    paid_max = attempt_pay(offer.prices, terms.attempt_max_micro) if attempt else terms.price_max_micro
    require(item.amount_micro <= paid_max, f"{short(item.account)} is paid more than was agreed")


NOT_OURS = ("conflict", "unpayable")  # results that depend on ledger state outside the receipt


class CallEffect(NamedTuple):
    """A contract call's settled result, its payments, and the part of its deposit that was refunded."""

    settled: CallSettled | None
    payments: tuple[Payment, ...]
    refund_micro: int


def effect_of(case: Case, settlement: Settlement) -> CallEffect:
    """Check the settlement of a contract call as far as the receipt allows, and return its effect. Raises Fault."""
    call, settled = case.job.core.call, settlement.call
    if call is None:
        require(settled is None, "the settlement is of a call, and the job is none")
        return CallEffect(None, (), 0)
    if settled is None:
        require(False, "the settlement says nothing of the call")
        return CallEffect(None, (), 0)
    require(settled.contract == call.contract, "the settlement is of a call of another contract")
    allowed = _list_call_results(case, call, settlement)
    require(settled.result in allowed, f"the call was settled as {settled.result}, not as {' or '.join(allowed)}")
    if settled.result == "conflict":
        head = (settled.state, settled.version)
        require(head != (call.state, call.version), "the head is the one of the call, and there is no conflict")
    if settled.result != "applied":
        return CallEffect(settled, (), call.deposit_micro)
    outcome = _read_outcome(case)
    assert outcome is not None
    after = (outcome.state, call.version + 1)
    require((settled.state, settled.version) == after, "the head is not the one that the outcome leads to")
    return CallEffect(settled, _list_payments(case, call, outcome, settlement), 0)


def _list_call_results(case: Case, call: ContractCall, settlement: Settlement) -> tuple[str, ...]:
    if not settlement.accepted:
        return ("void",)
    if settlement.cause != "settle" and not case.receipt.outcome:
        return ("unseen", "failed", "read", "conflict", "unpayable")
    outcome = _read_outcome(case)
    if outcome is None:
        return ("failed", "unseen") if settlement.cause != "settle" else ("failed",)
    found = ("read",) if changes_nothing(call, outcome) else ("applied", *NOT_OURS)
    return found if settlement.cause == "settle" else (*found, "unseen")


def _read_outcome(case: Case) -> CallOutcome | None:
    """Return the call's outcome if the call succeeded. Raises Fault if it is not the one that was voted on."""
    check_outcome(case)
    return succeeded(case.receipt.outcome) if case.receipt.outcome else None


def check_outcome(case: Case) -> None:
    """Check that the call outcome in the receipt is the one that the members agreed on."""
    vote, outcome = case.receipt.verdict.vote, case.receipt.outcome
    if case.job.core.call is None:
        require(not outcome, "an outcome of a call, and the job is none")
    elif outcome:
        require(vote is not None and public_result_tag(outcome) == vote.tag, "the outcome is not the one agreed on")


def _list_payments(case: Case, call: ContractCall, outcome: CallOutcome, settlement: Settlement) -> tuple[Payment, ...]:
    """Return the settlement's deposit and transfers, after checking them against the call and its outcome."""
    account = NodeId(call.contract)
    paid_in = tuple(payment for payment in settlement.payments if payment.reason == "deposit")
    expected = Payment(case.job.core.requester, account, call.deposit_micro, "deposit")
    require(paid_in == ((expected,) if call.deposit_micro else ()), "the deposit is not as the call says")
    out = tuple(payment for payment in settlement.payments if payment.reason == "transfer")
    wanted = tuple(transfer for transfer in outcome.transfers if transfer.amount_micro)
    named = len(out) == len(wanted) and all(
        _matches_transfer(payment, transfer, account) for payment, transfer in zip(out, wanted, strict=True)
    )
    require(named, "the transfers are not those of the outcome")
    return (*paid_in, *out)


def _matches_transfer(payment: Payment, transfer: ContractTransfer, contract: NodeId) -> bool:
    return (payment.source, payment.account[:ID_BYTES], payment.amount_micro) == (
        contract,
        transfer.to,
        transfer.amount_micro,
    )


def succeeded(output: bytes) -> CallOutcome | None:
    """Decode the outcome of a successful call from its output. Return None for any other output."""
    try:
        ended = decode(output, Output)
        outcome = decode(ended.stdout, CallOutcome) if ended.status == "success" else None
    except PeerError:
        return None
    return outcome if outcome and outcome.status == "ok" else None


def changes_nothing(call: ContractCall, outcome: CallOutcome) -> bool:
    return outcome.state == call.state and not outcome.transfers and not call.deposit_micro
