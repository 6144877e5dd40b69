"""The entropy of a block under validators: their threshold coin for the block before (docs/adr/0084).

While an era has no coin, each vote carries a dealing. After that it carries a toss for its block, or a complaint about
a dealer. The next proposer must show votes of more than two thirds of the power. Any such tosses give the same entropy,
so the proposer has nothing to choose.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import NamedTuple

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.threshold_coin import Coin, Complaint, Holders, public_key
from quorate.errors import BadSignature, PeerError
from quorate.ledger.validator_set import Council
from quorate.model.codec import decode, encode
from quorate.model.consensus_port_types import Extension
from quorate.model.units import Digest, NodeId
from quorate.model.validators import DRAW_SHARE_BYTES_MAX, DrawShares

TOSS, COMPLAINT = b"t", b"c"
"""The first byte of a vote under a coin. In a complaint, the dealer's seat follows."""

Dealings = tuple[tuple[int, bytes], ...]
_coin = lru_cache(maxsize=2)(Coin)


class DealtCoin(NamedTuple):
    """The coin of `era`: dealings with the seats of their dealers. Without dealings there is none."""

    era: int = 0
    dealings: Dealings = ()

    def of(self, era: int) -> Dealings:
        return self.dealings if era == self.era else ()


class Tossed(NamedTuple):
    """What the votes for a block give to the next one. `cheats` have dealt a wrong share."""

    coin: DealtCoin
    entropy: bytes | None = None
    cheats: tuple[NodeId, ...] = ()


class VotedBlock:
    """A block of the engine, and the era whose validators vote for it."""

    def __init__(self, network: Digest, council: Council, era: int, coin: DealtCoin, block: tuple[int, bytes]) -> None:
        """`block` is its height and its hash."""
        self._council = council
        self._validators = council.of(era)
        self._dealings = coin.of(era)
        self._name = digest("draw share", block[0].to_bytes(8, "big"), block[1])
        seats, known = self._validators.seats, dict(council.keys)
        keys = tuple(known[seat.account].draw for seat in seats)
        context = digest("coin of an era", network, value_digest(self._validators), *keys)
        self.holders = Holders(context, keys, *shares_for(tuple(seat.power for seat in seats)))

    def share(self, seed: bytes) -> bytes:
        """What a validator adds to its vote."""
        if public_key(seed) not in self.holders.keys:
            return b""
        if not self._dealings:
            return self.holders.deal(seed)
        shown = _coin(self.holders, self._dealings).toss(seed, self._name)
        return COMPLAINT + bytes([shown.dealer]) + shown.proof if isinstance(shown, Complaint) else TOSS + shown

    def accepts(self, vote: Extension) -> bool:
        account, accounts = self._council.account_at(vote.address), self._validators.accounts
        return account in accounts and self._is_good(accounts.index(account), vote.data)

    def entry(self, votes: Iterable[Extension]) -> bytes:
        """The entry with all good shares. An engine passes on late votes without a check."""
        proofs = {self._council.account_at(vote.address): vote.data for vote in votes if self.accepts(vote)}
        return encode(DrawShares(tuple(proofs.get(account, b"") for account in self._validators.accounts)))

    def tossed(self, entry: bytes) -> Tossed:
        """Raises PeerError unless `entry` has enough good shares."""
        era, accounts = self._validators.era, self._validators.accounts
        shown = enumerate(decode(entry, DrawShares).proofs[: len(accounts)])
        good = {seat: data for seat, data in shown if self._is_good(seat, data)}
        if not self._validators.carried_by({accounts[seat] for seat in good}):
            raise BadSignature(f"{len(good)} good share(s)", field="proofs", limit="over two thirds of the power")
        if not self._dealings:
            return Tossed(DealtCoin(era, tuple((seat, good[seat]) for seat in self._dealers(good))))
        cheats = sorted({data[1] for data in good.values() if data[:1] == COMPLAINT})
        tosses = {seat: data[1:] for seat, data in good.items() if data[:1] == TOSS}
        value = _coin(self.holders, self._dealings).value(tosses)
        coin = DealtCoin(era, tuple(dealing for dealing in self._dealings if dealing[0] not in cheats))
        return Tossed(coin, value and digest("block entropy", value), tuple(accounts[seat] for seat in cheats))

    def _dealers(self, willing: Iterable[int]) -> list[int]:
        """The fewest with over a third of the power, so that one is honest. One alone would know the key."""
        seats = self._validators.seats
        dealers = sorted(willing, key=lambda seat: (-seats[seat].power, seat))
        while len(dealers) > 2 and self._validators.vouched_by({seats[seat].account for seat in dealers[:-1]}):
            dealers.pop()
        return dealers

    def _is_good(self, seat: int, data: bytes) -> bool:
        return len(data) <= DRAW_SHARE_BYTES_MAX and _holds(self.holders, self._dealings, self._name, seat, data)


@lru_cache(maxsize=256)
def _holds(holders: Holders, dealings: Dealings, name: bytes, seat: int, data: bytes) -> bool:
    """A validator sees each share in a vote, in a proposal and in a block."""
    try:
        if not dealings:
            holders.check_dealing(seat, data)
        elif data[:1] == TOSS:
            _coin(holders, dealings).check_toss(seat, name, data[1:])
        elif data[:1] == COMPLAINT and data[1:]:
            _coin(holders, dealings).check_complaint(seat, Complaint(data[1], data[2:]))
        else:
            return False
    except PeerError:
        return False
    return True


@lru_cache(maxsize=8)
def shares_for(powers: tuple[int, ...]) -> tuple[tuple[int, ...], int]:
    """Turns the power of validators into a few shares of the key of their coin. The shares of each seat, and the
    highest threshold that all groups with over two thirds of the power reach. No group with a third or less reaches it.

    Rounding adds less than one lot to a seat. So the scale never exceeds three for each seat."""
    total, scale = sum(powers), 0
    while True:
        scale += 1
        shares = tuple(-(-power * scale // total) for power in powers)
        needs = _least_power(powers, shares).items()
        threshold = min(sum(shares) - held for held, power in needs if 3 * power < total)
        if all(held < threshold for held, power in needs if 3 * power <= total):
            return shares, threshold


def _least_power(powers: tuple[int, ...], shares: tuple[int, ...]) -> dict[int, int]:
    """For each number of shares, the power of the weakest group that has just so many."""
    least = {0: 0}
    for power, own in zip(powers, shares, strict=True):
        for held, before in list(least.items()):
            least[held + own] = min(before + power, least.get(held + own, before + power))
    return least
