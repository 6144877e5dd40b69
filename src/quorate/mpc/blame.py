"""Finds the party that cheated in a computation on secret shares (docs/adr/secret-shares.md).

The client has all input shares and seeds, so it can compute every message that honest parties would have sent. It
compares them with the three parties' session records, which list message digests ("marks"). A cheater may also forge
its record. So each party in turn is assumed to be the cheater, and is cleared if the other two then cannot both be
honest. This never clears a lone cheater. A "place" is a party's number, from 1 to 3.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Literal, NamedTuple, TypeAlias

import msgspec

from quorate.errors import QuorateError
from quorate.model.serialization.codec import decode
from quorate.model.shares.mpc_session import FAULTS, MARK_BYTES, MARKED_ROUNDS_MAX, PLACES, SessionRecord

NEVER = MARKED_ROUNDS_MAX + 1  # the round of a false message if there is none
_ACCUSING = ("garbled", "other_plan")  # faults that blame a peer for what it sent
_MISSING = ("silent", "absent", "stalled")  # faults in which the party waited for a peer in vain


class HonestRun(NamedTuple):
    """A replay by honest parties: the message digests by sender and receiver, and the result shares by party."""

    marks: Mapping[tuple[int, int], bytes]
    results: Mapping[int, bytes]


Replayer: TypeAlias = Callable[[tuple[bytes, ...]], HonestRun]
"""Runs three honest parties with these nonces."""


class Blame(msgspec.Struct, frozen=True):
    """The conclusion about `operators`, assuming that at most one of the three is dishonest. `finding` is one of:

    - liar: this operator certainly cheated.
    - pair: one of these two cheated.
    - accused: others report that it cheated, but the records that could confirm this are missing.
    - silent: others received nothing from it, which a network failure can also cause.
    - nobody: no record shows cheating.
    - several: a single cheater cannot explain the records.
    """

    finding: Literal["liar", "pair", "accused", "silent", "nobody", "several"]
    operators: tuple[str, ...]
    sentence: str


class _Witness(NamedTuple):
    """A party's record, compared with the honest replay. `misled` has the round of each peer's first false message.

    `is_sound` is false if the party deviated from the protocol, or reported a failed check, before it was misled.
    """

    record: SessionRecord
    sent: dict[int, bytes]  # the message digests, by peer
    received: dict[int, bytes]
    misled: dict[int, int]
    is_sound: bool


def records_of(logs: Mapping[int, bytes], *, has_owners: bool = False) -> dict[int, SessionRecord]:
    """Parse each party's log as a session record, and omit the invalid ones. With several owners, none has lines."""
    lengths = (0, 0), (3, 0 if has_owners else 2)
    found = {}
    for place, log in sorted(logs.items()):
        with contextlib.suppress(QuorateError):
            record = decode(log, SessionRecord)
            if (len(record.nonces), len(record.lines)) in lengths and record.peer != place:
                found[place] = record
    return found


def account(logs: Mapping[int, bytes], names: Sequence[str], *, has_owners: bool = False) -> str:
    """Return the parties' own reasons for aborting, in one line. `names` are the operators in party order."""
    reporters: dict[str, list[str]] = {}
    failed = {place: record for place, record in records_of(logs, has_owners=has_owners).items() if record.fault}
    for place, record in failed.items():
        if record.fault != "left" or all(other.fault == "left" for other in failed.values()):
            text = FAULTS[record.fault].format(peer=("a peer", *names)[record.peer])
            if record.out_of_range is not None:
                text = "reported an input outside its declared range"
            reporters.setdefault(text, []).append(names[place - 1])
    return "; ".join(f"{' and '.join(who)} {text}" for text, who in reporters.items())


def find_out_of_range(logs: Mapping[int, bytes]) -> int | None:
    """Return the number of the input that two parties report as out of its range. A single report could be a lie."""
    reported = [record.out_of_range for record in records_of(logs, has_owners=True).values()]
    return next((number for number in reported if reported.count(number) > 1), None)


def blame(logs: Mapping[int, bytes], results: Mapping[int, bytes], names: Sequence[str], replay: Replayer) -> Blame:
    """Return who cheated, given the `logs` and result shares that the members delivered, by party number."""
    replay = cache(replay)
    seen = {place: _witness(place, record, results, replay) for place, record in records_of(logs).items()}
    suspects = tuple(names[place - 1] for place in PLACES if _could_be_the_liar(place, seen))
    if not suspects:
        return Blame("several", tuple(names), "More than one operator broke the rules. Two could have read your data.")
    if len(suspects) == 1:
        sentence = f"{suspects[0]} lied. This is certain, unless the two others work together."
        return Blame("liar", suspects, sentence)
    if len(suspects) == 2:
        sentence = f"The lie happened between {' and '.join(suspects)}. The records cannot show which of them lied."
        return Blame("pair", suspects, sentence)
    if accused := tuple(names[place - 1] for place in _accused(seen)):
        sentence = f"The first false message is said to come from {' or '.join(accused)}. This is not certain: "
        return Blame("accused", accused, f"{sentence}a record of that attempt is missing.")
    if any(one.record.nonces and len(replay(one.record.nonces).results) < len(PLACES) for one in seen.values()):
        return Blame("nobody", (), "Nobody is blamed: the shares that this client made do not fit together.")
    return _without_a_lie(seen, names, account(logs, names))


def _without_a_lie(seen: Mapping[int, _Witness], names: Sequence[str], said: str) -> Blame:
    records = [one.record for one in seen.values()]
    missed = [record.peer for record in records if record.fault in _MISSING]
    missed += [place for place in PLACES if seen and said and place not in seen]
    # In a one-way round, a party waits for a peer that waits for the third. So an admitted failure breaks the tie.
    missed += [place for place, one in seen.items() if one.record.fault == "worker" and place in missed]
    missed_max = max(map(missed.count, PLACES))
    sentence = f"No lie shows in the {len(records)} of 3 records that arrived{f': {said}' if said else ''}."
    if any(record.rounds > MARKED_ROUNDS_MAX for record in records):
        sentence += f" They cover only the first {MARKED_ROUNDS_MAX} rounds."
    if silent := tuple(names[place - 1] for place in PLACES if missed_max and missed.count(place) == missed_max):
        return Blame("silent", silent, f"{sentence} {' or '.join(silent)} fell silent, or the network failed.")
    return Blame("nobody", (), sentence)


def _first_false(marks: bytes, honest: bytes) -> int:
    starts = range(0, len(marks), MARK_BYTES)
    return next((at // MARK_BYTES for at in starts if not honest.startswith(marks[at : at + MARK_BYTES], at)), NEVER)


def _witness(place: int, record: SessionRecord, results: Mapping[int, bytes], replay: Replayer) -> _Witness:
    if not record.nonces:
        return _Witness(record, {}, {}, {}, is_sound=record.fault not in ("", "check"))
    honest = replay(record.nonces)
    lines = dict(zip((peer for peer in PLACES if peer != place), record.lines, strict=True))
    sent = {peer: line.sent for peer, line in lines.items()}
    received = {peer: line.received for peer, line in lines.items()}
    misled = {peer: _first_false(received[peer], honest.marks[peer, place]) for peer in lines}
    deviated = min(_first_false(sent[peer], honest.marks[place, peer]) for peer in lines)
    if min(misled.values()) < NEVER:
        is_sound = deviated > min(misled.values())
    elif place not in honest.results or len(honest.marks[place, min(lines)]) > MARK_BYTES * MARKED_ROUNDS_MAX:
        is_sound = deviated == NEVER
    else:
        is_false = not record.fault and results.get(place, honest.results[place]) != honest.results[place]
        is_sound = deviated == NEVER and record.fault != "check" and not is_false
    return _Witness(record, sent, received, misled, is_sound)


def _could_be_the_liar(liar: int, seen: Mapping[int, _Witness]) -> bool:
    others = {place: one for place, one in seen.items() if place != liar}
    if not all(one.is_sound for one in others.values()):
        return False
    # Honest parties may have records of different attempts, if one restarted or the cheater sent them different nonces.
    if len(others) < 2 or len({one.record.nonces for one in others.values()}) > 1:
        return True
    first, second = others
    return all(
        others[sender].sent.get(receiver, b"").startswith(others[receiver].received.get(sender, b""))
        and not (others[receiver].record.fault in _ACCUSING and others[receiver].record.peer == sender)
        for sender, receiver in ((first, second), (second, first))
    )


def _accused(seen: Mapping[int, _Witness]) -> list[int]:
    by_party = zip(*(one.record.nonces for one in seen.values() if one.record.nonces), strict=True)
    two_faced = [place for place, nonces in enumerate(by_party, 1) if len(set(nonces)) > 1]
    if len(two_faced) == 1 and any(one.record.fault in _ACCUSING for one in seen.values()):
        return two_faced
    charges = [(at, peer) for one in seen.values() for peer, at in one.misled.items() if at < NEVER]
    charges += [(one.record.rounds, one.record.peer) for one in seen.values() if one.record.fault in _ACCUSING]
    return sorted({peer for at, peer in charges if peer and at == min(charges)[0]})
