"""The prime-order group ristretto255 (RFC 9496), from libsodium's binding `rbcl`, with checks that the binding lacks.

Known bugs of rbcl 1.1.2: for an invalid point, its `allow_scalar_zero` multiplications and its addition return the
identity instead of an error. Scalars above the group order are reduced silently. So call `check_point` and
`check_scalar` for all untrusted points and scalars before you use them.
"""

from __future__ import annotations

from functools import cache
from typing import Any

from quorate.crypto.digests import xof
from quorate.errors import BadCommitment

ORDER = 2**252 + 27742317777372353535851937790883648493
POINT_BYTES = 32
SCALAR_BYTES = 32
IDENTITY = bytes(POINT_BYTES)

Point = bytes
Scalar = bytes


@cache
def library() -> Any:
    """Return the binding. It is loaded lazily, because that is slow and only private jobs and validators need it."""
    from quorate.crypto.rbcl_loading import load_rbcl

    return load_rbcl()


def scalar(number: int) -> Scalar:
    """Encode an integer as a scalar, modulo the group order."""
    return (number % ORDER).to_bytes(SCALAR_BYTES, "little")


def hash_to_scalar(domain: str, *parts: bytes) -> Scalar:
    """Hash to a scalar by reducing 64 bytes of output, so that the bias is below 2^-259."""
    reduced: bytes = library().crypto_core_ristretto255_scalar_reduce(xof(domain, 64, *parts))
    return reduced


def hash_to_point(domain: str, *parts: bytes) -> Point:
    """Hash to a point whose discrete logarithm nobody knows, with the one-way map of RFC 9496, section 4.3.4."""
    point: bytes = library().crypto_core_ristretto255_from_hash(xof(domain, 64, *parts))
    return point


def base_times(factor: Scalar) -> Point:
    """Return the generator times `factor`, which may be zero."""
    point: bytes = library().crypto_scalarmult_ristretto255_base_allow_scalar_zero(factor)
    return point


def times(factor: Scalar, point: Point) -> Point:
    """Return a validated point times `factor`, which may be zero."""
    product: bytes = library().crypto_scalarmult_ristretto255_allow_scalar_zero(factor, point)
    return product


def add(left: Point, right: Point) -> Point:
    total: bytes = library().crypto_core_ristretto255_add(left, right)
    return total


def subtract(left: Point, right: Point) -> Point:
    difference: bytes = library().crypto_core_ristretto255_sub(left, right)
    return difference


def scalar_add(left: Scalar, right: Scalar) -> Scalar:
    total: bytes = library().crypto_core_ristretto255_scalar_add(left, right)
    return total


def scalar_times(left: Scalar, right: Scalar) -> Scalar:
    product: bytes = library().crypto_core_ristretto255_scalar_mul(left, right)
    return product


def check_point(point: bytes, field: str) -> None:
    """Raise BadCommitment unless `point` is the canonical encoding of a point other than the identity."""
    has_form = len(point) == POINT_BYTES and point[-1] < 128  # this libsodium ignores the highest bit
    if not has_form or point == IDENTITY or not library().crypto_core_ristretto255_is_valid_point(point):
        raise BadCommitment(
            "the value is not a point of ristretto255, or is the identity element",
            field=field,
            evidence=point[:POINT_BYTES],
        )


def check_scalar(number: bytes, field: str) -> None:
    """Raise BadCommitment unless `number` is the canonical encoding of a scalar."""
    if len(number) != SCALAR_BYTES or int.from_bytes(number, "little") >= ORDER:
        raise BadCommitment("the value is not a reduced scalar of ristretto255", field=field)
