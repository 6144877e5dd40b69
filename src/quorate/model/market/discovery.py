"""The discovery queries between nodes, and their limits (docs/adr/market.md).

A *topic* has four words: what is sought (the subject), a neighbourhood (a group of related operators), a region, and a
slice (the first hex digit of a provider's id). A *pattern* may have `*` in place of any word.
"""

from __future__ import annotations

import re

from quorate.errors import InvalidField, TooLarge

WANTED = 64
"""A node searches until it has this many matching offers. A network with more members counts as large."""
KNOWN_MAX = 1_024
"""The maximum number of providers whose offers one node tracks."""
TOPICS_MAX = 256
REPLY_BYTES_MAX = 16 << 10
EVERY = "*"  # the wildcard in a pattern
_TOPIC = re.compile(r"[0-9a-f]{1,16}(/[0-9a-f]{1,16}){3}")


def check_pattern(pattern: str) -> None:
    if not _TOPIC.fullmatch("/".join("0" if word == EVERY else word for word in pattern.split("/"))):
        raise InvalidField(
            f"{pattern[:80]!r} is not a valid topic pattern for a discovery query, with which nodes find providers",
            field="pattern",
            limit="SUBJECT/NEIGHBOURHOOD/REGION/SLICE, each part * or 1 to 16 digits of 0-9a-f",
        )


def check_replies(replies: dict[str, bytes]) -> None:
    if len(replies) > TOPICS_MAX:
        raise TooLarge(
            f"the response to a provider discovery query has {len(replies)} topics, which is too many",
            field="replies",
            limit=f"{TOPICS_MAX} topics",
            fix="reply to fewer topics",
        )
    for topic, data in replies.items():
        if not _TOPIC.fullmatch(topic):
            raise InvalidField(
                f"{topic[:80]!r} is not a valid topic in the response to a discovery query, with which nodes find "
                "providers",
                field="topic",
                limit="SUBJECT/NEIGHBOURHOOD/REGION/SLICE, each part 1 to 16 digits of 0-9a-f",
            )
        if len(data) > REPLY_BYTES_MAX:
            limit = f"{REPLY_BYTES_MAX} bytes"
            raise TooLarge(
                f"in the response to a provider discovery query, one reply has {len(data)} bytes, which is too large",
                field="replies",
                limit=limit,
                fix="reply with a digest",
            )
