"""What a provider does before and after a session."""

from __future__ import annotations

from quorate.model.job import Job
from quorate.privacy.tier import OpenedInput, Place
from quorate.privacy.tiers.sealed import SealedMember
from quorate.privacy.tiers.shares.parts import open_part


class SharesMember(SealedMember):
    def open(self, job: Job, place: Place, wrapped: bytes, blob: bytes) -> OpenedInput:
        return open_part(job, place, wrapped, blob)
