"""Keys that outlive a device: a recovery key in shares, and the order by which it replaces keys
(docs/adr/access.md)."""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Part, Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import SignatureBytes, Stamp
from quorate.model.signing.signed_statements import Proven
from quorate.model.units import KIB, LEDGER_KEYS_MAX, MIB, Bytes32, Count, Hash, KeyBytes, Ms, Node
from quorate.model.validators import Handovers

SHARES_MAX = 8
REPLACEMENTS_MAX = 32
"""How often the keys of one account can be replaced. Every node keeps each replacement for ever."""
KEPT_VAULTS_BYTES_MAX = 8 * KIB
HOLDER_DOMAIN, RECOVERY_DOMAIN, NEW_KEYS_DOMAIN = "share holder", "recovery", "new keys"


class HoldShares(Value, frozen=True, tag="hold_shares"):
    """The signer is willing to hold shares that are wrapped for `seal_key`. `signature` is over the digest of that key,
    so no node can put a key of its own in its place. It expires like a transfer."""

    size_max = 16 * KIB
    network: Hash
    seal_key: KeyBytes
    signature: SignatureBytes
    expires_ms: Ms


class HeldShare(Part, frozen=True):
    """One share, wrapped for its holder. `check` is the digest of the share, by which a wrong one is noticed."""

    holder: Node
    check: Hash
    wrap: KeyBytes


class RecoveryPlan(Value, frozen=True, tag="recovery_plan"):
    """Any `needed` of the `shares` give one secret. From it follow the recovery key, whose bundle has the digest `key`,
    and the key that opens the owner's `vaults`."""

    size_max = 48 * KIB
    key: Hash
    needed: Count
    shares: Annotated[tuple[HeldShare, ...], msgspec.Meta(max_length=SHARES_MAX)]
    vaults: Annotated[bytes, msgspec.Meta(max_length=KEPT_VAULTS_BYTES_MAX)]


class NameRecovery(Value, frozen=True, tag="name_recovery"):
    """The signer names its first recovery key. Each later one is named by the one before it."""

    size_max = 64 * KIB
    network: Hash
    plan: RecoveryPlan


class KeyReplacement(Value, frozen=True, tag="key_replacement"):
    """From now on `account` has the keys `bundle`, and the recovery key of `successor`."""

    size_max = 64 * KIB
    account: Node
    bundle: KeyBundle
    successor: RecoveryPlan


class ReplaceKeys(Value, frozen=True, tag="replace_keys"):
    """Ends the present keys of an account. The recovery key and the new keys have each signed the digest of
    `replacement`. So any account may send it."""

    size_max = 96 * KIB
    network: Hash
    replacement: KeyReplacement
    recovery_key: KeyBundle
    by_recovery_key: SignatureBytes
    by_new_keys: SignatureBytes


class KeysReplaced(Value, frozen=True, tag="keys_replaced"):
    """Ledger event: after this block `account` signs with `bundle`, and no longer with `former`. `number` counts it
    among the changes of members, so every node hears of it."""

    network: Hash
    number: Count
    account: Node
    former: KeyBundle
    bundle: KeyBundle
    height: Count
    time_ms: Ms


class KeyRecord(Part, frozen=True):
    """What the ledger keeps beside the keys of an account. `replaced` counts its replacements."""

    plan: RecoveryPlan | None
    holding: HoldShares | None
    replaced: Count


NO_KEY_RECORD = KeyRecord(None, None, 0)


class AskKeys(Value, frozen=True, tag="ask_keys"):
    """A node asks the ledger for the keys of an account."""

    network: Hash
    account: Node
    nonce: Bytes32


class KeyNews(Value, frozen=True, tag="key_news"):
    """The ledger's answer. `bundle` is missing if there is no such account."""

    network: Hash
    nonce: Bytes32
    bundle: KeyBundle | None
    record: KeyRecord


class AskChange(Value, frozen=True, tag="ask_change"):
    """A node asks the ledger to prove the change of members with this number. The answer is a `Proven`."""

    network: Hash
    number: Count


class KeysProof(Value, frozen=True, tag="keys_proof"):
    """A `KeysReplaced` event, with all that a reader needs who has the genesis."""

    size_max = 16 * MIB
    replaced: Proven
    handovers: Handovers
    stamps: Annotated[tuple[Stamp, ...], msgspec.Meta(max_length=LEDGER_KEYS_MAX)]


class AccountKeys(Value, frozen=True, tag="account_keys"):
    """The present keys of an account. The first keys need no `proof`, because the id is their digest."""

    size_max = 17 * MIB
    bundle: KeyBundle
    record: KeyRecord
    proof: KeysProof | None


class RecoveryRequest(Value, frozen=True, tag="recovery_request"):
    """A new device asks the holders of `account` to wrap their shares for `seal_key`. Anybody can write one. So a
    holder compares its code with the one that the owner says."""

    size_max = 8 * KIB
    network: Hash
    account: Node
    seal_key: KeyBytes


class GivenShare(Value, frozen=True, tag="given_share"):
    """A holder's answer to a `RecoveryRequest`."""

    size_max = 8 * KIB
    account: Node
    holder: Node
    wrap: KeyBytes
