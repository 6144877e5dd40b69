"""A threshold coin: a random value for each name, which enough holders can compute together and fewer cannot predict.

The scheme is that of Cachin, Kursawe and Shoup (2000); see docs/adr/ledger.md. Nobody has its key, which is the sum of
secrets that several dealers have shared (Pedersen, 1991). A holder has several numbered shares of it. All messages are
sequences of 32-byte points and scalars:
- dealing: a one-time key, a commitment to each coefficient, each share under a mask, and three proofs
- toss: for each share of the holder, the name's point times the share, and a proof
- complaint: the secret that holder and dealer have in common, which unmasks a wrong share, and a proof

Invalid messages raise PeerError. libsodium does all arithmetic with secrets.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import cache, reduce
from math import prod
from typing import NamedTuple

from quorate.crypto import ristretto
from quorate.crypto.digests import digest
from quorate.crypto.ristretto import ORDER, POINT_BYTES, SCALAR_BYTES, Point, Scalar, scalar, scalar_add, scalar_times
from quorate.errors import BadSignature

GENERATOR = bytes.fromhex("e2f2ae0a6abc4e71a884a961c500515f58e30b6aa582dd8db6a65945e08d2d76")
PROOF_BYTES = 2 * SCALAR_BYTES

_PROVED_BYTES = POINT_BYTES + PROOF_BYTES  # one point of a toss, with its proof
_DEALING_PROOFS = 3


def public_key(seed: bytes) -> Point:
    return ristretto.base_times(_secret(seed))


class _Dealing(NamedTuple):
    one_time: Point  # the dealer's one-time public key
    commitments: list[Point]
    masked: list[Scalar]  # the shares, each masked with the secret that its holder and the dealer have in common


class Holders(NamedTuple):
    """The holders of a coin: their public keys, and how many shares each has. `threshold` shares determine the coin.

    `context` must differ whenever one of the other fields does.
    """

    context: bytes
    keys: tuple[Point, ...]
    weights: tuple[int, ...]
    threshold: int

    def indexes_of(self, holder: int) -> range:
        """Return the indexes of a holder's shares. They start at 1, because the polynomial's value at 0 is the key."""
        first = 1 + sum(self.weights[:holder])
        return range(first, first + self.weights[holder])

    def deal(self, seed: bytes) -> bytes:
        """Return the dealing of the holder with this `seed`. It is deterministic, so a dealer needs no stored state."""
        one_time, *coefficients = self._dealt(seed)
        words = [ristretto.base_times(secret) for secret in (one_time, *coefficients)]
        for holder, key in enumerate(self.keys):
            common = ristretto.times(one_time, key)
            words += (scalar_add(_share_at(coefficients, at), self._mask(common, at)) for at in self.indexes_of(holder))
        return self.signed(seed, b"".join(words))

    def signed(self, seed: bytes, body: bytes) -> bytes:
        """Append the dealer's signature, and proofs that it knows the secrets of the dealing's first two points.

        Without these proofs, a dealer could copy another's one-time key, so that a complaint unmasks the other's
        shares. It could also choose its first commitment so that it cancels the other's part of the key.
        """
        context = self._signed_text(public_key(seed), body)
        known = (_secret(seed), *self._dealt(seed)[:2])
        return body + b"".join(prove_logs(secret, [GENERATOR], context) for secret in known)

    def check_dealing(self, dealer: int, data: bytes) -> None:
        """Validate a dealing, except for the correctness of the masked shares, which only their holders can check."""
        dealing, end = self.read(data), -_DEALING_PROOFS * PROOF_BYTES
        for point in dealing.commitments:
            ristretto.check_point(point, "dealing")
        for share in dealing.masked:
            ristretto.check_scalar(share, "dealing")
        context = self._signed_text(self.keys[dealer], data[:end])
        known = (self.keys[dealer], dealing.one_time, dealing.commitments[0])
        for point, proof in zip(known, _cut(data[end:], PROOF_BYTES, _DEALING_PROOFS), strict=True):
            check_logs(proof, [GENERATOR], [point], context)

    def read(self, dealing: bytes) -> _Dealing:
        words = _cut(dealing[: -_DEALING_PROOFS * PROOF_BYTES], POINT_BYTES, 1 + self.threshold + sum(self.weights))
        return _Dealing(words[0], words[1 : 1 + self.threshold], words[1 + self.threshold :])

    def unmasked(self, dealing: _Dealing, holder: int, common: Point) -> list[Scalar] | None:
        """Return the holder's shares of one dealing, or None if any contradicts the commitments."""
        shares = {
            at: scalar_add(dealing.masked[at - 1], scalar_times(scalar(-1), self._mask(common, at)))
            for at in self.indexes_of(holder)
        }
        fit = all(ristretto.base_times(share) == _point_at(dealing.commitments, at) for at, share in shares.items())
        return list(shares.values()) if fit else None

    def _dealt(self, seed: bytes) -> list[Scalar]:
        numbers = map(scalar, range(1 + self.threshold))
        return [ristretto.hash_to_scalar("coin dealing", seed, self.context, number) for number in numbers]

    def _mask(self, common: Point, index: int) -> Scalar:
        return ristretto.hash_to_scalar("coin mask", self.context, common, scalar(index))

    def _signed_text(self, dealer: Point, body: bytes) -> bytes:
        return digest("coin dealing signed", self.context, dealer, body)


class Complaint(NamedTuple):
    dealer: int
    proof: bytes


class Coin:
    """The coin whose key is the sum of validated dealings, which are given as (dealer's number, dealing)."""

    def __init__(self, holders: Holders, dealings: Iterable[tuple[int, bytes]]) -> None:
        self._holders = holders
        self._dealings = {dealer: holders.read(data) for dealer, data in dealings}
        columns = zip(*(dealing.commitments for dealing in self._dealings.values()), strict=True)
        summed = [reduce(ristretto.add, column) for column in columns]
        self._key_of = cache(lambda index: _point_at(summed, index))
        self._shares_of = cache(self._received)

    def _received(self, seed: bytes) -> list[Scalar] | Complaint:
        holders = self._holders
        secret = _secret(seed)
        rows = []
        holder = holders.keys.index(public_key(seed))
        for dealer, dealing in self._dealings.items():
            common = ristretto.times(secret, dealing.one_time)
            shares = holders.unmasked(dealing, holder, common)
            if shares is None:
                return Complaint(dealer, common + prove_logs(secret, [GENERATOR, dealing.one_time], holders.context))
            rows.append(shares)
        return [reduce(scalar_add, column) for column in zip(*rows, strict=True)]

    def toss(self, seed: bytes, name: bytes) -> bytes | Complaint:
        """Return the holder's contribution to the value for `name`, or its complaint if a dealer gave it a wrong
        share."""
        shares, base = self._shares_of(seed), self._base(name)
        if isinstance(shares, Complaint):
            return shares
        return b"".join(ristretto.times(share, base) + prove_logs(share, [GENERATOR, base], name) for share in shares)

    def check_toss(self, holder: int, name: bytes, toss: bytes) -> None:
        bases = [GENERATOR, self._base(name)]
        for index, part in self._parts(holder, toss):
            check_logs(part[POINT_BYTES:], bases, [self._key_of(index), part[:POINT_BYTES]], name)

    def check_complaint(self, holder: int, complaint: Complaint) -> None:
        holders, dealing = self._holders, self._dealings.get(complaint.dealer)
        if dealing is None:
            raise BadSignature(
                "a validator's complaint names no dealer of the shared random value, so it accuses nobody who dealt "
                "key shares",
                field="complaint",
            )
        common, proof = complaint.proof[:POINT_BYTES], complaint.proof[POINT_BYTES:]
        check_logs(proof, [GENERATOR, dealing.one_time], [holders.keys[holder], common], holders.context)
        if holders.unmasked(dealing, holder, common) is not None:
            raise BadSignature(
                "a validator's complaint is unfounded: the shares are right that it was dealt for the shared random "
                "value",
                field="complaint",
            )

    def value(self, tosses: Mapping[int, bytes]) -> Point | None:
        """Combine validated tosses of one name, by holder, into the coin's value. Return None if shares are too few."""
        parts = [part for holder, toss in tosses.items() for part in self._parts(holder, toss)]
        if len(parts) < self._holders.threshold:
            return None
        points = {index: part[:POINT_BYTES] for index, part in parts[: self._holders.threshold]}
        return reduce(ristretto.add, (ristretto.times(_lagrange(at, points), point) for at, point in points.items()))

    def _parts(self, holder: int, toss: bytes) -> Iterable[tuple[int, bytes]]:
        indexes = self._holders.indexes_of(holder)
        return zip(indexes, _cut(toss, _PROVED_BYTES, len(indexes)), strict=True)

    def _base(self, name: bytes) -> Point:
        return ristretto.hash_to_point("coin name", self._holders.context, name)


def _secret(seed: bytes) -> Scalar:
    return ristretto.hash_to_scalar("coin holder", seed)


def _cut(data: bytes, size: int, count: int) -> list[bytes]:
    if len(data) != size * count:
        raise BadSignature(
            f"a validator's message for the shared random value has {len(data)} bytes, which is the wrong size",
            field="coin",
            limit=f"{size * count} bytes",
        )
    return [data[at : at + size] for at in range(0, len(data), size)]


def _share_at(coefficients: Sequence[Scalar], index: int) -> Scalar:
    return reduce(lambda high, low: scalar_add(scalar_times(scalar(index), high), low), reversed(coefficients))


def _point_at(commitments: Sequence[Point], index: int) -> Point:
    return reduce(lambda high, low: ristretto.add(ristretto.times(scalar(index), high), low), reversed(commitments))


def _lagrange(index: int, indexes: Iterable[int]) -> Scalar:
    others = [other for other in indexes if other != index]
    return scalar(prod(others) * pow(prod(other - index for other in others), -1, ORDER))


def prove_logs(secret: Scalar, bases: Sequence[Point], context: bytes) -> bytes:
    """Prove that points of ristretto255 are the same secret multiple of their bases (Chaum and Pedersen, 1992).

    With one base, the proof is a Schnorr signature under `context`.
    """
    nonce = ristretto.hash_to_scalar("equal logs nonce", secret, context, *bases)
    challenge = _challenge(context, *bases, *(_times(factor, base) for factor in (secret, nonce) for base in bases))
    return challenge + ristretto.scalar_add(nonce, ristretto.scalar_times(challenge, secret))


def check_logs(proof: bytes, bases: Sequence[Point], points: Sequence[Point], context: bytes) -> None:
    """Verify a proof from `prove_logs`, or raise PeerError. The caller must have validated the bases."""
    challenge, response = proof[:SCALAR_BYTES], proof[SCALAR_BYTES:]
    for number in (challenge, response):
        ristretto.check_scalar(number, "proof")
    for point in points:
        ristretto.check_point(point, "proof")
    pairs = zip(bases, points, strict=True)
    nonces = (ristretto.subtract(_times(response, base), ristretto.times(challenge, point)) for base, point in pairs)
    if _challenge(context, *bases, *points, *nonces) != challenge:
        raise BadSignature("the proof of equal discrete logarithms is invalid", field="proof")


def _times(factor: Scalar, base: Point) -> Point:
    return ristretto.base_times(factor) if base == GENERATOR else ristretto.times(factor, base)


def _challenge(context: bytes, *points: Point) -> Scalar:
    return ristretto.hash_to_scalar("equal logs challenge", context, *points)
