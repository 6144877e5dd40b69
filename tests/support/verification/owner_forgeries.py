"""Forged receipts of a job of several owners.

The proposer signs its job anew, with a new ownership proof. So only the rules about owners can refuse it at step 4. A
verifier that lacks one of them goes on, and finds at step 5 that the agreement is of another job.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import cbor2
from msgspec.structs import replace
from tests.support.verification.receipt_forge import Forge

from quorate.crypto.commitments import commit_input, input_opening
from quorate.crypto.digests import blob_digest, value_digest
from quorate.crypto.ownership_proof import OwnershipKey, OwnershipStatement, prove
from quorate.crypto.signing import Identity
from quorate.model.job import Job, JobCore
from quorate.model.job_parts.mpc_plan import Plan, PlanStep
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import decode, encode
from quorate.model.shares.mpc_owners import CONSENT_DOMAIN, Consent, Gathering, SignedConsent
from quorate.model.signing.identity import Suite
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.cost import cost_of
from quorate.privacy.claims import FUEL_BUCKET_MIN, bucket
from quorate.receipt.parsed_receipt import ParsedReceipt

Forgery = tuple[str, Receipt, str]
"""Its name, the receipt, and the step that must fail."""


def sign_job_anew(forge: Forge, receipt: Receipt, program: bytes, core: JobCore) -> Receipt:
    """Return the receipt with a validly signed job that has this program and this core."""
    job, draw = ParsedReceipt(receipt).job, forge.town.draw
    key, salt = OwnershipKey.generate(draw), draw(32)
    named = replace(core.program, digest=blob_digest(program), size_bytes=len(program))
    core = replace(core, program=named, ownership_key=key.public)
    pedersen = commit_input(salt, b"").pedersen
    said = OwnershipStatement(value_digest(core), pedersen, job.key_commitment, job.input_digest, key.public)
    proof = prove(said, input_opening(salt, b""), key, draw(32))
    signed = forge.said(receipt.job, Job, core=core, pedersen=pedersen, ownership_proof=proof)
    return forge.put(receipt, job=signed, program=program)


class OwnersForge:
    """The receipt has two owners. `second` has the keys of the one that did not propose."""

    def __init__(self, forge: Forge, receipt: Receipt, second: Identity) -> None:
        self.forge, self.receipt, self.second = forge, receipt, second
        self.core, self.good = ParsedReceipt(receipt).job.core, decode(receipt.program, Gathering)

    def job(self, gathering: Gathering, program: bytes = b"", **changes: Any) -> Receipt:
        fuel = bucket(cost_of(check(decode(gathering.proposal.plan, Plan))).fuel, FUEL_BUCKET_MIN)
        core = replace(self.core, limits=replace(self.core.limits, fuel=fuel), **changes)
        return sign_job_anew(self.forge, self.receipt, program or encode(gathering), core)

    def signed(self, who: Identity, consent: Consent) -> SignedConsent:
        return SignedConsent(consent, who.bundle, who.sign(CONSENT_DOMAIN, self.core.network, value_digest(consent)))

    def with_consents(self, *consents: SignedConsent) -> Receipt:
        return self.job(replace(self.good, consents=consents))

    def proposed(self, **changes: Any) -> Receipt:
        """Another proposal, without the consents that would give it away."""
        return self.job(Gathering(replace(self.good.proposal, **changes), ()))

    def of_consents(self) -> dict[str, Receipt]:
        first, second = self.good.consents
        owner, consent = self.second, second.consent
        stranger = self.signed(Identity.generate(Suite.ED25519, self.forge.town.draw), consent)
        longer = (*consent.parts[:2], replace(consent.parts[2], size_bytes=consent.parts[2].size_bytes + 8))
        return {
            "a_consent_of_another_key": self.with_consents(first, stranger),
            "a_signature_of_another_key": self.with_consents(first, replace(stranger, bundle=second.bundle)),
            "a_consent_twice": self.with_consents(first, second, second),
            "a_consent_of_no_owner": self.with_consents(first, self.signed(owner, replace(consent, owner=2))),
            "shares_of_another_size": self.with_consents(first, self.signed(owner, replace(consent, parts=longer))),
            "a_changed_proposal": self.job(replace(self.good, proposal=replace(self.good.proposal, sheet=bytes(32)))),
        }

    def of_terms(self) -> dict[str, Receipt]:
        return {
            "another_network": self.proposed(network=bytes(32)),
            "another_proposer": self.proposed(proposer=bytes(32)),
            "other_operators": self.proposed(operators=("x", "y", "z")),
            "more_allowed": self.job(self.good, demands=replace(self.core.demands, allow=("sim-enclave",))),
            "a_disclosure": self.job(self.good, dispute_disclosure="jury"),
        }

    def of_plans(self) -> dict[str, Receipt]:
        plan = decode(self.good.proposal.plan, Plan)
        *inputs, present = plan.inputs
        plans = {
            "a_plan_that_compares": replace(plan, steps=(*plan.steps, PlanStep("less", (1, 3), ()))),
            "a_silent_plan": Plan(plan.inputs, (), (), (0,)),
            "an_owner_that_counts_twice": replace(plan, inputs=(*inputs, replace(present, high=2))),
            "an_input_of_nobody": Plan((*plan.inputs, present), (), (PlanStep("dot", (0, 0), ()),), (len(inputs) + 2,)),
        }
        return {name: self.proposed(plan=encode(other)) for name, other in plans.items()}

    def of_forms(self) -> dict[str, Receipt]:
        """Proposals that our own types refuse to make."""
        plain = cbor2.loads(encode(replace(self.good, consents=())))
        first, second = plain["proposal"]["owners"]
        forms: dict[str, dict[str, Any]] = {
            "a_least_of_one": {"least": 1},
            "a_least_above_all": {"least": 3},
            "one_key_twice": {"owners": [first, second | {"account": first["account"]}]},
            "one_name_twice": {"owners": [first, second | {"name": first["name"]}]},
            "a_sentence_as_a_name": {"owners": [first, second | {"name": "b has signed"}]},
        }
        return {
            name: self.job(self.good, cbor2.dumps(plain | {"proposal": plain["proposal"] | changes}, canonical=True))
            for name, changes in forms.items()
        }

    def forgeries(self) -> Iterator[Forgery]:
        # These two break no rule about owners. They show that the others fail for the reason in their names.
        first, second = self.good.consents
        yield "a_job_signed_anew", self.with_consents(first, self.signed(self.second, second.consent)), "agreement"
        yield "a_job_without_consents", self.proposed(sheet=bytes(32)), "agreement"
        for name, forged in (self.of_consents() | self.of_terms() | self.of_plans() | self.of_forms()).items():
            yield name, forged, "job"
