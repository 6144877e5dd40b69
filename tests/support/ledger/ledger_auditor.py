"""A second ledger, as simple as can be: balances, stakes and escrows as plain numbers, the rules of money written down
once more.

It sees no evidence. The test that knows what happened tells it (who agreed, who tried, who withheld), and compares
every balance with the real ledger after every step. Nothing here imports the ledger's own rules.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple


class Verdicts(NamedTuple):
    """What a jury has refuted: the result, and who had paid for the very first job."""

    tag: bytes
    payer: bytes


@dataclass
class Held:
    """One escrow."""

    payer: bytes
    amount: int
    bond: int
    price_max: int
    attempt_max: int
    lost_bond: set[bytes] = field(default_factory=set)
    open: bool = True
    harmed: list[bytes] = field(default_factory=list)
    """For a jury: those whom it has refuted."""
    judged: Verdicts | None = None
    pledge: tuple[bytes, int] | None = None
    prices: dict[bytes, int] = field(default_factory=dict)
    burnt: dict[bytes, int] = field(default_factory=dict)
    """For a jury: what those whom it has refuted have lost beyond the network's bond."""


@dataclass
class Aside:
    """One channel. `ends` is the end of the payer's window, or 0."""

    payer: bytes
    node: bytes
    payee: bytes
    amount: int
    drawn: int = 0
    ends: int = 0


@dataclass
class Auditor:
    """Money by account. Every method moves it or says that it does not move."""

    balance: dict[bytes, int]
    stake: dict[bytes, int]
    held: dict[bytes, Held] = field(default_factory=dict)
    contracts: dict[bytes, int] = field(default_factory=dict)
    deposits: dict[bytes, int] = field(default_factory=dict)
    channels: dict[bytes, Aside] = field(default_factory=dict)
    leaving: dict[bytes, list[list[int]]] = field(default_factory=dict)
    """Stake on its way back: the amount, and when it is free."""
    pledged: int = 0
    storage: int = 0
    burnt: int = 0
    fee_per_mille: int = 0
    pot: int = 0
    earned: dict[bytes, int] = field(default_factory=dict)

    def total(self) -> int:
        held = sum(held.amount for held in self.held.values()) + sum(self.deposits.values()) + self.storage
        held += sum(aside.amount - aside.drawn for aside in self.channels.values())
        held += self.burnt + self.pot + self.pledged + sum(part[0] for own in self.leaving.values() for part in own)
        return sum(self.balance.values()) + sum(self.stake.values()) + sum(self.contracts.values()) + held

    def deploy(self, payer: bytes, contract: bytes, price: int) -> None:
        self.balance[payer] -= price
        self.storage += price
        self.contracts[contract] = 0

    def transfer(self, payer: bytes, payee: bytes, amount: int) -> str:
        if amount == 0:
            return "amount_zero"
        if payee == payer:
            return "to_itself"
        if payee not in self.balance:
            return "account_unknown"
        if self.balance[payer] < amount:
            return "balance_too_low"
        self.balance[payer] -= amount
        self.balance[payee] += amount
        return "ok"

    def deposit(self, who: bytes, amount: int) -> str:
        if amount == 0:
            return "amount_zero"
        if self.balance[who] < amount:
            return "balance_too_low"
        self.balance[who] -= amount
        self.stake[who] += amount
        return "ok"

    def take(self, who: bytes, amount: int, least: int, due: int) -> str:
        """`least` must stay."""
        if amount == 0:
            return "amount_zero"
        if self.stake[who] - amount < least:
            return "stake_too_low" if self.stake[who] < amount else "stake_in_use"
        self.stake[who] -= amount
        own = self.leaving.setdefault(who, [])
        if not own or own[-1][1] != due:
            own.append([0, due])
        own[-1][0] += amount
        return "ok"

    def free(self, now: int) -> int:
        """Says how much stake has come back."""
        freed = 0
        for who, own in self.leaving.items():
            while own and own[0][1] <= now:
                self.balance[who] += own[0][0]
                freed += own.pop(0)[0]
        return freed

    def lose(self, who: bytes, most: int) -> int:
        """Leaving stake goes first."""
        owed = most
        for part in self.leaving.get(who, ()):
            part[0], owed = max(0, part[0] - owed), max(0, owed - part[0])
        self.stake[who], owed = max(0, self.stake[who] - owed), max(0, owed - self.stake[who])
        return most - owed

    def pledge(self, key: bytes, accuser: bytes, amount: int) -> None:
        """Only the first accuser of a job pledges."""
        if self.held[key].pledge is None:
            self.held[key].pledge = accuser, amount
            self.balance[accuser] -= amount
            self.pledged += amount

    def open_channel(self, key: bytes, parties: tuple[bytes, bytes, bytes], amount: int) -> str:
        if amount == 0:
            return "amount_zero"
        if self.balance[parties[0]] < amount:
            return "balance_too_low"
        self.balance[parties[0]] -= amount
        self.channels[key] = Aside(*parties, amount)
        return "ok"

    def draw_channel(self, key: bytes, who: bytes, paid: int, then: str, clock: tuple[int, int]) -> str:
        """A good voucher over `paid`, posted by a party if it closes. `clock` has the time and the window."""
        aside, (now, window) = self.channels[key], clock
        if then == "end" and not 0 < aside.ends < now:
            return "window_open" if aside.ends else "no_window"
        over = then == "end" or (then == "close" and who == aside.payee)
        if then == "close" and not over and not aside.ends:
            aside.ends = now + window
        elif not over and paid <= aside.drawn:
            return "voucher_old"
        self.balance[aside.payee] += max(0, paid - aside.drawn)
        self.fee(aside.payee, max(0, paid - aside.drawn))
        aside.drawn = max(paid, aside.drawn)
        if over:
            self.balance[aside.payer] += aside.amount - aside.drawn
            del self.channels[key]
        return "ok"

    def open(self, key: bytes, payer: bytes, width: int, rounds: int, caps: tuple[int, int, int]) -> str:
        """`caps`: price and attempt fee at most, and the bond."""
        price_max, attempt_max, bond = caps
        amount = width * price_max + width * rounds * attempt_max + bond
        if self.balance[payer] < amount:
            return "balance_too_low"
        self.balance[payer] -= amount
        self.held[key] = Held(payer, amount, bond, price_max, attempt_max)
        return "ok"

    def pay_in(self, key: bytes, amount: int) -> None:
        """Beside the price of a call, what it brings to the contract."""
        self.balance[self.held[key].payer] -= amount
        self.deposits[key] = amount

    def called(self, key: bytes, contract: bytes, payees: list[tuple[bytes, int]]) -> None:
        """The call took effect: its deposit goes in, its transfers go out."""
        self.contracts[contract] += self.deposits.pop(key)
        for payee, amount in payees:
            self.contracts[contract] -= amount
            self.balance[payee] += amount

    def pay(self, key: bytes, payee: bytes, amount: int) -> None:
        held = self.held[key]
        assert held.open
        amount = min(amount, held.amount - held.bond)
        held.amount -= amount
        self.balance[payee] += amount

    def price(self, key: bytes, payee: bytes, tariff: tuple[int, int], fuel: int) -> None:
        """Base and per million of fuel begun, counted one by one as on a taximeter."""
        base, per_mega = tariff
        megas, rest = divmod(fuel, 1_000_000)
        had = self.balance[payee]
        self.pay(key, payee, min(base + per_mega * (megas + (1 if rest else 0)), self.held[key].price_max))
        self.held[key].prices[payee] = self.balance[payee] - had
        self.fee(payee, self.balance[payee] - had)

    def fee(self, payee: bytes, earned: int) -> None:
        self.balance[payee] -= earned * self.fee_per_mille // 1000
        self.pot += earned * self.fee_per_mille // 1000
        self.earned[payee] = self.earned.get(payee, 0) + earned

    def reward(self, scores: dict[bytes, int]) -> None:
        """The hour is over."""
        pot, total = self.pot, sum(earned * scores[key] for key, earned in self.earned.items())
        for key, earned in self.earned.items() if total else ():
            self.balance[key] += pot * earned * scores[key] // total
            self.pot -= pot * earned * scores[key] // total
        self.earned = {}

    def attempt(self, key: bytes, payee: bytes, fee: int) -> None:
        self.pay(key, payee, min(fee, self.held[key].attempt_max))

    def end(self, key: bytes) -> None:
        held = self.held[key]
        self.balance[held.payer] += held.amount + self.deposits.pop(key, 0)
        held.amount = held.bond = 0
        held.open = False

    def slash_member(self, key: bytes, member: bytes, bond: int) -> None:
        held = self.held[key]
        if member in held.lost_bond:
            return
        held.lost_bond.add(member)
        self.balance[held.payer] += self.lose(member, bond)

    def refute(self, key: bytes, members: tuple[bytes, ...], bond: int, jury: tuple[bytes, int], tag: bytes) -> None:
        """`jury` has who paid the jury, and how much. `tag` is its result."""
        held = self.held[key]
        assert held.pledge
        self.balance[held.pledge[0]] += held.pledge[1]
        self.pledged -= held.pledge[1]
        pot = sum(self.lose(member, bond) for member in set(members) - held.lost_bond)
        held.lost_bond.update(members)
        self.balance[jury[0]] += min(pot, jury[1])
        rest, harmed = pot - min(pot, jury[1]), held.harmed or [held.payer]
        if held.judged and held.judged.tag != tag:
            harmed = [held.judged.payer]
        for place, one in enumerate(harmed):
            self.balance[one] += rest // len(harmed) + (rest % len(harmed) if place == 0 else 0)

    def burn_price_bonds(self, key: bytes, members: tuple[bytes, ...], bond: int, jury: Held, tag: bytes) -> None:
        """After `refute`: a requester's own dispute takes 40 times the pay, and a successful appeal gives that back."""
        held = self.held[key]
        for member in members if held.payer in (held.pledge[0], jury.payer) else ():
            own = self.stake[member] + sum(part[0] for part in self.leaving.get(member, ())) - bond
            jury.burnt[member] = max(0, min(40 * held.prices[member] - bond, own))
            self.burn(member, jury.burnt[member])
        for member, amount in held.burnt.items() if held.judged and held.judged.tag == tag else ():
            self.balance[member] += amount
            self.burnt -= amount

    def burn(self, who: bytes, amount: int) -> None:
        self.burnt += self.lose(who, amount)

    def slash_payer(self, key: bytes, harmed: list[bytes], bond: int) -> None:
        held = self.held[key]
        if held.payer in held.lost_bond:
            return
        held.lost_bond.add(held.payer)
        if held.open:
            lost, held.bond = held.bond, 0
            held.amount -= lost
        else:
            lost = self.lose(held.payer, bond)
        for place, member in enumerate(harmed):
            self.balance[member] += lost // len(harmed) + (lost % len(harmed) if place == 0 else 0)
