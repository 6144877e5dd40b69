"""Submits the jury's job for a disputed result, and recomputes the scores of operators from the ledger's feed. The
*pledge* is the accuser's deposit, refunded only if the jury refutes the result. A *surety* is a job's extra bond."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from quorate.api import endpoints
from quorate.client import wall_clock
from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO, MATCH_MS, VERIFY_MS
from quorate.client.keys.keyring import Keyring
from quorate.client.keys.sealing import Parties
from quorate.client.submission.submitter import ClientParts, Submitter
from quorate.crypto.digests import KEY_BYTES, body_digest
from quorate.crypto.wrapping import SealKey
from quorate.errors import MissingKey, NotDisputable, ResultGone, UnaffordableJob
from quorate.ledger.reputation import compute_next_score
from quorate.market.amount_formatting import in_credits
from quorate.market.juries import pledge_micro, undisclosed, without_demands
from quorate.market.slot_waits import SLOT_WAIT_MS, TRANSFER_MS, extend_transfer_ms
from quorate.model.demands import Timeouts
from quorate.model.dispute import Case
from quorate.model.job import DEFAULT_LIMITS, Job
from quorate.model.market.score_feed import ScoreFeed
from quorate.model.network import SCORE_AT_START, Genesis
from quorate.model.program import TIER_LIMITS
from quorate.model.serialization.codec import decode, encode
from quorate.model.submission import Order, Submission
from quorate.model.units import DAY_MS, JobId, MicroCredits, Millis


async def submit_jury(
    case: Case,
    budget_micro: int | None,
    parties: Parties,
    parts: ClientParts,
    disclose: bool,
) -> str:
    draw_verifier, keyring, api, submitter, draw = parts
    secret = await _load_secret(case, parties, submitter, disclose)
    genesis = draw_verifier.genesis
    cost_max = case.proof.replicas * (case.price_max_micro + case.attempt_max_micro)
    if budget_micro is None:
        budget_micro = case.proof.replicas * BUDGET_DEFAULT_MICRO
    pledge = pledge_micro(genesis, case.dispute)
    if cost_max + pledge > budget_micro:
        message = (
            f"the jury may cost up to {in_credits(cost_max)} and the pledge is {in_credits(pledge)}, which exceeds the "
            "budget"
        )
        fix = f"set a budget of {cost_max + pledge} (micro-credits)"
        raise UnaffordableJob(message, field="budget", limit=in_credits(budget_micro), fix=fix)
    now_ms = wall_clock.now_ms()
    # Allow twice the cost, because a juror may raise its price before the escrow opens.
    jury_micro = min(budget_micro - pledge, 2 * cost_max) + (pledge if case.dispute.surety_micro else 0)
    copy = jury_job(case, parties, genesis, jury_micro, now_ms, draw(KEY_BYTES))
    body = encode(copy)
    jury = JobId(body_digest("job", body))
    (signed,), stamp = draw_verifier.sign_jobs([(jury, body)])
    kept = _seal_secret(keyring, copy, jury, secret) if secret else b""
    order = Order(job=signed, key="", name=f"jury of {case.dispute.job.hex()[:8]}", kept=kept, wrap=b"")
    bundles = (draw_verifier.identity.bundle,)
    await api.ask(endpoints.submit, Submission(orders=(order,), stamps=(stamp,), bundles=bundles, blobs=(), wait_ms=0))
    if secret:
        await submitter.wrap_when_drawn([jury])
    return jury.hex()


async def _load_secret(case: Case, parties: Parties, submitter: Submitter, disclose: bool) -> bytes:
    """Return the disputed job's secret, which jurors need to read the job. It is empty for a public job."""
    first = decode(case.job, Job)
    if not first.private:
        return b""
    if first.core.requester != parties.requester:
        raise NotDisputable(
            "the job is private, and only its owner can disclose it to a jury",
            field="job",
            fix="use the owner's key with --as",
        )
    if not disclose:
        raise undisclosed(case.proof.replicas)
    return (await submitter.keys.of(JobId(body_digest("job", case.job)))).secret.to_bytes()


def _seal_secret(keyring: Keyring, copy: Job, jury: JobId, secret: bytes) -> bytes:
    """Encrypt the secret for the jury's job with the disputed job's vault. The two jobs share a result key."""
    for vault in keyring.vaults():
        if SealKey(vault.seeds(copy.core.nonce).result).public == copy.core.result_key:
            return vault.keep(jury, secret)
    raise MissingKey(
        "no vault on this machine has sealed this job, so the key that a jury needs to read it is not available",
        field="key",
        fix="copy the vault (the key file) from the machine that submitted the job",
    )


async def recompute_scores(
    score_feed: Callable[[int], Awaitable[ScoreFeed]], genesis: Genesis, start: int, before: dict[str, int] | None
) -> tuple[dict[str, int], ScoreFeed]:
    scores = dict(before or {})
    while True:
        page = await score_feed(start)
        if not page.is_whole:
            fix = "start from the published scores, or let the ledger keep more events with --keep DAYS"
            raise ResultGone(
                "the providers' scores cannot be recomputed from this starting point, because the ledger has removed "
                "its oldest events",
                field="start",
                fix=fix,
            )
        for change in page.changes:
            old = scores.get(change.operator, SCORE_AT_START)
            new = (
                compute_next_score(old, change.kind, genesis.reputation_gate) if change.score is None else change.score
            )
            if new != old:
                scores[change.operator] = new
        if page.scores is not None:
            return scores, page
        start = page.next


def jury_job(case: Case, parties: Parties, genesis: Genesis, budget_micro: int, now_ms: int, nonce: bytes) -> Job:
    """Return the copy of a disputed job that the jury runs.

    Its timeouts, including the wait for busy jurors, are at least the defaults. Otherwise a cheating requester could
    set timeouts that no jury can meet.
    """
    first = decode(case.job, Job)
    core = first.core
    old_timeouts = first.core.timeouts
    tier_ms = TIER_LIMITS.get(core.program.wasm_tier, (0, 0, DEFAULT_LIMITS.run_ms))[2]
    run_ms = Millis(max(core.limits.run_ms, min(tier_ms, genesis.caps.limits.run_ms)))
    timeouts = Timeouts(
        match_ms=Millis(MATCH_MS),
        transfer_ms=Millis(TRANSFER_MS),
        run_ms=max(run_ms, old_timeouts.run_ms),
        verify_ms=Millis(VERIFY_MS),
        prove_ms=Millis(0),
    )
    transfer_ms = extend_transfer_ms(timeouts, case.proof, genesis, has_bond=False)
    if old_timeouts.until_start_ms > SLOT_WAIT_MS:
        transfer_ms = Millis(old_timeouts.until_start_ms)
    copy = replace(
        without_demands(core),
        requester=parties.requester,
        node=parties.node,
        disputes=case.dispute,
        limits=replace(core.limits, run_ms=run_ms),
        proof=case.proof,
        budget_micro=MicroCredits(budget_micro),
        timeouts=replace(timeouts, transfer_ms=transfer_ms),
        expires_ms=Millis(now_ms + DAY_MS + old_timeouts.run_ms),
        nonce=core.nonce if first.private else nonce,  # a vault derives the result key from the nonce
        dispute_disclosure="jury" if first.private else core.dispute_disclosure,
    )
    return replace(first, core=copy)
