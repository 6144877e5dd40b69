"""Seats and handovers of validators."""

from __future__ import annotations

from random import Random

import pytest
from msgspec.structs import replace
from tests.support.values import made
from tests.world.simulation.genesis import FOUNDER, STAKE_MICRO, genesis_of, seat_keys

from quorate.crypto.batch import sign_bodies
from quorate.crypto.checkpoints import HANDOVER_DOMAIN, ValidatorHistory, faults_tolerated
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.errors import BadSignature, InvalidField
from quorate.ledger.blocks import build_next_context, produce_block
from quorate.ledger.genesis import genesis_state
from quorate.ledger.membership.validator_changes import review_validators, slash_offenders
from quorate.ledger.signature_checks import Signers
from quorate.ledger.state import with_account
from quorate.ledger.storage.event_log import Journal
from quorate.ledger.transactions import read_transaction
from quorate.model.nodes.consensus_port_types import Voter
from quorate.model.serialization.codec import Value, encode, type_tag
from quorate.model.signing.identity import Suite
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import DepositStake, Register, Remove, TakeStake, TransferCredits
from quorate.model.units import DAY_MS
from quorate.model.validators import Endorse, Endorsement, SeatKeys, TakeSeat

FOUR = ("v0", "v1", "v2", "v3")
WHO = {name: Identity.generate(Suite.ED25519, Random(name).randbytes) for name in (FOUNDER, *FOUR, "v4")}
GENESIS = genesis_of({name: WHO[name] for name in (FOUNDER, *FOUR)}, {}, 1)
NETWORK = value_digest(GENESIS)


class Ledger:
    def __init__(self) -> None:
        self.state, self.now, self._journal = genesis_state(GENESIS), GENESIS.created_ms, Journal()

    def post(self, name: str, value: Value) -> str:
        tx = read_transaction(made(Signed, noun=type_tag(value), body=encode(value), signer=WHO[name].node_id))
        context = build_next_context(self.state, self.now, bytes(32))
        produced = produce_block(self.state, self._journal, [tx], context, lambda signed: None)
        self.state = produced.state
        return produced.replies[0].answer.status

    def seat(self, keys: SeatKeys | None = None, role: str = "validator", operator: str = "new") -> str:
        words = {"role": role, "name": "v4", "operator": operator, "neighbourhood": operator}
        assert self.post(FOUNDER, made(Register, network=NETWORK, bundle=WHO["v4"].bundle, **words)) == "ok"
        assert self.state.council.chosen is None, "admission alone gives no vote"
        return self.post("v4", TakeSeat(NETWORK, keys or seat_keys("v4")))

    def endorse(self, name: str, signer: str = "") -> str:
        chosen = self.state.council.chosen
        assert chosen
        signature = WHO[signer or name].sign(HANDOVER_DOMAIN, NETWORK, value_digest(chosen))
        return self.post(name, Endorse(NETWORK, chosen.era, signature))

    def take(self, name: str, amount_micro: int) -> None:
        wish = made(TakeStake, network=NETWORK, amount_micro=amount_micro, expires_ms=self.now + 1)
        assert self.post(name, wish) == "ok"


def test_who_gets_no_seat() -> None:
    assert Ledger().seat(role="provider") == "not_admitted"
    assert Ledger().seat(operator="v1") == "no_seat"
    assert Ledger().seat(replace(seat_keys("v4"), vote=b"short")) == "weak_key"
    assert Ledger().seat(replace(seat_keys("v4"), vote=seat_keys("v0").vote)) == "key_shared"
    assert Ledger().seat(replace(seat_keys("v4"), evm=seat_keys("v0").evm)) == "key_shared"
    assert Ledger().seat(replace(seat_keys("v4"), draw=bytes(32))) == "weak_key"
    assert Ledger().post("v0", TakeSeat(NETWORK, seat_keys("v4"))) == "already_registered"


def test_an_era_begins_when_more_than_a_third_have_signed_it_and_nobody_can_forge_that() -> None:
    ledger = Ledger()
    assert ledger.seat() == "ok"
    assert (ledger.endorse("v4"), ledger.endorse("v1", signer="v0")) == ("not_authorised", "bad_signature")
    assert (ledger.endorse("v0"), ledger.state.council.era) == ("ok", 0)
    assert ledger.endorse("v1") == "ok"
    assert ledger.state.council.changes_since(0) == (Voter(seat_keys("v4").vote, 1_000),)
    (good,) = ledger.state.council.handovers
    assert len(ValidatorHistory(GENESIS, [good]).newest.seats) == 5
    for forged in (
        [good, good],
        [replace(good, endorsements=good.endorsements[:1])],
        [replace(good, endorsements=good.endorsements[:1] * 2)],
        [replace(good, bundles=(WHO[FOUNDER].bundle,))],
        [replace(good, validators=replace(good.validators, time_ms=1))],
    ):
        with pytest.raises(BadSignature):
            ValidatorHistory(GENESIS, forged)


def test_power_follows_stake_once_a_day_and_ends_with_it_at_once() -> None:
    ledger = Ledger()
    ledger.take("v0", STAKE_MICRO // 2)
    assert ledger.state.council.chosen is None
    ledger.now += DAY_MS
    ledger.take("v1", STAKE_MICRO // 2)
    assert ledger.endorse("v0") == ledger.endorse("v1") == "ok"
    council = ledger.state.council
    assert sorted(seat.power for seat in council.sitting.seats) == [500, 500, 999, 999]
    assert (faults_tolerated(council.first), faults_tolerated(council.sitting)) == (1, 1)
    ledger.take("v2", STAKE_MICRO)
    assert (ledger.endorse("v0"), ledger.state.council.era) == ("ok", 1)
    assert ledger.endorse("v3") == "ok"
    changes = {Voter(seat_keys("v2").vote, 0), Voter(seat_keys("v3").vote, 1_000)}
    assert set(ledger.state.council.changes_since(1)) == changes


def test_a_handover_counts_no_outsider_and_no_signature_under_another_name() -> None:
    ledger = Ledger()
    assert (ledger.seat(), ledger.endorse("v0"), ledger.endorse("v0"), ledger.state.council.era) == ("ok",) * 3 + (0,)
    assert ledger.endorse("v1") == "ok"
    (good,) = ledger.state.council.handovers
    first, second = good.endorsements
    newcomer = Endorsement(WHO["v4"].node_id, WHO["v4"].sign(HANDOVER_DOMAIN, NETWORK, value_digest(good.validators)))
    for false in (newcomer, replace(second, signature=first.signature)):
        with pytest.raises(BadSignature):
            ValidatorHistory(GENESIS, [replace(good, endorsements=(first, false))])


def test_just_a_third_vouches_for_nothing() -> None:
    four = Ledger().state.council.first
    three = replace(four, seats=four.seats[:3])
    assert (three.vouched_by(three.accounts[:1]), three.vouched_by(three.accounts[:2])) == (False, True)


@pytest.mark.parametrize(
    ("stakes", "powers"),
    [
        ((10**6, 1, 1, 1), [1_000, 1_000, 1_000, 1_499]),
        ((10**6, 50, 1, 1), [1_000, 1_000, 1_999, 1_999]),
        ((10**6, 1, 1, 0), [1_000, 1_000, 3_999]),
        ((10**6, 1, 0, 0), [1_000, 1_999]),
    ],
)
def test_no_stake_makes_a_validator_irremovable(stakes: tuple[int, ...], powers: list[int]) -> None:
    ledger = Ledger()
    for name, times in zip(FOUR, stakes, strict=True):
        ledger.state = with_account(ledger.state, WHO[name].node_id, stake_micro=times * STAKE_MICRO)
    ledger.now += DAY_MS
    ledger.take("v0", 1)
    assert ledger.endorse("v0") == ledger.endorse("v1") == "ok"
    assert ledger.post(FOUNDER, Remove(NETWORK, WHO["v0"].node_id)) == "ok"
    assert sorted(seat.power for seat in ledger.state.council.sitting.seats) == powers


def test_one_that_has_voted_twice_cannot_buy_its_seat_back() -> None:
    ledger, offender = Ledger(), WHO["v2"].node_id
    block = build_next_context(ledger.state, ledger.now, bytes(32))._replace(offenders=(offender,))
    ledger.state = review_validators(slash_offenders(ledger.state, block).state)
    assert ledger.endorse("v0") == ledger.endorse("v1") == "ok"
    ledger.now += DAY_MS
    words = {"network": NETWORK, "amount_micro": STAKE_MICRO, "expires_ms": ledger.now + 1}
    assert ledger.post(FOUNDER, made(TransferCredits, to=offender, **words)) == "ok"
    assert ledger.post("v2", made(DepositStake, **words)) == "ok"
    assert ledger.state.accounts[offender].stake_micro == STAKE_MICRO
    assert offender not in ledger.state.council.sitting.accounts
    assert ledger.state.council.chosen is None


def test_enough_validators_stay_to_hand_over() -> None:
    ledger = Ledger()
    answers = [ledger.post(FOUNDER, Remove(NETWORK, WHO[name].node_id)) for name in FOUR]
    assert answers == ["ok", "ok", "irremovable", "irremovable"]


@pytest.mark.parametrize("change", [{"draw_blocks": 0}, {"validators": ()}, {"accounts": GENESIS.accounts[:-1]}])
def test_a_genesis_whose_validators_could_not_work_is_refused(change: dict[str, object]) -> None:
    with pytest.raises(InvalidField):
        genesis_state(replace(GENESIS, **change))


def test_a_validator_does_not_collect_the_keys_of_strangers() -> None:
    signers, state = Signers(NETWORK), genesis_state(GENESIS)
    for number in range(5):
        stranger = Identity.generate(Suite.ED25519, Random(number).randbytes)
        wish = made(Register, network=NETWORK, bundle=stranger.bundle)
        signed, stamp = sign_bodies(
            stranger, NETWORK, [(type_tag(wish), value_digest(wish), encode(wish))], [bytes(16)]
        )
        signers.check(state, signed, [stamp])
    assert len(signers._keys) == 1
