"""The import contracts of `.importlinter` hold, and they notice what they are there for."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.patience import HUNG_S
from tests.support.repository import ROOT, SOURCE

pytestmark = pytest.mark.slow


CONTRACTS = ROOT / ".importlinter"
LINTER = Path(sys.executable).with_name("lint-imports")

FAULTS = [  # the module, the import planted in it, and the contract that it breaks
    ("utils/text.py", "", "Imports go down only"),
    ("errors.py", "import quorate.model", "Imports go down only"),
    ("model/units.py", "import quorate.crypto", "Imports go down only"),
    ("crypto/planted.py", "import quorate.ports", "Imports go down only"),
    ("market/planted.py", "import quorate.cohort.selection", "Imports go down only"),
    ("jobs/planted.py", "import quorate.adapters.clock", "Imports go down only"),
    ("client/planted.py", "import quorate.node.role", "A client does not import the node"),
    ("model/units.py", "import time", "Time, randomness and the world are arguments"),
    ("crypto/digests.py", "import secrets", "Time, randomness and the world are arguments"),
    ("ledger/planted.py", "import sqlite3", "Time, randomness and the world are arguments"),
    ("adapters/planted.py", "import quorate.jobs", "Adapters know ports, model and crypto"),
    ("adapters/storage/planted.py", "import quorate.ledger", "Adapters know ports, model and crypto"),
    ("adapters/storage/memory.py", "import quorate.adapters.storage.sqlite", "Adapters do not know one another"),
    ("adapters/storage/memory.py", "import quorate.adapters.transport.zenoh", "Adapters do not know one another"),
    ("node/planted.py", "import quorate.adapters.clock", "Concrete adapters are named in wiring"),
    ("ledger/planted.py", "import quorate.files.keys", "Time, randomness and the world are arguments"),
    ("client/planted.py", "import quorate.products.services.client", "Imports go down only"),
    ("products/services/node/planted.py", "import quorate.products.services.cli", "Each product has the same rooms"),
    ("products/services/node/planted.py", "import quorate.client.draft", "The node's side of a product"),
    ("products/shares/cli/planted.py", "import quorate.products.clauses.rules", "Products do not know one another"),
    ("execute/native/planted.py", "import quorate.execute.sandbox.bubblewrap", "Only the sandbox knows"),
    ("node/planted.py", "import quorate.execute.sandbox.bubblewrap_program", "Only the sandbox knows"),
]
ALLOWED = [
    ("node/products.py", "import quorate.products.clauses.node", "Imports go down only"),
    ("node/wiring.py", "import quorate.adapters.clock", "Concrete adapters are named in wiring"),
    ("node/planted.py", "import time", "Time, randomness and the world are arguments"),
]


def lint(source: Path) -> subprocess.CompletedProcess[str]:
    """Run import-linter with our contracts over the package in `source`."""
    environment = os.environ | {"PYTHONPATH": str(source), "COLUMNS": "400"}
    command = [str(LINTER), "--no-cache", "--no-logo", "--config", str(CONTRACTS)]
    return subprocess.run(command, cwd=source, env=environment, capture_output=True, text=True, timeout=HUNG_S)


def lint_with(folder: Path, planted: list[tuple[str, str, str]]) -> str:
    """What the linter says of a copy of the package in which all of these imports are planted."""
    shutil.copytree(SOURCE, folder / "quorate", ignore=shutil.ignore_patterns("__pycache__"))
    for module, line, _ in planted:
        plant(folder, module, line)
    done = lint(folder)
    assert "Broken contracts" in done.stdout or done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def complaints(tmp_path_factory: pytest.TempPathFactory) -> str:
    """All faults planted at once: the linter takes a second for each run, and names every import that it refuses."""
    return lint_with(tmp_path_factory.mktemp("faults"), FAULTS)


def plant(source: Path, name: str, line: str) -> None:
    """Add one import to a module of the copy; make the module, and its packages, where they are missing."""
    module = source / "quorate" / name
    module.parent.mkdir(parents=True, exist_ok=True)
    for package in module.parents:
        if package == source:
            break
        (package / "__init__.py").touch()
    old = module.read_text() if module.exists() else ""
    module.write_text(f"{old}\n{line}\n")


def section(text: str, contract: str) -> str:
    """What the linter complains of under the contract whose name begins so."""
    _, _, details = text.partition("Broken contracts")
    found = re.search(rf"^{re.escape(contract)}.*\n-+\n((?:(?!.+\n-{{5,}}$).*\n)*)", details, re.MULTILINE)
    return found.group(1) if found else ""


def test_the_contracts_hold() -> None:
    done = lint(ROOT / "src")
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(("module", "line", "broken"), FAULTS)
def test_a_planted_fault_breaks_a_contract(complaints: str, module: str, line: str, broken: str) -> None:
    name = "quorate." + module.removesuffix(".py").replace("/", ".")
    named = f"{name} -> {line.removeprefix('import ')} (" if line else f"- {name.rpartition('.')[0]}\n"
    assert named in section(complaints, broken), complaints


def test_what_is_allowed_breaks_none(tmp_path: Path) -> None:
    said = lint_with(tmp_path, ALLOWED)
    for _, _, kept in ALLOWED:
        assert re.search(rf"^{re.escape(kept)}.* KEPT", said, re.MULTILINE), said


def test_the_models_import_nothing_of_quorate() -> None:
    """They run in the native runtime, which has only their own wheels."""
    texts = {path.name: path.read_text() for path in SOURCE.with_name("quorate_models").rglob("*.py")}
    assert texts
    assert [name for name, text in texts.items() if re.search(r"(?m)^\s*(from|import) quorate\b", text)] == []
