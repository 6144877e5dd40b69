"""What a contract is deployed with, and that a call says nothing about who runs it or how it is proved."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from tests.support.values import TRUST, made, quorum

from quorate import Job
from quorate.client.deploying import call_before_deployment, chosen_proof, usual_proof
from quorate.client.drafting.builder import Builder
from quorate.client.sealing import Parties
from quorate.errors import CohortTooLarge, ContradictoryOptions, InvalidField
from quorate.model.contract import Contract, Deployment, FunctionSignature
from quorate.model.demands import Demands, Proof
from quorate.model.transaction import ContractHead, Head
from quorate.model.units import Digest, NodeId

CONTRACT = made(Contract, functions=(FunctionSignature(name="run", parameters=()),), max_cycles=1_000)


@pytest.mark.parametrize(("operators", "proof"), [(3, quorum(3, 3)), (4, quorum(4, 3)), (100, quorum(4, 3))])
def test_the_usual_proof_is_a_quorum(operators: int, proof: Proof) -> None:
    assert usual_proof(operators) == proof


def test_two_operators_are_no_quorum() -> None:
    with pytest.raises(CohortTooLarge, match="proof trust"):
        usual_proof(2)


def test_an_owner_chooses_by_name() -> None:
    assert chosen_proof("quorum", None, 0) is None
    assert chosen_proof("quorum", 7, 5) == quorum(7, 5)
    assert chosen_proof("trust", None, 0) == TRUST


@pytest.mark.parametrize(
    ("given", "error", "field"),
    [
        (("trust", 3, 0), ContradictoryOptions, "replication"),
        (("trust", None, 3), ContradictoryOptions, "threshold"),
        (("quorum", None, 3), ContradictoryOptions, "threshold"),
        (("quorum", 2, 0), InvalidField, "replication"),
    ],
)
def test_what_is_no_quorum_is_refused(
    given: tuple[str, int | None, int], error: type[InvalidField], field: str
) -> None:
    with pytest.raises(error) as refused:
        chosen_proof(*given)
    assert refused.value.field == field


def calling() -> Builder:
    deployment = made(Deployment, contract=CONTRACT, proof=quorum(5, 4))
    head = made(ContractHead, head=made(Head, deployment=deployment))
    return Job.builder().call(head, "run")


def test_a_call_is_proved_as_its_contract_says() -> None:
    assert calling().build().proof == quorum(5, 4)
    parties = Parties(Digest(bytes(32)), NodeId(bytes(32)), NodeId(bytes(32)))
    assert call_before_deployment(parties, CONTRACT, TRUST).proof == TRUST


@pytest.mark.parametrize(
    ("demand", "field"),
    [
        (lambda call: call.replication(5), "replication"),
        (lambda call: call.proof("trust"), "proof"),
        (lambda call: call.regions("den"), "regions"),
        (lambda call: call.resources(cpu_cores=2), "resources"),
        (lambda call: call.demands(made(Demands, reputation_min=1)), "reputation_min"),
    ],
    ids=["replication", "proof", "regions", "resources", "reputation_min"],
)
def test_a_call_does_not_choose_who_runs_it(demand: Callable[[Builder], Builder], field: str) -> None:
    with pytest.raises(ContradictoryOptions) as refused:
        demand(calling()).build()
    assert refused.value.field == field
