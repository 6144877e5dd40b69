"""Steps 8 to 11 of checking a receipt: the draw and the assignments, commitments and reveals, verdict and delivery.

The draw is repeated from the agreement and the beacon. The rounds are judged by the ledger's own functions.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.crypto.digests import body_digest, digest
from quorate.model.assignment import Ack, Assignment
from quorate.model.claim import Commit, DeliveryAck, RoundAbort, RoundClose
from quorate.model.outcome import RoundRecord
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import NodeId
from quorate.privacy.tiers import tier_of
from quorate.receipt.enclaves import check_evidence
from quorate.receipt.parsed_receipt import ParsedReceipt, body_of, require, short
from quorate.verify.check.counting import count_enough
from quorate.verify.methods import method_of


def check_members(parsed: ParsedReceipt) -> str:
    """Check that a receipt's job was assigned only to randomly drawn providers, in draw order and once each (step 8).

    Returns a summary sentence for the verification report, or raises StepFailed.
    """
    terms = parsed.terms
    # The odds of a check do not depend on who is asked, and its receipt has the offers only of those.
    shown = tuple(member for member in terms.members if not terms.check or member in parsed.asked)
    require(tuple(parsed.offers) == shown, "the offers are not those of the drawn members, in draw order")
    require(
        len(parsed.receipt.rounds) <= terms.agreement.rounds, "the receipt has more rounds than the agreement allows"
    )
    former: set[NodeId] = set()
    for record, items in zip(parsed.receipt.rounds, parsed.assignments, strict=True):
        _check_order(parsed, record, items, former)
        _check_acks(parsed, record)
        former.update(item.member for item in items)
    return f"{len(former)} of {len(terms.members)} drawn members were asked{'' if terms.check else ', in draw order'}"


def _check_order(parsed: ParsedReceipt, record: RoundRecord, items: Sequence[Assignment], former: set[NodeId]) -> None:
    """Raise StepFailed unless the requester's node assigned a job's round to the next providers of the draw.

    `record` is the round, and `items` has its decoded assignments. `former` has the providers of earlier rounds.
    """
    number = record.round
    require(bool(items), f"round {number}: no member was assigned the job")
    for signed, item in zip(record.assignments, items, strict=True):
        require(
            signed.signer == parsed.agreement.node,
            f"round {number}: an assignment is not signed by the requester's node",
        )
        placed = (item.network, item.agreement, item.round) == (parsed.network, parsed.agreement_id, number)
        require(placed, f"round {number}: an assignment belongs to another agreement or round")
        # A member whose enclave gave no attestation is assigned the job without a key, and refuses it.
        fits = parsed.agreement.attested or bool(item.wrap) == tier_of(parsed.job.core).wraps_keys
        require(fits, f"round {number}: an assignment's encrypted input key is missing or unexpected")
    # A node that could skip or reorder members would choose the voters, and so the result.
    pool = [member for member in parsed.terms.members if member not in former]
    members = [item.member for item in items]
    if parsed.check:
        require(len(set(members) & set(pool)) == len(members), "a provider was asked twice, or is not in the pool")
    else:
        require(members == pool[: len(members)], f"round {number}: members were asked out of the order of the draw")
    cohort = _compute_cohort_commitment(parsed, record, pool)
    require(
        {item.cohort for item in items} == {cohort or items[0].cohort},
        f"round {number}: an assignment commits to another cohort",
    )


def _compute_cohort_commitment(parsed: ParsedReceipt, record: RoundRecord, pool: Sequence[NodeId]) -> bytes:
    """Return the salted hash of the providers drawn for a round, which each of its assignments must contain.

    `pool` has the providers that no earlier round used, in draw order. The result is empty if the round was not closed,
    because only the closing reveals the salt.
    """
    close = body_of(record.close, RoundClose) if record.close else None
    if close is None:
        return b""
    return digest("cohort", close.salt, *pool[: method_of(parsed.agreement.proof).width_at_start(record.round)])


def _check_acks(parsed: ParsedReceipt, record: RoundRecord) -> None:
    """Check the acknowledgements with which providers responded to their assignments in one round of a job.

    Raises StepFailed unless each is signed by its provider, matches an assignment, and is in their order.
    """
    assigned = {
        body_digest("assignment", signed.body): body_of(signed, Assignment).member for signed in record.assignments
    }
    seen: list[NodeId] = []
    for signed in record.acks:
        ack = body_of(signed, Ack)
        where = f"round {record.round}: the acknowledgement of {short(signed.signer)}"
        require(
            signed.signer == ack.member and ack.member not in seen, f"{where} has the wrong signer, or appears twice"
        )
        placed = (ack.network, ack.agreement, ack.round) == (parsed.network, parsed.agreement_id, record.round)
        require(placed and assigned.get(ack.assignment) == ack.member, f"{where} belongs to another assignment")
        seen.append(ack.member)
    ordered = seen == [member for member in assigned.values() if member in seen]
    require(ordered, f"round {record.round}: the acknowledgements are not in the order of the assignments")


def check_ballots(parsed: ParsedReceipt) -> str:
    """Check that the results which providers revealed match the hashes that they committed to, in each round (step 9).

    The closings of the rounds and any enclave reports are checked too. Returns a summary sentence for the verification
    report. Raises StepFailed, or the ledger's `Refusal`.
    """
    for record in parsed.receipt.rounds:
        _check_round(record, is_check=bool(parsed.check))
    rounds = parsed.ballots.rounds
    require(len(rounds) == len(parsed.receipt.rounds), "the receipt has a round without any evidence")
    openings = sum(1 for ballot in rounds for seat in ballot.seats if seat.opening)
    return f"{sum(len(ballot.seats) for ballot in rounds)} commitments, {openings} openings{check_evidence(parsed)}"


def _check_round(record: RoundRecord, is_check: bool) -> None:
    """Raise StepFailed if one round of a job breaks a rule for receipts that the ledger does not enforce.

    Each provider's commitment, the hash of its result, must appear once and be listed in the statement that closes the
    round. No result may be revealed in a round that was not closed, except in a check, which has no closing.
    """
    number = record.round
    require(not (record.close and record.abort), f"round {number} was both closed and aborted")
    closings = [body_of(record.close, RoundClose)] if record.close else []
    aborts = [body_of(record.abort, RoundAbort)] if record.abort else []
    committed = [body_of(signed, Commit) for signed in record.commits]
    round_numbers = [item.round for group in (closings, aborts, committed, record.openings) for item in group]
    require(set(round_numbers) <= {number}, f"round {number}: a statement belongs to another round")
    assigned = {body_of(signed, Assignment).member for signed in record.assignments}
    members = [item.member for item in committed]
    opened = [opening.member for opening in record.openings]
    require(len(set(members)) == len(members), f"round {number}: a member has two commitments")
    require(len(set(opened)) == len(opened), f"round {number}: a member revealed two claims")
    require(
        assigned.issuperset(members), f"round {number}: a commitment comes from a member that was not assigned the job"
    )
    if is_check:
        asked = [body_of(signed, Assignment).member for signed in record.assignments]
        require(not closings and not aborts, "a check has no closing")
        ordered = members == [one for one in asked if one in members] and opened == [
            one for one in members if one in opened
        ]
        require(ordered, "the commitments or reveals are not in the order of the assignments")
        return
    if not closings:
        require(not opened, f"round {number}: claims were revealed, but the round was not closed")
        return
    # A node could otherwise leave a member out of the closing, and so drop its vote.
    require(set(closings[0].members) == set(members), f"round {number}: the closing does not list all who committed")
    listed = list(closings[0].members)
    ordered = members == listed and opened == [member for member in listed if member in opened]
    require(ordered, f"round {number}: the commitments or reveals are not in the order of the closing")


def check_verdict(parsed: ParsedReceipt) -> str:
    """Check that a receipt's verdict follows from the providers' revealed results, by the agreed rule (step 10).

    Returns a summary sentence for the verification report, or raises StepFailed. It is part of the summary line, which
    must be the same in all SDKs.
    """
    expected = parsed.ruling.verdict
    require(parsed.receipt.verdict == expected, "the verdict does not follow from the revealed claims")
    require(len(expected.rounds) == len(parsed.receipt.rounds), "further rounds took place after a vote was accepted")
    if not expected.accepted:
        return f"no result: {expected.reason}"
    assert expected.vote is not None
    proof = parsed.agreement.proof
    agreed = len(expected.rounds[-1].agreed)
    threshold_text = f", {method_of(proof).least} of {proof.replicas} needed" if proof.replicas > 1 else ""
    scope = "; only the exit code and the named files are covered" if parsed.job.core.votes_on_files else ""
    if segment := parsed.job.core.segment:
        scope += f"; this receipt covers only segment {segment} of a chain"
    if check := parsed.check:
        if agreed >= count_enough(len(check.weights), check.copies):
            way = "enough in any order"
        elif agreed >= check.enough:
            way = "enough because the job allows thin-pool"
        else:
            way = "confirmed in the drawn order"
        return f"{expected.vote.status}: {agreed} equal claims among {len(check.weights)} operators, {way}{scope}"
    last_round = expected.rounds[-1].round
    return f"{expected.vote.status}: {agreed} equal claim(s){threshold_text}, in round {last_round}{scope}"


def check_delivery(parsed: ParsedReceipt) -> str:
    """Check that a job's delivered results come from agreeing providers, in the agreed number (step 11).

    A receipt without any delivery passes. Returns a summary sentence for the verification report, or raises StepFailed.
    """
    if not parsed.receipt.deliveries:
        return "the result was not delivered" if parsed.receipt.verdict.accepted else "nothing to deliver"
    results = [_check_delivery_ack(parsed, signed) for signed in parsed.receipt.deliveries]
    require(results == sorted(set(results)), "the deliveries are not sorted, or one appears twice")
    require(
        len(results) >= parsed.agreement.results,
        f"fewer than the required {parsed.agreement.results} results were delivered",
    )
    return f"result {', '.join(map(short, results))} delivered"


def _check_delivery_ack(parsed: ParsedReceipt, signed: Signed) -> bytes:
    """Check that the requester's node confirmed receiving an agreed result, and return that result's digest.

    `signed` is the node's delivery acknowledgement. Raises StepFailed.
    """
    verdict = parsed.receipt.verdict
    ack = body_of(signed, DeliveryAck)
    require(signed.signer == parsed.agreement.node, "the delivery is not acknowledged by the requester's node")
    placed = (ack.network, ack.agreement) == (parsed.network, parsed.agreement_id)
    require(placed and verdict.accepted, "the delivery belongs to another agreement, or no result was accepted")
    ended = verdict.rounds[-1]
    results = {
        opening.body.result_digest for opening in parsed.receipt.rounds[-1].openings if opening.member in ended.agreed
    }
    require(ack.round == ended.round and ack.result_digest in results, "what was delivered is not the agreed result")
    return ack.result_digest
