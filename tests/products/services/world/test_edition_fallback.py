"""Where the network cannot run edition 3, a new app gets edition 2 only if that keeps its Python and its versions."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.products.services.world.test_service_owners import book, owned
from tests.support.fakes.scripted_apps import NATIVE
from tests.world.products.releases import world_app
from tests.world.simulation.world import World

from quorate import errors
from quorate.products.services.client.release_builder import NativeChoice, PackOptions, RepackableRelease, packed

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("protocol", "why"), [(10, "needs protocol 11"), (11, "runtime add native")])
def test_edition_2_takes_over_unless_the_owner_has_named_edition_3(protocol: int, why: str) -> None:
    async def story(world: World) -> None:
        services, said = await book(world), list[str]()
        app = RepackableRelease(*world_app(**NATIVE)._replace(needs=("native:absent",)))
        app.choice = NativeChoice(
            "it is old", PackOptions(), lambda _, edition: RepackableRelease(*world_app(kind="python", edition=edition))
        )
        with pytest.raises(errors.UserError, match=f"{why}.*pass --edition 2, although it is old"):
            await services.serve(app, "shop")
        app.choice = app.choice._replace(is_optional=True)
        with pytest.raises(errors.UserError, match=why):
            await services.serve(app, "shop", edition=3)
        await services.serve(app, "shop", progress=said.append)
        assert (await services.edition("shop"), why in "\n".join(said)) == (2, True)

    owned(story, protocol=protocol)


def test_an_option_of_edition_3_does_not_move_an_existing_service(tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text("def app(environ, start_response): ...")
    app = packed(tmp_path, PackOptions(run_ms=5000), edition=None)

    async def story(world: World) -> None:
        services = await book(world)
        await services.serve(world_app(kind="python", edition=2), "shop")
        with pytest.raises(errors.ContradictoryOptions, match=r"run-seconds.*pass --edition 3"):
            await services.serve(app, "shop")

    owned(story)
