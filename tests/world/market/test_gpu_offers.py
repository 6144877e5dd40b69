"""Which offers a job gets that asks for a GPU. The devices are only declared."""

from __future__ import annotations

import dataclasses

import pytest
from msgspec.structs import replace
from tests.world.market.test_functions import bought, call, sell, sold
from tests.world.simulation.world import World, play

from quorate.errors import ContradictoryOptions


def test_a_gpu_is_matched_only_for_the_function_that_has_it() -> None:
    async def story(world: World) -> None:
        client, heavy = world.customers[0], sold("heavy", exact=False)
        await sell(world, (replace(heavy, gpu="GPU-1"), sold("light")), (heavy,))
        on_gpu = call("heavy").proof("trust").resources(gpu_units=1)
        assert [offer.operator for offer in (await client.fit(on_gpu.build())).quote.offers] == ["operator-0"]
        assert (await bought(world, on_gpu)).paid_micro
        draft = call("heavy").proof("trust").build()
        layers = world.computers["p00"].role.publisher.offer.isolation[:1]
        jailed = dataclasses.replace(draft, demands=replace(draft.demands, jail_layers_min=layers))
        assert [offer.operator for offer in (await client.fit(jailed)).quote.offers] == ["operator-1"]
        with pytest.raises(ContradictoryOptions, match="no provider sells light on a GPU"):
            await client.fit(call("light").resources(gpu_units=1).build())

    play(story, providers=2)


@pytest.mark.slow
def test_a_network_of_protocol_9_gets_no_offer_of_a_gpu() -> None:
    async def story(world: World) -> None:
        await sell(world, (replace(sold("heavy", exact=False), gpu="GPU-1"), sold("light")))
        assert world.computers["p00"].role.publisher.offer.functions == (sold("light"),)

    play(story, protocol=9, providers=1)
