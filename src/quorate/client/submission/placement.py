"""Decides whether the user's own node runs a draft (`market/placement.py`), and encrypts its key for that node."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import msgspec

from quorate.api import endpoints
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import within_caps
from quorate.client.drafting.offered_limits import raise_limits, with_scratch
from quorate.client.keys.sealing import Parties, quoted_core
from quorate.client.submission.large_jobs import assume_data_set
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.digests import body_digest
from quorate.market.placement import everyday_memory_bytes, find_local_obstacle, place, require_here
from quorate.model.job import JobCore, JobLimits
from quorate.model.responses.views import OwnMachine
from quorate.model.units import Millis
from quorate.privacy.tier import SealedJob
from quorate.privacy.tiers import tier_of
from quorate.verify.methods import OWN

NO_AGREEMENT = body_digest("agreement", b"")
"""A job on the user's own node has no agreement, so its wrapped key and its tags refer to this empty one."""


class Placer:
    """Decides whether drafts run on the user's own node or on the market.

    `may_ask` is true if the node runs jobs and belongs to the user. Otherwise a draft that may run anywhere goes to the
    market without a request to the node.
    """

    def __init__(self, parties: Parties, api: ApiClient, caps: JobLimits) -> None:
        self.may_ask = False
        self._parties = parties
        self._api = api
        self._caps = caps
        self._machine: OwnMachine | None = None

    async def machine(self) -> OwnMachine:
        """Fetch the description of the node's machine. Drop its offer if the user has to sign in to the node.

        Such a node belongs to somebody else, who could use an offer to obtain the keys of the user's jobs.
        """
        machine = await self._api.ask(endpoints.own_machine, None)
        self._machine = msgspec.structs.replace(machine, offer=None) if self._api.signs_in else machine
        return self._machine

    async def placed(self, drafts: Sequence[Draft]) -> Sequence[Draft]:
        """Return the drafts with their placement. Raises CannotRunHere if one must run here but cannot."""
        if not any(map(self._needs_placing, drafts)):
            return drafts
        machine = await self.machine()
        found = []
        for draft in drafts:
            found.append(self._place_draft(draft, machine))
            machine = msgspec.structs.replace(machine, busy=machine.busy + found[-1].is_here)
        return found

    def _needs_placing(self, draft: Draft) -> bool:
        return not draft.is_placed and (draft.is_here or (self.may_ask and draft.proof == draft.usual_proof))

    def _place_draft(self, draft: Draft, machine: OwnMachine) -> Draft:
        if not self._needs_placing(draft):
            return draft
        variants = [self._fit_limits(variant, machine) for variant in draft.variants]
        rule = find_local_obstacle if draft.is_here else place
        if fitting := next((one for one in variants if not rule(self.core(one), machine)), None):
            return replace(fitting, proof=OWN, is_placed=True)
        if draft.is_here:
            require_here(self.core(variants[-1]), machine)
        return replace(draft, is_placed=True)

    def _fit_limits(self, draft: Draft, machine: OwnMachine) -> Draft:
        """Fit the limits that the user has not set to the machine's capacity."""
        caps = self._caps
        if machine.offer:
            draft = raise_limits(draft, caps, machine.offer.memory_bytes_max, machine.offer.storage_bytes)
            memory_bytes = min(caps.memory_bytes, everyday_memory_bytes(machine.offer))
            caps = msgspec.structs.replace(caps, memory_bytes=memory_bytes, fuel=min(caps.fuel, machine.offer.fuel_max))
        draft = within_caps(draft, caps)
        if machine.offer and draft.program.disk_capability in machine.offer.capabilities:
            return with_scratch(draft, machine.offer.storage_bytes)
        return replace(draft, scratch_bytes=0)

    def core(self, draft: Draft) -> JobCore:
        return quoted_core(assume_data_set(draft), self._parties, Millis(0))

    async def wrap(self, draft: Draft, sealed: SealedJob) -> bytes:
        """Encrypt the input key for the user's node. Return empty bytes unless that node is to run a sealed job."""
        if not draft.is_here or sealed.keys is None:
            return b""
        machine = self._machine or await self.machine()
        require_here(sealed.job.core, machine)
        assert machine.offer is not None
        return tier_of(sealed.job.core).owner.wrap(sealed.job, sealed.keys, NO_AGREEMENT, machine.offer, 1)
