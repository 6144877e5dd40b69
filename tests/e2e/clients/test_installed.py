"""What a user has who installed the wheel and has no checkout: the demo and every example of the tutorial."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.support import documents
from tests.support.page_selection import takes_turns
from tests.support.programs.environments import environment, variables
from tests.support.programs.runtimes import SHELF, needs_runtime
from tests.support.repository import ROOT

from quorate.errors import NoNetwork
from quorate.node.deployment import control

pytestmark = pytest.mark.slow

OF_THE_CHECKOUT = [". .venv/bin/activate"]
"""What the tutorial says to those who have one."""
READ = """
import json, os, sys
from pathlib import Path
import quorate
from documents import run_document
tutorial = Path("docs/guides/start/first-job.md")
ran = run_document(tutorial, Path.cwd(), os.environ, frozenset(json.loads(sys.argv[1])))
print(json.dumps([quorate.__file__, ran]))
"""


class Installed(NamedTuple):
    python: Path
    variables: dict[str, str]
    folder: Path

    def run(self, *command: str, seconds: int = 120) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            command, cwd=self.folder, env=self.variables, capture_output=True, text=True, timeout=seconds
        )


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Installed]:
    """A wheel of this checkout in an environment of its own, and an empty folder to work in."""
    folder = tmp_path_factory.mktemp("i")
    build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(folder)]
    subprocess.run(build, cwd=ROOT, check=True, capture_output=True, timeout=120)
    (wheel,) = folder.glob("*.whl")
    python = environment(folder / "environment", wheel=wheel)
    (folder / "work").mkdir()
    home = {"QUORATE_HOME": str(folder / "q"), "COLUMNS": "120", "QUORATE_RUNTIMES": str(SHELF.folder)}
    home["QUORATE_GATEWAY_PORT"] = "0"
    yield Installed(python, variables(python, folder / "home") | home, folder / "work")
    with suppress(NoNetwork):
        control.down(folder / "q", purge=True)


def test_nothing_of_the_checkout_is_found(installed: Installed) -> None:
    done = installed.run(str(installed.python), "-c", "import quorate, sys; print(quorate.__file__, *sys.path)")
    assert done.returncode == 0, done.stderr
    assert str(ROOT / "src") not in done.stdout
    assert done.stdout.startswith(str(installed.python.parent.parent))


def test_the_demo_runs(installed: Installed) -> None:
    needs_runtime("python-small")
    done = installed.run("quorate", "demo")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "valid: " in done.stdout
    assert "north       5   5148.65" in done.stdout


@takes_turns(ROOT / "docs/guides/start/first-job.md")
@pytest.mark.timeout(900)
def test_every_example_of_the_readme_runs(installed: Installed) -> None:
    needs_runtime("python-small")
    shutil.copytree(ROOT / "docs" / "guides", installed.folder / "docs" / "guides")
    shutil.copy(documents.__file__, installed.folder / "documents.py")
    shutil.copytree(ROOT / "examples", installed.folder / "examples")
    done = installed.run(str(installed.python), "-c", READ, json.dumps(OF_THE_CHECKOUT), seconds=800)
    assert done.returncode == 0, done.stdout + done.stderr
    package, ran = json.loads(done.stdout.splitlines()[-1])
    assert not package.startswith(str(ROOT))
    assert any(command.startswith("quorate localnet up") for command in ran)
    assert len(ran) > 20
