"""What `quorate run` chooses where the user says nothing."""

from __future__ import annotations

import asyncio
import dataclasses
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import AskedLimits, best_offered, quote_variants, within_caps, within_offers
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.errors import CohortTooLarge, ContradictoryOptions, InvalidField
from quorate.model.job import DEFAULT_LIMITS
from quorate.model.responses.views import OfferLine
from quorate.model.runs.workspace import NO_WORKSPACE, RunInput
from quorate.model.serialization.codec import decode
from quorate.model.units import HOUR_MS, MIB

GUESTS = Path(__file__).parents[3] / "examples" / "guests"


def run(**asked: Any) -> Builder:
    return builder_of(RunRequest(program=GUESTS / "csv_total.wasm", **asked))


def offers(*memory_mib: int) -> list[OfferLine]:
    return [
        OfferLine("", f"operator {at}", "", "", 100, 5, 0, 0, True, 0, 0, 10, mib * MIB, 10**15, ())
        for at, mib in enumerate(memory_mib)
    ]


def test_arguments_and_environment_are_sealed_with_the_input() -> None:
    draft = run(arguments=["7"], environment={"B": "2", "A": "1"}, inputs=[b"in"]).build()
    sent = decode(draft.input, RunInput)
    assert (draft.private, draft.arguments) == (True, ())
    assert (sent.arguments, sent.workspace.environment, sent.inputs) == (("7",), ("A=1", "B=2"), (b"in",))


@pytest.mark.parametrize(
    ("offered", "quorum", "memory_mib"),
    [
        ((2048,) * 5, (3, 4), 1024),
        ((256,) * 4, (3, 4), 256),
        ((2048,) * 3, (3, 3), 1024),
        ((2048, 2048, 2048, 16), (3, 3), 1024),
    ],
)
def test_proof_and_memory_follow_the_offers(offered: tuple[int, ...], quorum: object, memory_mib: int) -> None:
    vote = within_offers(run().proof("quorum").build(), offers(*offered))
    assert (vote.proof.threshold, vote.proof.replicas) == quorum
    draft = within_offers(run().build(), offers(*offered))
    assert (draft.proof.method, draft.proof.replicas) == ("confirm", 3)
    assert draft.limits.memory_bytes == memory_mib * MIB
    assert draft.fingerprint == run().build().fingerprint, "the same key finds the job again"


def test_a_few_that_offer_more_do_not_get_every_place() -> None:
    offered = offers(*(2048,) * 4, *(256,) * 5)
    quorum, trust = run().build(), run().proof("trust").build()
    assert {within_offers(draft, offered).limits.memory_bytes for draft in (quorum, trust)} == {256 * MIB}
    assert best_offered([(quorum, offered[:4]), (quorum, offered)])[1] == offered


@pytest.mark.parametrize(("count", "removed", "asked"), [(4, (), 1), (4, ("rule runtime removed it",), 3), (0, (), 3)])
def test_other_variants_are_quoted_unless_everybody_offers_the_first(count: int, removed: object, asked: int) -> None:
    async def quote(_: object) -> Any:
        return SimpleNamespace(offers=offers(*(256,) * count), removed=removed)

    draft = run().build()
    draft = dataclasses.replace(draft, choices=((draft.program, draft.module),) * 3)
    assert len(asyncio.run(quote_variants(draft, quote))) == asked


@pytest.mark.parametrize("odd", [{"fuel_max": 1}, {"base_micro": 0, "per_mega_fuel_micro": 1000}])
def test_one_odd_offer_changes_nothing(odd: dict[str, int]) -> None:
    *honest, last = offers(256, 512, 1024, 2048)
    draft = run().build()
    assert within_offers(draft, [*honest, replace(last, **odd)]) == within_offers(draft, honest)


def test_only_the_user_decides_to_trust_one_provider() -> None:
    with pytest.raises(CohortTooLarge, match="--proof trust"):
        within_offers(run().build(), offers(256, 256))
    assert within_offers(run().proof("trust").build(), offers(256)).proof.method == "trust"


def test_a_key_of_release_0_8_0_still_names_a_job_with_the_default_proof() -> None:
    builder = Builder().wasm('(module (func (export "run")))').public_input(b"")
    assert builder.build().fingerprint.hex().startswith("7470e1fe")
    assert builder.everyday(AskedLimits()).build().fingerprint.hex().startswith("75a72dc0")


def test_the_default_fuel_is_what_the_budget_buys() -> None:
    assert within_offers(run().budget(15_390).build(), offers(256, 256, 256, 256)).limits.fuel == 10**9


def test_hours_bring_the_fuel_and_the_budget_for_them() -> None:
    draft = run(limits=AskedLimits(run_ms=6 * HOUR_MS)).build()
    assert within_offers(draft, offers(256, 256, 256, 256)).limits.fuel > 2 * 10**14


def test_a_named_limit_is_never_lowered() -> None:
    draft = within_caps(run(limits=AskedLimits(memory_bytes=999 * MIB)).build(), DEFAULT_LIMITS)
    assert (draft.limits.memory_bytes, draft.limits.fuel) == (999 * MIB, DEFAULT_LIMITS.fuel)


def test_files_for_a_program_without_imports_are_refused() -> None:
    with pytest.raises(ContradictoryOptions, match="cannot read files"):
        builder_of(RunRequest(program=GUESTS / "answer.wasm", files=[GUESTS / "README.md"])).build()


def test_a_workspace_is_never_public_by_accident() -> None:
    with pytest.raises(InvalidField, match="who may read"):
        Builder().wasm(GUESTS / "csv_total.wasm").workspace(NO_WORKSPACE).build()


def test_a_default_limit_leaves_out_at_most_a_quarter_of_the_pool() -> None:
    assert within_offers(run().build(), offers(*(256,) * 7, *(128,) * 5)).limits.memory_bytes == 128 * MIB
    assert within_offers(run().build(), offers(*(256,) * 9, *(128,) * 3)).limits.memory_bytes == 256 * MIB


def test_only_a_default_budget_grows_for_a_dispute() -> None:
    twelve = offers(*(2048,) * 12)
    assert within_offers(run().build(), twelve).spare_micro > 0
    assert within_offers(run().budget(5_000_000).build(), twelve).spare_micro == 0


@pytest.mark.parametrize(("option", "value"), [("buy", "auction"), ("bond", 1_000_000), ("privacy", "padded")])
def test_the_builder_votes_on_what_it_cannot_check(option: str, value: object) -> None:
    builder = Builder().wasm(GUESTS / "csv_total.wasm").private_input(b"a").with_ownership_proof()
    proof = getattr(builder, option)(value).build().proof
    assert (proof.method, proof.threshold, proof.replicas) == ("quorum", 3, 4)
