"""Executes a slot (a block of messages). Members, `serve --here` and `replay` all use this code, and get the same
entry. `admission.py` has already validated the messages, so here every message gets a number and a reply.

A *head* summarizes a service after a slot, an *end* is a call's result, and a *letter* goes to another service. A
native app's results may differ, so members first run a *draft* of the slot, and record a `decision` on the results.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby

from msgspec.structs import replace

from quorate.crypto.digests import digest, value_digest
from quorate.hosting.chunked_bodies import compute_body_limit, refuse_large_body
from quorate.hosting.head_chain import build_leaf_tree, compute_private_digest, message_id, slot_digest
from quorate.hosting.keys import ServiceKey
from quorate.hosting.merkle_dag import DATA, RELEASE, Branch, Pieces, read_chunk, read_release, walk_chunks
from quorate.model.serialization.codec import decode, encode
from quorate.model.services.service_release import TICK_MS_MIN, Release
from quorate.model.services.service_slot import (
    CallEnd,
    MessageAnswered,
    MessageOutcome,
    MessageSlot,
    SentFile,
    ServiceHead,
    ServiceLetter,
    ServiceMessage,
    SlotDecision,
    SlotEntry,
    StreamEvent,
)
from quorate.model.services.web import (
    OWN_PATHS,
    TICKS_HEADER,
    WebHeader,
    WebReply,
    WebRequest,
    count_body_bytes,
    header_of,
    sentence,
)
from quorate.model.units import MINUTE_MS, Digest, Fuel, Millis
from quorate.products.services.rules.owner_signatures import order_in
from quorate.products.services.runtime.runner_interface import AppCall, AppEnd, AppRunner, AppState

PIECES_A_STEP = 64
ERROR_BYTES = 1024  # how much of a failed start's reply is quoted
ENTRY_BYTES = 512
"""The overhead that each message adds to the size of the history, in addition to its bodies and its log."""
TICK = WebRequest("POST", OWN_PATHS + "tick", (), b"")  # the request of a timer message
START = WebRequest("POST", OWN_PATHS + "start", (), b"")
NO_START = "it does not start: "
WROTE = "a read has changed /state, and the change was dropped: use POST, PUT, PATCH or DELETE"
NEEDS_MESSAGE = WebReply(409, (WebHeader("quorate-writes", "1"),), b"this request writes: send it as a message\n")
"""From edition 2 on, the reply to a read that tried to write. No app can set this header."""
UNDONE_HEADER = WebHeader("quorate-undone", "1")
"""Marks the reply to a message that was rolled back. No app can set this header."""
NO_RELEASE = sentence(503, "this service has no program yet")
NO_WRITES = sentence(405, "this service is a folder of files; it answers only GET and HEAD")


def _build_undone_reply(status: int, text: str) -> WebReply:
    reply = sentence(status, text)
    return replace(reply, headers=(*reply.headers, UNDONE_HEADER))


UNDONE = _build_undone_reply(
    503,
    "this request was undone and has changed nothing, because the members of the service reached different results: "
    "send it again, with a new Idempotency-Key if it had one",
)
START_UNDONE = _build_undone_reply(
    422,
    NO_START + "its import or its migration gave different results on the members, so it was undone and has changed "
    "nothing; look for writes that depend on the order of threads, on memory addresses or on the time limit",
)


def put_end(pieces: Pieces, end: AppEnd) -> Digest:
    """Store a call's result, without its log, as a chunk. Return the digest, which members compare."""
    events, letters = (tuple(SentFile(*file) for file in files) for files in (end.events, end.letters))
    stored = CallEnd(end.reply, end.state.folder, end.state.size_bytes, Fuel(end.fuel), events, letters)
    return pieces.put(DATA + encode(stored))


def read_end(pieces: Pieces, end: Digest, log: bytes = b"") -> AppEnd:
    stored = decode(read_chunk(pieces, end, DATA), CallEnd)
    events, letters = (tuple((file.name, file.data) for file in files) for files in (stored.events, stored.letters))
    return AppEnd(stored.reply, AppState(stored.state, stored.state_bytes), stored.fuel, log, events, letters)


def version_name(number: int, label: str) -> str:
    return f"version {number} ({label})" if label else f"version {number}"


def tick_after(head: Digest) -> ServiceMessage:
    return ServiceMessage(digest("tick", head), "timer", TICK, b"")


def tick_due_ms(head: ServiceHead, release: Release | None) -> Millis | None:
    if release is None or not release.every_ms or head.paused:
        return None
    return Millis(head.tick_ms + max(release.every_ms, TICK_MS_MIN))


class ServiceProgram:
    """The app of one service, with its key and its chunk store."""

    def __init__(self, key: ServiceKey, runner: AppRunner, pieces: Pieces) -> None:
        self.key, self.runner, self.pieces = key, runner, pieces
        self._last: tuple[Digest, Release] | None = None

    def release(self, head: ServiceHead) -> Release | None:
        if head.release is None:
            return None
        if self._last is None or self._last[0] != head.release:
            self._last = head.release, read_release(self.pieces, head.release)
        return self._last[1]

    def find_upload_bytes(self, head: ServiceHead) -> int:
        release = self.release(head)
        return release.upload_bytes if release else 0

    async def read(self, head: ServiceHead, request: WebRequest, time_ms: int, nonce: bytes) -> AppEnd:
        """Run a read on the state of `head`, without changing it. Static sites are served by `static_sites.py`."""
        release, state = self.release(head), state_of(head)
        if release is None or release.kind == "site":
            return AppEnd(NO_WRITES if release else NO_RELEASE, state)
        seed = self.key.keyed("read seed", nonce, value_digest(request))
        call = AppCall(request, "visitor", head.count - 1, max(time_ms, head.time_ms), seed, is_read=True)
        call = replace(call, upload_bytes=release.upload_bytes)
        (end,) = await self.runner.run(release, state, [call], self.pieces)
        return AppEnd(NEEDS_MESSAGE, state, end.fuel) if end.wrote and release.edition > 1 else end

    async def start(self, head: ServiceHead, ordered: Digest, time_ms: int) -> AppEnd:
        """Start a release on the state of `head`. The reply is 200, or 422 with the state unchanged."""
        release, state = read_release(self.pieces, ordered), state_of(head)
        runs = sentence(200, f"{version_name(head.version + 1, release.label)} runs")
        if release.kind != "site" and (reason := await self.runner.trial(release, self.pieces)):
            return AppEnd(sentence(422, NO_START + reason), state)
        if release.kind != "python" or release.edition == 1:
            return AppEnd(runs, state)
        if ordered in (head.release, head.former):  # its migration has already run
            release = replace(release, migrate="")
        call = AppCall(START, "owner", head.count, time_ms, self._seed(head.count), is_start=True)
        (end,) = await self.runner.run(release, state, [call], self.pieces)
        if end.reply.status == 200:
            return replace(end, reply=runs)
        why = end.reply.body[:ERROR_BYTES].decode(errors="replace").strip()
        return AppEnd(sentence(422, NO_START + why), state, end.fuel, end.log)

    def find_native(self, head: ServiceHead, messages: Sequence[ServiceMessage]) -> int | None:
        """Return the index of the first message that may run native code. Ordered releases must be stored locally."""
        if (release := self.release(head)) is not None and release.is_native:
            return 0
        orders = enumerate(map(order_in, messages))
        return next((at for at, order in orders if order and read_release(self.pieces, order.release).is_native), None)

    async def run_draft(
        self, head: ServiceHead, draft: MessageSlot, is_full: Callable[[], bool] = lambda: False
    ) -> list[AppEnd]:
        """Run a draft's messages and return their results. Stop early once `is_full`, but not directly after a tick."""
        found = list[AppEnd]()
        for message in draft.messages:
            if message.origin == "owner":
                head, ends = await self._switch_release(head, message, draft.time_ms)
            else:
                ends = await self._run_batch(head, [message], draft)
            head = self._advance_head(head, message, ends[0], draft.time_ms)
            found += ends
            if message.origin != "timer" and is_full():
                break
        return found

    def _read_decided(self, head: ServiceHead, message: ServiceMessage, decision: SlotDecision, index: int) -> AppEnd:
        """Return the result that the members decided for a message. A rolled-back message has run, so it is billed."""
        log = decision.logs[index]
        if index < len(decision.ends):
            return read_end(self.pieces, decision.ends[index], log)
        release = self.release(head)
        fuel = release.fuel if release is not None and release.is_native else 0
        return AppEnd(START_UNDONE if message.origin == "owner" else UNDONE, state_of(head), fuel, log)

    async def apply(self, before: ServiceHead, slot: MessageSlot) -> SlotEntry:
        """Run the slot that follows `before`, and return its entry. Raises WorldError if this machine cannot run it.
        A slot with a decision runs no code; the chunks of its results must already be stored.
        """
        head = before
        outcomes = list[MessageOutcome]()
        for messages in ([one] for one in slot.messages) if slot.decision else _split_batches(slot.messages):
            decided = self._read_decided(head, messages[0], slot.decision, len(outcomes)) if slot.decision else None
            if messages[0].origin == "owner":
                head, ends = await self._switch_release(head, messages[0], slot.time_ms, decided)
            elif decided is not None:
                ends = [decided]
            else:
                ends = await self._run_batch(head, messages, slot)
            for message, end in zip(messages, ends, strict=True):
                outcomes.append(self._outcome(head, message, end, slot.time_ms))
                head = self._advance_head(head, message, end, slot.time_ms)
        head = replace(
            head,
            before=slot.before,
            slot=slot_digest(slot),
            leaves=build_leaf_tree(outcomes)[-1][0],
            time_ms=slot.time_ms,
            minutes=head.minutes + (slot.time_ms // MINUTE_MS > before.time_ms // MINUTE_MS),
        )
        return SlotEntry(slot, tuple(outcomes), head, None)

    async def _run_batch(
        self, head: ServiceHead, messages: Sequence[ServiceMessage], slot: MessageSlot
    ) -> list[AppEnd]:
        release, state = self.release(head), state_of(head)
        if release is None or release.kind == "site":
            return [AppEnd(NO_WRITES if release else NO_RELEASE, state)] * len(messages)
        limit_bytes = compute_body_limit(release.upload_bytes)
        if count_body_bytes(messages[0].request) > limit_bytes:  # it was admitted under another release
            return [AppEnd(refuse_large_body(limit_bytes), state)]
        calls = [
            AppCall(one.request, one.origin, number, slot.time_ms, self._seed(number))
            for number, one in enumerate(messages, head.count)
        ]
        return await self.runner.run(release, state, calls, self.pieces)

    def _seed(self, number: int) -> bytes:
        return self.key.keyed("message seed", number.to_bytes(8, "big"))

    async def _switch_release(
        self, head: ServiceHead, message: ServiceMessage, now: Millis, decided: AppEnd | None = None
    ) -> tuple[ServiceHead, list[AppEnd]]:
        order, state = order_in(message), state_of(head)
        if order is not None:  # members keep the release for replays, even if it fails
            head = replace(head, history_bytes=head.history_bytes + await self._bytes_under(order.release))
        if order is None or order.version != head.version + 1:
            return head, [decided or AppEnd(sentence(409, f"the next version is {head.version + 1}"), state)]
        if (end := decided or await self.start(head, order.release, now)).reply.status == 200:
            head = replace(head, version=order.version, release=order.release, former=head.release, tick_ms=now)
        return head, [end]

    async def _bytes_under(self, release: Digest) -> int:
        """Return a release's size by reading its chunks, since the sizes in its listings are unverified."""
        size_bytes = 0
        for count, piece in enumerate(set(walk_chunks(self.pieces, [Branch(release, RELEASE)], self.pieces.has)), 1):
            size_bytes += len(self.pieces.get(piece) or b"")
            if count % PIECES_A_STEP == 0:
                await asyncio.sleep(0)
        return size_bytes

    def _outcome(self, head: ServiceHead, message: ServiceMessage, end: AppEnd, now: Millis) -> MessageOutcome:
        service, number = head.service, head.count
        answered = MessageAnswered(
            service=service,
            number=number,
            message=message_id(message),
            request=value_digest(message.request),
            release=head.release,
            reply=value_digest(end.reply),
            time_ms=now,
            rest=compute_private_digest(self.key, number, end.state.folder, end.fuel, end.log),
        )
        events = tuple(StreamEvent(service, number, *event) for event in end.events)
        letters = tuple(ServiceLetter(service, number, *letter) for letter in end.letters)
        return MessageOutcome(answered, end.reply, end.state.folder, Fuel(end.fuel), end.log, events, letters)

    def _advance_head(self, head: ServiceHead, message: ServiceMessage, end: AppEnd, now: Millis) -> ServiceHead:
        tick_ms, release = head.tick_ms, self.release(head)
        if message.origin == "timer" and release is not None:
            # A late tick does not delay the following ones, but missed ticks are skipped.
            tick_ms = Millis(max(tick_ms + release.every_ms, now - release.every_ms // 2))
        sent_bytes = sum(len(data) for _, data in (*end.events, *end.letters))
        kept_bytes = ENTRY_BYTES + count_body_bytes(message.request) + len(end.reply.body) + len(end.log) + sent_bytes
        return replace(
            head,
            count=head.count + 1,
            state=end.state.folder,
            state_bytes=end.state.size_bytes,
            fuel=head.fuel + end.fuel,
            history_bytes=head.history_bytes + kept_bytes,
            tick_ms=tick_ms,
            paused=header_of(end.reply, TICKS_HEADER) == "pause",
        )


def _split_batches(messages: Sequence[ServiceMessage]) -> Iterator[list[ServiceMessage]]:
    """Split messages into batches. Each order of the owner and each upload is a batch of its own."""
    for is_alone, group in groupby(messages, lambda one: one.origin == "owner" or one.request.chunked is not None):
        run = list(group)
        yield from ([one] for one in run) if is_alone else [run]


def state_of(head: ServiceHead) -> AppState:
    return AppState(head.state, head.state_bytes)
