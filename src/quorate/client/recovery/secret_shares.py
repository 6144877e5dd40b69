"""Splits a recovery key's secret into shares for other people ("holders"), and joins them, without I/O. A *plan* on the
ledger has the encrypted shares and vaults, and the number of shares needed (docs/spec/keys.md)."""

from __future__ import annotations

from base64 import b32encode
from collections.abc import Iterable, Mapping, Sequence
from hmac import compare_digest
from typing import NamedTuple

from quorate.crypto import shamir
from quorate.crypto.digests import KEY_BYTES, digest, value_digest
from quorate.crypto.sealing import open_chunks, seal_chunks
from quorate.crypto.signing import Identity, RandomBytes
from quorate.crypto.vault import Vault
from quorate.crypto.wrapping import SealKey, unwrap, wrap
from quorate.errors import AboveCap, BadSeal, InvalidField, MissingKey, NotAllowed, TooFewSignatures, WrongKey
from quorate.model.signing.identity import DEFAULT_SUITE
from quorate.model.units import Digest, NodeId
from quorate.model.users.key_recovery import (
    NEW_KEYS_DOMAIN,
    RECOVERY_DOMAIN,
    SHARES_MAX,
    GivenShare,
    HeldShare,
    KeyReplacement,
    RecoveryPlan,
    RecoveryRequest,
    ReplaceKeys,
)

VAULTS_MAX = 100
"""The limit for an account's first recovery plan. Each recovery adds one vault."""
PLAN_VAULTS_MAX = 127
"""The most vaults that the ledger stores in a recovery plan."""
_VAULT_BYTES = 2 * KEY_BYTES
_CODE_BYTES = 10
"""The length of a request's verification code. Forging another request with the same code takes about 2^80 tries."""


class SharedAccount(NamedTuple):
    """The account that the shares belong to. Each encrypted share is bound to it, so it is useless for another."""

    network: Digest
    account: NodeId


class Regained(NamedTuple):
    """The secrets that are recovered from enough shares. The newest vault comes first."""

    recovery_key: Identity
    vaults: list[Vault]


def check_holders(account: NodeId, holders: Sequence[NodeId], needed: int) -> None:
    if not 2 <= len(set(holders)) == len(holders) <= SHARES_MAX or account in holders:
        limit = f"2 to {SHARES_MAX} other people, each once"
        raise InvalidField(
            f"the list of {len(holders)} holders is too short or too long, repeats a holder, or includes yourself",
            field="with",
            limit=limit,
            fix="pass --with ID,ID,ID",
        )
    if not 2 <= needed <= len(holders):
        fix = (
            "require at least 2; with 1, each holder alone could take your identity"
            if needed < 2
            else "list more holders"
        )
        raise InvalidField(
            f"a recovery cannot require {needed} of {len(holders)} shares",
            field="needed",
            limit=f"2 to {len(holders)}",
            fix=fix,
        )


def check_vaults(vaults: Sequence[Vault], limit: int = VAULTS_MAX) -> None:
    if len(vaults) > limit:
        raise AboveCap(
            f"{len(vaults)} vaults are too many for one recovery key",
            field="vaults",
            limit=str(limit),
            fix="move the oldest vaults away",
        )


def new_plan(
    owner: SharedAccount, holders: Mapping[NodeId, bytes], needed: int, vaults: Sequence[Vault], draw: RandomBytes
) -> RecoveryPlan:
    """Create and split a new secret, which is never stored. `holders` maps each holder to its encryption key."""
    check_holders(owner.account, list(holders), needed)
    check_vaults(vaults, PLAN_VAULTS_MAX)
    secret = draw(KEY_BYTES)
    key = value_digest(_recovery_key(secret).bundle)
    shares = tuple(
        HeldShare(holder, _hash_share(share), wrap(holders[holder], share, _held_info(owner, key, holder)))
        for holder, share in zip(holders, shamir.split(secret, len(holders), needed, draw), strict=True)
    )
    plain = b"".join(vault.to_bytes() for vault in vaults)
    return RecoveryPlan(key, needed, shares, seal_chunks(_box_key(secret), plain, _terms(owner, needed, holders)))


def code_of(request: RecoveryRequest) -> str:
    text = b32encode(value_digest(request)[:_CODE_BYTES]).decode()
    return "-".join(text[at : at + 4] for at in range(0, len(text), 4))


def require_code(request: RecoveryRequest, code: str) -> None:
    """Raise WrongKey unless `code` is the request's. The error omits the right code, so a holder cannot copy it."""
    entered = "".join(code.upper().replace("-", " ").split()).translate(str.maketrans("018", "OIB"))
    if not compare_digest(entered.encode(errors="replace"), code_of(request).replace("-", "").encode()):
        fix = "call the owner and let them read it again; if it still differs, somebody else has made this request"
        raise WrongKey(
            "the code does not match this recovery request, so the request may not come from the owner of the lost key",
            field="code",
            fix=fix,
        )


def own_share(owner: SharedAccount, plan: RecoveryPlan, holder: NodeId, vaults: Iterable[Vault]) -> bytes:
    held = next((one for one in plan.shares if one.holder == holder), None)
    if held is None:
        fix = "if a pseudonym of yours holds one, select it with --as"
        raise NotAllowed(
            f"you hold no share of {owner.account.hex()[:16]}, so you cannot help to recover that identity's key",
            field="request",
            fix=fix,
        )
    for vault in vaults:
        try:
            return unwrap(vault.holder_key(), held.wrap, _held_info(owner, plan.key, holder))
        except BadSeal:
            continue
    raise MissingKey(
        "none of your vaults opens your share of the other person's recovery key, so the key that it was encrypted "
        "for is missing",
        field="key",
        fix="restore the older vault from a backup",
    )


def given_for(request: RecoveryRequest, holder: NodeId, share: bytes) -> GivenShare:
    return GivenShare(request.account, holder, wrap(request.seal_key, share, _given_info(request, holder)))


def regained(request: RecoveryRequest, own: SealKey, plan: RecoveryPlan, given: Iterable[GivenShare]) -> Regained:
    """Join the shares, and decrypt the vaults. Raises for a wrong share, an unknown holder, or too few shares."""
    shares = dict(_open_share(request, own, plan, one) for one in given)
    holders = [one.holder for one in plan.shares]
    if len(shares) < plan.needed:
        missing = ", ".join(holder.hex()[:8] for place, holder in enumerate(holders, 1) if place not in shares)
        message = (
            f"only {len(shares)} of {len(holders)} holders gave their shares, which is too few to recover your key"
        )
        raise TooFewSignatures(message, field="shares", limit=f"at least {plan.needed}", fix=f"ask one of {missing}")
    secret = shamir.join(shares)
    # The vaults' encryption is bound to the holders and the threshold, so a node cannot substitute its own.
    terms = _terms(SharedAccount(request.network, request.account), plan.needed, holders)
    plain = open_chunks(_box_key(secret), plan.vaults, terms)
    vaults = [Vault.from_bytes(plain[at : at + _VAULT_BYTES]) for at in range(0, len(plain), _VAULT_BYTES)]
    return Regained(_recovery_key(secret), vaults)


def replacing_order(network: Digest, recovery_key: Identity, new: Identity, successor: RecoveryPlan) -> ReplaceKeys:
    replacement = KeyReplacement(new.node_id, new.bundle, successor)
    signed = value_digest(replacement)
    signatures = recovery_key.sign(RECOVERY_DOMAIN, network, signed), new.sign(NEW_KEYS_DOMAIN, network, signed)
    return ReplaceKeys(network, replacement, recovery_key.bundle, *signatures)


def _open_share(request: RecoveryRequest, own: SealKey, plan: RecoveryPlan, given: GivenShare) -> tuple[int, bytes]:
    """Decrypt and verify a share, and return its number (from 1) and its bytes."""
    name = given.holder.hex()[:8]
    place = next((place for place, one in enumerate(plan.shares, 1) if one.holder == given.holder), None)
    if place is None or given.account != request.account:
        raise NotAllowed(
            f"{name} holds no share of this identity's recovery key", field="share", fix="omit that holder's file"
        )
    try:
        share = unwrap(own, given.wrap, _given_info(request, given.holder))
    except BadSeal:
        share = b""
    if not compare_digest(_hash_share(share), plan.shares[place - 1].check):
        fix = "let that holder give it again for this device, or omit that holder's file"
        raise WrongKey(
            f"the share of {name} is wrong, or for another request, so it cannot be used to recover your key",
            field="share",
            fix=fix,
        )
    return place, share


def _recovery_key(secret: bytes) -> Identity:
    return Identity.generate(DEFAULT_SUITE, lambda size: digest("recovery identity", secret))


def _box_key(secret: bytes) -> Digest:
    return digest("recovery vaults", secret)


def _hash_share(share: bytes) -> Digest:
    return digest("recovery share", share)


def _terms(owner: SharedAccount, needed: int, holders: Iterable[NodeId]) -> Digest:
    return digest("recovery terms", *owner, needed.to_bytes(8), *holders)


def _held_info(owner: SharedAccount, key: Digest, holder: NodeId) -> Digest:
    return digest("held share", *owner, key, holder)


def _given_info(request: RecoveryRequest, holder: NodeId) -> Digest:
    return digest("given share", value_digest(request), holder)
