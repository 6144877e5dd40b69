"""Lets dozens of members share a process. Otherwise their threads would mostly compete for the interpreter's lock."""

from __future__ import annotations

import sys
from functools import partial
from typing import Any

import zenoh

from quorate.adapters.transport import hubs, zenoh_session
from quorate.adapters.transport.key_names import Channel
from quorate.adapters.transport.send_queue import PeerQueue
from quorate.adapters.transport.zenoh_session import Session


def _receive(session: Session, channel: Channel, sample: zenoh.Sample) -> None:
    session._hand_over(channel, session._name_sender(sample), sample.payload.to_bytes())


def _declare(session: Session, side: int, word: str, replies: Any, followed: Any) -> None:
    """Declare what `Session.declare` does, with callbacks in the place of its reading threads."""
    direct = partial(zenoh.handlers.Callback, indirect=False)
    subscribe = partial(session._session.declare_subscriber, allowed_origin=zenoh.Locality.REMOTE)
    for channel in Channel:
        inbox = session._keys.inbox(session._node, side, channel)
        session._declared.append(subscribe(inbox, direct(partial(_receive, session, channel))))
    on_link = direct(lambda event: session._bridge.post(session._expire_links))
    session._declared.append(session._session.info.declare_link_events_listener(on_link))
    for node in followed:
        session.follow(node)
    session._say(word)


def save_threads() -> None:
    """Send and receive frames without threads, and poll less often. No frame may be so large that it blocks."""
    for owner, name, replacement in (
        (Session, "declare", _declare),
        (PeerQueue, "queue", lambda lane, payload: lane._put(payload)),
        (hubs, "_POLL_S", 3.0),
        (zenoh_session, "_LINKS_VALID_S", 10.0),
    ):
        assert hasattr(owner, name), f"{owner} no longer has {name}"
        setattr(owner, name, replacement)
    sys.setswitchinterval(0.5)  # or each waiting thread wakes every 5 ms
