"""Keeps the pulses (members' heartbeats) and live logs of jobs in memory for their users (docs/adr/jobs.md). The node
cannot decrypt those of a private job. After a restart it requests the logs again."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Mapping

from quorate.jobs.requester.state import JobState, Slot
from quorate.jobs.requester.timeouts import QUIET_MS
from quorate.model.effects import Send
from quorate.model.responses.views import LivePart, LiveView, MemberPulse
from quorate.model.runs.live_log import PULSE_MS, STREAMS, TAIL_BYTES, AskLog, LogPart, Pulse, StreamName
from quorate.model.units import MIB, JobId, Millis, NodeId

JOBS_MAX = 1_024
JOB_BYTES_MAX = MIB
ALL_BYTES_MAX = 64 * MIB
PART_BYTES = 256
"""The overhead that is counted for each log part, so that the size limits also bound the number of parts."""


class LiveJob:
    """The last pulse of each member of one job, and the newest parts of its log."""

    def __init__(self) -> None:
        self.pulses: dict[NodeId, Pulse] = {}
        self.parts: deque[LivePart] = deque()
        self.size = 0
        self._received_end = dict.fromkeys(STREAMS, 0)
        self._requested: dict[StreamName, tuple[NodeId, int]] = {}
        self._unanswered: Counter[NodeId] = Counter()
        self._next_request_ms = 0

    def questions(self, state: JobState, now: Millis) -> list[Send]:
        """Return requests for the new output of each stream, about once a second."""
        if now < self._next_request_ms:
            return []
        requests = [request for stream in STREAMS if (request := self._build_request(state, stream))]
        if requests:
            self._next_request_ms = now + PULSE_MS * 3 // 4
        return requests

    def _build_request(self, state: JobState, stream: StreamName) -> Send | None:
        """Request the stream's new output from the most responsive member that has it. The request ends at an offset
        that two members have reached, so that one dishonest member cannot move the log beyond all others."""
        members = [slot.member for slot in state.current.live if slot.member in self.pulses]
        written = {member: self.pulses[member].written(stream) for member in members}
        witnesses = min(2, len(state.current.live))
        end = sorted(written.values())[-witnesses] if len(written) >= witnesses else 0
        if end <= self._received_end[stream]:
            return None
        member = min((member for member in members if written[member] >= end), key=lambda one: self._unanswered[one])
        self._unanswered[member] += 1
        self._requested[stream] = member, end
        start = max(self._received_end[stream], end - TAIL_BYTES)
        return Send(member, AskLog(agreement=state.agreement_id, stream=stream, start=start, end=end), after_save=False)

    def take(self, member: NodeId, part: LogPart) -> None:
        """Store a log part if it is the response to the stream's last request."""
        if self._requested.get(part.stream) != (member, part.end):
            return
        del self._requested[part.stream]
        self._unanswered[member] -= 1
        self._received_end[part.stream] = part.end
        self.parts.append(LivePart(member.hex(), part.stream, part.end, part.data))
        self.size += len(part.data) + PART_BYTES
        self.shrink(JOB_BYTES_MAX)

    def shrink(self, size: int) -> None:
        while self.size > max(0, size):
            self.size -= len(self.parts.popleft().data) + PART_BYTES


class LiveJobs:
    """The live data of all jobs that have had a pulse. It is kept after a job's end, because a cancelled or timed-out
    job has no other log. Space is reclaimed from the job whose last pulse is the oldest."""

    def __init__(self) -> None:
        self._jobs: dict[JobId, LiveJob] = {}

    def pulse(self, state: JobState, member: NodeId, pulse: Pulse, now: Millis) -> list[Send]:
        """Record the pulse of a member of the current round. Return the log requests to send."""
        job = self._jobs[state.job_id] = self._jobs.pop(state.job_id, LiveJob())
        if len(self._jobs) > JOBS_MAX:
            del self._jobs[next(iter(self._jobs))]
        job.pulses[member] = pulse
        return job.questions(state, now)

    def part(self, job_id: JobId, member: NodeId, part: LogPart) -> None:
        if job_id not in self._jobs:
            return
        self._jobs[job_id].take(member, part)
        room = ALL_BYTES_MAX
        for job in reversed(self._jobs.values()):
            job.shrink(room)
            room -= job.size

    def view(
        self, state: JobState, after: Mapping[StreamName, int], heard: Mapping[NodeId, Millis], now: Millis
    ) -> LiveView:
        """Return the status of the working members, and the log parts that extend beyond the offsets in `after`."""
        job = self._jobs.get(state.job_id) or LiveJob()
        slots = state.current.live if state.stage == "round" else ()
        return LiveView(
            agreement=state.agreement_id.hex() if state.agreement else "",
            ended=bool(state.ended_ms),
            members=tuple(
                _build_member_view(slot, job.pulses.get(slot.member), now - slot.last_heard(heard)) for slot in slots
            ),
            parts=tuple(part for part in job.parts if part.end > after[part.stream]),
        )


def _build_member_view(slot: Slot, pulse: Pulse | None, quiet_ms: int) -> MemberPulse:
    reported = pulse.stage if pulse else "running" if slot.started_ms else "asked"
    stage = "done" if slot.commit else "silent" if quiet_ms >= QUIET_MS else reported
    return MemberPulse(slot.member.hex(), stage, pulse.cpu_ms if pulse else 0, pulse.progress if pulse else b"")
