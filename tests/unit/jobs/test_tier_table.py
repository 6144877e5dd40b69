"""The table of tiers: its prices are those of the job in each tier, and the guide has the same words (S-A83)."""

from __future__ import annotations

from msgspec.structs import replace
from tests.support.repository import ROOT
from tests.world.simulation.enclaves import enclave_draft
from tests.world.simulation.genesis import Promise

from quorate.client.keys.sealing import Parties, quoted_core
from quorate.enclave.measurement import own_code
from quorate.jobs.quote import list_tier_prices
from quorate.model.demands import Proof
from quorate.model.offer import SIM_ENCLAVE, EnclaveOffer, Offer, TierPrice, prices_of
from quorate.model.responses.views import TierLine
from quorate.privacy.tiers import COMPARED, FOOTNOTE, TITLES

NOW_MS, ZERO = 1_800_000_000_000, bytes(32)
PROOF = Proof("quorum", 3, 2, 1)
IN_ENCLAVE = quoted_core(enclave_draft(b"abc"), Parties(ZERO, ZERO, ZERO), NOW_MS)
IN_ENCLAVE = replace(IN_ENCLAVE, proof=PROOF, limits=replace(IN_ENCLAVE.limits, fuel=2**23))
SEALED = replace(IN_ENCLAVE, privacy=(), demands=replace(IN_ENCLAVE.demands, allow=(), enclave_code=b""))
OFFER = replace(
    Promise(ZERO, ZERO, 0).dated(NOW_MS, b"key"),
    prices=prices_of(100, 10, 20),
    tiers=(TierPrice("enclave", 1000), TierPrice("padded", 2000)),
    enclave=EnclaveOffer(SIM_ENCLAVE, ZERO, own_code()),
)


def lines(*roster: Offer) -> dict[str, TierLine]:
    return {line.name: line for line in list_tier_prices(SEALED, PROOF, roster)}


def test_each_tier_has_the_price_that_the_providers_ask_for_it() -> None:
    found = lines(OFFER, OFFER, OFFER)
    priced = {name: (line.least_micro, line.most_micro) for name, line in found.items() if not line.why_not}
    plain = (2 * 110, 3 * 190)
    assert priced == {"none": plain, "sealed": plain, "enclave": plain, "padded": (2 * 380, 3 * 380)}
    assert (found["sealed"].state, found["enclave"].state) == ("chosen", "available")


def test_a_tier_that_the_job_cannot_have_has_a_reason_and_no_price() -> None:
    found = lines(OFFER, OFFER, replace(OFFER, enclave=None))
    for name, reason in (
        ("enclave", "2 of the providers that fit this job offer this tier"),
        ("shares", "cannot run on shares"),
        ("split", "only one run of a model can be split"),
    ):
        assert (found[name].state, found[name].most_micro) == ("not for this job", 0)
        assert reason in found[name].why_not


def test_the_table_is_the_same_from_another_tier() -> None:
    there = {line.name: line.most_micro for line in list_tier_prices(IN_ENCLAVE, PROOF, [OFFER] * 3)}
    assert there == {name: line.most_micro for name, line in lines(OFFER, OFFER, OFFER).items()}


def test_the_guide_has_the_table() -> None:
    rows = [("tier", *TITLES), ("---",) * 6, *((f"`{tier.name}`", *tier.words.compared) for tier in COMPARED)]
    table = "".join(f"| {' | '.join(row)} |\n" for row in rows)
    assert f"{table}\n{FOOTNOTE}" in (ROOT / "docs/guides/privacy/README.md").read_text(), table
