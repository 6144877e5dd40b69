"""The client for a home that was migrated from release 0.1.0. It serves requests about old jobs from their archive."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Sequence
from functools import cached_property
from typing import cast

from quorate.api.endpoints import require_job_id
from quorate.client.client import Client
from quorate.client.draft import Draft
from quorate.client.results.result import Result
from quorate.crypto.commitments import salted
from quorate.crypto.digests import blob_digest
from quorate.errors import InvalidField, UnknownJob
from quorate.home.paths import FIRST_JOBS
from quorate.legacy.archive import JobArchive, place_of
from quorate.legacy.job_rows import JobRow, explanation_of, view_of
from quorate.legacy.results import logs_of, result_of
from quorate.model.contracts.evm import EvmReceipt
from quorate.model.job_listing import JobFilter
from quorate.model.outcome import Receipt
from quorate.model.responses.monitoring_views import Timeline
from quorate.model.responses.views import Explanation, JobList, JobView, Ready
from quorate.model.units import DIGEST_BYTES


class CarriedClient(Client):
    @cached_property
    def _archive(self) -> JobArchive:
        return JobArchive(self._submitter.home / FIRST_JOBS)

    async def close(self) -> None:
        if archive := vars(self).pop("_archive", None):
            archive.close()
        await super().close()

    async def _find_old_job(self, job: str) -> JobRow | None:
        """Return the archived job with this id or prefix, or None. Raises InvalidField if it is ambiguous."""
        require_job_id(text := job.strip().lower())
        if not (found := self._archive.beginning(text)):
            return None
        count = len(found)
        if len(text) < 2 * DIGEST_BYTES:
            with contextlib.suppress(UnknownJob):
                await super().status(text)
                count += 1
        if count > 1:
            raise InvalidField(f"more than one job begins with {text}", field="job", fix="give more of the id")
        return self._archive.row(found[0])

    def _find_submitted(self, draft: Draft, key: str) -> str:
        """Return the id of the archived job with this idempotency key, program and input, or else ""."""
        job = self._keyring.job_under(key) if key else None
        if job is None or not self._archive.beginning(job.hex()):
            return ""
        old_job, keys = self._archive.row(job).value, self._keyring.old_keys(job)
        given = salted(keys.secret.salt, draft.input) if keys else blob_digest(draft.input)
        now = (draft.program.digest, draft.program.entry, draft.arguments, draft.private, given)
        core, had = old_job.core, old_job.salted or old_job.input_digest
        is_same = now == (core.program.digest, core.program.entry, core.arguments, old_job.private, had)
        return job.hex() if is_same and not (draft.call or draft.data) else ""

    async def knows(self, key: str, draft: Draft) -> bool:
        return bool(self._find_submitted(draft, key)) or await super().knows(key, draft)

    async def submit(self, draft: Draft, key: str = "") -> str:
        return self._find_submitted(draft, key) or await super().submit(draft, key)

    async def page(
        self, limit: int = 100, *, state: str = "", text: str = "", since_ms: int = 0, cursor: str = ""
    ) -> JobList:
        new = await super().page(limit, state=state, text=text, since_ms=since_ms, cursor=cursor)
        old = self._archive.listed(JobFilter.of(state, text, since_ms), bytes.fromhex(cursor), limit + 1)
        views = sorted((*new.jobs, *(view_of(self._archive.row(job), notes=False) for job in old)), key=_place)
        has_more = bool(new.next) or len(views) > limit
        counted = await self._run_counter.count_all(views[:limit])
        return JobList(counted, next=_place(views[limit - 1]).hex() if has_more else "")

    async def status(self, job: str) -> JobView:
        if row := await self._find_old_job(job):
            return await self._run_counter.count(view_of(row))
        return await super().status(job)

    async def cancel(self, job: str) -> JobView:
        return view_of(row) if (row := await self._find_old_job(job)) else await super().cancel(job)

    async def explain(self, job: str) -> Explanation:
        return explanation_of(row) if (row := await self._find_old_job(job)) else await super().explain(job)

    async def watch(self, job: str) -> AsyncIterator[JobView]:
        if row := await self._find_old_job(job):
            yield await self._run_counter.count(view_of(row))
        else:
            async for view in super().watch(job):
                yield view

    async def _when(self, job: str, timeout_s: float | None, *, final: bool, results: bool) -> JobList:
        if row := await self._find_old_job(job):
            return JobList((view_of(row),))
        return await super()._when(job, timeout_s, final=final, results=results)

    async def wait_all(self, jobs: Sequence[str]) -> tuple[JobView, ...]:
        old = {job: view_of(row, notes=False) for job in jobs if (row := await self._find_old_job(job))}
        new = iter(await super().wait_all([job for job in jobs if job not in old]))
        return tuple(old.get(job) or next(new) for job in jobs)

    async def _result(self, view: JobView, ready: Sequence[Ready]) -> Result:
        row = await self._find_old_job(view.job)
        return result_of(self._archive, row, self._keyring) if row else await super()._result(view, ready)

    async def _opened(self, view: JobView, ready: Sequence[Ready]) -> Result:
        row = await self._find_old_job(view.job)
        return result_of(self._archive, row, self._keyring) if row else await super()._opened(view, ready)

    async def element_logs(self, job: str) -> tuple[bytes, ...]:
        row = await self._find_old_job(job)
        return logs_of(self._archive, row, self._keyring) if row else await super().element_logs(job)

    async def receipt(self, job: str) -> Receipt:
        """Return the receipt, in the 0.1.0 format for an old job. `quorate.receipt.verify` handles both formats."""
        row = await self._find_old_job(job)
        return cast(Receipt, self._archive.receipt(row)) if row else await super().receipt(job)

    async def timeline(self, job: str) -> Timeline:
        await self._refuse_old(job, "timeline")
        return await super().timeline(job)

    async def _for_evm(self, job: str, *, refuted: bool) -> EvmReceipt:
        await self._refuse_old(job, "receipt for EVM contracts")
        return await super()._for_evm(job, refuted=refuted)

    async def _refuse_old(self, job: str, lacking: str) -> None:
        if await self._find_old_job(job):
            fix = f"quorate explain {job[:12]} and quorate receipt {job[:12]} show what it has"
            raise InvalidField(f"it is of release 0.1.0, which made no {lacking}", field="job", fix=fix)


def _place(view: JobView) -> bytes:
    return place_of(view.submitted_ms, bytes.fromhex(view.job))
