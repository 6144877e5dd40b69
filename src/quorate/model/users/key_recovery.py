"""Recovery of an account after its device is lost: a recovery key that is split into shares, and the transaction with
which that key replaces the account's keys (docs/adr/access.md)."""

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
"""How often the keys of one account can be replaced. Every node stores each replacement permanently."""
KEPT_VAULTS_BYTES_MAX = 8 * KIB
HOLDER_DOMAIN, RECOVERY_DOMAIN, NEW_KEYS_DOMAIN = "share holder", "recovery", "new keys"


class HoldShares(Value, frozen=True, tag="hold_shares"):
    """Transaction: the signer offers to hold shares that are wrapped for `seal_key`. `signature` is over the digest of
    that key, so that no node can substitute its own key. The transaction expires like a transfer."""

    size_max = 16 * KIB
    network: Hash
    seal_key: KeyBytes
    signature: SignatureBytes
    expires_ms: Ms


class HeldShare(Part, frozen=True):
    """One share, wrapped for its holder. `check` is the digest of the share, to detect a wrong share."""

    holder: Node
    check: Hash
    wrap: KeyBytes


class RecoveryPlan(Value, frozen=True, tag="recovery_plan"):
    """Any `needed` of the `shares` reconstruct one secret. Two keys are derived from it: the recovery key, whose bundle
    has the digest `key`, and the key that decrypts the owner's `vaults`."""

    size_max = 48 * KIB
    key: Hash
    needed: Count
    shares: Annotated[tuple[HeldShare, ...], msgspec.Meta(max_length=SHARES_MAX)]
    vaults: Annotated[bytes, msgspec.Meta(max_length=KEPT_VAULTS_BYTES_MAX)]


class NameRecovery(Value, frozen=True, tag="name_recovery"):
    """Transaction: the signer sets its first recovery key. Only the current recovery key can set the next one."""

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
    """Transaction: replaces the keys of an account. Both the recovery key and the new keys sign the digest of
    `replacement`, so any account may send it."""

    size_max = 96 * KIB
    network: Hash
    replacement: KeyReplacement
    recovery_key: KeyBundle
    by_recovery_key: SignatureBytes
    by_new_keys: SignatureBytes


class KeysReplaced(Value, frozen=True, tag="keys_replaced"):
    """Ledger event: after this block, `account` signs with `bundle`, and no longer with `former`. The event has a
    `number` among the membership changes, so that every node receives it."""

    network: Hash
    number: Count
    account: Node
    former: KeyBundle
    bundle: KeyBundle
    height: Count
    time_ms: Ms


class KeyRecord(Part, frozen=True):
    """The recovery data that the ledger stores for an account. `replaced` counts its key replacements."""

    plan: RecoveryPlan | None
    holding: HoldShares | None  # the account's own offer to hold shares
    replaced: Count


NO_KEY_RECORD = KeyRecord(None, None, 0)


class AskKeys(Value, frozen=True, tag="ask_keys"):
    """A node asks the ledger for the keys of an account."""

    network: Hash
    account: Node
    nonce: Bytes32


class KeyNews(Value, frozen=True, tag="key_news"):
    """The response to `AskKeys`. `bundle` is None if there is no such account."""

    network: Hash
    nonce: Bytes32
    bundle: KeyBundle | None
    record: KeyRecord


class AskChange(Value, frozen=True, tag="ask_change"):
    """A request to the ledger for the proof of the membership change with this number. The response is a `Proven`."""

    network: Hash
    number: Count


class KeysProof(Value, frozen=True, tag="keys_proof"):
    """A `KeysReplaced` event, with everything needed to verify it against the genesis."""

    size_max = 16 * MIB
    replaced: Proven
    handovers: Handovers
    stamps: Annotated[tuple[Stamp, ...], msgspec.Meta(max_length=LEDGER_KEYS_MAX)]


class AccountKeys(Value, frozen=True, tag="account_keys"):
    """The current keys of an account. Its first keys need no `proof`, because its id is their digest."""

    size_max = 17 * MIB
    bundle: KeyBundle
    record: KeyRecord
    proof: KeysProof | None


class RecoveryRequest(Value, frozen=True, tag="recovery_request"):
    """A new device's request to the share holders of `account` to wrap their shares for `seal_key`. Anyone can write
    such a request, so a holder must confirm the request's code with the owner."""

    size_max = 8 * KIB
    network: Hash
    account: Node
    seal_key: KeyBytes


class GivenShare(Value, frozen=True, tag="given_share"):
    """A holder's response to a `RecoveryRequest`."""

    size_max = 8 * KIB
    account: Node
    holder: Node
    wrap: KeyBytes
