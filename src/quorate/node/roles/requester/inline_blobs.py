"""Sends small blobs together with a job's description (its *brief*), which saves a provider a round trip."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from cachetools import FIFOCache

from quorate.jobs.requester.receipt import list_drawn_members
from quorate.jobs.requester.state import JobState
from quorate.messaging.blob_pieces import PIECED_BLOB_BYTES_MAX
from quorate.model.effects import Send
from quorate.model.job import Job
from quorate.model.runs.workspace import RUN_INPUT
from quorate.model.signing.signed_statements import INLINE_BLOB_BYTES_MAX
from quorate.model.units import Digest, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.ports import Blobs
from quorate.privacy.tiers import tier_of

SENT_MAX = 4096  # how many (provider, program) pairs are remembered as sent
SCRIPTS_MAX = 16  # how many encrypted script inputs are cached in memory


class InlineBlobs:
    """Inlines a job's input every time, and a program only the first time. Providers request any blob they lack."""

    def __init__(self, blobs: Blobs) -> None:
        self._blobs = blobs
        self._programs_sent: set[tuple[NodeId, Digest]] = set()
        self._scripts = FIFOCache[Digest, bytes](SCRIPTS_MAX)

    def keep_script(self, job: Job, submitted: Mapping[Digest, bytes]) -> None:
        """Mark a script's input for inlining even above the usual size limit, which it exceeds because it also holds
        the code that starts the script. Skip public jobs: a third party's jury may need their input from the providers'
        disks, and only a download stores it there."""
        if job.core.resources.bandwidth_bytes_per_s:
            return  # only a download respects the bandwidth limit
        data = submitted.get(job.input_digest, b"")
        is_sealed_script = job.core.input_media == RUN_INPUT and tier_of(job.core).wraps_keys
        if is_sealed_script and INLINE_BLOB_BYTES_MAX < len(data) <= PIECED_BLOB_BYTES_MAX:
            self._scripts[job.input_digest] = data

    def send_along(self, state: JobState, briefs: Sequence[Send], turn: Turn) -> None:
        job = state.value
        if job.parts:
            for digest, member in zip(job.inputs, list_drawn_members(state), strict=False):
                self._send(digest, [brief for brief in briefs if brief.to == member], turn)
        else:
            self._send(job.input_digest, briefs, turn)
        if job.core.call:
            return  # an inline blob stays in memory, but a contract's providers need its program on disk
        program = job.core.module_blobs[0]
        if first := [brief for brief in briefs if (brief.to, program) not in self._programs_sent]:
            if len(self._programs_sent) >= SENT_MAX:
                self._programs_sent.clear()
            self._programs_sent.update((brief.to, program) for brief in first)
            self._send(program, first, turn)

    def _send(self, digest: Digest, briefs: Sequence[Send], turn: Turn) -> None:
        data = self._scripts.get(digest) or self._blobs.small(digest)
        if data is not None and (len(data) <= INLINE_BLOB_BYTES_MAX or digest in self._scripts):
            for brief in briefs:
                turn.send_along(brief.to, data, after_save=brief.after_save)
