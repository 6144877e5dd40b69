"""The contract `contracts/cover`, seen from outside: its terms, its state, and the arguments of an approval."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from functools import cache
from importlib.resources import files
from typing import NamedTuple

from blake3 import blake3
from msgspec.structs import replace

from quorate.errors import BadContract, InvalidField
from quorate.language import binary
from quorate.language.state import ContractState
from quorate.model.contract import ID_BYTES
from quorate.model.units import AMOUNT_MAX
from quorate.products.clauses.rules.clause import SEALED_SOURCE, Clause, Step
from quorate.products.clauses.rules.log_entries import PaymentAsked
from quorate.products.clauses.rules.parser import steps_read_by

WITNESSES_MAX = 16


class CoverTerms(NamedTuple):
    """`witnesses` are the short ids that contracts see. `most_micro` is the most that one event pays."""

    witnesses: tuple[bytes, ...]
    needed: int
    most_micro: int

    def seat_of(self, account: bytes) -> int | None:
        short = bytes(account[:ID_BYTES])
        return self.witnesses.index(short) if short in self.witnesses else None

    @property
    def objections_needed(self) -> int:
        """With so many objections, too few witnesses are left to approve."""
        return len(self.witnesses) - self.needed + 1


class Payout(NamedTuple):
    """What a witness approves: `to` gets `amount_micro` in all for the event."""

    event: bytes
    to: bytes
    amount_micro: int
    trail: bytes

    @property
    def record(self) -> bytes:
        return self.to + _cell(self.amount_micro) + self.trail


class CoverState(NamedTuple):
    """A cover as the ledger has it now."""

    terms: CoverTerms
    balance_micro: int
    version: int
    state: Mapping[bytes, bytes]

    def paid(self, event: bytes) -> Payout | None:
        if (record := self.state.get(b"p" + event)) is None:
            return None
        return Payout(event, record[:ID_BYTES], _number(record[ID_BYTES : ID_BYTES + 8]), record[ID_BYTES + 8 :])

    def payouts(self) -> list[Payout]:
        return [paid for key in self.state if key.startswith(b"p") and (paid := self.paid(key[1:]))]

    def due_micro(self, payout: Payout) -> int:
        """What this payout would move now. It is 0 if the event has got as much already."""
        paid = self.paid(payout.event)
        return max(0, payout.amount_micro - (paid.amount_micro if paid else 0))

    def has_vote(self, account: bytes, payout: Payout) -> bool:
        seat = self.terms.seat_of(account)
        vote = None if seat is None else self.state.get(b"v" + payout.event + bytes([seat]))
        return vote == blake3(payout.record).digest()

    def refusal(self, payout: Payout) -> str:
        """Why the contract will never make this payment, or nothing."""
        if payout.amount_micro > self.terms.most_micro:
            return f"{payout.amount_micro:,} is over the cover's cap of {self.terms.most_micro:,}"
        if (paid := self.paid(payout.event)) and paid.to != payout.to:
            return "the event was paid to another receiver"
        return ""


def event_key(source: str, event_id: str) -> str:
    """What a cover pays once for. It leaves out clause, version, log and attempt, because the office chooses those."""
    parts = (b"quorate cover event", source.encode(), event_id.encode())
    return hashlib.sha256(b"".join(hashlib.sha256(part).digest() for part in parts)).hexdigest()


def steps_deciding(clause: Clause) -> set[str]:
    """The steps whose outputs decide whether money is paid, and how much. A witness must see them."""
    conditions = [each for step in clause.steps for each in (step.go_on, step.amount) if each]
    return {step.name for step in clause.steps if step.go_on} | {
        name for one in conditions for name in steps_read_by(one)
    }


def steps_behind(clause: Clause) -> list[Step]:
    """The deciding steps, and all steps that feed them."""
    names = steps_deciding(clause)
    for step in reversed(clause.steps):
        if step.name in names:
            names |= {each.step for each in step.inputs} | {one for each in step.values for one in steps_read_by(each)}
    return [step for step in clause.steps if step.name in names]


def office_choice(clause: Clause) -> str:
    """How the office alone could steer the payment through a private step, or nothing."""
    for step in (step for step in steps_behind(clause) if step.private):
        if clause.steps[-1].discloses != "inputs":
            return f"witnesses see neither the program nor the input of step {step.name}"
        for each in step.inputs:
            if each.source == SEALED_SOURCE and each.name in clause.unpinned_paths:
                return f"step {step.name} does not pin {each.name}"
    return ""


def payout_of(asked: PaymentAsked) -> Payout:
    """Raises InvalidField, since the entry may come from a lying office."""
    try:
        event, to, trail = (bytes.fromhex(text) for text in (asked.event, asked.to, asked.trail))
    except ValueError:
        event = to = trail = b""
    if (len(event), len(to), len(trail)) != (32, 32, 32) or not 0 <= asked.amount_micro <= AMOUNT_MAX:
        raise InvalidField("cannot be approved", field="payment", limit="three digests and an amount of at least 0")
    return Payout(event, to[:ID_BYTES], asked.amount_micro, trail)


def first_state(terms: CoverTerms) -> ContractState:
    """Raises InvalidField."""
    count = len(terms.witnesses)
    if not 1 <= count <= WITNESSES_MAX or len(set(terms.witnesses)) != count:
        raise InvalidField(f"{count} given", field="witness", limit=f"1 to {WITNESSES_MAX}, each once")
    if not 1 <= terms.needed <= count:
        raise InvalidField(str(terms.needed), field="needed", limit=f"1 to {count}, the number of witnesses")
    if not 1 <= terms.most_micro <= AMOUNT_MAX:
        raise InvalidField(str(terms.most_micro), field="most", limit=f"1 to {AMOUNT_MAX:,} micro-credits")
    numbers = {b"needed": _cell(terms.needed), b"most": _cell(terms.most_micro)}
    return ContractState.of({b"witnesses": b"".join(terms.witnesses), **numbers})


def program_of(terms: CoverTerms) -> bytes:
    """The shipped binary, born with these terms."""
    return binary.encode(replace(_shipped(), state_key=first_state(terms).key))


def terms_of(program: bytes, state: Mapping[bytes, bytes]) -> CoverTerms:
    """The terms of a deployed cover, whose program has the digest `program`. Raises BadContract for other code, and for
    a cover that was born with anything but its terms, such as votes."""
    listed = state.get(b"witnesses", b"")
    witnesses = tuple(listed[at : at + ID_BYTES] for at in range(0, len(listed), ID_BYTES))
    terms = CoverTerms(witnesses, _number(state.get(b"needed", b"")), _number(state.get(b"most", b"")))
    try:
        if binary.address_of(program_of(terms)) == program:
            return terms
    except InvalidField:
        pass
    raise BadContract("this contract is no cover", field="pay", fix="make one with quorate cover new")


@cache
def _shipped() -> binary.Binary:
    """The binary is shipped and not compiled here, so that a new compiler does not make old covers unknown."""
    return binary.decode(files("quorate.products.clauses.rules").joinpath("cover.mhb").read_bytes())


def _cell(number: int) -> bytes:
    return number.to_bytes(8, "little")


def _number(cell: bytes) -> int:
    return int.from_bytes(cell, "little")
