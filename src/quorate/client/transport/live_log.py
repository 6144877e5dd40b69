"""Opens what the members of a job report while they work: progress and the live log. Nobody has voted on any of it."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator
from dataclasses import dataclass, field
from statistics import median_low
from typing import NamedTuple

from quorate.api import endpoints
from quorate.client.transport.api_client import ApiClient
from quorate.errors import NoNetwork, PeerError
from quorate.model.responses.views import LivePart, LiveView, MemberPulse
from quorate.model.runs.live_log import PROGRESS_MAX, STREAMS, StreamName
from quorate.model.units import Digest, NodeId
from quorate.privacy.tier import JobKeys
from quorate.privacy.tiers import tier_of_keys

LOOK_S = 0.5


class LiveMember(NamedTuple):
    """One member: its stage (see `MemberPulse`), the processor time of its guest, and the progress that the program
    has reported there, from 0 to 1."""

    node: str
    stage: str
    cpu_ms: int
    progress: float | None


@dataclass(frozen=True)
class LiveText:
    """Bytes that the program wrote to a stream, as one member says. The `skipped` bytes before them are missing. Do not
    print `data` to a terminal as it is: it may hold control characters."""

    stream: StreamName
    skipped: int
    data: bytes = field(repr=False)


class Live(NamedTuple):
    """A job at one moment: its members at work, and the live log since the last reading."""

    members: tuple[LiveMember, ...]
    log: tuple[LiveText, ...]
    ended: bool
    fetched_bytes: int = 0
    fetching_bytes: int = 0
    """The bytes of data sets that the fetching members need together. They have about `fetched_bytes` of these."""

    @property
    def progress(self) -> float | None:
        """From 0 to 1: the middle of what the members report, so that one of them cannot bend it."""
        reported = [member.progress for member in self.members if member.progress is not None]
        return median_low(reported) if reported else None

    @property
    def cpu_ms(self) -> int:
        return median_low([member.cpu_ms for member in self.members] or [0])

    @property
    def stages(self) -> str:
        """Such as `3 running, 1 silent`."""
        counted = Counter(member.stage for member in self.members)
        return ", ".join(f"{count} {stage}" for stage, count in counted.most_common())


class LiveReader:
    """Reads the live log of one job, each byte once. A public job has no `keys`."""

    def __init__(self, api: ApiClient, job: str, keys: JobKeys | None) -> None:
        self._api = api
        self._job = job
        self._open = tier_of_keys(keys).owner.live_opener(keys)
        self._read = dict.fromkeys(STREAMS, 0)

    async def read(self) -> Live:
        ask = endpoints.LogPlace(self._job, self._read["stdout"], self._read["stderr"])
        view = await self._api.ask(endpoints.live, ask)
        log = tuple(text for part in view.parts if (text := self._text(view, part)))
        members = tuple(self._member(view, member) for member in view.members)
        return Live(members, log, view.ended, view.fetched_bytes, view.fetching_bytes)

    async def follow(self) -> AsyncGenerator[Live, None]:
        """Looks twice a second until the job has ended. Waits for a node that restarts."""
        while True:
            try:
                seen = await self.read()
            except NoNetwork:
                await self._api.wait_for_return()
                continue
            yield seen
            if seen.ended:
                return
            await asyncio.sleep(LOOK_S)

    def _text(self, view: LiveView, part: LivePart) -> LiveText | None:
        data, new = self._opened(view, part.node, part.data), part.end - self._read[part.stream]
        if not data or new <= 0:
            return None
        self._read[part.stream] = part.end
        return LiveText(part.stream, max(0, new - len(data)), data[-new:])

    def _member(self, view: LiveView, member: MemberPulse) -> LiveMember:
        data = self._opened(view, member.node, member.progress) if member.progress else b""
        progress = min(int.from_bytes(data), PROGRESS_MAX) / PROGRESS_MAX if data else None
        return LiveMember(member.node, member.stage, member.cpu_ms, progress)

    def _opened(self, view: LiveView, member: str, data: bytes) -> bytes:
        """Empty if it does not open: a member must not be able to end the watching."""
        try:
            return self._open(Digest(bytes.fromhex(view.agreement)), NodeId(bytes.fromhex(member)), data)
        except PeerError:
            return b""
