"""The part of the client that disputes results and reads scores."""

from __future__ import annotations

import time
from collections.abc import Callable

from msgspec.structs import replace

from quorate.api import endpoints
from quorate.client.api_client import ApiClient
from quorate.client.drafting.defaults import BUDGET_DEFAULT_MICRO, MATCH_MS, TRANSFER_MS, VERIFY_MS
from quorate.client.draw_verifier import DrawVerifier
from quorate.client.sealing import Parties
from quorate.crypto.digests import KEY_BYTES, body_digest
from quorate.errors import BadCommitment, ResultGone, UnaffordableJob
from quorate.ledger.reputation import moved
from quorate.market.juries import pledge_micro, without_wishes
from quorate.model.codec import decode, encode
from quorate.model.demands import Timeouts
from quorate.model.dispute import Case
from quorate.model.job import DEFAULT_LIMITS, Job
from quorate.model.network import SCORE_AT_START, Genesis
from quorate.model.program import TIER_LIMITS
from quorate.model.scores import NEWEST, ScoreFeed
from quorate.model.submission import Order, Submission
from quorate.model.units import DAY_MS, JobId, MicroCredits, Millis


class DisputeMethods:
    parties: Parties
    genesis: Genesis
    _api: ApiClient
    _draw_verifier: DrawVerifier
    _draw: Callable[[int], bytes]

    async def dispute(self, job: str, budget_micro: int | None = None) -> str:
        """Has a settled public job judged by a jury, and returns the id of the jury's job. You pay the jury, and
        pledge one bond for each member that you accuse. You get both back only if it refutes the result. Name the job
        of somebody else by its whole id. Raises NotDisputable, DisputeTooLate,
        NeverSettled, AlreadyRefuted, JuryTooSmall and UnaffordableJob; nothing is charged then.

        Each juror needs the limits of the first job. So by default each has the usual budget of a job."""
        case = await self.jury_terms(job)
        most = case.proof.replicas * (case.price_max_micro + case.attempt_max_micro)
        if budget_micro is None:
            budget_micro = case.proof.replicas * BUDGET_DEFAULT_MICRO
        pledge = pledge_micro(self.genesis, case.dispute)
        if most + pledge > budget_micro:
            said = f"the jury may cost up to {most:,} micro-credits, and the pledge is {pledge:,}"
            fix = f"give a budget of {most + pledge}"
            raise UnaffordableJob(said, field="budget", limit=f"{budget_micro:,}", fix=fix)
        now_ms = time.time_ns() // 1_000_000
        # A juror may raise its price before the escrow opens.
        jury_micro = min(budget_micro - pledge, 2 * most)
        copy = jury_job(case, self.parties, self.genesis, jury_micro, now_ms, self._draw(KEY_BYTES))
        body = encode(copy)
        jury = JobId(body_digest("job", body))
        (signed,), stamp = self._draw_verifier.sign_jobs([(jury, body)])
        order = Order(job=signed, key="", name=f"jury of {case.dispute.job.hex()[:8]}", kept=b"", wrap=b"")
        bundles = (self._draw_verifier.identity.bundle,)
        await self._api.ask(
            endpoints.submit, Submission(orders=(order,), stamps=(stamp,), bundles=bundles, blobs=(), wait_ms=0)
        )
        return jury.hex()

    async def jury_terms(self, job: str) -> Case:
        """The terms on which the ledger would let a jury judge this job now. It is free. Raises like `dispute`."""
        endpoints.require_job_id(named := job.strip().lower())
        case = (await self._api.ask(endpoints.disputes.case, endpoints.JobName(named))).case
        if case is None or not body_digest("job", case.job).hex().startswith(named):
            raise BadCommitment("the node has shown another job", field="job")
        return case

    async def scores(self) -> dict[str, int]:
        """The published scores, by operator. An operator that is missing still has 500."""
        return dict((await self.score_feed(NEWEST)).scores or {})

    async def score_feed(self, start: int = 0) -> ScoreFeed:
        """The next changes of scores, from this place of the ledger's log on. Ask again with its `next`."""
        return await self._api.ask(endpoints.disputes.score_feed, endpoints.disputes.FeedPlace(start))

    async def recomputed_scores(
        self, start: int = 0, before: dict[str, int] | None = None
    ) -> tuple[dict[str, int], ScoreFeed]:
        """The scores that follow from the feed, and its last page, which has the published ones. To go on later, pass
        that page's `next` and these scores. Raises ResultGone if the ledger has removed a part of the feed."""
        scores = dict(before or {})
        while True:
            page = await self.score_feed(start)
            if not page.is_whole:
                fix = "begin with the published scores, or let the ledger keep more: --keep DAYS"
                raise ResultGone("the ledger has removed its oldest events", field="start", fix=fix)
            for change in page.changes:
                old = scores.get(change.operator, SCORE_AT_START)
                new = moved(old, change.kind, self.genesis.reputation_gate) if change.score is None else change.score
                if new != old:
                    scores[change.operator] = new
            if page.scores is not None:
                return scores, page
            start = page.next


def jury_job(case: Case, parties: Parties, genesis: Genesis, budget_micro: int, now_ms: int, nonce: bytes) -> Job:
    """The copy of a disputed job. It has at least the usual time, or a cheat could set clocks that no jury meets."""
    first = decode(case.job, Job)
    core, clocks = first.core, first.core.timeouts
    tier_ms = TIER_LIMITS.get(core.program.wasm_tier, (0, 0, DEFAULT_LIMITS.run_ms))[2]
    run_ms = Millis(max(core.limits.run_ms, min(tier_ms, genesis.caps.limits.run_ms)))
    usual = (MATCH_MS, TRANSFER_MS, run_ms, VERIFY_MS, 0)
    given = (0, clocks.transfer_ms, clocks.run_ms, 0, 0)
    copy = replace(
        without_wishes(core),
        requester=parties.requester,
        node=parties.node,
        disputes=case.dispute,
        limits=replace(core.limits, run_ms=run_ms),
        proof=case.proof,
        budget_micro=MicroCredits(budget_micro),
        timeouts=Timeouts(*(Millis(max(pair)) for pair in zip(usual, given, strict=True))),
        expires_ms=Millis(now_ms + DAY_MS + clocks.run_ms),
        nonce=nonce,
    )
    return replace(first, core=copy)
