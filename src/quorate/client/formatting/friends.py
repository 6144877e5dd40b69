"""Formats the credit terms and debts of a friend: a node whose jobs this provider runs for free or on credit."""

from __future__ import annotations

from typing import TYPE_CHECKING

from quorate.market.amount_formatting import in_credits

if TYPE_CHECKING:
    from quorate.model.market.friends import FriendView


def friend_line(view: FriendView) -> str:
    left = in_credits(view.left_micro, unit=False)
    parts = {
        "free": view.free,
        f"may owe up to {in_credits(view.credit_micro)}, {left} left": view.credit_micro,
        f"{view.vouched_by} vouches for it": view.vouched_by,
        f"owes {in_credits(view.owes_micro)}": view.owes_micro,
        "did not pay, so whoever vouched owes it": view.defaulted,
        "you vouch for it": view.vouch,
        f"says that you owe {in_credits(view.you_owe_micro)}": view.you_owe_micro,
    }
    return "; ".join(part for part, applies in parts.items() if applies)
