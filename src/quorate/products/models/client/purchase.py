"""Buys a job for each piece of a `Plan`, which splits a model's input, several at a time.

Each attempt at a piece has its own idempotency key, derived from the purchase's key. The node's jobs are thus the only
record of progress, and a later run with the same key finds them again.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import itertools
import re
import secrets
from collections import deque
from collections.abc import AsyncGenerator, Awaitable, Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from quorate import errors
from quorate.api.error_codes import decode_error
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import AskedLimits, Fitted
from quorate.client.formatting.run_endings import more_time, program_error
from quorate.client.results.result import Result
from quorate.market.amount_formatting import in_credits
from quorate.model.claim import FUEL_PER_CPU_MS
from quorate.model.responses.views import JobView, Quote
from quorate.model.units import AMOUNT_MAX, MIB
from quorate.products.models.client.answers import Answer, Bought
from quorate.products.models.client.spool import SpooledParts
from quorate.products.models.client.tasks.plan import Piece, Plan
from quorate.products.models.client.terms import Terms, cpu_ms_of, draft_of, run_ms_of

if TYPE_CHECKING:
    from quorate.client.client import Client

ATTEMPTS = 3
AT_ONCE_MAX = 16
SETTLING_S = 5.0  # how long to wait for a job's settlement, to learn its price
FUEL_MARGIN = 2
"""The budget must cover this multiple of the catalogue's CPU time, because a job that runs out of fuel still costs."""


class Purchase:
    def __init__(
        self, client: Client, plan: Plan, terms: Terms, fit: Callable[[Draft], Awaitable[Fitted]] | None = None
    ) -> None:
        self.plan = plan
        self.key = terms.key or (secrets.token_hex(6) if len(plan.pieces) > 1 else "")
        self.on_job: Callable[[str], None] = lambda job: None
        self.progress = terms.progress
        self._client = client
        self._terms = terms
        self._fit = fit or self._fit_or_refuse
        self._quotes: list[Quote] = []
        self._done = 0
        self._weights = [run_ms_of(plan, piece) for piece in plan.pieces]

    def draft(self, index: int, spent_micro: int = 0) -> Draft:
        """Draft the job of one piece. Each piece has a fixed share of the budget, so the total cannot exceed it."""
        budget = self._terms.budget_micro
        share = None if budget is None else max(1, budget * self._weights[index] // sum(self._weights) - spent_micro)
        return draft_of(self.plan, self.plan.pieces[index], self._terms, share)

    async def is_begun(self) -> bool:
        return bool(self._terms.key) and await self._client.knows(self.key, self.draft(0))

    async def quotes(self) -> list[Quote]:
        """Return a quote for each piece. Raise a UserError if any piece cannot be bought."""
        if not self._quotes:
            await self._require_budget()
            self._quotes = [(await self._fit(self.draft(index))).quote for index in range(len(self._weights))]
        return self._quotes

    async def _require_budget(self) -> None:
        if self._terms.budget_micro is None:
            return
        needed = 0
        for piece, weight in zip(self.plan.pieces, self._weights, strict=True):
            limits = {"fuel": FUEL_MARGIN * FUEL_PER_CPU_MS * max(1000, cpu_ms_of(self.plan, piece))}
            terms = replace(self._terms, limits=AskedLimits(**limits | self._terms.limits.named))
            quote = (await self._fit(draft_of(self.plan, piece, terms, AMOUNT_MAX))).quote
            needed = max(needed, -(-(quote.most_micro + quote.attempts_micro) * sum(self._weights) // weight))
        if needed > self._terms.budget_micro:
            message = f"the budget does not cover the {in_credits(needed)} that may be held for {self.plan.summary}"
            fix = f"pass --budget {2 * needed} (micro-credits), which also covers a retry"
            raise errors.UnaffordableJob(message, field="budget", fix=fix)

    async def _fit_or_refuse(self, draft: Draft) -> Fitted:
        fitted = await self._client.fit(draft)
        if fitted.quote.error:
            raise decode_error(fitted.quote.error, fitted.quote.detail)
        return fitted

    async def whole(self) -> Answer:
        outputs, bought = SpooledParts(), []
        async with contextlib.aclosing(self._in_order()) as parts:
            async for output, job in parts:
                outputs.append(output)
                bought.append(job)
        return self.plan.answer(outputs, bought)

    async def each(self) -> AsyncGenerator[Answer]:
        places = itertools.count()
        async with contextlib.aclosing(self._in_order()) as parts:
            async for output, bought in parts:
                yield self.plan.answer([output], [bought], next(places))

    async def _at_once(self) -> int:
        """Return how many pieces to run at once: enough to keep all providers busy, plus one to fill gaps."""
        if await self.is_begun():  # finished pieces need no provider
            with contextlib.suppress(errors.UserError):
                await self.quotes()
        elif len(self._weights) > 1 or self._terms.budget_micro is not None:
            await self.quotes()
        cohorts = (len(quote.offers) // max(1, quote.replicas) for quote in self._quotes)
        return min(AT_ONCE_MAX, 1 + min(cohorts, default=0))

    async def _in_order(self) -> AsyncGenerator[tuple[bytes, Bought]]:
        count = len(self._weights)
        starting = (asyncio.create_task(self._buy_piece(index)) for index in range(count))
        running = deque(itertools.islice(starting, await self._at_once()))
        try:
            while running:
                yield await running[0]
                running.popleft()
                running.extend(itertools.islice(starting, 1))
        except errors.QuorateError as error:
            if self._done and error.field != "key":
                kept = f"{self._done} of {count} chunks are done; repeat the command with --key {self.key} to keep them"
                error.extend_fix(kept)
            raise
        finally:
            for task in running:
                task.cancel()
            await asyncio.gather(*running, return_exceptions=True)

    async def _buy_piece(self, index: int) -> tuple[bytes, Bought]:
        view, result, spent_micro = await self._attempts(index)
        if not result.ok:
            log = await self._client.logs(view.job)
            error = program_error(view, self._client.genesis.caps.limits, result.status, result.exit_code, log)
            if result.status == "memory_limit":
                name_memory_need(error, self.plan, view.memory_bytes_max)
            raise in_terms_of_whole(error, self.plan, self.plan.pieces[index])
        self._done += 1
        if self.progress:
            self.progress(self._done, len(self._weights))
        paid_micro = spent_micro + view.paid_micro if view.settled else None
        return result.decrypt(), Bought(view, paid_micro, result.check_line, result.is_checked, result.is_doubted)

    async def _attempts(self, index: int) -> tuple[JobView, Result, int]:
        """Run a piece with retries, and also return the cost of failed attempts. A lone piece is not retried."""
        spent_micro, attempt, left = 0, 0, ATTEMPTS
        while True:
            job, is_new = await self._submit_once(self.draft(index, spent_micro), self._key_of(index, attempt))
            try:
                result = await self._client.wait(job, final=False)
                result.decrypt()
                return await self._settled_soon(job), result, spent_micro
            except (errors.JobError, errors.PeerError) as error:
                view, left = await self._settled_soon(job), left - is_new
                if isinstance(error, errors.RunTimeout):
                    error.fix = error.fix or more_time(view)
                if len(self._weights) == 1 or not left or (is_new and isinstance(error, errors.JobCancelled)):
                    raise
            spent_micro += (await self._client.wait_settled(job)).paid_micro
            attempt += 1

    def _key_of(self, index: int, attempt: int) -> str:
        return hashlib.sha256(f"{index} {attempt} {self.key!a}".encode()).hexdigest() if index or attempt else self.key

    async def _submit_once(self, draft: Draft, key: str) -> tuple[str, bool]:
        """Submit the job unless its key already exists. Return the job id, and whether the job is new."""
        job = await self._job_of(key, draft)
        if is_new := not job:
            try:
                job = await self._client.submit((await self._fit(draft)).draft, key)
            except errors.JobError:  # the job may exist, but have failed before providers were drawn
                if not (job := await self._job_of(key, draft)):
                    raise
        self.on_job(job)
        return job, is_new

    async def _job_of(self, key: str, draft: Draft) -> str:
        if not key or not await self._client.knows(key, draft):
            return ""
        return (self._client.proposer.keyring.submitted(key, draft.fingerprint) or b"").hex()

    async def _settled_soon(self, job: str) -> JobView:
        try:
            return await self._client.wait_settled(job, SETTLING_S)
        except errors.WorldError:
            return await self._client.status(job)


def name_memory_need(error: errors.JobError, plan: Plan, given_bytes: int) -> None:
    """Suggest the memory that the model needs. The generic advice is to double the limit, and each try costs money."""
    if given_bytes < (needed_bytes := plan.model.call_memory_bytes):
        error.fix = f"pass --memory-mib {-(-needed_bytes // MIB)}, the usual memory for a call of {plan.model.name}"


def in_terms_of_whole(error: errors.JobError, plan: Plan, piece: Piece) -> errors.JobFailed:
    """Return the error with its line numbers counted from the start of the whole input instead of the piece."""
    message = re.sub(r"\b(line|text) (\d+)", lambda at: f"{at[1]} {int(at[2]) + piece.texts_before}", error.message)
    return errors.JobFailed(message, field=error.field, fix=error.fix)
