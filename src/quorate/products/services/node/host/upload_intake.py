"""Fetches upload bodies, and queues each upload once enough voting replicas have it (see `rules/upload_rules.py`)."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial

from quorate.errors import QuorateError
from quorate.hosting.chunked_bodies import compute_body_limit, refuse_large_body
from quorate.hosting.head_chain import message_id
from quorate.model.services.service_bodies import UploadReport
from quorate.model.services.service_replication import MessageRefused
from quorate.model.services.service_slot import ServiceMessage
from quorate.model.services.web import ChunkedBody, WebReply, sentence
from quorate.model.units import Digest, NodeId
from quorate.node.loop.loop_turn import Turn, Work
from quorate.products.services.node.body_transfer import BodyTransfer
from quorate.products.services.node.host.member_context import MemberContext
from quorate.products.services.node.host.message_intake import GATEWAYS_MAX, MessageIntake
from quorate.products.services.node.host.replica import ServiceReplica
from quorate.products.services.node.host.stored_bodies import UNORDERED_BYTES_MAX
from quorate.products.services.rules import upload_rules
from quorate.products.services.rules.upload_rules import REPORT_COUNTS_MS, REPORT_MS

NO_ROOM = sentence(503, "too many uploads are under way at the members of this service; try again in a moment")


@dataclass
class _Upload:
    """An upload in progress. `reports` has each other voting replica's latest report: (has the body, time received)."""

    message: ServiceMessage
    body: ChunkedBody
    sender: NodeId
    since_ms: int
    held: ExitStack
    gateways: dict[NodeId, None] = field(default_factory=dict)  # an ordered set of those that sent the message
    reports: dict[NodeId, tuple[bool, int]] = field(default_factory=dict)
    task: asyncio.Task[None] | None = None
    stored_ms: int | None = None  # when this member finished storing the body
    reported_ms: int | None = None  # when it last sent its report to the other voting replicas


class UploadIntake:
    """A member's uploads. `under_way` maps message ids to those that are not yet in the agreed history."""

    def __init__(self, ctx: MemberContext, replica: ServiceReplica, intake: MessageIntake, make_progress: Work) -> None:
        self.under_way: dict[Digest, _Upload] = {}
        self._ctx = ctx
        self._replica = replica
        self._intake = intake
        self._make_progress = make_progress
        self._now = ctx.node.now
        self._transfer = ctx.node.part(BodyTransfer)

    def receive_message(self, sender: NodeId, message: ServiceMessage, turn: Turn) -> None:
        """Accept an upload from a gateway, or from a voting replica that forwards it."""
        key = message_id(message)
        if self._replica.history.has_message(key):
            self._intake.sent(sender, message, turn)
            return
        limit_bytes = compute_body_limit(self._replica.program.find_upload_bytes(self._replica.head))
        if key not in self.under_way and (body := message.request.chunked) and body.size_bytes > limit_bytes:
            refusal: WebReply | None = refuse_large_body(limit_bytes)
        else:
            refusal = self._admit(sender, key, message)
        if refusal:
            turn.send(sender, MessageRefused(self._ctx.record.service, key, refusal), after_save=False)
        elif len(gateways := self.under_way[key].gateways) < GATEWAYS_MAX:
            gateways[sender] = None

    def receive_report(self, sender: NodeId, report: UploadReport, turn: Turn) -> None:
        """Record a replica's report. The size is not checked, as that replica may run a release with another limit."""
        key = message_id(report.message)
        if not self._ctx.record.seat_of(sender) or self._replica.history.has_message(key):
            return
        if not report.has_body and key not in self.under_way:
            return  # otherwise replicas would keep an abandoned upload alive for each other
        refusal = self._admit(sender, key, report.message)
        if refusal is None:
            self.under_way[key].reports[sender] = report.has_body, self._now()
        elif refusal is NO_ROOM:  # respond anyway, so that a leader without capacity is not taken for dead
            turn.send(sender, UploadReport(report.service, report.message, has_body=False), after_save=False)

    def _admit(self, sender: NodeId, key: Digest, message: ServiceMessage) -> WebReply | None:
        """Start fetching the body unless that is already in progress, or return the error reply."""
        if key in self.under_way:
            return None
        body = message.request.chunked
        assert body is not None
        if refusal := self._intake.find_refusal(message):
            return refusal
        bodies = self._replica.history.bodies
        held = ExitStack()
        is_member = self._ctx.record.seat_of(sender) is not None
        if bodies.unordered_bytes > UNORDERED_BYTES_MAX:
            return NO_ROOM
        if not self._transfer.incoming.take(sender, body.size_bytes, held, is_member=is_member):
            return NO_ROOM
        upload = self.under_way[key] = _Upload(message, body, sender, self._now(), held)
        upload.task = asyncio.ensure_future(self._fetch(key, upload))
        return None

    async def _fetch(self, key: Digest, upload: _Upload) -> None:
        def list_sources() -> list[NodeId]:
            return [*upload.gateways, *(seat for seat, (has_body, _) in upload.reports.items() if has_body)]

        try:
            if not self._replica.history.bodies.has(upload.body):
                self._ctx.node.disk.require_room()
                chunks = await self._transfer.fetch(upload.body, list_sources, partial(self._ask, key, upload))
                await self._replica.others.store_body(upload.body, chunks)
        except QuorateError:
            self._drop(key)
        else:
            upload.stored_ms = self._now()
            upload.reported_ms = None
            self._ctx.node.put(self._make_progress)

    async def _ask(self, key: Digest, upload: _Upload, source: NodeId, digests: tuple[Digest, ...]) -> Sequence[bytes]:
        if source in upload.reports and upload.reports[source][0]:
            return await self._replica.others.ask_chunks(source, digests)
        return await self._transfer.ask_chunks(key, source, digests)

    def make_progress(self, turn: Turn) -> None:
        """Report to the other replicas, queue the uploads that are ready, and drop finished or expired ones."""
        now = self._now()
        for key, upload in list(self.under_way.items()):
            if self._replica.history.has_message(key):
                self._drop(key)
                for gateway in upload.gateways:
                    self._intake.sent(gateway, upload.message, turn)
            elif now - upload.since_ms > upload_rules.compute_lifetime_ms(upload.body):
                self._drop(key)
                self._intake.waiting.remove(key)
            else:
                self._replica.history.bodies.renew([upload.body])
                self._report(upload, turn)
                self._queue(key, upload)

    def _report(self, upload: _Upload, turn: Turn) -> None:
        if upload.reported_ms is None or self._now() - upload.reported_ms >= REPORT_MS:
            upload.reported_ms = self._now()
            report = UploadReport(self._ctx.record.service, upload.message, upload.stored_ms is not None)
            self._ctx.send(self._ctx.other_seats, report, turn)

    def _queue(self, key: Digest, upload: _Upload) -> None:
        if upload.stored_ms is None:
            return
        now = self._now()
        ctx = self._ctx
        reports = {
            seat: has_body
            for seat, (has_body, at_ms) in upload.reports.items()
            if now - at_ms <= REPORT_COUNTS_MS and ctx.record.seat_of(seat)
        }
        # Give the leader time to report, since it may have only just learned of the upload.
        if not ctx.leads and now - upload.stored_ms <= REPORT_COUNTS_MS:
            return
        overdue = (now - upload.stored_ms) // upload_rules.compute_transfer_ms(upload.body)
        if upload_rules.is_upload_ready(ctx.record, ctx.own, reports, overdue):
            self._intake.take(upload.sender, key, upload.message)
        elif not ctx.leads:
            self._intake.waiting.remove(key)  # such as when a new leader is still fetching the body

    def _drop(self, key: Digest) -> None:
        upload = self.under_way.pop(key)
        upload.held.close()
        if upload.task is not None:
            upload.task.cancel()

    def close(self) -> None:
        for key in list(self.under_way):
            self._drop(key)
