"""Chooses the proof method for the calls of a new contract, and drafts a sample call to get a quote for it."""

from __future__ import annotations

import msgspec

from quorate.client.draft import Draft
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import usual_quorum
from quorate.client.keys.sealing import Parties
from quorate.errors import ContradictoryOptions, InvalidField
from quorate.model.contracts.contract import Contract, Deployment
from quorate.model.demands import Proof, ProofMethod
from quorate.model.transaction import ContractHead, Head, Panel
from quorate.model.units import DIGEST_BYTES, Digest, MicroCredits, Millis
from quorate.verify.methods import VOTE, choose_proof, method_of


def chosen_proof(method: ProofMethod | None, replicas: int | None, threshold: int) -> Proof | None:
    """Return the proof method that the options select, or None if `usual_proof` should choose it."""
    method = method or VOTE
    if replicas is None and method == VOTE:
        if threshold:
            raise ContradictoryOptions(
                f"--threshold {threshold} was passed without --replication",
                field="threshold",
                limit="only with --replication",
                fix="pass both options",
            )
        return None
    proof = choose_proof(method, replicas, threshold)
    if unfit := method_of(proof).unfit_for_contracts():
        field, given = ("proof", str(method)) if replicas is None else ("replication", str(replicas))
        raise InvalidField(
            f"a contract cannot be deployed with --{field} {given}",
            field=field,
            limit=unfit,
            fix="omit the option, or pass --proof trust",
        )
    return msgspec.structs.replace(proof, one_in=1)  # every call is checked


def usual_proof(operators: int, why: str = "") -> Proof:
    """Return the default quorum. If there are too few operators, raise CohortTooLarge with `why` as the reason."""
    fix = "wait for more providers, or pass --proof trust, which lets one provider alone control the contract's money"
    return usual_quorum(operators, "the contract" + (f" ({why})" if why else ""), fix)


def deployment_of(parties: Parties, contract: Contract, proof: Proof, nonce: bytes = bytes(DIGEST_BYTES)) -> Deployment:
    return Deployment(network=parties.network, deployer=parties.requester, contract=contract, proof=proof, nonce=nonce)


def call_before_deployment(parties: Parties, contract: Contract, proof: Proof) -> Draft:
    """Draft a call of an undeployed contract, with an empty panel (its providers), to learn prices and candidates."""
    head = Head(
        deployment=deployment_of(parties, contract, proof),
        state=contract.state,
        version=0,
        balance_micro=MicroCredits(0),
        holders=(),
        panel=Panel(members=(), prices=(), engine="", drawn_ms=Millis(0), due=True),
    )
    nowhere = Digest(bytes(DIGEST_BYTES))
    response = ContractHead(network=parties.network, contract=nowhere, head=head, balances=(), epoch=0, height=0)
    function = contract.functions[0]
    nothing = (0 if parameter.kind == "int" else b"" for parameter in function.parameters)
    return Builder().call(response, function.name, *nothing).proof(proof.method).build()
