"""Wraps one Zenoh session (eclipse-zenoh 1.10) for use from the event loop. Only this module imports the library.

Zenoh runs on its own threads. One reader thread for each channel receives frames, a `Bridge` passes them to the event
loop, and worker threads do everything that may block (large data, or a peer that has stopped reading). A *hub* is a
router. A node behind hubs has two sessions, its *sides*. A `word` is the text of a liveliness token.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import logging
import os
import re
import socket
import struct
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, NamedTuple, Protocol, TypeVar

import zenoh

from quorate.adapters.transport.key_names import Channel, KeyNames, node_named
from quorate.adapters.transport.limits import INBOX_BYTES_MAX
from quorate.adapters.transport.send_queue import PeerQueue
from quorate.crypto.wrapping import WRAP_OVERHEAD, SealKey, decrypt_message, encrypt_message
from quorate.errors import BadSeal, PortTaken, WorldError
from quorate.model.market.discovery import REPLY_BYTES_MAX
from quorate.model.network_membership import MEMBERS_MAX
from quorate.model.units import NodeId
from quorate.ports import ReplyHandler

_LOG = logging.getLogger(__name__)
LIVE_PANIC = "Zenoh has panicked in a live session, so the node opens a new one"

_READ_AHEAD_FRAMES = 64
_SENDER_THREADS = 4
_LINKS_VALID_S = 3.0
"""How long the list of links is cached. Zenoh reports link changes, but a dead link only after flushing it."""
_FULL_PAUSE_S = 0.005
_LAST_WORD_S = 0.03
_LATE_POLL_S = 0.1
_LATE_POLLS = 200
"""Zenoh takes up to 10 s to close a session, and as long again to accept a connection."""
_ONCE, _EXIT_PATIENCE_S = "zenoh-once", 2.0
_SOURCE_PLACE = re.compile(r" at \S+\.rs:\d+\.?")
"""Matches the Rust source location in Zenoh's error messages, which is removed because it does not help a user."""

_REPLY_INFO = b"quorate discovery reply"  # the context string for encrypting replies

_T = TypeVar("_T")

# If a link breaks while a put waits for buffer space, it blocks a thread of Zenoh's `tx` pool for up to 30 s. With the
# default of one thread, the process could send nothing meanwhile. Zenoh reads this variable only once.
os.environ.setdefault("ZENOH_RUNTIME", "(tx: (worker_threads: 8))")
_CALLS_PER_TURN = 256

_ZENOH_LINGER = struct.pack("ii", 1, 10)  # the SO_LINGER value of Zenoh's sockets: on, 10 s
_NO_LINGER = struct.pack("ii", 0, 0)


class Bridge:
    """Passes calls from other threads to an event loop.

    Waking the loop costs a system call and a thread switch, so calls are batched. Calls from one thread keep their
    order. Any thread may call `post`, which never blocks. After `close`, calls are ignored.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._calls: deque[tuple[Callable[..., None], tuple[Any, ...]]] = deque()
        self._woken = False
        self._closed = False

    def post(self, call: Callable[..., None], *arguments: Any) -> None:
        if self._closed:
            return
        self._calls.append((call, arguments))
        if self._woken:
            return
        self._woken = True
        try:
            self._loop.call_soon_threadsafe(self._run)
        except RuntimeError:  # the loop is closed
            self.close()

    def close(self) -> None:
        self._closed = True
        self._calls.clear()

    def _run(self) -> None:
        self._woken = False  # set this before the first pop, so that a later call wakes the loop again
        for _ in range(min(len(self._calls), _CALLS_PER_TURN)):
            if self._closed:
                return
            call, arguments = self._calls.popleft()
            call(*arguments)
        if self._calls and not self._woken:
            self._woken = True
            self._loop.call_soon(self._run)


class Listener(Protocol):
    """The callbacks of a session. Node ids are as claimed in the Zenoh keys, and not yet authenticated."""

    def frame(self, sender: NodeId, channel: Channel, payload: bytes) -> None: ...

    def token(self, session: Session, node: NodeId, word: str, is_up: bool) -> None: ...

    def record_own_token(self, session: Session, word: str, is_up: bool) -> None:
        """Record a token under this node's own id, which this or another process has declared."""

    def receive_own_frame(self, payload: bytes) -> None:
        """Handle a frame whose sender has this node's own id."""

    def waiting_bytes(self) -> int:
        """Return the bytes that are queued for the node's handler. This is called on a reader thread."""

    def renew(self) -> None:
        """Schedule the replacement of all sessions."""


class _Connection(NamedTuple):
    peer: tuple[str, str]
    """The name in the peer's certificate, and the id of its session."""
    ends: tuple[str, str]  # the locators (addresses) of its two ends


class Session:
    """An open Zenoh session. Its methods run on the event loop, unless their docstring names another thread."""

    def __init__(
        self, session: zenoh.Session, keys: KeyNames, node: NodeId, listener: Listener, *, has_hubs: bool
    ) -> None:
        self._has_hubs = has_hubs
        self.drops_frames = has_hubs
        self._session = session
        self._keys = keys
        self._node = node
        self._listener = listener
        self._bridge = Bridge(asyncio.get_running_loop())
        # On loopback, frames are not dropped, so each stopped peer can block a thread. Threads start only when needed.
        threads_max = _SENDER_THREADS if has_hubs else MEMBERS_MAX
        self._senders = [ThreadPoolExecutor(threads_max, "zenoh-send") for _ in Channel]
        self._queues: dict[tuple[NodeId, int, Channel, bool], PeerQueue] = {}
        self._followed: set[NodeId | None] = set()
        self._links: dict[NodeId, str] = {}
        self._links_valid_until = 0.0
        self._readers: list[threading.Thread] = []
        self._declared: list[Any] = []
        self._read_bytes, self._received_bytes = [0 for _ in Channel], [0 for _ in Channel]
        self._connections: set[_Connection] = set()
        self._interrupted: set[tuple[str, str]] = set()
        self._tracking = asyncio.Lock()
        self.has_lost_link = False
        self._closing = False
        self._has_panicked = False
        self.failed_to_close = False
        self._replies: Mapping[str, bytes] = {}
        self._reply_key = SealKey.generate(os.urandom)
        self._queryables: dict[str, Any] = {}
        self._finding = ThreadPoolExecutor(1, "zenoh-find")
        """The thread for declarations and queries, which may block."""

    @contextlib.contextmanager
    def _catch_panic(self) -> Iterator[None]:
        """Catch a Rust panic on any thread, and request a new session, because the locks may be poisoned.

        A closed session also panics on links that arrive late. That is harmless, and its closed bridge drops the
        report.
        """
        try:
            yield
        except BaseException as error:
            if not _is_panic(error):
                raise
            self._bridge.post(self._report_panic, str(error))

    def _report_panic(self, text: str) -> None:
        if not self._has_panicked:
            self._has_panicked = True
            _LOG.error("%s: %s", LIVE_PANIC, text[:300])
            self._listener.renew()

    def declare(self, side: int, word: str, replies: Mapping[str, bytes], followed: Sequence[NodeId | None]) -> None:
        """Subscribe to the inboxes of `side`, and only then announce the session with the token `word`."""
        self._replies = replies
        with self._catch_panic():
            self._declare_all(side, word, followed)

    def _declare_all(self, side: int, word: str, followed: Sequence[NodeId | None]) -> None:
        self._declare_topics()
        for channel in Channel:
            frames = self._session.declare_subscriber(
                self._keys.inbox(self._node, side, channel),
                zenoh.handlers.FifoChannel(_READ_AHEAD_FRAMES),
                allowed_origin=zenoh.Locality.REMOTE,
            )
            reader = threading.Thread(target=self._read, args=(channel, frames.handler), name="zenoh-read", daemon=True)
            reader.start()
            self._declared.append(frames)
            self._readers.append(reader)
        on_link: Any = zenoh.handlers.Callback(lambda event: self._bridge.post(self._expire_links), indirect=False)
        self._declared.append(self._session.info.declare_link_events_listener(on_link))
        for node in followed:
            self.follow(node)
        self._say(word)

    def follow(self, node: NodeId | None) -> None:
        """Subscribe to the liveliness tokens of one node, or of all nodes if None, until the session ends."""
        if node not in self._followed and not self._closing:
            self._followed.add(node)
            self._finding.submit(self._follow, node)

    def follows(self, node: NodeId) -> bool:
        return node in self._followed

    def _follow(self, node: NodeId | None) -> None:
        # By default, Zenoh would start a Python thread for the callback.
        on_token: Any = zenoh.handlers.Callback(self._on_token, indirect=False)
        with self._catch_panic(), contextlib.suppress(zenoh.ZError):  # the session is closed
            tokens = self._session.liveliness().declare_subscriber(self._keys.all_up(node), on_token, history=True)
            self._declared.append(tokens)

    def _say(self, word: str) -> None:
        self._declared.append(self._session.liveliness().declare_token(self._keys.up(self._node, word)))

    def answer(self, replies: Mapping[str, bytes]) -> None:
        self._replies = replies
        if not self._closing:
            self._finding.submit(self._declare_topics)

    def _declare_topics(self) -> None:
        """Declare a queryable for each topic that has a reply. Only one thread at a time may call this."""
        replies = self._replies
        with self._catch_panic(), contextlib.suppress(zenoh.ZError):  # the session is closed
            for topic in self._queryables.keys() - replies.keys():
                self._queryables.pop(topic).undeclare()
            for topic in replies.keys() - self._queryables.keys():
                on_query: Any = zenoh.handlers.Callback(partial(self._on_query, topic), indirect=False)
                self._queryables[topic] = self._session.declare_queryable(
                    self._keys.find(topic, self._node), on_query, allowed_origin=zenoh.Locality.REMOTE
                )

    def _on_query(self, topic: str, query: zenoh.Query) -> None:
        """Reply to a discovery query on a Zenoh thread, so that a flood of queries does not load the event loop."""
        with query, self._catch_panic(), contextlib.suppress(zenoh.ZError, BadSeal):
            if (data := self._replies.get(topic)) is not None and query.payload is not None:
                encrypted = encrypt_message(query.payload.to_bytes(), data, _REPLY_INFO)
                query.reply(self._keys.find(topic, self._node), encrypted)

    async def ask(self, pattern: str, hear: ReplyHandler, wait_s: float) -> None:
        """Send a discovery query, and wait until all have replied. If the session ends first, this may never return."""
        ended, room = asyncio.Event(), iter(range(2 * MEMBERS_MAX))

        def decrypt(node: NodeId, encrypted: bytes) -> None:
            try:
                data = decrypt_message(self._reply_key, encrypted, _REPLY_INFO)
            except BadSeal:
                return
            hear(node, data)

        def replied(reply: zenoh.Reply) -> None:
            if (sample := reply.ok) is None or next(room, None) is None:
                return
            if len(sample.payload) > REPLY_BYTES_MAX + WRAP_OVERHEAD:
                return
            if (node := node_named(str(sample.key_expr).rpartition("/")[2])) is not None:
                self._bridge.post(decrypt, node, sample.payload.to_bytes())

        def get() -> None:
            with self._catch_panic(), contextlib.suppress(zenoh.ZError):
                self._session.get(
                    self._keys.find(pattern),
                    zenoh.handlers.Callback(replied, partial(self._bridge.post, ended.set), indirect=False),
                    payload=self._reply_key.public,
                    target=zenoh.QueryTarget.ALL,
                    consolidation=zenoh.ConsolidationMode.NONE,
                    congestion_control=zenoh.CongestionControl.DROP,
                    timeout=wait_s,
                )

        if not self._closing:
            asking = self._finding.submit(get)
            try:
                await ended.wait()
            finally:
                asking.cancel()

    async def links(self) -> dict[NodeId, str]:
        """Return the address of each directly connected node, by the node id in its certificate."""
        async with self._tracking:  # an older list that arrived last would make new connections look lost
            if time.monotonic() < self._links_valid_until:
                return self._links
            self._links_valid_until = time.monotonic() + _LINKS_VALID_S
            links = await _in_thread(self._list_links)
            await self._track(
                {_Connection((one.auth_identifier or "", str(one.zid)), (one.src, one.dst)) for one in links}
            )
            named = ((node_named(link.auth_identifier or ""), link.dst.partition("/")[2]) for link in links)
            self._links = {node: address for node, address in named if node is not None}
            return self._links

    def _list_links(self) -> list[zenoh.Link]:
        with self._catch_panic():
            return self._session.info.links()
        return []

    def _expire_links(self) -> None:
        self._links_valid_until = 0.0

    async def _track(self, connections: set[_Connection]) -> None:
        """Record and shut down the connections that Zenoh has dropped, and configure the sockets of new ones."""
        before, self._connections = self._connections, connections
        if lost := before - connections:
            self.has_lost_link = True
            self._interrupted |= {one.peer for one in lost}
            self._interrupted &= {one.peer for one in connections}
            # Zenoh drops the tokens of a dead link only after flushing it, which takes minutes if its buffer is full.
            await _in_thread(partial(cut_links, {one.ends for one in lost}))
        if connections - before:
            await _in_thread(disable_linger)

    def is_interrupted(self, node: NodeId) -> bool:
        """Return whether `links` saw one connection to `node` end while another to the same session stayed up.

        Zenoh then repeats no declaration, although the peer may have dropped them all (eclipse-zenoh/zenoh#2806).
        """
        return any(name == node.hex() for name, _ in self._interrupted)

    def lane(self, peer: NodeId, side: int, channel: Channel, *, attaches_sender: bool = False) -> PeerQueue:
        """Return the send queue for frames to one inbox of the peer.

        Zenoh caches a route only for a declared key, and matches any other key against those of all members. So with
        `attaches_sender`, the sender goes into an attachment, and the key is exactly the one that the peer declared.
        """
        queue = self._queues.get((peer, side, channel, attaches_sender))
        if queue is None:
            key = zenoh.KeyExpr(self._keys.inbox(peer, side, channel, None if attaches_sender else self._node))
            sender = self._node if attaches_sender else None
            priority = zenoh.Priority.DATA if channel is Channel.MESSAGES else zenoh.Priority.DATA_LOW

            def put(payload: bytes) -> None:
                control = zenoh.CongestionControl.DROP if self.drops_frames else zenoh.CongestionControl.BLOCK
                with self._catch_panic(), contextlib.suppress(zenoh.ZError):
                    self._session.put(key, payload, congestion_control=control, priority=priority, attachment=sender)

            queue = self._queues[peer, side, channel, attaches_sender] = PeerQueue(put, self._senders[channel].submit)
        return queue

    def _read(self, channel: Channel, frames: zenoh.Handler[zenoh.Sample]) -> None:
        """Receive one channel's frames on a reader thread, and pass them to the event loop."""
        with self._catch_panic(), contextlib.suppress(zenoh.ZError):  # the session is closed
            while True:
                sample: zenoh.Sample | None = frames.recv()
                while sample is not None:
                    self._hand_over(channel, self._name_sender(sample), sample.payload.to_bytes())
                    sample = frames.try_recv()

    def _name_sender(self, sample: zenoh.Sample) -> str:
        """Return the claimed sender. Without hubs, the access rules verify it; behind hubs, only the seal does."""
        if self._has_hubs and (attachment := sample.attachment) is not None:
            return attachment.to_bytes().hex() if len(attachment) == len(self._node) else ""
        return str(sample.key_expr).rpartition("/")[2]

    def _hand_over(self, channel: Channel, name: str, payload: bytes) -> None:
        if self._has_hubs and self._is_full(channel):
            return  # the sender retransmits it, whereas blocking would stall the hub
        self._read_bytes[channel] += len(payload)
        self._bridge.post(self._receive, channel, name, payload)
        while not self._has_hubs and self._is_full(channel) and not self._closing:
            time.sleep(_FULL_PAUSE_S)

    def _is_full(self, channel: Channel) -> bool:
        waiting = self._listener.waiting_bytes() if channel is Channel.MESSAGES else 0
        return self._read_bytes[channel] - self._received_bytes[channel] + waiting > INBOX_BYTES_MAX

    def _receive(self, channel: Channel, name: str, payload: bytes) -> None:
        self._received_bytes[channel] += len(payload)
        sender = node_named(name)
        if sender == self._node:
            self._listener.receive_own_frame(payload)
        elif sender is not None:
            self._listener.frame(sender, channel, payload)

    def _on_token(self, sample: zenoh.Sample) -> None:
        """Pass a token change from a Zenoh thread to the listener."""
        token = self._keys.node_up(str(sample.key_expr))
        is_up = sample.kind == zenoh.SampleKind.PUT
        if token is not None and token[0] == self._node:
            self._bridge.post(self._listener.record_own_token, self, token[1], is_up)
        elif token is not None:
            self._bridge.post(self._listener.token, self, *token, is_up)

    async def close(self, last_word: str, patience_s: float) -> None:
        """Declare the token `last_word`, and close the session. A peer that has stopped reading delays this by about
        ten seconds, so after `patience_s` the closing continues in the background."""
        self._closing = True
        self._bridge.close()
        for queue in self._queues.values():
            queue.close()
        self._queues.clear()
        await asyncio.wait([_in_thread(lambda: self._end(last_word))], timeout=patience_s)

    async def cut_late_links(self) -> None:
        """Shut down the connections that this session still makes or accepts after it was closed.

        A closing session still dials the nodes that it discovers, and completes handshakes. Zenoh keeps such links
        alive but routes nothing over them. Their other ends keep this session's tokens, and so never dial again.
        """
        for _ in range(_LATE_POLLS):
            await _in_thread(self._cut_links)
            await asyncio.sleep(_LATE_POLL_S)

    def _cut_links(self) -> None:
        if links := {(link.src, link.dst) for link in self._list_links()}:
            cut_links(links)

    def _end(self, last_word: str) -> None:
        """Close the session and join its threads. This blocks, so it runs on its own thread."""
        with self._catch_panic(), contextlib.suppress(zenoh.ZError):
            if last_word:
                self._say(last_word)
                time.sleep(_LAST_WORD_S)
        has_closed = False
        with self._catch_panic():
            has_closed = _close(self._session)
        # Set this only now: the node exits if it finds the flag set, and a slow close is not a failure.
        self.failed_to_close = not has_closed
        for reader in self._readers:
            reader.join()
        for pool in (*self._senders, self._finding):
            pool.shutdown(cancel_futures=True)
        self._declared.clear()
        self._queryables.clear()


async def open_zenoh(options: Mapping[str, str], listen: str) -> zenoh.Session:
    """Open a Zenoh session on another thread. Raises PortTaken or WorldError."""
    opening = _in_thread(lambda: _open(options, listen))
    try:
        await asyncio.wait([opening])  # `asyncio.shield` would log the errors that are expected below
        return opening.result()
    except asyncio.CancelledError:
        # Nothing can stop the thread, and its session must not keep the port.
        with contextlib.suppress(PortTaken, WorldError):
            session = await opening
            await _in_thread(lambda: _close(session))
        raise


def _open(options: Mapping[str, str], listen: str) -> zenoh.Session:
    try:
        config = zenoh.Config()
        for path, value in options.items():
            config.insert_json5(path, value)
        return zenoh.open(config)
    except zenoh.ZError as error:
        reason = " ".join(_SOURCE_PLACE.sub("", str(error)).split())
        if "in use" in reason:
            fix = "choose another port, or stop the process that uses it"
            raise PortTaken(f"{listen} is already in use", field="listen", fix=fix) from None
        fix = "listen on an address or a name of this machine"
        raise WorldError(f"Zenoh did not start: {reason[:300]}", field="listen", fix=fix) from None


def _close(session: zenoh.Session) -> bool:
    with contextlib.suppress(zenoh.ZError):
        session.close()  # type: ignore[no-untyped-call]
        return True
    return False


def _is_panic(error: BaseException) -> bool:
    """Return whether this is a Rust panic. PyO3 raises it as a BaseException whose class cannot be imported."""
    return type(error).__name__ == "PanicException"


def _in_thread(work: Callable[[], _T]) -> asyncio.Future[_T]:
    """Run `work` on a new daemon thread, for which the process waits only briefly at exit."""
    done: Future[_T] = Future()
    done.set_running_or_notify_cancel()

    def run() -> None:
        try:
            done.set_result(work())
        except Exception as error:  # raised in the task that awaits the future
            done.set_exception(error)
        except BaseException as error:  # a Rust panic, which would bypass the caller's `except Exception`
            done.set_exception(WorldError(f"Zenoh has panicked: {str(error)[:300]}", fix="restart the node"))

    threading.Thread(target=run, name=_ONCE, daemon=True).start()
    return asyncio.wrap_future(done)


@atexit.register
def _await_threads() -> None:
    """Wait briefly for Zenoh calls, since a thread that returns from one during Python's shutdown aborts the process. A
    closing session would do exactly that, because it waits for the same blocked put as the shutdown does."""
    deadline = time.monotonic() + _EXIT_PATIENCE_S
    for thread in threading.enumerate():
        if thread.name == _ONCE:
            thread.join(max(0.0, deadline - time.monotonic()))


# Zenoh does not expose its TCP sockets, so the functions below find them among this process's file descriptors.


def disable_linger() -> None:
    """Let the kernel close the sockets of Zenoh in the background.

    Zenoh sets SO_LINGER, and has no option against it. Closing the link to an unreachable peer then blocks one of its
    two receiving threads for 10 s. A hub that loses many links at once would stop reading its healthy links too.
    """

    def disable(connection: socket.socket) -> None:
        if connection.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER, len(_ZENOH_LINGER)) == _ZENOH_LINGER:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)

    visit_sockets(disable)


def cut_links(links: set[tuple[str, str]]) -> None:
    """Shut down each TCP connection whose pair of locators (local, remote) is in `links`."""

    def cut(connection: socket.socket) -> None:
        if _read_locators(connection) in links:
            # Recheck on a duplicate, since Zenoh may close the descriptor and its number may be reused. If the
            # duplicate is not a socket, this raises and leaves it open.
            with socket.socket(fileno=os.dup(connection.fileno())) as own:
                if _read_locators(own) in links:
                    own.shutdown(socket.SHUT_RDWR)

    visit_sockets(cut)


def _read_locators(connection: socket.socket) -> tuple[str, ...]:
    ends = [end for end in (connection.getsockname(), connection.getpeername()) if isinstance(end, tuple)]
    return tuple(f"tls/[{host}]:{port}" if ":" in str(host) else f"tls/{host}:{port}" for host, port, *_ in ends)


def visit_sockets(visit: Callable[[socket.socket], None]) -> None:
    with contextlib.suppress(OSError):  # the process has no free descriptor
        for name in os.listdir("/dev/fd"):
            with contextlib.suppress(OSError):  # it is closed, or not a socket
                # Do not duplicate it: closing the duplicate of a database file would release SQLite's locks.
                borrowed = socket.socket(fileno=int(name))
                try:
                    visit(borrowed)
                finally:
                    borrowed.detach()
