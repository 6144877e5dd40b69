"""Builds the read-only views of a requester's API: draws, results, receipts, jobs and the network.

A *roster* lists the providers that may be drawn, a *wrap* is an input key encrypted for one of them, and a *stamp* is a
batch signature.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from statistics import median_low

from msgspec.structs import replace

from quorate import errors
from quorate.crypto.digests import body_digest, value_digest
from quorate.errors import JobError, NotFinished, QuorateError, ResultGone
from quorate.jobs.explain import list_outvoted_operators, list_setbacks
from quorate.jobs.requester import local_jobs
from quorate.jobs.requester.absences import has_split_vote, is_waiting_for_absent
from quorate.jobs.requester.check_state import read_check
from quorate.jobs.requester.endings import ABANDONED
from quorate.jobs.requester.receipt import KeptKeys, list_drawn_members, list_shown_members
from quorate.jobs.requester.receipt import build_receipt as concluded
from quorate.jobs.requester.state import JobState, Slot
from quorate.jobs.requester.statements import list_own_statements
from quorate.jobs.requester.timeouts import ADVICE, name_running_timeout
from quorate.model.agreement import Agreement, Roster
from quorate.model.outcome import Delivered, Outcome, Receipt, ending_of
from quorate.model.responses.views import VERIFYING, JobView, NetworkView, NoteView, SpotMark
from quorate.model.responses.waits import Wait
from quorate.model.runs.trap import NO_MATCH, RunStatus
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.submission import Draw, Draws
from quorate.model.units import Digest, MicroCredits, Millis, NodeId
from quorate.model.users.key_recovery import KeysProof
from quorate.node.node import Node
from quorate.node.roles.requester.buying.market_state import MarketState
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import method_of, uses_check

NO_DRAWS = Draws(draws=(), handovers=(), rosters=(), offers=(), bundles=(), stamps=())


def _list_offers(state: JobState, members: Sequence[NodeId]) -> list[Digest]:
    return [Digest(entry.offer) for entry in state.order if entry.provider in members]


def draws(states: Sequence[JobState], node: Node, market: MarketState) -> Draws:
    """Return the draws of jobs that need wrapped keys, with each roster, offer, key bundle and stamp once."""
    envelope_codec, drawn, rosters = node.envelope_codec, [], {}
    for state in states:
        assert state.agreement_signed is not None
        assert state.escrow is not None
        assert state.roster is not None
        drawn.append(Draw(job=state.job_id, agreement=state.agreement_signed, escrow=state.escrow))
        rosters[state.terms.roster] = state.roster
    named = dict.fromkeys(offer for state in states for offer in _list_offers(state, list_drawn_members(state)))
    offers = tuple(market.signed_offer(Digest(offer)) for offer in named)
    checkpoints = (signed for draw in drawn for signed in draw.escrow.checkpoints)
    evidence = (*(draw.agreement for draw in drawn), *checkpoints, *offers)
    return Draws(
        draws=tuple(drawn),
        handovers=tuple(node.validator_history.handovers),
        rosters=tuple(rosters.values()),
        offers=offers,
        bundles=tuple(envelope_codec.directory[signer] for signer in dict.fromkeys(item.signer for item in evidence)),
        stamps=envelope_codec.stamps.of(evidence),
    )


def result(state: JobState) -> Outcome:
    """Return the agreed outcome of a job. Raise NotFinished, or the error that ended the job."""
    if not state.ended_ms:
        follow = f"wait for it with quorate status {state.job_id.hex()[:12]} --watch"
        raise NotFinished(f"the job is {state.state}, so it has no result yet", field="job", fix=follow)
    if state.accepted is None:
        raise error_of(state)
    ended, settled = state.current.tally, state.settled
    assert ended is not None
    claims = (slot.opening.body for slot in state.current.slots if slot.opening and slot.member in ended.agreed)
    return Outcome(
        job=state.job_id,
        agreement=state.agreement_id,
        ending=ending_of(state.accepted),
        vote=state.accepted,
        delivered=tuple(
            Delivered(member=a.member, result_digest=a.result_digest, log_digest=a.log_digest)
            for a in state.arrivals
            if a.stored and a.member in ended.agreed
        ),
        evidence=tuple(slot.final for slot in state.current.slots if slot.final and slot.member in ended.agreed),
        paid_micro=settled.paid_micro if settled else MicroCredits(0),
        settlement=_payment_id(state),
        cpu_ms=median_low([body.cpu_bucket_ms for body in claims] or [0]),
    )


def _payment_id(state: JobState) -> bytes:
    if state.voucher:
        return value_digest(state.voucher)
    return body_digest("settlement", state.settlement.event) if state.settlement else b""


def gone(job: bytes, since_ms: int, days: int) -> ResultGone:
    """Return the error for a result that the node has removed after keeping it for `days`."""
    when = datetime.fromtimestamp(since_ms // 1000, UTC)
    return ResultGone(
        f"the result and log of job {job.hex()[:12]} were removed on {when:%Y-%m-%d at %H:%M} UTC",
        field="job",
        limit=f"kept for {days} days",
        fix="run the job again; `--keep DAYS` of `quorate localnet up` or `quorate node start` keeps results longer",
    )


def error_of(state: JobState) -> QuorateError:
    """Return the typed error of a job that ended without a result."""
    kind = getattr(errors, state.error, None)
    if not (isinstance(kind, type) and issubclass(kind, QuorateError)):
        kind = JobError
    message, fix = errors.cause_and_fix(state.detail)
    return kind(message or state.state, field="job", fix=fix or ADVICE.get(state.error, ""))


def receipt(
    state: JobState, node: Node, market: MarketState, shown: bytes, keys: tuple[KeyBundle, KeysProof | None]
) -> Receipt:
    """Build the job's receipt: all signed statements, the keys and stamps that verify them, and the bytes `shown`.
    `keys` is the bundle that signed the job, with a proof if it has replaced the requester's original keys."""
    if state.agreement_signed is None or state.roster is None or state.escrow is None or not state.ended_ms:
        raise NotFinished(
            "a receipt exists only after the job has ended, and only if money was reserved for it",
            field="job",
            fix=f"follow the job with quorate status {state.job_id.hex()[:12]} --watch",
        )
    envelope_codec = node.envelope_codec
    if state.detail == ABANDONED:
        raise ResultGone(
            "the job's evidence was lost when this node was restored from a backup",
            field="job",
            fix="run the job again",
        )
    own = tuple(envelope_codec.sign(list_own_statements(state)))
    offers = tuple(map(market.signed_offer, _list_offers(state, list_shown_members(state))))
    quoted = (*quoted_by(state), *own, *offers)
    bundle, proof = keys
    others = {item.signer for item in (*quoted, *(proof.replaced.checkpoints if proof else ()))} - {state.job.signer}
    return concluded(
        state,
        genesis=node.genesis,
        offers=offers,
        own=own,
        keys=KeptKeys(
            (bundle, *(envelope_codec.directory[signer] for signer in sorted(others))),
            (*envelope_codec.stamps.of(quoted), *(proof.stamps if proof else ())),
            node.validator_history.handovers,
            proof.replaced if proof else None,
        ),
        shown=shown,
    )


def receipt_here(state: JobState, node: Node) -> Receipt:
    """Build the receipt of a job that ran on this node. The signed job is a placeholder for the agreement and the
    escrow, which do not exist. No verifier accepts this receipt as proof."""
    if not state.ended_ms:
        follow = f"follow the job with quorate status {state.job_id.hex()[:12]} --watch"
        raise NotFinished("a receipt exists only after the job has ended", field="job", fix=follow)
    verdict = state.verdict or local_jobs.build_verdict(state, None)
    return Receipt(
        trust=(method_of(state.value.core.proof).trusted(verdict),),
        genesis=node.genesis,
        job=state.job,
        program=b"",
        roster=Roster(network=node.network, entries=()),
        agreement=state.job,
        escrow=Proven(event=b"", index=0, path=(), checkpoints=(state.job,)),
        verdict=verdict,
        proved=None,
        outcome=b"",
        settlement=None,
        bundles=(node.envelope_codec.directory[state.job.signer],),
        stamps=node.envelope_codec.stamps.of((state.job,)),
        voucher=None,
        replaced=None,
        simulated=(),
        handovers=(),
        offers=(),
        rounds=(),
        evidence=(),
        deliveries=(),
    )


def quoted_by(state: JobState) -> list[Signed]:
    """Return the signed statements of the state that the job's receipt includes."""
    found = [signed for signed in (state.job, state.agreement_signed) if signed]
    for proven in filter(None, (state.escrow, state.settlement, state.check.drawn if state.check else None)):
        found.extend(proven.checkpoints)
    for past in state.rounds:
        for slot in past.slots:
            found.extend(signed for signed in (slot.ack, slot.commit) if signed)
    return found


def overview(node: Node, market: MarketState, jobs_open: int) -> NetworkView:
    return NetworkView(
        network=node.network.hex(),
        name=node.genesis.name,
        node=node.node_id.hex(),
        sequencer=node.ports.chain.address.hex(),
        peers=len(node.peers() - {node.node_id}),
        standing_offers=market.standing_offers(),
        jobs_open=jobs_open,
        ledger_height=market.height,
        lacks=node.disk.lack,
        clocks_off_ms={peer.hex(): skew for peer, skew in sorted(node.skewed.items())},
    )


def view_of(state: JobState, now_ms: Millis, *, notes: bool = True, wait: Wait | None = None) -> JobView:
    job = state.value
    terms = state.terms if state.agreement else None
    ended = bool(state.ended_ms)
    error, detail = state.fault
    scored = state.settled.reputation if job.core.disputes and state.settled else ()
    check = state.check if state.stage == "round" else None
    return JobView(
        job=state.job_id.hex(),
        state=state.state,
        outcome=outcome_of(state),
        doing=doing(state),
        round=len(state.rounds),
        rounds_max=terms.rounds if terms else 0,
        replied=replied_in(state),
        replicas=max(state.current.width, len(state.current.live)) if state.rounds else job.core.proof.replicas,
        elements=job.core.elements,
        elapsed_ms=max(0, (state.ended_ms if ended else now_ms) - state.submitted_ms),
        submitted_ms=state.submitted_ms,
        ended_ms=state.ended_ms,
        clock="none" if ended else name_running_timeout(state),
        error=error,
        detail=detail,
        private=job.private and not job.parts,
        privacy=tier_of(job.core).name,
        proof=job.core.proof.method,
        program=job.core.program.digest.hex(),
        seals_program=bool(job.core.sealed_modules),
        input_media=job.core.input_media,
        output_media=job.core.output_media,
        fuel_max=job.core.limits.fuel,
        run_ms_max=job.core.limits.run_ms,
        memory_bytes_max=job.core.limits.memory_bytes,
        output_bytes_max=job.core.limits.output_bytes,
        price_max_micro=job.core.budget_micro if terms and uses_check(terms.proof) else price_max_micro(terms),
        paid_micro=state.settled.paid_micro if state.settled else 0,
        settled=state.stage == "done",
        needs_wraps=state.stage == "wraps" and state.wraps_keys and not state.wraps,
        agreed=len(state.current.tally.agreed) if state.accepted and state.current.tally else 0,
        setbacks=list_setbacks(state),
        outvoted=list_outvoted_operators(state),
        notes=tuple(NoteView(line.time_ms, line.text) for line in state.notes) if notes else (),
        name=state.name,
        requester=state.job.signer.hex(),
        split=job.core.split,
        is_call=job.core.call is not None,
        disputes=job.core.disputes.job.hex() if job.core.disputes else "",
        refuted=tuple(one.account.hex() for one in scored if one.kind == "refuted"),
        jurors=job.core.proof.replicas if job.core.disputes else 0,
        is_upheld=bool(job.core.disputes and state.accepted and not job.core.disputes.is_refuted_by(state.accepted)),
        operator=state.only_operator,
        kind=job.core.program.kind,
        entry=job.core.program.entry,
        contract=job.core.call.contract.hex() if job.core.call else "",
        away=sum(bool(slot.away_ms) for slot in state.current.live) if state.stage == "round" else 0,
        has_split_vote=has_split_vote(state),
        wait=wait,
        votes_on_files=job.core.votes_on_files,
        is_checkpoint=state.is_checkpoint,
        awaited=check.awaited if check else (),
        is_disputed=bool(check and (claims := read_check(state)) and claims.has_differing_results),
        is_held=bool(check and check.is_held),
        lacks_credits=bool(check and check.lacks_credits),
    )


def marked(view: JobView, mark: SpotMark) -> JobView:
    """Return the view with the result of the spot checks. A bad result is also appended to the status text."""
    if not mark:
        return view
    return replace(view, check=mark, doing=view.doing if mark == "right" else f"{view.doing}, {mark.upper()}")


def outcome_of(state: JobState) -> str:
    """Return the program's exit status as the members agreed on it, or "" if they have not agreed."""
    vote = state.verdict.vote if state.verdict else None
    if vote and vote.status == RunStatus.ABORTED and state.value.core.votes_on_files:
        return NO_MATCH
    return vote.status if vote else ""


def doing(state: JobState) -> str:
    """Return a human-readable description of the job's current activity."""
    if state.is_checkpoint:
        return f"ended segment {state.value.core.segment} at a checkpoint"
    if state.accepted and state.state == "failed":
        return f"failed ({state.accepted.status.replace('_', ' ')})"
    if state.ended_ms:
        return state.state.replace("_", " ")
    if state.stage == "wraps":
        return "waiting for the input key" if state.wraps_keys and not state.wraps else "assigning"
    if state.stage == "round" and state.check and state.check.lacks_credits:
        return "waiting for free credits to pay a further run"
    if state.stage == "round" and is_waiting_for_absent(state):
        return "waiting for providers to return"
    if state.stage == "round":
        return "executing" if any(slot.started_ms or slot.commit for slot in state.current.live) else "distributing"
    words = {"escrow": "opening escrow", "opening": VERIFYING, "here": "running here", "done": state.state}
    return words.get(state.stage, state.stage)


def replied_in(state: JobState) -> int:
    """Count the current round's members that have sent their commitment or, once it is closed, their opening."""
    if not state.rounds:
        return 0
    opened = state.current.close is not None
    return sum(_has_replied(slot, opened) for slot in state.current.live)


def _has_replied(slot: Slot, opened: bool) -> bool:
    return (slot.opening if opened else slot.commit) is not None


def price_max_micro(terms: Agreement | None) -> int:
    """Return the maximum total price of one round's members, or zero if there is no agreement yet."""
    return terms.proof.replicas * terms.price_max_micro if terms else 0
