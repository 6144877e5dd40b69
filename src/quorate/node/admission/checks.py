"""What both sides check, so that a newcomer learns of a mistake before it sends its secret."""

from __future__ import annotations

import re

from quorate.errors import ClockSkew, InvalidField, InvitationRefused

NEWCOMER_SKEW_MS_MAX = 60_000
"""Well below what members allow each other: two newcomers may err in opposite directions, and clocks drift."""
ASK_FOR_ONE = "ask the founder for a new invitation: quorate network invite"
_NAME = re.compile(r"[a-z0-9][a-z0-9._-]{0,62}")


def check_name(name: str, field: str) -> None:
    """Names are shown in terminals and compared by people, so they have few kinds of characters."""
    if not _NAME.fullmatch(name):
        limit = "1 to 63 of a-z 0-9 . _ -, a letter or digit first"
        raise InvalidField(ascii(name[:70]), field=field, limit=limit, fix=f"choose another --{field}")


def check_clock(asker_ms: int, desk_ms: int, skew_ms_max: int) -> None:
    if abs(asker_ms - desk_ms) > skew_ms_max:
        side = "ahead of" if asker_ms > desk_ms else "behind"
        raise ClockSkew(
            f"this machine is {abs(asker_ms - desk_ms) // 1000} s {side} the founder's",
            field="clock",
            limit=f"{skew_ms_max // 1000} s",
            fix="set both clocks (timedatectl set-ntp true), then try again",
        )


def check_uninvited(role: str, puzzle_bits: int) -> None:
    """Raises InvitationRefused unless a solved puzzle is enough for this role."""
    if not puzzle_bits or role == "validator":
        message = f"has no secret, and this network admits no {role} without one"
        raise InvitationRefused(message, field="invitation", fix=f"paste the whole line, or {ASK_FOR_ONE}")
