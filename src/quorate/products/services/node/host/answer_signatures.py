"""A member signs an answer from its history with its identity. Receipts need that, because the keys of seats are not
post-quantum."""

from __future__ import annotations

from quorate.errors import NotServing
from quorate.model.service_receipt import AnswerAttested, AskAttested, MemberWord
from quorate.node.node import Node
from quorate.products.services.node.host.hosted_service import HostedService


async def attested(node: Node, kept: HostedService, ask: AskAttested) -> AnswerAttested:
    """The history has only agreed entries."""
    if (entry := kept.history.entry_of(ask.number)) is None:
        raise NotServing(f"this member does not have message {ask.number} yet", field="number")
    answered, head = node.envelope_codec.sign([entry.outcomes[ask.number - entry.slot.number].answered, entry.head])
    return AnswerAttested(MemberWord(answered, node.stamps.get(answered.stamp), node.identity.bundle), head)
