"""Steps 8 to 11 of checking a receipt: who was drawn and asked, what was committed and opened, the verdict, the
delivery.

The draw is repeated from agreement and beacon. The rounds are judged by the functions of the ledger, `gathered` and
`judged`.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.crypto.digests import body_digest, digest
from quorate.model.assignment import Ack, Assignment
from quorate.model.claim import Commit, DeliveryAck, RoundAbort, RoundClose
from quorate.model.outcome import RoundRecord
from quorate.model.signed_statements import Signed
from quorate.model.units import NodeId
from quorate.privacy.tiers import tier_of
from quorate.receipt.enclaves import check_evidence
from quorate.receipt.parsed_receipt import ParsedReceipt, body_of, require, short
from quorate.verify.methods import method_of


def check_members(parsed: ParsedReceipt) -> str:
    """Step 8. Everyone who was asked was drawn, in the order of the draw, in one round only."""
    terms = parsed.terms
    require(tuple(parsed.offers) == terms.members, "the offers are not those of the drawn members, in draw order")
    require(len(parsed.receipt.rounds) <= terms.agreement.rounds, "more rounds than agreed")
    former: set[NodeId] = set()
    for record, asked in zip(parsed.receipt.rounds, parsed.assignments, strict=True):
        _check_asked(parsed, record, asked, former)
        _check_acks(parsed, record)
        former.update(item.member for item in asked)
    return f"{len(former)} of {len(terms.members)} drawn members were asked, in draw order"


def _check_asked(parsed: ParsedReceipt, record: RoundRecord, asked: Sequence[Assignment], former: set[NodeId]) -> None:
    number = record.round
    require(bool(asked), f"round {number}: nobody was asked")
    for signed, item in zip(record.assignments, asked, strict=True):
        require(signed.signer == parsed.agreement.node, f"round {number}: an assignment is not the node's")
        placed = (item.network, item.agreement, item.round) == (parsed.network, parsed.agreement_id, number)
        require(placed, f"round {number}: an assignment of another agreement or round")
        # A member whose enclave gave no evidence is asked without a key, and refuses.
        fits = parsed.agreement.attested or bool(item.wrap) == tier_of(parsed.job.core).wraps_keys
        require(fits, f"round {number}: an assignment with a wrong wrap")
    due = [member for member in parsed.terms.members if member not in former]
    members = [item.member for item in asked]
    require(members == due[: len(members)], f"round {number}: members were asked out of the order of the draw")
    cohort = _cohort(parsed, record, due)
    require({item.cohort for item in asked} == {cohort or asked[0].cohort}, f"round {number}: another cohort root")


def _cohort(parsed: ParsedReceipt, record: RoundRecord, due: Sequence[NodeId]) -> bytes:
    """The commitment to the members that were drawn for the round, computed from the closing. Empty without a
    closing."""
    close = body_of(record.close, RoundClose) if record.close else None
    if close is None:
        return b""
    return digest("cohort", close.salt, *due[: method_of(parsed.agreement.proof).width_at_start(record.round)])


def _check_acks(parsed: ParsedReceipt, record: RoundRecord) -> None:
    assigned = {
        body_digest("assignment", signed.body): body_of(signed, Assignment).member for signed in record.assignments
    }
    seen: list[NodeId] = []
    for signed in record.acks:
        ack = body_of(signed, Ack)
        where = f"round {record.round}: the acknowledgement of {short(signed.signer)}"
        require(signed.signer == ack.member and ack.member not in seen, f"{where} is another's, or there twice")
        placed = (ack.network, ack.agreement, ack.round) == (parsed.network, parsed.agreement_id, record.round)
        require(placed and assigned.get(ack.assignment) == ack.member, f"{where} is of another assignment")
        seen.append(ack.member)
    ordered = seen == [member for member in assigned.values() if member in seen]
    require(ordered, f"round {record.round}: acknowledgements out of the order of the assignments")


def check_ballots(parsed: ParsedReceipt) -> str:
    """Step 9. Commitments are their members', closings list them all, openings open them, enclaves vouch for them."""
    for record in parsed.receipt.rounds:
        _check_round(record)
    rounds = parsed.ballots.rounds
    require(len(rounds) == len(parsed.receipt.rounds), "a round without any evidence")
    openings = sum(1 for ballot in rounds for seat in ballot.seats if seat.opening)
    return f"{sum(len(ballot.seats) for ballot in rounds)} commitments, {openings} openings{check_evidence(parsed)}"


def _check_round(record: RoundRecord) -> None:
    """Checks what the ledger does not ask for: each commitment is there once with its closing, and no opening comes
    before the closing."""
    number = record.round
    require(not (record.close and record.abort), f"round {number} was both closed and aborted")
    ends = [body_of(record.close, RoundClose)] if record.close else []
    aborts = [body_of(record.abort, RoundAbort)] if record.abort else []
    committed = [body_of(signed, Commit) for signed in record.commits]
    said = [item.round for group in (ends, aborts, committed, record.openings) for item in group]
    require(set(said) <= {number}, f"round {number}: a statement of another round")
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


def check_verdict(parsed: ParsedReceipt) -> str:
    """Step 10. The verdict is what the openings say, by the rule of the agreement."""
    found = parsed.ruling.verdict
    require(parsed.receipt.verdict == found, "the verdict is not what the openings say")
    require(len(found.rounds) == len(parsed.receipt.rounds), "rounds went on after a vote was accepted")
    if not found.accepted:
        return f"no result: {found.reason}"
    assert found.vote is not None
    proof, agreed = parsed.agreement.proof, len(found.rounds[-1].agreed)
    asked = f", {method_of(proof).least} of {proof.replicas} needed" if proof.replicas > 1 else ""
    return f"{found.vote.status}: {agreed} equal claim(s){asked}, in round {found.rounds[-1].round}"


def check_delivery(parsed: ParsedReceipt) -> str:
    """Step 11. The results that arrived are those of agreeing members, and as many as the agreement needs."""
    if not parsed.receipt.deliveries:
        return "the result was not delivered" if parsed.receipt.verdict.accepted else "nothing to deliver"
    results = [_delivered(parsed, signed) for signed in parsed.receipt.deliveries]
    require(results == sorted(set(results)), "the deliveries are not sorted, or one is there twice")
    require(len(results) >= parsed.agreement.results, f"a delivery needs {parsed.agreement.results} results")
    return f"result {', '.join(map(short, results))} delivered"


def _delivered(parsed: ParsedReceipt, signed: Signed) -> bytes:
    verdict = parsed.receipt.verdict
    ack = body_of(signed, DeliveryAck)
    require(signed.signer == parsed.agreement.node, "the delivery is not acknowledged by the requester's node")
    placed = (ack.network, ack.agreement) == (parsed.network, parsed.agreement_id)
    require(placed and verdict.accepted, "the delivery is of another agreement, or of no accepted result")
    ended = verdict.rounds[-1]
    results = {
        opening.body.result_digest for opening in parsed.receipt.rounds[-1].openings if opening.member in ended.agreed
    }
    require(ack.round == ended.round and ack.result_digest in results, "what was delivered is not the agreed result")
    return ack.result_digest
