"""The format of tokens and sessions, and the challenges with which a key signs in. The signer puts the API address that
it connected to in the challenge's `door`, so that a server at another address cannot relay the response."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from hmac import compare_digest
from typing import NamedTuple
from urllib.parse import urlsplit

from msgspec.structs import replace

from quorate.crypto.digests import blob_digest, digest, value_digest
from quorate.crypto.signing import Identity, RandomBytes, verify
from quorate.errors import NotSignedIn, PeerError
from quorate.model.serialization.codec import type_tag
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import Digest, Millis, NodeId
from quorate.model.users.access import SignIn, SignInOrder

TOKEN, SESSION = "qt1", "qs1"
SESSION_MS = 15 * 60_000
CHALLENGE_MS = 60_000
OWN_SOCKET = "socket"
"""The API address that a key signs for when it uses the socket in its own QUORATE_HOME, where no relay is possible."""
_SALT_BYTES = 16
_BEARER = re.compile(r"(?i:bearer) +(q[ts]1_([0-9a-f]{16})_[0-9a-f]{64})")

AccountOf = Callable[[KeyBundle], NodeId]
"""A function that returns the current account of a key bundle. It raises WrongKey for keys that were replaced."""


class Bearer(NamedTuple):
    """A token or session. The node stores only `id` and the hash `check`. A fast hash suffices for a random secret."""

    text: str
    id: str

    @property
    def check(self) -> Digest:
        return blob_digest(self.text.encode())


def new_bearer(kind: str, draw: RandomBytes) -> Bearer:
    name = draw(8).hex()
    return Bearer(f"{kind}_{name}_{draw(32).hex()}", name)


def bearer_in(authorization: str) -> Bearer | None:
    found = _BEARER.fullmatch(authorization)
    return Bearer(found[1], found[2]) if found else None


def signed_in(identity: Identity, challenge: SignIn, api_url: str) -> SignInOrder:
    challenge = replace(challenge, door=api_url)
    signature = identity.sign(type_tag(SignIn), challenge.network, value_digest(challenge))
    return SignInOrder(sign_in=challenge, bundle=identity.bundle, signature=signature)


class Challenges:
    """Issues and verifies sign-in challenges. Each nonce is authenticated with a key that only this process has, so
    open challenges take no memory, and all become invalid at a restart, when the list of used nonces is lost."""

    def __init__(self, network: Digest, node: NodeId, draw: RandomBytes, account_of: AccountOf) -> None:
        self._account_of = account_of
        self._network = network
        self._node = node
        self._draw = draw
        self._key = draw(32)
        self._used: dict[bytes, int] = {}
        self._forgotten_ms = 0  # the latest expiry of any nonce that was dropped from `_used`

    def new(self, now_ms: int) -> SignIn:
        return self._challenge(self._draw(_SALT_BYTES), max(now_ms, self._forgotten_ms) + CHALLENGE_MS)

    def _challenge(self, salt: bytes, expires_ms: int) -> SignIn:
        nonce = salt + digest("challenge", self._key, salt, expires_ms.to_bytes(8))[_SALT_BYTES:]
        return SignIn(network=self._network, node=self._node, door="", nonce=nonce, expires_ms=Millis(expires_ms))

    def answered_by(self, order: SignInOrder, addresses: Sequence[str], now_ms: int) -> NodeId:
        """Verify and use up a challenge that was signed for one of `addresses`, and return the signer's account. Raises
        NotSignedIn or WrongKey."""
        sign_in, account = order.sign_in, self._account_of(order.bundle)
        issued = self._challenge(sign_in.nonce[:_SALT_BYTES], sign_in.expires_ms)
        if not compare_digest(value_digest(replace(issued, door=sign_in.door)), value_digest(sign_in)):
            raise _refused("this node did not issue the sign-in challenge, or has restarted since")
        if sign_in.expires_ms <= max(now_ms, self._forgotten_ms) or sign_in.nonce in self._used:
            raise _refused("the sign-in challenge is used or has expired")
        if _normalize_url(sign_in.door) not in map(_normalize_url, addresses):
            fix = "connect to that address, or ask the node's owner to allow this one with --door-origin"
            raise NotSignedIn(
                f"the sign-in was signed for {sign_in.door[:80]!a}, which is not an address of this node",
                field="door",
                limit=addresses[0],
                fix=fix,
            )
        try:
            verify(account, order.bundle, type_tag(SignIn), self._network, value_digest(sign_in), order.signature)
        except PeerError:
            raise _refused("the signature on the sign-in challenge is invalid") from None
        while self._used and self._used[oldest := next(iter(self._used))] <= now_ms:
            self._forgotten_ms = max(self._forgotten_ms, self._used.pop(oldest))  # in case the clock is set back
        self._used[sign_in.nonce] = sign_in.expires_ms
        return account


def _normalize_url(url: str) -> object:
    """Return a value that is equal for all spellings of the same address."""
    try:
        parts = urlsplit(url)
        usual_port = {"http": 80, "https": 443}[parts.scheme]
        return parts.scheme, parts.hostname, parts.port or usual_port
    except (ValueError, KeyError):
        return url


def _refused(why: str) -> NotSignedIn:
    limit = f"one use within {CHALLENGE_MS // 1000} s"
    return NotSignedIn(why, field="sign_in", limit=limit, fix="sign a new challenge from GET /v1/sessions/challenge")
