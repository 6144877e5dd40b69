"""A proof with more members than its method has is refused wherever it arrives."""

from __future__ import annotations

import msgspec
import pytest
from tests.support.ledger.ledger_calls import Calls
from tests.support.ledger.ledger_world import START_MS, World

from quorate.crypto.digests import value_digest
from quorate.errors import InvalidField
from quorate.jobs.admission import admit
from quorate.model.demands import Proof

pytestmark = pytest.mark.parametrize(
    "proof", [Proof(method=name, replicas=3, threshold=0, one_in=1) for name in ("trust", "rerun")]
)


def test_a_node_refuses_the_job(proof: Proof) -> None:
    world = World(providers=0)
    with pytest.raises(InvalidField, match=f"replicas: proof {proof.method} cannot run on 3 providers; limit: 1"):
        admit(world.job(proof=proof), world.genesis, START_MS)


def test_the_ledger_opens_no_escrow(proof: Proof) -> None:
    world = World()
    for who in world.providers:
        world.stand(who)
    job, roster = world.job(proof=proof), world.roster()
    terms = msgspec.structs.replace(world.agreement(world.job(), roster), job=value_digest(job), proof=proof)
    assert world.status(world.node, world.order(job, terms, roster)) == "malformed"


def test_the_ledger_takes_no_contract(proof: Proof) -> None:
    calls = Calls(World())
    assert calls.world.status(calls.world.node, calls.order(calls.deployment(proof=proof))) == "malformed"
