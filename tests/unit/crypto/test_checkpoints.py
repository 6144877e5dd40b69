"""Who must have signed a checkpoint of the ledger: the one sequencer, or more than a third of the validators."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
import pytest
from tests.support.ledger.ledger_world import World
from tests.support.values import made

from quorate.crypto.checkpoints import ValidatorHistory, agreed_checkpoint, trust_of
from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity
from quorate.errors import BadSignature
from quorate.model.network import Checkpoint
from quorate.model.serialization.codec import encode
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Millis
from quorate.model.validators import SeatKeys

WORLD = World(providers=4)
VALIDATORS = WORLD.providers
VALIDATED = msgspec.structs.replace(
    WORLD.genesis, ledger=tuple(who.bundle for who in VALIDATORS), validators=(made(SeatKeys),) * 4
)
CHECKPOINT = Checkpoint(
    network=value_digest(VALIDATED),
    era=0,
    height=7,
    size=3,
    root=digest("root"),
    state=digest("state"),
    time_ms=Millis(9),
)


def signed(who: Sequence[Identity], checkpoint: Checkpoint = CHECKPOINT) -> tuple[Signed, ...]:
    return tuple(WORLD.signatures.sign(one, checkpoint) for one in who)


def agreed(checkpoints: tuple[Signed, ...], *, validators: bool = True) -> Checkpoint:
    lineage = ValidatorHistory(VALIDATED if validators else WORLD.genesis)
    return agreed_checkpoint(checkpoints, lineage, WORLD.signatures.verify)


def test_the_genesis_says_which_kind_of_ledger() -> None:
    alone, several = trust_of(WORLD.genesis), trust_of(VALIDATED)
    assert (alone.kind, alone.signers) == ("sequencer", (WORLD.sequencer.node_id,))
    assert several.kind == "validators"
    assert several.signers == tuple(sorted(who.node_id for who in VALIDATORS))


def test_the_sequencer_alone_is_enough_where_there_is_one() -> None:
    own = msgspec.structs.replace(CHECKPOINT, network=WORLD.network)
    assert agreed(signed([WORLD.sequencer], own), validators=False) == own


def test_more_than_a_third_of_the_validators_are_enough() -> None:
    assert agreed(signed(VALIDATORS[:2])) == CHECKPOINT
    assert agreed(signed(VALIDATORS)) == CHECKPOINT


OTHER = msgspec.structs.replace(CHECKPOINT, root=digest("another root"))
FOREIGN = msgspec.structs.replace(CHECKPOINT, network=digest("another network"))


def moved(other: Signed) -> Signed:
    """The signature of another checkpoint, over the bytes of this one."""
    return msgspec.structs.replace(other, body=encode(CHECKPOINT))


REFUSED = {
    "one validator of four": (signed(VALIDATORS[:1]), "more than a third"),
    "an era without handover": (signed(VALIDATORS, msgspec.structs.replace(CHECKPOINT, era=1)), "of era 1"),
    "one validator twice": (signed([VALIDATORS[0], VALIDATORS[0]]), "twice"),
    "a stranger beside a validator": (signed([VALIDATORS[0], WORLD.stranger]), "key of the ledger"),
    "two checkpoints": ((*signed(VALIDATORS[2:]), *signed(VALIDATORS[1:2], OTHER)), "one checkpoint"),
    "another network": (signed(VALIDATORS[:3], FOREIGN), "another network"),
    "a signature moved from another checkpoint": (
        (*signed(VALIDATORS[2:]), moved(*signed(VALIDATORS[1:2], OTHER))),
        "root|path",
    ),
}


@pytest.mark.parametrize("case", REFUSED)
def test_checkpoints_that_do_not_count(case: str) -> None:
    checkpoints, why = REFUSED[case]
    with pytest.raises(BadSignature, match=why):
        agreed(checkpoints)
