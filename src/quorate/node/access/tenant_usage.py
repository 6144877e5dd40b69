"""Tracks which blobs and contracts each tenant (`space`) may refer to, and how much of its quotas it uses. Each row is
written before the work that it counts, so it reaches the disk no later than that work."""

from __future__ import annotations

import contextlib
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache

import msgspec

from quorate.access.caller import ALL_HOLDERS
from quorate.access.limits import require_within
from quorate.crypto.digests import EMPTY_BLOB
from quorate.errors import QuotaReached, UnknownJob
from quorate.market.bonds import fees_micro
from quorate.market.pricing import place_micro, spend_at_most
from quorate.model.agreement import Agreement
from quorate.model.job import Job
from quorate.model.responses.access_views import QuotaUse
from quorate.model.units import AMOUNT_MAX, DAY_MS, DIGEST_BYTES, NodeId
from quorate.node.access.authentication import OF_ALL_TICKETS, Authenticator
from quorate.node.loop.rows import pack, unpack
from quorate.node.roles.requester.role import Requester
from quorate.verify.methods import uses_check

_BLOB, _CONTRACT, _JOB, _DAY = "tenant_blob", "tenant_contract", "tenant_job", "tenant_day"


class _Day(msgspec.Struct, frozen=True):
    number: int
    paid_micro: int = 0
    sent_bytes: int = 0  # uploaded to the node


class TenantUsage:
    def __init__(self, requester: Requester, gate: Authenticator) -> None:
        self._requester = requester
        self._gate = gate
        self._expiry_index = requester.node.expiry_index
        self._rows = self._expiry_index.rows
        self._clock = requester.node.ports.clock
        self._arriving = Counter[bytes]()
        self._unsettled = defaultdict[bytes, dict[bytes, int]](dict)
        self._signer = lru_cache(maxsize=4_096)(self._load_signer)
        for key, row in self._rows.store.scan(_JOB):
            self._unsettled[key[:DIGEST_BYTES]][key[DIGEST_BYTES:]] = int.from_bytes(row)
        requester.is_of_tenant = lambda job: any(job in jobs for jobs in self._unsettled.values())
        requester.copies.name_tenant = self._name_tenant

    # Ownership

    def _name_tenant(self, signer: NodeId) -> str:
        return next((tenant.name for tenant in self._gate.tenants.values() if signer in tenant.people), "")

    def signer_of(self, job: bytes) -> NodeId | None:
        try:
            return self._signer(job)
        except UnknownJob:
            return None

    def _load_signer(self, job: bytes) -> NodeId:
        if (state := self._requester.history.get(job)) is None:
            raise UnknownJob("this node has no record of the job yet")
        return state.job.signer

    def jobs_beginning(self, text: str) -> list[bytes]:
        return self._requester.jobs.keys_beginning(text)

    def has_blob(self, space: bytes, digest: bytes) -> bool:
        return digest == EMPTY_BLOB or self._rows.load(_BLOB, space + digest) is not None

    def add_blobs(self, space: bytes, digests: Iterable[bytes]) -> None:
        for digest in digests:
            self._rows.put(_BLOB, space + digest, b"")
            self._expiry_index.use([(_BLOB, space + digest)], self._expiry_index.usual_days)

    def has_contract(self, space: bytes, contract: bytes) -> bool:
        return self._rows.load(_CONTRACT, space + contract) is not None

    def add_contract(self, space: bytes, contract: bytes) -> None:
        self._rows.put(_CONTRACT, space + contract, b"")

    # Quotas

    def used(self, space: bytes) -> QuotaUse:
        jobs_open = held_micro = 0
        for job, price_micro in list(self._unsettled[space].items()):
            if state := self._requester.jobs.live.get(job):
                jobs_open += not state.ended_ms
                held_micro += price_micro
            elif job in self._arriving and not self._requester.jobs.knows(job):
                jobs_open, held_micro = jobs_open + 1, held_micro + price_micro
            else:
                self._close(space, job)
        today = self._today(space)
        spend_micro = min(AMOUNT_MAX, today.paid_micro + held_micro)
        return QuotaUse(jobs_open, spend_micro, today.sent_bytes, self._gate.streams[space])

    def forget_holders(self) -> None:
        """Close the settled jobs of ticket holders, who seldom send the further request that would make `used` do
        so."""
        for space in self._unsettled.keys() - self._gate.tenants.keys():
            self.used(space)
            if not self._unsettled[space]:
                del self._unsettled[space]

    def _close(self, space: bytes, job: bytes) -> None:
        """Stop counting a job that was settled or refused, and add its cost to today's spending."""
        del self._unsettled[space][job]
        self._rows.put(_JOB, space + job, None)
        state = self._requester.history.get(job)
        if state and state.settled_ms // DAY_MS >= self._today(space).number and (settled := state.settled):
            self._count(space, paid_micro=settled.paid_micro + self._fees_micro(state.value, state.terms))

    def price_micro(self, job: Job) -> int:
        """Return the most that the job can cost at the current offers, or its budget if no offer fits."""
        if job.core.disputes:
            return job.core.budget_micro
        panel = self._requester.contracts.panel_prices(job.core.call.contract) if job.core.call else None
        found = self._requester.market.try_match(
            job, self._requester.jobs.live.values(), self._clock.now_ms(), panel or ()
        )
        if found is None:
            return job.core.budget_micro
        terms = found.agreement
        most_micro: int = spend_at_most(terms)
        if uses_check(terms.proof):  # its escrow can grow, to one run for each operator
            operators = {entry.operator for entry in found.roster.entries if entry.can_be_asked}
            most_micro = min(job.core.budget_micro, len(operators) * place_micro(terms))
        return most_micro + self._fees_micro(job, terms)

    def _fees_micro(self, job: Job, terms: Agreement) -> int:
        return fees_micro(job.core, self._requester.node.genesis, terms)

    @contextlib.contextmanager
    def taking(self, space: bytes, size_bytes: int, prices: Mapping[bytes, int]) -> Iterator[None]:
        """Count bytes and jobs before the node accepts them, so that two requests cannot use the same quota. Raise
        QuotaReached, counting nothing, if they do not fit. Resubmitted jobs are not counted again."""
        used = self.used(space)
        unsettled = self._unsettled[space]
        knows = self._requester.jobs.knows
        new = {job: price for job, price in prices.items() if job not in unsettled and not knows(job)}
        more = QuotaUse(len(new), sum(new.values()), size_bytes)
        require_within(self._gate.quotas_in(space), used, more, self._clock.now_ms())
        if space and space not in self._gate.tenants:
            self._count_for_all_holders(size_bytes)
        self._count(space, sent_bytes=size_bytes)
        for job, price in new.items():
            unsettled[job] = price
            self._rows.put(_JOB, space + job, price.to_bytes(8))
        self._arriving.update(prices.keys())
        try:
            yield
        finally:
            self._arriving -= Counter(prices.keys())

    def _count_for_all_holders(self, size_bytes: int) -> None:
        if self._today(ALL_HOLDERS).sent_bytes + size_bytes > (quota := OF_ALL_TICKETS.upload_day_bytes):
            message, limit = (
                "callers who pay with tickets have used up their shared daily upload quota",
                f"{quota:,} bytes a day (UTC) for all of them",
            )
            refusal = QuotaReached(
                message, field="upload_day_bytes", limit=limit, fix="upload less, or wait until the next day (UTC)"
            )
            raise refusal.after((DAY_MS - self._clock.now_ms() % DAY_MS) // 1000 + 1)
        self._count(ALL_HOLDERS, sent_bytes=size_bytes)

    def _today(self, space: bytes) -> _Day:
        row, number = self._rows.load(_DAY, space), self._clock.now_ms() // DAY_MS
        return day if row and (day := unpack(row, _Day)).number >= number else _Day(number)

    def _count(self, space: bytes, paid_micro: int = 0, sent_bytes: int = 0) -> None:
        day = self._today(space)
        self._rows.put(_DAY, space, pack(_Day(day.number, day.paid_micro + paid_micro, day.sent_bytes + sent_bytes)))
        self._expiry_index.use([(_DAY, space)], self._expiry_index.usual_days)
