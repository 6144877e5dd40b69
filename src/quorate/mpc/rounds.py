"""The communication rounds of one party: multiplication, opening (revealing) values, and joint random coins.

docs/adr/secret-shares.md states the four numbered rules that keep a cheating party from learning anything. `Noise` is a
seeded random stream, of which each pair of parties shares one. `lanes` is the number of primes in use.

The methods that end in -ing return a `Step`, which can share its rounds with others. The packed engine uses them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple, TypeVar, final

import numpy as np

from quorate.crypto.digests import digest
from quorate.model.shares.mpc_session import PLACES
from quorate.mpc import field
from quorate.mpc.failures import Abort, AbortReason
from quorate.mpc.field import Residues
from quorate.mpc.plans.circuit import MASK_BITS, MASKED_BITS_MAX
from quorate.mpc.plans.schedule import COIN_ELEMENTS, FOLD
from quorate.mpc.sharing import Noise, fits, value_at, weight
from quorate.mpc.steps import Step

T = TypeVar("T")
Exchange = Callable[[Mapping[int, bytes]], Mapping[int, bytes]]
"""Sends one message to each peer and returns one from each. If both are empty, it must still wait for both peers."""


@final
@dataclass(frozen=True)
class PendingShare:
    """A share that may depend on an unverified product, and therefore must not be opened under a narrow mask."""

    residues: Residues


@final
@dataclass(frozen=True)
class CheckedShare:
    """A share that may be opened. Only `cheat_detection.check` converts a PendingShare to this type."""

    residues: Residues


class Factors(NamedTuple):
    """The operands of a product of the `kind` multiply, dot, matmul or sum. Both have the same number of axes.

    The kind `sum` is like `dot`, but adds along the first axis after the lane, which has at most four elements.
    """

    kind: str
    x: Residues
    y: Residues

    def local(self) -> Residues:
        """Multiply this party's numbers. The product of two shares is a point on a polynomial of degree 2."""
        if self.kind == "matmul":
            return field.matmul(self.x, self.y)
        each = field.times(self.x, self.y)
        if self.kind == "sum":
            return field.combine(*((1, term) for term in each.swapaxes(0, 1)))
        return field.total(each, -1) if self.kind == "dot" else each


class AndGates(NamedTuple):
    """The AND gates of x and y, as shares of bits. `packed/and_check.py` explains e and f."""

    x: np.ndarray
    y: np.ndarray
    e: np.ndarray
    f: np.ndarray


class Claim(NamedTuple):
    """The claim that the inner product of x and y is z."""

    x: Residues
    y: Residues
    z: Residues


class MaskedValue(NamedTuple):
    """A masked secret x. `opened` is x + 2^(bits-1) plus three mask parts, of which `parts` has one for each peer."""

    bits: int
    opened: np.ndarray
    parts: dict[int, np.ndarray]


class Peers:
    """The side of party number `place` in a session. `following` and `previous` are its peers in the cycle 1, 2, 3."""

    def __init__(self, place: int, secrets: Mapping[int, bytes], exchange: Exchange) -> None:
        self.place, self.following, self.previous = place, place % 3 + 1, (place + 1) % 3 + 1
        self.rounds = self.sent_bytes = 0
        self.opened_digest = digest("opened shares")
        self.unchecked: list[tuple[Factors, Residues]] = []
        self.unchecked_ands: list[AndGates] = []
        self.has_unchecked_shuffle = False
        self.noise = {peer: Noise(secrets[peer], "pair") for peer in (self.following, self.previous)}
        self._exchange = exchange

    def run(self, step: Step[T]) -> T:
        """Exchange the messages of a step, and return its result."""
        try:
            messages = next(step)
            while True:
                messages = step.send(self._exchange_round(*messages))
        except StopIteration as end:
            result: T = end.value
            return result

    def reseed(self, coin: Noise) -> None:
        """Derive the pairs' further noise from their noise so far, and from a coin.

        Otherwise the party that greets last could try nonces until its noise makes a packed `shift` round its way.
        """
        common = field.to_bytes(coin.residues(1, COIN_ELEMENTS))
        for peer, noise in self.noise.items():
            self.noise[peer] = Noise(digest("reseed", field.to_bytes(noise.residues(1, COIN_ELEMENTS)), common), "pair")

    def _exchange_round(self, to_following: bytes, to_previous: bytes) -> tuple[bytes, bytes]:
        received = self._exchange({self.following: to_following, self.previous: to_previous})
        self.rounds += 1
        self.sent_bytes += len(to_following) + len(to_previous)
        if (len(received[self.previous]), len(received[self.following])) != (len(to_following), len(to_previous)):
            raise Abort("message")
        return received[self.following], received[self.previous]

    def pair_weight(self, peer: int) -> int:
        """Return the factor that turns a number known to this party and `peer` into a share. The third share is 0."""
        return weight(0, (0, sum(PLACES) - self.place - peer), self.place)

    def sum_of_parts(self, parts: Mapping[int, Residues]) -> Residues:
        """Return a share of the sum of three parts, each of which is known to one pair of parties."""
        return field.combine(*((self.pair_weight(peer), part) for peer, part in parts.items()))

    def random(self, lanes: int, count: int) -> Residues:
        """Return shares of uniform numbers that no party knows, without sending a message."""
        return self.sum_of_parts({peer: noise.residues(lanes, count) for peer, noise in self.noise.items()})

    def draw_order(self, peer: int, count: int) -> np.ndarray:
        """Return a uniform permutation that only this party and `peer` know, without sending a message."""
        while True:
            keys = self.noise[peer].words(count, 64)
            order = np.argsort(keys)
            if np.diff(keys[order]).all():  # equal keys would favour one order
                return order

    def reshare(self, local: Residues) -> PendingShare:
        return PendingShare(self.run(self.resharing(local)))

    def resharing(self, local: Residues) -> Step[Residues]:
        """Convert shares of degree 2 to degree 1, in one round. A cheater can only add an error to the value.

        Each party shares its term of the interpolation sum. The following party derives its share from their common
        noise, so only the previous party needs a message.
        """
        term, line = weight(self.place, PLACES, 0), (0, self.following)
        given = self.noise[self.following].residues(*local.shape)

        def share_of(place: int) -> list[tuple[int, Residues]]:
            return [(term * weight(0, line, place), local), (weight(self.following, line, place), given)]

        # The previous peer draws this before its message too, so steps that share a round use the stream in one order.
        derived = self.noise[self.previous].residues(*local.shape)
        received, _ = yield b"", field.to_bytes(field.combine(*share_of(self.previous)))
        return field.combine(*share_of(self.place), (1, _read(received, local)), (1, derived))

    def share_with_trace(self, local: Residues, trace: Residues) -> Residues:
        """Reshare a square matrix of `FOLD` rows. Its first entry is derived, so a false trace makes it false."""
        rest = self.reshare(field.joined([local])[:, 1:]).residues
        first = field.combine((1, trace), (-1, field.total(rest[:, FOLD :: FOLD + 1], 1)[:, None]))
        return field.joined([first, rest]).reshape(local.shape)

    def multiplying(self, product: Factors) -> Step[Residues]:
        """Compute a product whose result is a vector, and record it for the next check."""
        share = yield from self.resharing(product.local())
        self.unchecked.append((product, share))
        return share

    def multiply(self, products: Sequence[Factors]) -> list[PendingShare]:
        """Compute any number of products in one round, and record them for the next check."""
        local = [product.local() for product in products]
        shapes = [each.shape[1:] for each in local]
        local = [field.joined(local)]
        shares = field.cut(self.reshare(*local).residues, shapes)
        self.unchecked += zip(products, shares, strict=True)
        return [PendingShare(share) for share in shares]

    def open(self, share: CheckedShare, reason: AbortReason = "opening") -> Residues:
        return self.run(self.opening(share.residues, reason))

    def opening(self, share: Residues, reason: AbortReason = "opening") -> Step[Residues]:
        """Reveal a value: exchange shares with both peers, and abort unless the three are on one line (rule 2).

        No type guards this. Only `open` may call it, and `packed/addends.py`, whose masks are uniform in the field.
        """
        message = field.to_bytes(share)
        from_following, from_previous = yield message, message
        line = {self.place: share, self.following: _read(from_following, share)}
        if not fits(line, self.previous, _read(from_previous, share)):
            raise Abort(reason)
        value = value_at(line, 0)
        self.opened_digest = digest("opened shares", self.opened_digest, field.to_bytes(value))
        return value

    def confirm_receipt(self) -> None:
        """Run an empty round, after which both peers have received all earlier messages."""
        self._exchange_round(b"", b"")

    def coin(self) -> Noise:
        """Return common randomness that no party could know while it could still choose an earlier message.

        A product's message goes to one peer only. A cheater could delay it, get the other peer's share of the coin, and
        then choose errors that cancel. The empty round confirms that both peers have received all earlier messages.
        """
        if self.rounds:
            self.confirm_receipt()
        return Noise(field.to_bytes(self.open(CheckedShare(self.random(1, COIN_ELEMENTS)))), "coin")

    def open_masked(self, shares: Sequence[CheckedShare], widths: Sequence[int]) -> list[MaskedValue]:
        """Open signed values of proven widths in one round, each under a fresh mask from the pairs' noise (rule 3)."""
        hidden, masks = [], []
        for share, bits in zip(shares, widths, strict=True):
            x = field.joined([share.residues])
            lanes, count = x.shape
            if bits > MASKED_BITS_MAX[lanes]:
                raise ValueError(f"a mask for {bits} bits does not fit into the field")
            parts = {peer: _naturals(noise, count, bits + MASK_BITS) for peer, noise in self.noise.items()}
            mask = self.sum_of_parts({peer: field.of_integers(part, lanes) for peer, part in parts.items()})
            hidden.append(field.combine((1, x), (1, mask), plus=1 << bits - 1))
            masks.append(parts)
        opened = field.cut(self.open(CheckedShare(field.joined(hidden))), [x.shape[1:] for x in hidden])
        return [MaskedValue(*each) for each in zip(widths, map(field.to_naturals, opened), masks, strict=True)]


def _naturals(noise: Noise, count: int, bits: int) -> np.ndarray:
    low = noise.words(count, min(bits, 64)).astype(object)
    return low if bits <= 64 else noise.words(count, bits - 64).astype(object) << 64 | low


def _read(message: bytes, like: Residues) -> Residues:
    if (vector := field.of_bytes(message, *like.shape)) is None:
        raise Abort("message")
    return vector


def shifted(peers: Peers, masked: MaskedValue, dropped: int, lanes: int) -> PendingShare:
    """Return a share of the masked value without its lowest `dropped` bits, modulo `lanes` primes, without messages.

    This truncation keeps fixed-point numbers small. Carries from the mask's parts add 0 to 3 to the result, which is
    exact only if no bit is dropped.
    """
    parts = {peer: field.of_integers(part >> dropped, lanes) for peer, part in masked.parts.items()}
    opened, offset = field.of_integers(masked.opened >> dropped, lanes), 1 << masked.bits - 1 - dropped
    return PendingShare(field.combine((1, opened), (-1, peers.sum_of_parts(parts)), plus=-offset))
