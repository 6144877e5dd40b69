"""Whether an offer covers a job."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest
from tests.support.ledger.ledger_world import LIMITS, World

from quorate.errors import PolicyRefused
from quorate.market.offer_fit import misfit
from quorate.model.job import Job
from quorate.model.job_parts.resources import build_resources
from quorate.model.offer import Offer, TierPrice

WORLD = World(providers=0)
OFFER = WORLD.offer(WORLD.node, capabilities=("wasm:pure", "tier:light"), region="north")


def unfit(job: Job, offer: Offer) -> str:
    found = misfit(job.core, offer)
    return found.sentence if found else ""


def test_an_offer_cannot_bring_a_tier_that_is_not_built() -> None:
    offer = msgspec.structs.replace(OFFER, tiers=(TierPrice("enclave", 1000), TierPrice("shares", 1000)))
    with pytest.raises(PolicyRefused, match="enclave, shares is not available"):
        unfit(WORLD.job(privacy=("enclave", "shares")), offer)


def test_a_job_within_the_offer_is_covered() -> None:
    resources = build_resources({"cpu_cores": OFFER.cpu_cores, "storage_bytes": OFFER.storage_bytes})
    assert unfit(WORLD.job(regions=("north", "south"), resources=resources), OFFER) == ""


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"resources": build_resources({"cpu_cores": 3})}, "has 2 cores, the job asks for 3"),
        ({"resources": build_resources({"storage_bytes": 1 << 40})}, "bytes of storage"),
        ({"resources": build_resources({"bandwidth_bytes_per_s": 1})}, "has 0 bytes per second"),
        ({"resources": build_resources({"gpu_units": 1})}, "has 0 GPUs"),
        ({"regions": ("south",)}, "is in north"),
        ({"limits": msgspec.structs.replace(LIMITS, memory_bytes=(1 << 30) + 1)}, "bytes of memory"),
        ({"privacy": ("enclave",)}, "privacy tier"),
    ],
)
def test_a_job_beyond_the_offer_is_refused(change: dict[str, Any], words: str) -> None:
    assert words in unfit(WORLD.job(**change), OFFER)


def test_a_program_of_a_kind_that_is_not_offered_is_refused() -> None:
    linked = msgspec.structs.replace(WORLD.job().core.program, dependencies=(b"\1" * 32,))
    for words, fits in (
        (("wasm:command",), False),
        (("wasm:pure",), False),
        (("wasm:pure", "tier:light"), False),
        (("wasm:pure", "tier:light", "wasm:linked"), True),
    ):
        offer = msgspec.structs.replace(OFFER, capabilities=words)
        assert unfit(WORLD.job(program=linked), offer)[:14] == ("" if fits else "does not offer")
    assert unfit(WORLD.job(), msgspec.structs.replace(OFFER, capabilities=("wasm:pure", "tier:light"))) == ""
