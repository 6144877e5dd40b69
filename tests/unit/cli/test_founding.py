"""Organisations compute one genesis from their cards. No process is started."""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.ledger.cometbft import require_engine
from tests.support.networks.sites import homes, unused_address

from quorate.cli.doctor.command import cometbft_facts
from quorate.errors import AlreadyJoined, InvalidField, NoNetwork
from quorate.home.config import load_genesis
from quorate.ledger.genesis import genesis_state
from quorate.ledger.invariants import list_violations
from quorate.model.serialization.codec import encode
from quorate.node.deployment.joint_network import found_together, make_card, read_card_file
from quorate.node.deployment.new_network import TREASURY_MICRO

pytestmark = pytest.mark.slow


def test_equal_cards_give_one_network_of_equals_and_bad_ones_none() -> None:
    require_engine()
    with homes() as folder:
        a, b, c, d = cards = [make_card(folder / name, name, unused_address()) for name in "abcd"]
        home = folder / "a"
        assert make_card(home, "a", a.address) == a
        with pytest.raises(NoNetwork, match="quorate network found"):
            load_genesis(home)
        for given, threshold, why in (
            ([b, c, d], None, "this machine's own card is not among the given cards"),
            ([replace(a, seat=d.seat), b, c], None, "this machine's own card is not among the given cards"),
            ([a], None, "2 to 16"),
            ([a, replace(b, operator="a-client")], None, "same name"),
            ([a, replace(b, address=a.address)], None, "same address"),
            ([a, replace(b, seat=a.seat)], None, "same key"),
            ([a, replace(b, user=a.user)], None, "one key in two accounts"),
            ([a, replace(b, authority_pem=a.authority_pem)], None, "same certificate"),
            (cards, 5, "1 to 4"),
        ):
            with pytest.raises(InvalidField, match=why):
                found_together(home, given, threshold)
        assert not (home / "network.cbor").exists()
        bad = [replace(b, authority_pem=b"x"), replace(b, created_ms=2**42), replace(b, address="0.0.0.0:7700")]
        bad += [replace(b, seat=replace(b.seat, evm=bytes(64))), replace(b, seat=replace(b.seat, draw=b"\xff" * 32))]
        for data in (encode(b)[:-1], *map(encode, bad)):
            (folder / "bad").write_bytes(data)
            with pytest.raises(InvalidField, match="bad"):
                read_card_file(folder / "bad")

        genesis = found_together(folder / "b", cards[::-1])
        swapped = replace(c, authority_pem=d.authority_pem), replace(d, authority_pem=c.authority_pem)
        assert found_together(home, [a, b, *swapped]) != genesis
        assert found_together(home, cards) == genesis
        state = genesis_state(genesis)
        assert (state.governors.threshold, state.treasury_micro, list_violations(state)) == (3, TREASURY_MICRO, [])
        assert [state.accounts[key].balance_micro for key in state.governors.accounts] == [0] * 4
        with pytest.raises(AlreadyJoined, match="node stop --purge"):
            make_card(home, "a", unused_address())
        (home / "node/store.db").touch()
        with pytest.raises(AlreadyJoined):
            found_together(home, [a, b])


def test_doctor_says_how_to_get_the_engine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("QUORATE_COMETBFT", str(tmp_path / "nothing"))
    assert cometbft_facts()["fix"].startswith("go install ")
