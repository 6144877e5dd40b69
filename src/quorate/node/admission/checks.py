"""The checks that both sides make, so that a newcomer learns of a mistake before it sends its secret."""

from __future__ import annotations

from quorate.errors import ClockSkew, InvitationRefused

NEWCOMER_SKEW_MS_MAX = 60_000
"""Well below what members allow each other: two newcomers may err in opposite directions, and clocks drift."""
ASK_FOR_ONE = "ask the founder for a new invitation: quorate network invite"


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
