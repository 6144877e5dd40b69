"""The genesis holds a network's own rules, and says in which version of the protocol it speaks."""

from __future__ import annotations

import cbor2
import msgspec
import pytest
from tests.support.ledger.ledger_world import World
from tests.support.values import TRUST, quorum, rerun

from quorate.errors import InvalidField, MalformedBytes, OtherVersion
from quorate.ledger.genesis import genesis_state
from quorate.model.network import read_genesis
from quorate.model.protocols import NEWEST
from quorate.model.serialization.codec import encode
from quorate.verify.methods import method_of

GENESIS = World(providers=1).genesis
SEVEN_TENTHS = {1: 1, 2: 2, 3: 3, 4: 3, 5: 4, 6: 5, 7: 5, 8: 6, 9: 7, 10: 7, 11: 8, 12: 9, 13: 10, 14: 10, 15: 11}
TWO_THIRDS = {1: 1, 2: 2, 3: 2, 4: 3, 5: 4, 6: 4, 7: 5, 8: 6, 9: 6, 10: 7, 11: 8, 12: 8, 13: 9, 14: 10, 15: 10}
"""Worked out by hand."""


@pytest.mark.parametrize("replicas", range(1, 16))
def test_the_table_of_thresholds(replicas: int) -> None:
    other = msgspec.structs.replace(GENESIS, threshold=(2, 3))
    assert method_of(quorum(replicas)).agreed(GENESIS) == quorum(replicas, SEVEN_TENTHS[replicas])
    assert method_of(quorum(replicas)).agreed(other) == quorum(replicas, TWO_THIRDS[replicas])


def test_what_a_job_sets_itself_stays() -> None:
    assert method_of(quorum(3, 2)).agreed(GENESIS) == quorum(3, 2)
    assert [method_of(proof).agreed(GENESIS) for proof in (TRUST, rerun(4))] == [TRUST, rerun(4)]


@pytest.mark.parametrize("threshold", [(1, 2), (5, 10), (0, 10), (11, 10), (0, 0), (1, 0)])
def test_half_or_less_and_more_than_all_are_refused(threshold: tuple[int, int]) -> None:
    with pytest.raises(InvalidField, match="more than half, at most all") as caught:
        msgspec.structs.replace(GENESIS, threshold=threshold)
    assert caught.value.field == "threshold"


def test_all_and_just_above_half_are_taken() -> None:
    for part, whole in ((1, 1), (51, 100)):
        assert msgspec.structs.replace(GENESIS, threshold=(part, whole)).threshold == (part, whole)


def test_a_network_of_another_version_is_refused_by_name() -> None:
    """Also when its genesis has fields that this program does not know."""
    plain = cbor2.loads(encode(GENESIS))
    newer = cbor2.dumps(plain | {"version": NEWEST + 1, "verifier": bytes(32)}, canonical=True)
    with pytest.raises(OtherVersion) as caught:
        read_genesis(newer)
    assert str(caught.value) == (
        f"version: this network speaks version {NEWEST + 1}, this program versions 9 to {NEWEST}; "
        f"fix: install a Quorate that speaks version {NEWEST + 1}"
    )
    assert read_genesis(encode(GENESIS)) == GENESIS


def test_a_genesis_without_a_version_is_malformed() -> None:
    plain = cbor2.loads(encode(GENESIS))
    del plain["version"]
    with pytest.raises(MalformedBytes, match="version"):
        read_genesis(cbor2.dumps(plain, canonical=True))


def test_no_ledger_starts_from_another_version() -> None:
    with pytest.raises(OtherVersion):
        genesis_state(msgspec.structs.replace(GENESIS, version=NEWEST + 1))
