"""Commitments to inputs and to integers (protocol R3).

An input has two commitments. The Pedersen commitment C = vG + rH (Pedersen, CRYPTO 1991) hides the input as long as the
salt is secret, and the ownership proof needs it. v is a reduced 64-byte hash of salt and input, so it binds the whole
input. The salted BLAKE3 commitment stays binding even if somebody can compute discrete logarithms. H is made by hashing
to the group, so nobody knows its logarithm to G.

The blinding r is derived from the secret salt, not from the input. So the executors, who get the salt, can open C, and
to everybody else r looks random. Each encrypted input has a new salt.

A committed integer is from 0 to 2^63 - 1. The sum of several commitments opens to the sum of their integers and of
their blindings. It never wraps at 2^63, because the group order is above 2^252, but a sum above 2^63 - 1 is rejected as
out of range. There is no range proof, so the range can be checked only when a commitment is opened.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from quorate.crypto import accelerator
from quorate.crypto.digests import digest
from quorate.crypto.ristretto import (
    Point,
    Scalar,
    add,
    base_times,
    check_point,
    check_scalar,
    hash_to_scalar,
    scalar,
    scalar_add,
    subtract,
    times,
)
from quorate.errors import BadCommitment, InvalidField
from quorate.model.units import AMOUNT_MAX, Digest

H: Point = bytes.fromhex("0e954d03d7a7d2e1137201dbee1da858f8f8a81c6c3746d73594ac1c22060775")
"""The second generator, `hash_to_point("pedersen H")`. As a literal, it needs no library when this file is imported."""


@dataclass(frozen=True)
class InputOpening:
    """The opening of a Pedersen commitment: the value v and the blinding r, as scalars."""

    value: Scalar = field(repr=False)
    blinding: Scalar = field(repr=False)


@dataclass(frozen=True)
class InputCommitment:
    """Both commitments to one input."""

    pedersen: Point
    salted: Digest  # the digest of the salt and the input


def commit(opening: InputOpening) -> Point:
    """Return the Pedersen commitment vG + rH."""
    value, blinding = opening.value, opening.blinding
    return accelerator.commit(value, blinding) or add(base_times(value), times(blinding, H))


def commit_minus(value: Scalar, blinding: Scalar, factor: Scalar, point: Point) -> Point:
    """Return vG + rH - factor*point. `point` must be validated, and all arguments public: it is not constant-time."""
    if fast := accelerator.commit_minus(value, blinding, factor, point):
        return fast
    committed = commit(InputOpening(value, blinding)) if any(blinding) else base_times(value)
    return subtract(committed, times(factor, point))


def check(point: bytes, opening: InputOpening, name: str = "commitment") -> None:
    """Raise BadCommitment unless `opening` opens the commitment `point`."""
    check_point(point, name)
    check_scalar(opening.value, "value")
    check_scalar(opening.blinding, "blinding")
    if commit(opening) != point:
        raise BadCommitment("the revealed value does not match the commitment", field=name)


def input_opening(salt: bytes, plaintext: bytes) -> InputOpening:
    """Return the opening of the commitment to an input under its secret salt."""
    return InputOpening(hash_to_scalar("pedersen value", salt, plaintext), hash_to_scalar("pedersen blinding", salt))


def commit_input(salt: bytes, plaintext: bytes) -> InputCommitment:
    return InputCommitment(commit(input_opening(salt, plaintext)), salted(salt, plaintext))


def check_input(commitment: InputCommitment, salt: bytes, plaintext: bytes) -> None:
    """Raise BadCommitment unless both commitments are to this input under this salt."""
    check(commitment.pedersen, input_opening(salt, plaintext), "pedersen")
    if salted(salt, plaintext) != commitment.salted:
        raise BadCommitment(
            "the salted digest is not of this input, so the input differs from the one that the job committed to",
            field="salted",
        )


def salted(salt: bytes, plaintext: bytes) -> Digest:
    return digest("salted input", salt, plaintext)


def integer_opening(number: int, salt: bytes, label: str) -> InputOpening:
    """Return the opening of a commitment to an integer. Each integer under one salt needs its own `label`, because
    equal blindings would reveal the difference of two integers."""
    _check_range(number)
    return InputOpening(scalar(number), hash_to_scalar("integer blinding", salt, label.encode()))


def check_integer(point: bytes, number: int, blinding: bytes) -> None:
    """Raise BadCommitment unless `number` is in range and `point` commits to it under `blinding`."""
    if not 0 <= number <= AMOUNT_MAX:
        raise BadCommitment("the committed integer is out of range", field="integer", limit=f"0 to {AMOUNT_MAX}")
    check(point, InputOpening(scalar(number), blinding), "integer")


def add_commitments(points: Sequence[bytes]) -> Point:
    """Return the commitment to the sum. Raises BadCommitment if `points` is empty or has an invalid point."""
    if not points:
        raise BadCommitment(
            "there are no commitments to add: a sum of cryptographic commitments needs at least one", field="commitment"
        )
    for point in points:
        check_point(point, "commitment")
    total = points[0]
    for point in points[1:]:
        total = add(total, point)
    return total


def add_blindings(blindings: Sequence[bytes]) -> Scalar:
    """Return the blinding that opens the sum of the commitments with these blindings."""
    total = scalar(0)
    for blinding in blindings:
        check_scalar(blinding, "blinding")
        total = scalar_add(total, blinding)
    return total


def _check_range(number: int) -> None:
    if not 0 <= number <= AMOUNT_MAX:
        raise InvalidField(
            f"the integer {number} is out of range for a commitment", field="integer", limit=f"0 to {AMOUNT_MAX}"
        )
