"""Derives a block's entropy from the validators' threshold coin for the previous block (docs/adr/ledger.md).

The *coin* is a key shared among the validators of one *era*, the period of one validator set. Until it exists, each
vote carries a *dealing*, a contribution to that key. Afterwards a vote carries a *toss*, a share of its block's random
value, or a complaint about a dealer. The next proposer must include votes of more than two thirds of the power. Any
such set of tosses gives the same entropy, so the proposer cannot influence it.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import NamedTuple

from quorate.crypto.digests import digest, value_digest
from quorate.crypto.threshold_coin import Coin, Complaint, Holders, public_key
from quorate.errors import BadSignature, PeerError
from quorate.ledger.validator_set import Council
from quorate.model.nodes.consensus_port_types import Extension
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest, NodeId
from quorate.model.validators import DRAW_SHARE_BYTES_MAX, DrawShares

TOSS = b"t"
COMPLAINT = b"c"
"""The first byte of a vote's data once the coin exists. In a complaint, the dealer's position follows."""

Dealings = tuple[tuple[int, bytes], ...]
_coin = lru_cache(maxsize=2)(Coin)


class DealtCoin(NamedTuple):
    """The coin of `era`, as pairs of a dealer's position and its dealing. It is empty until the coin exists."""

    era: int = 0
    dealings: Dealings = ()

    def of(self, era: int) -> Dealings:
        """Return the dealings if they belong to `era`, and otherwise an empty tuple."""
        return self.dealings if era == self.era else ()


class Tossed(NamedTuple):
    """The coin and entropy that a block's votes give to the next block. `cheats` have dealt an invalid share."""

    coin: DealtCoin
    entropy: bytes | None = None
    cheats: tuple[NodeId, ...] = ()


class VotedBlock:
    """A block of the consensus engine, with the validators that vote for it and their coin."""

    def __init__(self, network: Digest, council: Council, era: int, coin: DealtCoin, block: tuple[int, bytes]) -> None:
        """Set up the coin for `block`, a height and a hash. `council` has the validator sets, one for each `era`."""
        self._council = council
        self._validators = council.of(era)
        self._dealings = coin.of(era)
        self._name = digest("draw share", block[0].to_bytes(8, "big"), block[1])
        seats = self._validators.seats
        known = dict(council.keys)
        keys = tuple(known[seat.account].draw for seat in seats)
        context = digest("coin of an era", network, value_digest(self._validators), *keys)
        self.holders = Holders(context, keys, *allocate_shares(tuple(seat.power for seat in seats)))

    def share(self, seed: bytes) -> bytes:
        """Return the data that the validator with the secret `seed` adds to its vote: a dealing until the coin exists,
        and then a toss or a complaint. The result is empty if it is no validator in this era."""
        if public_key(seed) not in self.holders.keys:
            return b""
        if not self._dealings:
            return self.holders.deal(seed)
        shown = _coin(self.holders, self._dealings).toss(seed, self._name)
        return COMPLAINT + bytes([shown.dealer]) + shown.proof if isinstance(shown, Complaint) else TOSS + shown

    def accepts(self, vote: Extension) -> bool:
        """Return whether a vote comes from a validator of this block, with a valid dealing, toss or complaint."""
        account = self._council.account_at(vote.address)
        accounts = self._validators.accounts
        return account in accounts and self._has_valid_share(accounts.index(account), vote.data)

    def entry(self, votes: Iterable[Extension]) -> bytes:
        """Encode the valid shares in `votes` as an entry for the next block. They are checked again, because the
        consensus engine passes on late votes unchecked."""
        proofs = {self._council.account_at(vote.address): vote.data for vote in votes if self.accepts(vote)}
        return encode(DrawShares(tuple(proofs.get(account, b"") for account in self._validators.accounts)))

    def toss_coin(self, entry: bytes) -> Tossed:
        """Combine the validators' shares in the block entry `entry`. Return the contributions to their shared key, the
        block's random value if there is one yet, and the validators that contributed invalid key shares.

        Raise PeerError unless the valid shares come from more than two thirds of the voting power.
        """
        era = self._validators.era
        accounts = self._validators.accounts
        shown = enumerate(decode(entry, DrawShares).proofs[: len(accounts)])
        good = {seat: data for seat, data in shown if self._has_valid_share(seat, data)}
        if not self._validators.carried_by({accounts[seat] for seat in good}):
            raise BadSignature(
                f"only {len(good)} validator(s) contributed a valid share to the block's entropy, which is too few to "
                "select providers at random",
                field="proofs",
                limit="more than two thirds of the voting power",
            )
        if not self._dealings:
            return Tossed(DealtCoin(era, tuple((seat, good[seat]) for seat in self._choose_dealers(good))))
        cheats = sorted({data[1] for data in good.values() if data[:1] == COMPLAINT})
        tosses = {seat: data[1:] for seat, data in good.items() if data[:1] == TOSS}
        value = _coin(self.holders, self._dealings).value(tosses)
        coin = DealtCoin(era, tuple(dealing for dealing in self._dealings if dealing[0] not in cheats))
        return Tossed(coin, value and digest("block entropy", value), tuple(accounts[seat] for seat in cheats))

    def _choose_dealers(self, willing: Iterable[int]) -> list[int]:
        """Choose the validators whose contributions form the shared randomness key: the fewest of `willing` with over a
        third of the voting power, so that one is honest. Both are positions in the validator set.

        At least two are kept, because a single dealer would know the key.
        """
        seats = self._validators.seats
        dealers = sorted(willing, key=lambda seat: (-seats[seat].power, seat))
        while len(dealers) > 2 and self._validators.vouched_by({seats[seat].account for seat in dealers[:-1]}):
            dealers.pop()
        return dealers

    def _has_valid_share(self, seat: int, data: bytes) -> bool:
        """Return whether `data` is a valid dealing, toss or complaint by the validator at position `seat`."""
        return len(data) <= DRAW_SHARE_BYTES_MAX and _is_valid_share(
            self.holders, self._dealings, self._name, seat, data
        )


@lru_cache(maxsize=256)
def _is_valid_share(holders: Holders, dealings: Dealings, name: bytes, seat: int, data: bytes) -> bool:
    """Return whether `data` is valid for the validator at position `seat`. Without `dealings` it must be a dealing, and
    otherwise a toss for the block `name` or a complaint.

    The result is cached, because a validator sees each share in a vote, in a proposal and in a block.
    """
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
def allocate_shares(powers: tuple[int, ...]) -> tuple[tuple[int, ...], int]:
    """Convert the validators' voting power into a small number of shares of the coin's key.

    Return the shares of each validator, and the highest threshold that every group with over two thirds of the power
    reaches. No group with a third or less reaches it. Rounding adds less than one share per validator, so the scale
    never exceeds three per validator.
    """
    total = sum(powers)
    scale = 0
    while True:
        scale += 1
        shares = tuple(-(-power * scale // total) for power in powers)
        needs = _find_least_power(powers, shares).items()
        threshold = min(sum(shares) - held for held, power in needs if 3 * power < total)
        if all(held < threshold for held, power in needs if 3 * power <= total):
            return shares, threshold


def _find_least_power(powers: tuple[int, ...], shares: tuple[int, ...]) -> dict[int, int]:
    """Map each possible number of key shares to the lowest voting power of a group that has exactly that many."""
    least = {0: 0}
    for power, own in zip(powers, shares, strict=True):
        for held, before in list(least.items()):
            least[held + own] = min(before + power, least.get(held + own, before + power))
    return least
