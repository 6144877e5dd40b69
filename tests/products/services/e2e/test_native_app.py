"""A FastAPI app with pydantic 2 on a network of real processes, from a failed start to the loss of its leader."""

from __future__ import annotations

import json
import shutil
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.networks.network import Network, running
from tests.support.programs.native import native_visible

from quorate.cli.command_tree import app
from quorate.errors import BadScript
from quorate.products.services.client.release_builder import packed

pytestmark = pytest.mark.slow

EXAMPLE = Path(__file__).parents[4] / "examples" / "services" / "tasks"
WIPES = "\nwith closing(sqlite3.connect('tasks.db')) as wipe, wipe:\n    wipe.execute('delete from task')\n"


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    """The other networks of this folder do not see the runtime native."""
    with native_visible(), running(4) as started:
        yield started


def test_fastapi_keeps_its_rows_through_versions_and_the_loss_of_its_leader(
    network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def add(title: str) -> tuple[int, bytes]:
        body = json.dumps({"title": title}).encode()
        reply = services.send("tasks", body, headers={"content-type": "application/json"})
        return reply.status, reply.body

    monkeypatch.setenv("QUORATE_HOME", str(network.home))
    monkeypatch.chdir(shutil.copytree(EXAMPLE, tmp_path / "tasks"))
    services, main = network.client().services, Path("main.py")
    source = main.read_text()

    main.write_text(source + "\n{}['setting']\n")
    with pytest.raises(BadScript, match="KeyError"):
        app(["serve", ".", "--name", "tasks"])
    told = capsys.readouterr().err
    assert told.startswith("choosing edition 3, the native runtime, because FastAPI")
    assert ("Traceback" in told, services.list()) == (True, ())

    main.write_text(source)
    services.serve(packed(".", edition=None), "tasks")
    assert (add("milk"), add("")[0], services.edition("tasks")) == ((200, b'{"id":1}'), 422, 3)

    main.write_text(source + WIPES)
    with pytest.raises(BadScript, match="deletes rows: 1 of 1 in task"):
        app(["serve", ".", "--name", "tasks"])
    main.write_text(source.replace('{"id":', '{"number":'))
    assert app(["serve", ".", "--name", "tasks"]) == 0
    assert add("tea") == (200, b'{"number":2}')
    services.rollback("tasks")

    network.kill(network.name_of(services.record("tasks").leader))
    assert add("bread") == (200, b'{"id":3}')
    assert json.loads(services.send("tasks", b"", method="GET").body) == ["milk", "tea", "bread"]
    services.replay("tasks", out=tmp_path / "copy")
    with closing(sqlite3.connect(tmp_path / "copy" / "tasks.db")) as copy:
        assert copy.execute("select count(*) from task").fetchone() == (3,)
