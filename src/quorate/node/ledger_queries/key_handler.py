"""Handles API requests for the keys of accounts. It submits key changes to the ledger, and fetches their proofs."""

from __future__ import annotations

import asyncio
import contextlib

from quorate import errors
from quorate.crypto.batch import Verifier
from quorate.crypto.checkpoints import last_era
from quorate.jobs.ledger_refusals import build_refusal_error
from quorate.ledger.membership.key_recovery import check_order
from quorate.ledger.status_codes import Refusal, Status
from quorate.ledger.transactions import read_transaction
from quorate.messaging.envelopes import Message
from quorate.messaging.signed_transactions import signed_order
from quorate.model.payments.money import MoneyOrder
from quorate.model.serialization.codec import decode, encode, type_tag, type_tag_in
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import DIGEST_BYTES, NodeId
from quorate.model.users.key_recovery import (
    AccountKeys,
    AskChange,
    AskKeys,
    HoldShares,
    KeyNews,
    KeysProof,
    KeysReplaced,
    NameRecovery,
    ReplaceKeys,
)
from quorate.node.ledger_queries.ledger_client import ANSWER_S, LedgerClient, ledger_timeout_error
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.peers.peer_requests import PeerRequests

POLL_S = 0.05
_RETRY = "check quorate node status, then try again"


class KeyHandler:
    def __init__(self, node: Node) -> None:
        self._node = node
        self._ledger_client = node.part(LedgerClient)
        self._proofs: dict[int, KeysProof] = {}
        self._proof_requests = PeerRequests[KeysProof](node)
        node.read(Proven, self._on_proven)
        self._requests = PeerRequests[KeyNews](node)
        self._requests.listen(KeyNews, lambda response: response.nonce)

    async def keys(self, account: NodeId) -> AccountKeys:
        """Return an account's keys, with a proof if they were replaced. Raise UnknownAccount or NoNetwork."""
        bundle, response = await self._fetch_keys(account)
        proof = await self._await_proof(account, bundle) if response.record.replaced else None
        return AccountKeys(bundle, response.record, proof)

    async def post(self, order: MoneyOrder) -> None:
        tx = read_transaction(order.transaction)
        if not isinstance(tx.value, HoldShares | NameRecovery):
            raise errors.InvalidField(
                f"this endpoint does not accept a transaction of type {tx.signed.noun}",
                field="transaction",
                limit="hold_shares or name_recovery",
            )
        await self._post(order)

    async def replace(self, order: ReplaceKeys) -> KeysProof:
        """Replace an account's keys, and return the proof. The node validates the order before it signs it."""
        node, change = self._node, order.replacement
        bundle, response = await self._fetch_keys(change.account)
        if bundle != change.bundle:
            try:
                check_order(order, response.record)
            except Refusal as refusal:
                raise _refusal(refusal.status, refusal.detail) from None
            await self._post(signed_order(node.identity, node.network, order, node.ports.entropy.draw))
        return await self._await_proof(change.account, change.bundle)

    async def signers_keys(self, signed: Signed) -> tuple[KeyBundle, KeysProof | None]:
        """Return the keys that signed an already verified statement, and any proof. They may have been replaced."""
        node, events = self._node, self._node.members.replacements(signed.signer)
        for event in events:
            with contextlib.suppress(errors.BadSignature):
                Verifier({event.account: event.bundle}, node.network).check_stamp(node.stamps.get(signed.stamp))
                return event.bundle, await self._fetch_proof(event)
        return events[0].former if events else node.envelope_codec.directory[signed.signer], None

    async def _fetch_keys(self, account: NodeId) -> tuple[KeyBundle, KeyNews]:
        node = self._node
        request = AskKeys(node.network, account, node.ports.entropy.draw(DIGEST_BYTES))
        response = await self._ledger_client.query(self._requests, request, request.nonce)
        if response is None:
            raise ledger_timeout_error(_RETRY)
        if response.bundle is None:
            fix = "use the full id that quorate key list shows to the account's owner"
            raise errors.UnknownAccount(f"there is no account {account.hex()} on this ledger", field="account", fix=fix)
        return response.bundle, response

    async def _post(self, order: MoneyOrder) -> None:
        answer = await self._ledger_client.post(order)
        if answer is None:
            raise ledger_timeout_error(_RETRY)
        if answer.status != Status.OK:
            raise _refusal(answer.status, answer.detail)

    async def _await_proof(self, account: NodeId, bundle: KeyBundle) -> KeysProof:
        """Wait for the event that installed `bundle`, which may arrive after the response, and return its proof."""
        for _ in range(int(ANSWER_S / POLL_S)):
            for event in self._node.members.replacements(account):
                if event.bundle == bundle:
                    return await self._fetch_proof(event)
            await asyncio.sleep(POLL_S)
        raise ledger_timeout_error(_RETRY)

    async def _fetch_proof(self, event: KeysReplaced) -> KeysProof:
        if event.number not in self._proofs:
            request = AskChange(event.network, event.number)
            if (proof := await self._ledger_client.query(self._proof_requests, request, encode(event))) is None:
                raise ledger_timeout_error(_RETRY)
            self._proofs[event.number] = proof
        return self._proofs[event.number]

    def _on_proven(self, message: Message, turn: Turn) -> None:
        node = self._node
        if not node.members.replaced or type_tag_in(decode(message.body, Proven).event) != type_tag(KeysReplaced):
            return
        if proven := node.transactions.proven(message):
            handovers = tuple(node.validator_history.handovers[: last_era((proven,))])
            proof = KeysProof(proven, handovers, node.stamps.of(proven.checkpoints))
            self._proof_requests.answered(node.ports.chain.address, proven.event, proof)


def _refusal(status: str, detail: str) -> errors.QuorateError:
    return build_refusal_error(status, detail, "keys")
