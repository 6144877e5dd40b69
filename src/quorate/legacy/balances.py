"""Computes the final balance of each account and contract in a ledger of release 0.1.0.

The ledger's rules are not replayed: blocks record which transactions were accepted, and each settled escrow has a row
with its payments. An open escrow has paid nobody, so its money stays with its requester.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

import msgspec

from quorate.crypto.digests import body_digest, value_digest
from quorate.legacy.stores import OldStore, damaged
from quorate.legacy.values import (
    Agreement,
    Commit,
    DeliveryAck,
    EscrowOpened,
    Genesis,
    KeyBundle,
    RoundAbort,
    RoundClose,
    Settlement,
    Signed,
    node_id,
)
from quorate.model.contracts.contract import Contract
from quorate.model.serialization.codec import Part, Value, decode
from quorate.model.units import MIB, Bytes32, Count, Digest, Hash, Micro, Ms, Node, NodeId, Word


class Posted(Part, frozen=True):
    noun: Word
    body: bytes
    signer: Node
    status: Word


class Block(Value, frozen=True, tag="block"):
    size_max = 16 * MIB

    network: Hash
    height: Count
    time_ms: Ms
    entropy: Bytes32
    transactions: tuple[Posted, ...]
    state: Hash
    size: Count
    root: Hash


class Register(Value, frozen=True, tag="register"):
    network: Hash
    bundle: KeyBundle
    role: Word


class TransferCredits(Value, frozen=True, tag="transfer"):
    network: Hash
    to: Node
    amount_micro: Micro
    expires_ms: Ms
    nonce: Bytes32


class DepositStake(Value, frozen=True, tag="deposit"):
    network: Hash
    amount_micro: Micro
    expires_ms: Ms
    nonce: Bytes32


class Deploy(Value, frozen=True, tag="deploy"):
    network: Hash
    deployment: Signed


class Deployment(Value, frozen=True, tag="deployment"):
    network: Hash
    deployer: Node
    contract: Contract
    nonce: Bytes32


class Equivocation(Value, frozen=True, tag="equivocation"):
    network: Hash
    first: Signed
    second: Signed


class _Terms(msgspec.Struct, frozen=True):
    agreement: Agreement
    members: tuple[NodeId, ...]


class _Escrow(msgspec.Struct, frozen=True):
    terms: _Terms
    opened: EscrowOpened
    settlement: Settlement

    @property
    def kept_micro(self) -> int:
        """The amount that the settlement did not pay out: the requester's bond, if that was forfeited earlier."""
        out = (one.amount_micro for one in self.settlement.payments if one.reason not in ("slash", "transfer"))
        return self.opened.escrow_micro - sum(out)


_ESCROW_ROW = msgspec.msgpack.Decoder(tuple[int, int, _Escrow])
_CONTRADICTED: dict[str, type[Commit | RoundClose | RoundAbort | DeliveryAck]] = {
    "commit": Commit,
    "round_close": RoundClose,
    "round_abort": RoundAbort,
    "delivery_ack": DeliveryAck,
}


@dataclass
class Holder:
    bundle: KeyBundle
    role: str
    balance_micro: int = 0
    stake_micro: int = 0


@dataclass
class Head:
    deployment: Deployment
    state: Digest
    version: int = 0
    balance_micro: int = 0


class Books:
    """The final accounts and contracts (`Head`) of the ledger in `store`. Raises WorldError if they do not add up."""

    def __init__(self, genesis: Genesis, store: OldStore) -> None:
        self._store = store
        self.accounts = {
            node_id(one.bundle): Holder(one.bundle, one.role, one.balance_micro, one.stake_micro)
            for one in genesis.accounts
        }
        self.contracts: dict[bytes, Head] = {}
        self.open_escrows = 0
        self._punished: list[Posted] = []
        try:
            self._read_blocks(value_digest(genesis))
            for _, row in store.scan("past_escrow"):
                self._settle(_ESCROW_ROW.decode(row)[2])
            for posted in self._punished:
                self._punish(posted)
        except KeyError as unknown:
            self._require(False, f"it names {unknown.args[0].hex()[:16]}, which no block has made")
        self._require(self.open_escrows >= 0, "it has settled more escrows than its blocks have opened")
        self._require(min(self._amounts(), default=0) >= 0, "an account has spent more than it had")

    def has_settled(self, agreement: bytes) -> bool:
        return self._store.load("past_escrow", agreement) is not None

    def settlement(self, agreement: bytes) -> Settlement | None:
        escrow = self._escrow(agreement)
        return escrow.settlement if escrow else None

    def _escrow(self, agreement: bytes) -> _Escrow | None:
        row = self._store.load("past_escrow", agreement)
        return _ESCROW_ROW.decode(row)[2] if row else None

    def _require(self, holds: bool, reason: str) -> None:
        if not holds:
            raise damaged("the ledger", reason)

    def _amounts(self) -> Iterable[int]:
        yield from (head.balance_micro for head in self.contracts.values())
        yield from (amount for one in self.accounts.values() for amount in (one.balance_micro, one.stake_micro))

    def _read_blocks(self, network: Digest) -> None:
        for height, (_, row) in enumerate(self._store.scan("block"), 1):
            block = decode(row, Block)
            self._require((block.network, block.height) == (network, height), f"it lacks block {height} of its network")
            for posted in block.transactions:
                if posted.status == "ok":
                    self._apply_transaction(posted)

    def _apply_transaction(self, posted: Posted) -> None:
        match posted.noun:
            case "open_escrow":
                self.open_escrows += 1
            case "register":
                register = decode(posted.body, Register)
                self.accounts[posted.signer] = Holder(register.bundle, register.role)
            case "transfer":
                transfer = decode(posted.body, TransferCredits)
                self._move(posted.signer, transfer.to, transfer.amount_micro)
            case "deposit":
                amount = decode(posted.body, DepositStake).amount_micro
                self.accounts[posted.signer].balance_micro -= amount
                self.accounts[posted.signer].stake_micro += amount
            case "deploy":
                body = decode(posted.body, Deploy).deployment.body
                deployment = decode(body, Deployment)
                self.contracts[body_digest("deployment", body)] = Head(deployment, deployment.contract.state)
            case "equivocation":
                self._punished.append(posted)

    def _move(self, source: NodeId, target: NodeId, amount_micro: int) -> None:
        (self.contracts.get(source) or self.accounts[source]).balance_micro -= amount_micro
        (self.contracts.get(target) or self.accounts[target]).balance_micro += amount_micro

    def _free_stake(self, account: NodeId, amount_micro: int) -> int:
        """Move up to `amount_micro` from an account's stake to its balance, and return the amount moved."""
        holder = self.accounts[account]
        amount = min(holder.stake_micro, amount_micro)
        holder.stake_micro -= amount
        holder.balance_micro += amount
        return amount

    def _settle(self, escrow: _Escrow) -> None:
        self.open_escrows -= 1
        self._require(escrow.kept_micro in (0, escrow.terms.agreement.bond_micro), "an escrow does not add up")
        for payment in escrow.settlement.payments:
            if payment.reason == "slash":
                self._free_stake(payment.source, payment.amount_micro)
            self._move(payment.source, payment.account, payment.amount_micro)
        if (call := escrow.settlement.call) and call.version > (head := self.contracts[call.contract]).version:
            head.state, head.version = call.state, call.version

    def _punish(self, posted: Posted) -> None:
        """Take the bond of a party that signed two contradictory statements. Do nothing if the escrow is still open."""
        proof = decode(posted.body, Equivocation)
        pair = [decode(signed.body, _CONTRADICTED[signed.noun]) for signed in (proof.first, proof.second)]
        if (escrow := self._escrow(pair[0].agreement)) is None:
            return
        terms = escrow.terms.agreement
        if isinstance(pair[0], Commit):
            self._move(pair[0].member, terms.requester, self._free_stake(pair[0].member, terms.bond_micro))
            return
        named = {member for one in pair if isinstance(one, RoundClose) for member in one.members}
        harmed = [member for member in escrow.terms.members if member in named] or [posted.signer]
        share, rest = divmod(escrow.kept_micro or self._free_stake(terms.requester, terms.bond_micro), len(harmed))
        for place, member in enumerate(harmed):
            self._move(terms.requester, member, share + (0 if place else rest))
