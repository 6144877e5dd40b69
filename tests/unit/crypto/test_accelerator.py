"""The accelerator answers as OpenSSL and libsodium do, so that nodes with and without it agree."""

from __future__ import annotations

import runpy
import sys
from collections.abc import Callable
from functools import cache
from hashlib import shake_128, shake_256
from itertools import product

import pytest
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.mldsa import MLDSA65PrivateKey, MLDSA65PublicKey
from tests.support.repository import ROOT

from quorate.cli.doctor.command import accelerator_facts
from quorate.crypto import accelerator, commitments, signing
from quorate.crypto.digests import digest, xof
from quorate.crypto.ristretto import ORDER, base_times, hash_to_scalar, scalar
from quorate.errors import BadSignature
from quorate.model.signing.identity import Suite

pytestmark = pytest.mark.slow


built = pytest.mark.skipif(not accelerator.is_on(), reason="needs `make accelerator`")
Q, GAMMA_1, GAMMA_2, BETA, OMEGA = 8380417, 2**19, 261888, 196, 55
"""ML-DSA-65, in the names of FIPS 204."""
ZERO_KEY = bytes(1952)


def without(work: Callable, *arguments):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(accelerator, "_library", None)
        return work(*arguments)


def verdicts(public: bytes, signature: bytes, message: bytes) -> set[bool]:
    fast = accelerator.accepts(public, signature, message)
    try:
        MLDSA65PublicKey.from_public_bytes(public).verify(signature, message)
    except InvalidSignature:
        return {fast, False}
    return {fast, True}


@built
def test_each_library_accepts_the_signatures_of_the_other():
    for size in range(0, 600, 15):
        seed, message = digest("seed", bytes(size)), xof("message", size)
        theirs, ours = MLDSA65PrivateKey.from_seed_bytes(seed), accelerator.signing_key(seed)
        public = theirs.public_key().public_bytes_raw()
        signatures = {theirs.sign(message), accelerator.sign(ours, message), accelerator.sign(ours, message)}
        assert len(signatures) == 3
        for signature in signatures:
            assert verdicts(public, signature, message) == {True}
            assert verdicts(public, signature, message + b"\0") == {False}


@built
def test_both_refuse_an_altered_signature():
    key = MLDSA65PrivateKey.from_seed_bytes(digest("seed"))
    public, good = key.public_key().public_bytes_raw(), key.sign(b"")
    places = product((*range(0, len(good), 97), *range(len(good) - OMEGA - 6, len(good))), (1, 8, 128))
    flipped = (good[:at] + bytes([good[at] ^ bit]) + good[at + 1 :] for at, bit in places)
    for bad in (b"", good[:-1], good + b"\0", key.sign(b"", b"a context"), *flipped):
        assert verdicts(public, bad, b"") == {False}


@cache
def first_column() -> list[int]:
    """The coefficients of the first column of ZERO_KEY's matrix A."""
    powers = [pow(1753, -exponent, Q) * pow(256, -1, Q) % Q for exponent in range(512)]
    roots = [2 * int(f"{at:08b}"[::-1], 2) + 1 for at in range(256)]
    column = []
    for row in range(6):
        stream = shake_128(bytes(33) + bytes([row])).digest(900)
        drawn = (int.from_bytes(stream[at : at + 3], "little") % 2**23 for at in range(0, 900, 3))
        values = list(zip(roots, (one for one in drawn if one < Q), strict=False))
        column += (sum(value * powers[root * at % 512] for root, value in values) % Q for at in range(256))
    return column


def chosen_signature(response: int, hints: tuple[int, ...] = ()) -> bytes:
    """Signs b"" with a chosen first coefficient of z, and chosen hints. Under ZERO_KEY, w is just Az."""
    high = []
    for at, coefficient in enumerate(first_column()):
        top, rest = divmod(coefficient * response % Q + GAMMA_2 - 1, 2 * GAMMA_2)
        high.append((top + (at in hints) * (1 if rest >= GAMMA_2 else -1)) % 16)
    mu = shake_256(shake_256(ZERO_KEY).digest(64) + bytes(2)).digest(64)
    challenge = shake_256(mu + bytes(high[at] | high[at + 1] << 4 for at in range(0, len(high), 2))).digest(48)
    packed = sum(GAMMA_1 << 20 * at for at in range(5 * 256)) - response
    return challenge + packed.to_bytes(3200, "little") + bytes(hints).ljust(OMEGA, b"\0") + bytes([len(hints)] * 6)


@built
@pytest.mark.parametrize(
    ("response", "hints", "is_valid"),
    [
        (GAMMA_1 - BETA - 1, (), True),
        (GAMMA_1 - BETA, (), False),
        (BETA - GAMMA_1 + 1, (), True),
        (BETA - GAMMA_1, (), False),
        (GAMMA_1, (), False),
        (0, (0, 255), True),
        (7, tuple(range(OMEGA)), True),
        (7, (3, 9), True),
        (7, (9, 3), False),
        (7, (3, 3), False),
    ],
)
def test_both_judge_signatures_at_the_limits_alike(response, hints, is_valid):
    assert verdicts(ZERO_KEY, chosen_signature(response, hints), b"") == {is_valid}


@built
@pytest.mark.parametrize("suite", list(Suite))
def test_nodes_with_and_without_it_believe_each_other(identities, network, suite):
    who, what = identities[suite], ("claim", network, digest("body"))
    signing.verify(who.node_id, who.bundle, *what, without(who.sign, *what))
    signature = who.sign(*what)
    without(signing.verify, who.node_id, who.bundle, *what, signature)
    with pytest.raises(BadSignature):
        without(signing.verify, who.node_id, who.bundle, *what, signature[:-1] + b"\xff")


@built
def test_commitments_are_those_of_libsodium():
    numbers = [scalar(0), scalar(1), scalar(-1), hash_to_scalar("one"), hash_to_scalar("another")]
    for pair in product(numbers, numbers):
        assert accelerator.commit(*pair) == without(commitments.commit, commitments.InputOpening(*pair))
        for term in product(numbers, (commitments.H, base_times(numbers[-1]))):
            assert accelerator.commit_minus(*pair, *term) == without(commitments.commit_minus, *pair, *term)


@built
def test_bad_arguments_get_no_answer():
    one = scalar(1)
    for bad in (b"", one[:-1], one + b"\0", ORDER.to_bytes(32, "little"), b"\xff" * 32):
        assert accelerator.commit(one, bad) is None
        assert accelerator.commit_minus(one, one, one, bad) is None
        assert accelerator.sign(bad, b"") is None


def test_a_missing_or_foreign_file_leaves_it_off(tmp_path, monkeypatch):
    file = tmp_path / "other.so"
    monkeypatch.setattr(accelerator, "FILE", file)
    assert accelerator.load(file) is None
    assert "make accelerator" in without(accelerator_facts)["detail"]
    file.write_text("no library")
    assert accelerator.load(file) is None
    assert "fails to load" in without(accelerator_facts)["detail"]


def test_the_name_of_the_file_follows_the_sources(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "scripts")
    build = runpy.run_path(str(ROOT / "scripts/accelerator.py"))
    del sys.modules["proofs"]
    assert build["sources_digest"]() == accelerator.SOURCES
