"""The part of the client that watches a node and its jobs. It needs no key."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator

from quorate.api import endpoints
from quorate.client.api_client import ApiClient
from quorate.errors import NotServing
from quorate.model.market_views import MarketOrder, MarketView
from quorate.model.monitoring_views import BackupView, Counts, JobChange, Period, ProviderList, Timeline
from quorate.model.units import HOUR_MS
from quorate.model.views import JobList, JobView


class MonitoringMethods:
    _api: ApiClient

    async def page(
        self, limit: int = 100, *, state: str = "", text: str = "", since_ms: int = 0, cursor: str = ""
    ) -> JobList:
        """Jobs, newest first. `state` is `open`, or states with commas between them. `text` is a part of the name, or
        the beginning of the id. `cursor` is the `next` of the page before."""
        jobs: tuple[JobView, ...] = ()
        while True:
            part = await self._api.ask(
                endpoints.listing, endpoints.Newest(limit - len(jobs), state, text, since_ms, cursor)
            )
            jobs, cursor = jobs + part.jobs, part.next
            if not cursor or len(jobs) >= limit:
                return JobList(jobs, next=cursor)

    async def list(self, limit: int = 100, *, state: str = "", text: str = "") -> tuple[JobView, ...]:
        """The jobs of the first `page`."""
        return (await self.page(limit, state=state, text=text)).jobs

    async def changes(self, after: str = "") -> AsyncIterator[JobChange]:
        """Yields the newest view of each job that changes after this cursor, or from now on. The first change, and one
        in 15 s, has no job. Raises NoNetwork when the node goes: call it again with the last cursor."""
        while True:  # a stream ends with its session
            async with contextlib.aclosing(self._api.changes(endpoints.changes, endpoints.EventPlace(after))) as stream:
                async for change in stream:
                    after = change.cursor
                    yield change

    async def timeline(self, job: str) -> Timeline:
        """The steps of a job with their times, who ran it, how they voted, and what they were paid."""
        endpoints.require_job_id(named := job.strip().lower())
        return await self._api.ask(endpoints.timeline, endpoints.JobName(named))

    async def counts(self, per: Period = "minute", last: int = 60) -> Counts:
        """Your settled jobs in each of the `last` minutes or hours."""
        return await self._api.ask(endpoints.counts, endpoints.LastPeriods(per, last))

    async def providers(self) -> ProviderList:
        return await self._api.ask(endpoints.providers, None)

    async def market(
        self,
        kind: str = "",
        function: str = "",
        privacy: str = "",
        region: str = "",
        *,
        by: MarketOrder = "near",
        pays_micro: int = 0,
    ) -> MarketView:
        """Who offers what, the median prices, and the open auctions. `privacy` and `region` may have several names,
        with commas between."""
        return await self._api.ask(
            endpoints.market, endpoints.MarketQuery(kind, function, privacy, region, by, pays_micro)
        )

    async def metrics(self) -> str:
        """The metrics of your node, as Prometheus reads them."""
        return await self._api.ask(endpoints.metrics, None)

    async def is_ready(self) -> bool:
        """Whether your node takes work."""
        try:
            await self._api.ask(endpoints.readiness, None)
        except NotServing:
            return False
        return True

    async def back_up(self) -> BackupView:
        """Lets the node write a backup on its own machine."""
        return await self._api.ask(endpoints.back_up, None, HOUR_MS)

    async def backups(self) -> tuple[BackupView, ...]:
        views = await self._api.ask(endpoints.backups, None)
        return tuple(views)

    async def check_backup(self, name: str) -> BackupView:
        """Raises BadBackup unless the backup passes the checks that a restore makes of its file."""
        return await self._api.ask(endpoints.check_backup, endpoints.BackupName(name), HOUR_MS)

    async def restore(self, name: str) -> BackupView:
        """Sets the drained node back to this backup; it restarts. Returns a new backup of the state before."""
        return await self._api.ask(endpoints.restore, endpoints.BackupName(name), HOUR_MS)
