"""The rule for a friend and its debts, as people read them."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.model.friends import FriendView


def friend_line(view: FriendView) -> str:
    parts = {
        "free": view.free,
        f"credit {view.credit_micro:,}, {view.left_micro:,} left": view.credit_micro,
        f"{view.vouched_by} vouches for it": view.vouched_by,
        f"owes {view.owes_micro:,}": view.owes_micro,
        "did not pay, so whoever vouched owes it": view.defaulted,
        "you vouch for it": view.vouch,
        f"says that you owe {view.you_owe_micro:,}": view.you_owe_micro,
    }
    return "; ".join(part for part, applies in parts.items() if applies)
