"""The ledger client, which every node has. It queries accounts, and submits the transactions of their owners.

It stores nothing: only the ledger acknowledges a transaction, and submitting the same one again is safe.
"""

from __future__ import annotations

import re

from quorate import errors
from quorate.jobs.ledger_refusals import SET_CLOCK, advise_getting_credits, build_refusal_error
from quorate.ledger.status_codes import Status
from quorate.ledger.transactions import read_transaction
from quorate.market.amount_formatting import in_credits
from quorate.messaging.envelopes import Message, Outgoing
from quorate.model.network_membership import ID_DIGITS_MIN
from quorate.model.payments.channel import OpenChannel
from quorate.model.payments.money import AccountNews, AskAccount, Holdings, MoneyOrder, Move
from quorate.model.serialization.codec import V, Value, decode
from quorate.model.services.service import ChangeService, OpenService
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import NOT_NOW, Answer, DepositStake, Register
from quorate.model.units import DIGEST_BYTES, Digest, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.peers.membership import KnownMember
from quorate.node.peers.peer_requests import PeerRequests

ANSWER_S = 25.0  # the timeout for the ledger's response
_ID = re.compile(r"[0-9a-fA-F]{64}")


class LedgerClient:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._answers = PeerRequests[Answer](node)
        node.read(Answer, self._on_response)
        self._requests = PeerRequests[AccountNews](node)
        self._requests.listen(AccountNews, lambda response: response.nonce)

    def named(self, text: str) -> NodeId:
        """Resolve a full id, a short id or a member's name to an account. A node with a user resolves to the user."""
        if _ID.fullmatch(text):
            return NodeId(bytes.fromhex(text))
        matches = [one for one in self._node.members.all() if _matches(text, one)]
        named = next((one for one in matches if not one.removed_ms), None)
        if named is None:
            raise _unknown(text)
        # Reject ambiguity: a newcomer could choose a name, or brute-force a short id, to receive another's money.
        if any(one is not named and (not one.removed_ms or one.operator != named.operator) for one in matches):
            fix = "use the full id that quorate account shows to the account's owner"
            raise errors.UnknownAccount(
                f"{text} is ambiguous: it also matches another current or former member", field="account", fix=fix
            )
        return named.user or named.account

    async def holdings(self, account: NodeId, after: Digest | None = None) -> Holdings:
        """Return an account's money, as of its transaction `after` if given. Raise UnknownAccount or NoNetwork."""
        node = self._node
        request = AskAccount(
            network=node.network, account=account, after=after, nonce=node.ports.entropy.draw(DIGEST_BYTES)
        )
        response = await self.query(self._requests, request, request.nonce)
        if response is None:
            done = "the money has moved, but now " if after else ""
            raise errors.NoNetwork(
                f"{done}the ledger does not respond", field="ledger", fix="check quorate node status"
            )
        if response.holdings is None:
            raise _unknown(account.hex())
        return response.holdings

    async def move(self, order: MoneyOrder) -> Holdings:
        """Submit an order that moves money, and return the signer's new holdings. Raise if the ledger refuses it."""
        node, tx = self._node, read_transaction(order.transaction)
        if not isinstance(tx.value, Move):
            raise errors.InvalidField(
                f"this endpoint does not accept this {tx.signed.noun} transaction",
                field="transaction",
                limit="transfer, deposit or take_stake",
            )
        self.verify(order)
        before = await self.holdings(tx.signer)  # fails early if the ledger is unreachable
        answer = await self.submit(tx.value, tx.signer + tx.id, tx.signed)
        if answer is None:
            minutes = max(0, tx.value.expires_ms - node.ports.clock.now_ms()) // 60_000 + 1
            fix = f"check quorate account in {minutes} minutes, before you try again"
            raise errors.NoNetwork("the ledger does not respond; the money may still move", field="ledger", fix=fix)
        if answer.status != Status.OK:
            raise refusal_of_move(answer, tx.value, before, node.genesis.bond_micro)
        lacked_bond = tx.signer == node.node_id and before.stake_micro < node.genesis.bond_micro
        if lacked_bond and isinstance(tx.value, DepositStake):
            for role in node.roles:
                node.put(role.on_stake_added)
        return await self.holdings(tx.signer, tx.id)

    async def register(self, order: MoneyOrder) -> None:
        """Submit a `Register` transaction, and return once its signer has an account, new or existing."""
        tx = read_transaction(order.transaction)
        if (
            not isinstance(tx.value, Register)
            or self._node.envelope_codec.directory.account_of(tx.value.bundle) != tx.signer
        ):
            raise errors.InvalidField(
                f"this endpoint does not accept this {tx.signed.noun} transaction",
                field="transaction",
                limit="a register of the key that signs",
            )
        if self._node.members.replacements(tx.signer):
            return
        answer = await self.post(order)
        if answer is None:
            raise ledger_timeout_error("try again")
        if answer.status not in (Status.OK, Status.ALREADY_REGISTERED):
            raise build_refusal_error(answer.status, answer.detail, "account")

    async def post(self, order: MoneyOrder) -> Answer | None:
        """Verify and submit any transaction. Return the ledger's response, or None on a timeout."""
        self.verify(order)
        tx = read_transaction(order.transaction)
        return await self.submit(tx.value, tx.signer + tx.id, tx.signed)

    async def too_few_credits(
        self, account: NodeId, needed_micro: int, field: str, kind: type[errors.UserError] = errors.TooFewCredits
    ) -> errors.UserError:
        """Return the error for a request that the ledger refused because the account cannot pay for it."""
        funds = await self.holdings(account)
        message, limit = (
            f"this costs {in_credits(needed_micro)}, which is more than the account's available balance",
            f"{in_credits(funds.balance_micro)}",
        )
        return kind(message, field=field, limit=limit, fix=advise_getting_credits(funds.name or account.hex()))

    def verify(self, order: MoneyOrder) -> None:
        self._node.envelope_codec.directory.add_from_client(order.bundle)
        self._node.stamps.add_unverified((order.stamp,), self._node.node_id)
        self._node.envelope_codec.verify(order.transaction)

    async def submit(self, transaction: Value, key: bytes, signed: Signed | None = None) -> Answer | None:
        """Submit a transaction, signing it unless `signed` is given. `key` is its signer followed by its id."""
        return await self.query(self._answers, transaction, key, signed)

    async def query(self, via: PeerRequests[V], value: Value, key: bytes, signed: Signed | None = None) -> V | None:
        """Send a request to the ledger, and return None on a timeout. Raise NotAMember if this node was removed."""
        fix = (
            "copy the directory with your identity.key to a member that you trust, and run there: quorate account "
            "--of ./DIRECTORY"
        )
        self._node.members.require_own(fix)
        chain = self._node.ports.chain
        return await via.ask_ledger(chain, Outgoing(chain.address, value, signed=signed), key, ANSWER_S)

    def _on_response(self, message: Message, turn: Turn) -> None:
        if self._answers.is_waiting:
            answer = decode(message.body, Answer)
            self._answers.answered(message.sender, answer.account + answer.transaction, answer)


def ledger_timeout_error(fix: str = "check quorate node status") -> errors.NoNetwork:
    return errors.NoNetwork("the ledger does not respond", field="ledger", fix=fix)


def _matches(text: str, member: KnownMember) -> bool:
    ids = filter(None, (member.account, member.user))
    return member.name == text or (len(text) >= ID_DIGITS_MIN and any(one.hex().startswith(text) for one in ids))


def _unknown(name: str) -> errors.UnknownAccount:
    fix = "use a name or an id from quorate network members, or the full id from quorate account"
    return errors.UnknownAccount(f"there is no account {name[:64]!a} on this ledger", field="account", fix=fix)


def refusal_of_move(
    answer: Answer, move: Move | OpenChannel | OpenService | ChangeService, funds: Holdings, bond_micro: int
) -> errors.QuorateError:
    """Convert the ledger's refusal of `move` into an error that states the largest amount it would accept."""
    earn = (
        "wait until your withdrawn stake is released"
        if funds.leaving
        else advise_getting_credits(funds.name or funds.account.hex())
    )
    own_micro = max(0, funds.stake_micro - funds.lent_micro)
    too_much: dict[str, tuple[type[errors.UserError], str, int, str]] = {
        Status.BALANCE_TOO_LOW: (
            errors.TooFewCredits,
            "is more than your available balance",
            funds.balance_micro,
            f"use a smaller amount, or {earn}",
        ),
        Status.STAKE_TOO_LOW: (errors.TooFewCredits, "is more than your stake", own_micro, "withdraw a smaller amount"),
        Status.STAKE_LENT: (
            errors.StakeLocked,
            "includes stake that the treasury has only lent",
            own_micro,
            "withdraw only what you added",
        ),
        Status.STAKE_IN_USE: (
            errors.StakeLocked,
            "includes the bond that backs your work",
            max(0, funds.stake_micro - bond_micro),
            "withdraw a smaller amount, or first run quorate node drain",
        ),
    }
    if answer.status in too_much:
        kind, why, max_micro, fix = too_much[answer.status]
        return kind(
            f"the amount of {in_credits(move.amount_micro)} {why}",
            field="amount",
            limit=f"{in_credits(max_micro)} ({max_micro} micro-credits)",
            fix=fix,
        )
    skew = errors.ClockSkew("the transaction is not valid at the ledger's current time", field="clock", fix=SET_CLOCK)
    others: dict[str, errors.QuorateError] = {
        Status.TOO_LATE: skew,
        Status.TERM_TOO_LONG: skew,
        Status.ACCOUNT_UNKNOWN: _unknown(answer.detail),
        Status.TO_ITSELF: errors.InvalidField(
            "you cannot send credits to your own account", field="to", fix="choose another account"
        ),
        Status.REMOVED: errors.NotAMember("a former member has no stake", field="account", fix="join with new keys"),
        NOT_NOW: build_refusal_error(NOT_NOW, answer.detail, "ledger"),
    }
    return others.get(answer.status) or build_refusal_error(answer.status, answer.detail, "transaction")
