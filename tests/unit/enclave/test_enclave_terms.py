"""Which jobs and offers the tier takes, and that no changed byte of evidence passes."""

from __future__ import annotations

import dataclasses
import os
from random import Random
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.long_mode import sample
from tests.support.values import made
from tests.world.simulation.enclaves import enclave_draft
from tests.world.simulation.genesis import Promise

from quorate.attestation.simulated_chip import SimulatedChip
from quorate.client.checks.draw_verifier import Drawn
from quorate.client.keys.sealing import Parties, quoted_core, seal, wraps_of
from quorate.enclave.measurement import own_code
from quorate.errors import ContradictoryOptions, EvidenceRefused, MalformedBytes
from quorate.execute.kinds import KINDS
from quorate.jobs.admission import require_compatible_options
from quorate.market.offer_fit import broken_terms, misfit
from quorate.model.agreement import Agreement, Roster
from quorate.model.claim import ClaimBody
from quorate.model.enclave import MemberEvidence
from quorate.model.job_parts.dataset import DataUse
from quorate.model.offer import SIM_ENCLAVE, EnclaveOffer, TierPrice
from quorate.model.serialization.codec import decode, encode
from quorate.privacy.enclave_evidence import binding_of, verified
from quorate.privacy.tiers import tier_called, tier_prices
from quorate.verify.methods import method_of

NOW_MS, ZERO = 1_800_000_000_000, bytes(32)
PARTIES = Parties(ZERO, ZERO, ZERO)
DRAFT = enclave_draft(b"abc")
CORE = quoted_core(DRAFT, PARTIES, NOW_MS)
SIMULATION = EnclaveOffer(SIM_ENCLAVE, ZERO, own_code())
OFFER = replace(Promise(ZERO, ZERO, 0).dated(NOW_MS, b"key"), enclave=SIMULATION, fuel_max=10**12)
REAL = replace(SIMULATION, family="amd-snp")


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"device_class": "Gateway"}, ""),
        ({"device_class": "Community"}, "is of class Community, sim-enclave needs Gateway or above"),
        ({"device_class": "Minimal"}, "is of class Minimal, sim-enclave needs Gateway or above"),
        ({"enclave": REAL}, "is of class Backbone, amd-snp needs Inference or above"),
        ({"enclave": REAL, "device_class": "Inference"}, "has an enclave of amd-snp, and the job names no launch"),
        ({"enclave": None}, "has no enclave"),
        ({"tiers": ()}, "does not offer privacy tier enclave"),
        ({"tiers": (TierPrice("enclave", 1001),)}, "asks a premium"),
        ({"enclave": replace(SIMULATION, measurement=bytes(48))}, "has the enclave code 00000000"),
    ],
)
def test_which_offers_fit(change: dict[str, Any], words: str) -> None:
    found = misfit(CORE, replace(OFFER, **change))
    assert found.sentence.startswith(words) if words else found is None


def test_a_simulation_asks_no_premium_whatever_its_operator_sets() -> None:
    assert tier_prices((SIM_ENCLAVE,), 3000) == (TierPrice("enclave", 1000),)


def test_what_cannot_run_in_an_enclave_is_refused_by_name() -> None:
    public = tier_called("enclave").public
    assert {kind.word for kind in KINDS if kind.runs_in_enclave} == {"wasm", "runtime", "model"}
    (container,) = (kind for kind in KINDS if kind.word == "container")
    program = replace(CORE.program, kind=container.word, profile=container.profiles[0])
    with pytest.raises(ContradictoryOptions, match="a container cannot run in an enclave"):
        public.require_options(replace(CORE, program=program))
    with pytest.raises(ContradictoryOptions, match="a data set cannot be read in an enclave"):
        public.require_options(replace(CORE, data=(made(DataUse, size_bytes=1),)))


def test_attestation_is_refused_without_the_tier_also_by_the_ledger() -> None:
    job = seal(dataclasses.replace(DRAFT, privacy=()), PARTIES, NOW_MS, os.urandom).job
    with pytest.raises(ContradictoryOptions, match="does not use an enclave"):
        require_compatible_options(job.core)
    terms = made(Agreement, proof=job.core.proof)
    assert broken_terms(job, terms, made(Roster)).field == "proof"
    assert method_of(job.core.proof).unfit_for_contracts()


def test_a_node_cannot_drop_the_enclave_and_no_key_is_wrapped_without_evidence() -> None:
    sealed = seal(DRAFT, PARTIES, NOW_MS, os.urandom)
    terms = made(Agreement, proof=DRAFT.proof)
    assert broken_terms(sealed.job, terms, made(Roster)).field == "privacy"
    assert broken_terms(sealed.job, replace(terms, attested=True), made(Roster)) is None
    offer = replace(OFFER, seal_key=sealed.job.core.result_key)
    assert wraps_of(sealed.job, sealed.keys, Drawn(ZERO, (offer,))).wraps[0].sealed == b""


@pytest.mark.slow
def test_no_changed_byte_of_evidence_passes() -> None:
    body, dice = made(ClaimBody), Random(1)
    data = binding_of(ZERO, ZERO, body, b"key", CORE.program.digest).report_data()
    good = MemberEvidence(ZERO, ZERO, b"", body, b"key", SimulatedChip(b"", NOW_MS).attest(own_code(), data))
    assert verified(CORE, ZERO, ZERO, good).simulated
    for _ in range(sample(100, large=600)):
        changed = bytearray(encode(good))
        changed[dice.randrange(len(changed))] ^= 1 << dice.randrange(8)
        with pytest.raises((MalformedBytes, EvidenceRefused)):
            verified(CORE, ZERO, ZERO, decode(bytes(changed), MemberEvidence))
