"""An agent as a real process: its commands, the relay of the node, and its return after a crash."""

from __future__ import annotations

import json
import os
import signal
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import Network, running, until
from tests.world.products.offices import FILES, step

from quorate.client.keys.keyring import keyring_of
from quorate.errors import NoNetwork
from quorate.home.agents import revive_agents, running_agents, stop_agents
from quorate.model.users.grant import did_of
from quorate.products.clauses.rules.events import signed_event
from quorate.products.clauses.rules.log_entries import file_name
from quorate.texts.signed import CLAUSE_TYPE, sign

pytestmark = pytest.mark.slow

EVENT = {"specversion": "1.0", "id": "ev-118", "source": "rain/mono", "type": "rain", "region": "TG"}
SECRET = b'"parcel 4711"'


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with running(3) as started:
        yield started


def written(folder: Path, network: Network) -> str:
    owner = keyring_of(network.home).identity()
    text = 'clause = "flood"\nversion = 1\nregion = "TG"\ndomain = "water"\nrisk = "flood"\n'
    text += 'authorities = ["me"]\nneeded = 1\n[on]\nevent = "rain/mono"\nfrom = ["me"]\nwhen = "event.data.mm > 120"\n'
    text += step("mirror") + step("loss", "stdin", "private = true")
    text += f'[names]\nme = "{did_of(owner.node_id)}"\n[files]\n"reverse.wasm" = "{file_name(FILES["reverse.wasm"])}"\n'
    signed = sign(CLAUSE_TYPE, text.encode(), owner).to_bytes()
    rain = json.dumps(EVENT | {"data": {"mm": 143}}).encode()
    for name, content in {
        **FILES,
        "stdin": SECRET,
        "f.toml": text.encode(),
        "f.toml.signed": signed,
        "e": rain,
    }.items():
        (folder / name).write_bytes(content)
    return str(folder / "f.toml")


def test_a_case_from_the_prompt_outlasts_a_kill_of_its_agent(network: Network, tmp_path: Path) -> None:
    home = network.home
    is_refused(quorate(home, "case", "list"), "NoNetwork", "quorate agent up")
    published = quorate(home, "clause", "publish", written(tmp_path, network))
    assert published.stdout == "flood@1 stands: 1 of 1 authorities signed; it waits for events from rain/mono\n"
    with network.client() as client:
        event = signed_event(
            (tmp_path / "e").read_bytes(), keyring_of(home).identity(), client.clauses.texts()[0].published_ms
        )
        (effect,) = client.clauses.send_event(event.to_bytes()).effects
        os.kill(running_agents(home)[0].pid, signal.SIGKILL)
        assert until(lambda: revive_agents(home), 10) == ["main"]

        def answers() -> bool:
            try:
                return bool(client.clauses.agent())
            except NoNetwork:
                return False

        until(answers, 60, 0.1)
        assert quorate(home, "event", "send", str(tmp_path / "e")).stdout == f"known: case {effect.short}\n"
        assert quorate(home, "case", "show", effect.short, "--watch").stdout.splitlines() == [
            "rain    mm 143                  signed by me",
            "mirror  10 bytes                3 of 3 agree",
            "loss    1174 lecrap             3 of 3 agree, sealed",
            "done",
        ]
        assert len(client.list()) == 2

    assert not (home / "agents/main/agent.sock").stat().st_mode & 0o077
    assert (stop_agents(home, "main"), revive_agents(home)) == (["main"], [])
    files = [path for path in home.rglob("*") if path.is_file() and "artefacts" not in path.parts]
    holders = [path for path in files if any(word in path.read_bytes() for word in (SECRET, SECRET[::-1]))]
    assert {(path.parent, stat.S_IMODE(path.stat().st_mode)) for path in holders} == {
        (home / "agents/main/files/private", 0o600)
    }
