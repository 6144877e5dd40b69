"""The admission of messages to a slot. A member refuses a slot with any other message."""

from __future__ import annotations

import re
from collections.abc import Callable

from quorate.hosting.head_chain import message_id
from quorate.model.services.service import ServiceRecord
from quorate.model.services.service_release import Release
from quorate.model.services.service_slot import (
    SLOT_BYTES_MAX,
    SLOT_MESSAGES_MAX,
    MessageSlot,
    ServiceHead,
    ServiceMessage,
)
from quorate.model.services.web import (
    HEADERS_BYTES_MAX,
    WEB_METHODS,
    WebRequest,
    is_own_path,
    is_plain_header,
    is_plain_path,
)
from quorate.model.units import Digest
from quorate.products.services.rules.inter_service_messages import is_letter_for
from quorate.products.services.rules.owner_signatures import is_owners_order
from quorate.products.services.rules.slot_execution import tick_after, tick_due_ms

TIME_OFF_MS_MAX = 2_000
MESSAGE_OVERHEAD_BYTES = 512
_TARGET = re.compile(r"[\x21-\x7e\x80-\xff]+")


def is_visitors_request(request: WebRequest) -> bool:
    """Any node can be a gateway, so members do not rely on one to have checked this."""
    return bool(
        request.method in WEB_METHODS
        and _TARGET.fullmatch(request.target)
        and is_plain_path(request.target)
        and not is_own_path(request.target)
        and sum(len(header.name) + len(header.value) for header in request.headers) <= HEADERS_BYTES_MAX
        and all(map(is_plain_header, request.headers))
    )


def is_warranted(
    record: ServiceRecord, network: Digest, message: ServiceMessage, record_of: Callable[[Digest], ServiceRecord | None]
) -> bool:
    """Whether a message from outside comes from where it says. Only the leader makes ticks. The warrant of a
    visitor is checked afterwards, by `gateway_signatures`."""
    if message.request.chunked and (message.origin != "visitor" or message.request.body):
        return False
    if message.origin == "service":
        return is_letter_for(record, message, record_of)
    if message.origin == "owner":
        return is_owners_order(record, network, message)
    return message.origin == "visitor" and is_visitors_request(message.request)


def message_bytes(message: ServiceMessage) -> int:
    """At least the size of its encoding."""
    request = message.request
    texts = sum(32 + len(header.name) + len(header.value) for header in request.headers) + len(request.target)
    return MESSAGE_OVERHEAD_BYTES + 2 * texts + len(request.body) + len(message.warrant)


def has_room(slot: MessageSlot) -> bool:
    """Whether any other message would have fitted."""
    size_bytes = sum(map(message_bytes, slot.messages))
    return len(slot.messages) + 1 < SLOT_MESSAGES_MAX and size_bytes + 2 * ServiceMessage.size_max <= SLOT_BYTES_MAX


def is_tick_due(head: ServiceHead, release: Release | None, time_ms: int) -> bool:
    """A slot of this time must then begin with the tick, or a leader could stop the timer and keep its place."""
    due_ms = tick_due_ms(head, release)
    return due_ms is not None and due_ms <= time_ms


def may_follow(
    head: ServiceHead, release: Release | None, slot: MessageSlot, is_new: Callable[[Digest, ServiceMessage], bool]
) -> bool:
    """`is_new` gets each message but a tick, with its id. It says whether that is warranted and has no number yet."""
    has_tick = is_tick_due(head, release, slot.time_ms)
    others = {message_id(message): message for message in slot.messages[has_tick:]}
    return (
        (slot.service, slot.number) == (head.service, head.count)
        and slot.time_ms >= head.time_ms
        and (not has_tick or slot.messages[0] == tick_after(slot.before))
        and len(others) + has_tick == len(slot.messages)
        and all(is_new(*other) for other in others.items())
    )
