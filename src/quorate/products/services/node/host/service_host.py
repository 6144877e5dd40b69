"""The provider plugin that hosts services: it joins them, gets their keys, dispatches their messages, and leaves.

A slot is a batch of a service's messages. A term is the period of one leader, and a view change ends it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any

import msgspec

from quorate.crypto.wrapping import SealKey
from quorate.errors import NoNetwork, QuorateError
from quorate.execute.packages.file_store import PackageFiles
from quorate.hosting.keys import ServiceKey, SlotKey
from quorate.messaging.envelopes import Message
from quorate.model.nodes.device_profiles import profile_named
from quorate.model.offer import HostingOffer, Offer
from quorate.model.serialization.codec import V, decode
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_admin_calls import SealedCall, SealedReply
from quorate.model.services.service_bodies import UploadReport
from quorate.model.services.service_reads import AskReadNotes
from quorate.model.services.service_release import AskServiceKey, GiveServiceKey
from quorate.model.services.service_replication import (
    DraftRan,
    LeaderDoubted,
    MessageSent,
    SeatBeat,
    SlotDrafted,
    SlotOpened,
    SlotRan,
    VowGiven,
)
from quorate.model.services.service_traffic import AskTraffic
from quorate.model.units import Digest, MicroCredits, NodeId
from quorate.node.loop.loop_turn import Turn, in_turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.organisation_caps import PREPARING, OrganisationCaps
from quorate.node.package_transfer import file_range
from quorate.node.plugins import LocalWorkers, ProviderPlugin
from quorate.node.roles.provider.wheels import borrow_package
from quorate.products.services.node.host.billing import ServiceBills
from quorate.products.services.node.host.hosted_service import HostContext, HostedService, MakeRunner
from quorate.products.services.node.host.inter_service_messages import InterServiceMessages
from quorate.products.services.node.host.reads import MemberReading
from quorate.products.services.node.host.rows import RECORD, SCAN_ROWS, SEALED_KINDS, keys_of
from quorate.products.services.node.host.sealed_calls import SealedCallHandler
from quorate.products.services.node.host.traffic import MemberTraffic
from quorate.products.services.node.member_calls import MemberCalls
from quorate.products.services.node.record_cache import ServiceRecords
from quorate.products.services.runtime.native.releases import PackageSupply, read_lock
from quorate.products.services.runtime.workers import app_runners

ASK_KEY_S = 1.0
ASK_LEDGER_S = 120
"""How often the ledger is polled. It announces each change only once, and that event may be lost."""
HANDING_OVER_S = 600
"""How long a former member keeps a service, since it may be the only one that has the next slot."""

_ROW = ("service", b"lost terms")


class _Seated(msgspec.Struct, frozen=True):
    record: ServiceRecord
    key: GiveServiceKey


def service_host(local: LocalWorkers, node: Node) -> ServiceHost | None:
    if profile_named(local.config.device_profile):
        return None
    make = app_runners(local.settings, local.runtimes, local.artefacts, local.native, local.residents)
    host = ServiceHost(
        node, local.seal_key, lambda record: make(build_supply(node, record)), local.config.hosting_micro
    )
    node.package_sources.append(partial(lend_to_member, host.services, local.native.store.files))
    return host


class ServiceHost(ProviderPlugin):
    """Hosts `services`, the services whose key this node has. `listeners` get their entries (see `HostContext`)."""

    def __init__(self, node: Node, seal_key: SealKey, runner: MakeRunner, prices: Sequence[int]) -> None:
        self.node = node
        self.slot_key = SlotKey(seal_key)
        self.offer = HostingOffer(self.slot_key.public, *map(MicroCredits, prices))
        self.services: dict[Digest, HostedService] = {}
        self.questions = SealedCallHandler(node)
        self._context = HostContext(node, self.slot_key, runner, [])
        self.listeners = self._context.listeners
        self.traffic = MemberTraffic(node, self.services)
        self.listeners.append(self.traffic.count_messages)
        self.questions.add(AskTraffic, self.traffic.report)
        self.reading = MemberReading(node, self.services, self.traffic)
        self.listeners.append(self.reading.committed)
        self.questions.add(AskReadNotes, self.reading.notes)
        self._letters = InterServiceMessages(self._context, self.services)
        self._seal_key = seal_key
        self._records = node.part(ServiceRecords)
        self._keys: dict[Digest, GiveServiceKey] = {}
        self._unkeyed: dict[Digest, ServiceRecord] = {}
        self._joining: set[Digest] = set()
        self._leaving: set[Digest] = set()
        self._lost = LostTerms()
        self._pending: dict[Digest, HostedService] = {}
        self._bills = ServiceBills(node, self.slot_key, self.services, self.reading.load)
        self._records.listeners.append(self._on_record)
        node.part(MemberCalls)
        node.read(GiveServiceKey, self._key_given)
        node.read(AskServiceKey, self._key_asked)
        node.read(SealedCall, self._on_call)
        node.read(MessageSent, self._message_sent)
        node.read(UploadReport, self._upload_reported)
        self._read(SlotOpened, lambda msg: msg.signed.lead, lambda hosted: hosted.order.slot_opened)
        self._read(SlotDrafted, lambda msg: msg, lambda hosted: hosted.order.slot_drafted)
        self._read(DraftRan, lambda msg: msg.signed.result, lambda hosted: hosted.order.drafts.draft_ran)
        self._read(SlotRan, lambda msg: msg.result, lambda hosted: hosted.order.slot_ran)
        self._read(SeatBeat, lambda msg: msg, lambda hosted: hosted.order.seat_beat)
        self._read(LeaderDoubted, lambda msg: msg, lambda hosted: hosted.view_change.doubted)
        self._read(VowGiven, lambda msg: msg.signed.vow, lambda hosted: hosted.view_change.vow_given)

    def extend(self, offer: Offer) -> Offer:
        return msgspec.structs.replace(offer, hosting=self.offer)

    def restore(self, turn: Turn) -> None:
        node = self.node
        self._lost.restore(node, turn)
        for _, row in node.ports.store.scan(RECORD):
            seated = unpack(row, _Seated)
            hosted = self._keep(seated.record, seated.key, turn)
            self.traffic.begin(hosted, "restarted")
            node.attempt(seated.record.service, partial(self._apply_record, hosted, seated.record), turn)
        node.spawn(self._watch())
        node.spawn(self._letters.watch())

    async def close(self) -> None:
        for hosted in list(self.services.values()):
            await hosted.close()

    def _read(
        self,
        kind: type[V],
        about: Callable[[V], Any],
        reader: Callable[[HostedService], Callable[[NodeId, V, Turn], None]],
    ) -> None:
        """Register a reader for a type of member message. `about` extracts the part that has the service and term."""

        def read(message: Message, turn: Turn) -> None:
            msg = decode(message.body, kind)
            hosted, sender = self.services.get(about(msg).service), message.sender
            if hosted is None or about(msg).term > hosted.record.term:
                self._records.refresh(about(msg).service, sender)
            if hosted is None or not (sender in hosted.record.members or (kind is SlotOpened and hosted.record.first)):
                return
            if sender in hosted.record.members:
                hosted.place.heard[sender] = self.node.now()
            reader(hosted)(sender, msg, turn)
            self._schedule(hosted)

        self.node.read(kind, read)

    def _message_sent(self, message: Message, turn: Turn) -> None:
        sent = decode(message.body, MessageSent)
        if hosted := self.services.get(sent.service):
            receive = hosted.upload_intake.receive_message if sent.message.request.chunked else hosted.intake.sent
            receive(message.sender, sent.message, turn)
            self._schedule(hosted)

    def _upload_reported(self, message: Message, turn: Turn) -> None:
        report = decode(message.body, UploadReport)
        if (hosted := self.services.get(report.service)) and report.message.request.chunked:
            hosted.upload_intake.receive_report(message.sender, report, turn)
            self._schedule(hosted)

    def _schedule(self, hosted: HostedService) -> None:
        """Defer the service's work to the end of this loop turn, so that all messages of the turn share a slot."""
        self._pending[hosted.record.service] = hosted

    def on_turn_end(self, turn: Turn) -> None:
        while self._pending:
            service, hosted = self._pending.popitem()
            self.node.attempt(service, hosted.make_progress, turn)

    def _on_call(self, message: Message, turn: Turn) -> None:
        call = decode(message.body, SealedCall)
        if (hosted := self.services.get(call.service)) is None:
            turn.send(message.sender, SealedReply(call.service, call.nonce, b""), after_save=False)
        elif call.member == self.node.node_id and not self.traffic.answer_exporter(hosted, message.sender, call, turn):
            self.questions.called(hosted, message.sender, call)

    # Joining

    async def _watch(self) -> None:
        while True:
            pause_s = ASK_KEY_S
            with suppress(NoNetwork):
                answer = await self._records.ask(account=self.node.node_id)
                for service in list(self.services.keys() - {record.service for record in answer} - self._leaving):
                    await self._records.ask(service=service)
                if not self._lost.known.is_set():
                    self.node.put(partial(self._lost.note, answer))
                pause_s = ASK_LEDGER_S
            await asyncio.sleep(pause_s)

    def _on_record(self, record: ServiceRecord, turn: Turn) -> None:
        service = record.service
        if hosted := self.services.get(service):
            if record.revision > hosted.record.revision:
                turn.save(RECORD, service, pack(_Seated(record, self._keys[service])))
                self._apply_record(hosted, record, turn)
        elif not self._is_in(record):
            self._unkeyed.pop(service, None)
        elif service in self._unkeyed:
            self._unkeyed[service] = record
        elif service not in self._joining:
            self._joining.add(service)
            self.node.spawn_contained(service, self._join(service))

    def _apply_record(self, hosted: HostedService, record: ServiceRecord, turn: Turn) -> None:
        hosted.order.is_forgetful = self._lost.has_term_of(record)
        hosted.changed(record, turn)
        if not self._is_in(record) and record.service not in self._leaving:
            self._leaving.add(record.service)
            self.node.spawn_contained(record.service, self._leave(hosted))

    def _is_in(self, record: ServiceRecord) -> bool:
        return record.status != "ended" and self.node.node_id in record.members

    async def _join(self, service: Digest) -> None:
        """Join only after checking with the ledger, as a replayed record could make ex-members fork the history."""
        await self._lost.known.wait()
        with suppress(NoNetwork):
            for record in filter(self._is_in, await self._records.ask(service=service)):
                self._unkeyed[service] = record
        self._joining.discard(service)
        await self._ask_for_key(service)

    async def _ask_for_key(self, service: Digest) -> None:
        def ask(members: tuple[NodeId, ...], turn: Turn) -> None:
            for member in set(members) - {self.node.node_id}:
                turn.send(member, AskServiceKey(service), after_save=False)

        pause_s = ASK_KEY_S / 8
        while record := self._unkeyed.get(service):
            self.node.put(partial(ask, record.members))
            await asyncio.sleep(pause_s := min(2 * pause_s, 30 * ASK_KEY_S))

    def _key_asked(self, message: Message, turn: Turn) -> None:
        service = decode(message.body, AskServiceKey).service
        if (hosted := self.services.get(service)) is None:
            return
        if (seat := hosted.record.seat_or_copy_of(message.sender)) is None:
            self._records.refresh(service, message.sender)
        else:
            turn.send(message.sender, hosted.key.wrap_for_member(service, seat), after_save=False)

    def _key_given(self, message: Message, turn: Turn) -> None:
        given = decode(message.body, GiveServiceKey)
        if record := self._unkeyed.get(given.service):
            self._keep(record, given, turn).make_progress(turn)
            del self._unkeyed[given.service]
            turn.save(RECORD, given.service, pack(_Seated(record, given)))
        elif given.service not in self.services:
            self._records.refresh(given.service, message.sender)

    def _keep(self, record: ServiceRecord, given: GiveServiceKey, turn: Turn) -> HostedService:
        hosted = HostedService(self._context, record, ServiceKey.unwrap_given(given, record, self._seal_key))
        self.services[record.service], self._keys[record.service] = hosted, given
        self._bills.begin(hosted)
        self.traffic.begin(hosted, "joined" if record.start.count else "opened")
        if self._lost.has_term_of(record):
            hosted.order.vow(turn)
        return hosted

    # Leaving

    async def _leave(self, hosted: HostedService) -> None:
        service = hosted.record.service
        await asyncio.sleep(0 if hosted.record.status == "ended" else HANDING_OVER_S)
        if not self._is_in(hosted.record):
            await hosted.close()
            while await in_turn(self.node.put, partial(self._erase, service)):
                pass
            self._records.refresh(service)
        self._leaving.discard(service)

    def _erase(self, service: Digest, turn: Turn) -> bool:
        """Delete some rows, and return whether more may remain. The record goes last, so a restart resumes this."""
        store = self.node.ports.store
        rows = list(islice(((kind, key) for kind in SEALED_KINDS for key in keys_of(store, kind, service)), SCAN_ROWS))
        for row in rows or [(RECORD, service)]:
            turn.save(*row, None)
        if not rows:
            del self.services[service], self._keys[service]
        return bool(rows)


class _LastLost(msgspec.Struct, frozen=True):
    terms: dict[bytes, int]


class LostTerms:
    """The terms in which this member may have signed something that its store no longer records.

    A deleted store looks like a new one, except that a really new node is not yet a member of any service. So every new
    or restored store asks the ledger once for its services, and signs in them only from their next term on. A service
    that it joined just before the response gets one needless view change. Until `known` is set, every term is lost.
    """

    def __init__(self) -> None:
        self.known = asyncio.Event()
        self._last = _LastLost({})

    def restore(self, node: Node, turn: Turn) -> None:
        if node.drain.is_recovering:
            turn.save(*_ROW, None)  # the recovery may end before the ledger has responded
        elif row := node.ports.store.load(*_ROW):
            self._last = unpack(row, _LastLost)
            self.known.set()

    def note(self, answer: Iterable[ServiceRecord], turn: Turn) -> None:
        """Record the current terms from the ledger's response to this node's request. An event could be stale."""
        self._last = _LastLost({record.service: record.term for record in answer})
        turn.save(*_ROW, pack(self._last))
        self.known.set()

    def has_term_of(self, record: ServiceRecord) -> bool:
        return not self.known.is_set() or record.term <= self._last.terms.get(record.service, 0)


def build_supply(node: Node, record: Callable[[], ServiceRecord]) -> PackageSupply:
    """Return a service's package source, which asks its members first and charges the owner's quota."""

    async def borrow(sha256: bytes, size_bytes: int, target: Path) -> bool:
        return await borrow_package(node, sha256, size_bytes, target, first=record().members)

    return PackageSupply(borrow, lambda: node.part(OrganisationCaps).allowance(PREPARING, record().owner))


async def lend_to_member(
    services: Mapping[Digest, HostedService], files: PackageFiles, peer: NodeId, sha256: Digest, offset: int, size: int
) -> bytes | None:
    """Return a range of a package file if `peer` is a member of a service that uses the package."""
    shared = (hosted for hosted in services.values() if peer in hosted.record.members)
    return await file_range(files, sha256, offset, size) if any(map(partial(_uses, sha256), shared)) else None


def _uses(sha256: Digest, hosted: HostedService) -> bool:
    with suppress(QuorateError):
        if (release := hosted.program.release(hosted.head)) is not None and release.is_native:
            return any(package.sha256 == sha256 for package in read_lock(release, hosted.program.pieces).packages)
    return False
