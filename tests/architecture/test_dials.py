"""Each proof method, kind of program and privacy tier is one file. No other file asks which one a job has."""

from __future__ import annotations

import ast
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.repository import ROOT, SOURCE

from quorate.execute.kinds import KINDS
from quorate.privacy.tiers import TIERS
from quorate.verify.methods import METHODS

pytestmark = pytest.mark.slow

FOLDERS = ("verify/methods/", "execute/kinds/", "privacy/tiers/")
PACKAGES = tuple(f"quorate.{folder.replace('/', '.')}" for folder in FOLDERS)
FILES = {
    package + path.stem
    for folder, package in zip(FOLDERS, PACKAGES, strict=True)
    for path in (SOURCE / folder).iterdir()
}
FORMS = ("model/job.py", "model/contracts/contract.py")
"""These say which fields a value must have. A decoder checks that, and it knows no dial."""
LEGACY = "legacy/"
"""Release 0.1.0 had its own methods and tiers, and gets no further one."""
NAMES = {*METHODS, *(kind.word for kind in KINDS), *(word for tier in TIERS for word in (tier.name, tier.level))} - {
    "none",  # many other fields have this word too
    "function",  # also a kind of grant
    "split",  # also the outcome of a round
}
COMPARED = ("proof.method", ".privacy_level", "program.kind", "program.profile", "tier.name", "tier.level", "kind.word")
ASKED = ("job.private", "value.private", ".requires_wasm")
WASM_OPTIONS = ("client/drafting/wasm_programs.py", "cli/jobs/job_draft.py")
"""These choose between the two profiles of a WebAssembly program, which are one kind."""


def questions(text: str, name: str = "") -> Iterator[int]:
    """The lines of `text` that ask which method, kind or tier a job has."""
    compared = tuple(end for end in COMPARED if end != "program.profile" or name not in WASM_OPTIONS)
    for node in ast.walk(ast.parse(text)):
        match node:
            case ast.Compare(left, _, others) if any(_names_one(side, compared) for side in (left, *others)):
                yield node.lineno
            case ast.MatchValue(value) if _names_one(value, ()):
                yield node.lineno
            case ast.Subscript(_, ast.Attribute() as key) if _names_one(key, compared):
                yield node.lineno
            case ast.If(test) | ast.IfExp(test) if any(_ends(part, ASKED) for part in ast.walk(test)):
                yield node.lineno
            case ast.ImportFrom(module, names) if FILES & {module, *(f"{module}.{one.name}" for one in names)}:
                yield node.lineno
            case ast.Import(names) if FILES & {one.name for one in names}:
                yield node.lineno


def _names_one(node: ast.AST, ends: tuple[str, ...]) -> bool:
    if isinstance(node, ast.Tuple | ast.List | ast.Set):
        return any(_names_one(item, ()) for item in node.elts)
    return (isinstance(node, ast.Constant) and node.value in NAMES) or _ends(node, ends)


def _ends(node: ast.AST, ends: tuple[str, ...]) -> bool:
    return isinstance(node, ast.Attribute) and ast.unparse(node).endswith(ends)


def test_no_other_file_asks_which_one_it_is() -> None:
    files = {path.relative_to(SOURCE).as_posix(): path for path in SOURCE.rglob("*.py")}
    others = [name for name in files if not name.startswith((*FOLDERS, *FORMS, LEGACY))]
    found = [f"{name}:{line}" for name in others for line in questions(files[name].read_text(), name)]
    assert found == [], "let the method, kind or tier answer what this line wants to know"


@pytest.mark.parametrize(
    "line",
    [
        'name == "rerun"',
        'name in ("trust", "other")',
        "terms.proof.method != USUAL",
        "WORDS[proof.method]",
        'contract.kind == "bytecode"',
        "core.program.profile == CONTRACT",
        "1 if exam.job.private and late else 2",
        'match level:\n case "public": pass',
        "from quorate.verify.methods.quorum import Quorum",
        "from quorate.privacy.tiers import sealed",
        "import quorate.execute.kinds.wasm",
    ],
)
def test_a_question_is_noticed(line: str) -> None:
    assert list(questions(line))


def test_every_file_of_a_method_is_in_the_registry() -> None:
    assert {path.stem for path in (SOURCE / "verify/methods").glob("[a-z]*.py")} == set(METHODS)


PAIR = """
from quorate.verify.method import Method

class Pair(Method):
    summary = "two providers must agree"
    replicas = 2
    rule = "pair: 2 equal claims"

    def trusted(self, verdict, wording=None):
        return "Proof pair: the result is right, unless both members lie."

METHOD = Pair
"""
STORY = """
import dataclasses
from quorate.cli.main import main
from quorate.receipt.verify import check
from quorate.verify.methods import choose_proof
from tests.world.simulation.world import play

async def story(world):
    job = await world.submit(dataclasses.replace(world.draft(b"abc", private=True), proof=choose_proof("pair")))
    print(await world.result(job))
    await world.customers[0].wait_settled(job)
    receipt = await world.customers[0].receipt(job)
    checked = check(receipt, network=receipt.verdict.network)
    print(len(receipt.verdict.rounds[0].agreed), receipt.verdict.rule, checked.outcome, *receipt.trust)

play(story, providers=3)
main(["compute", "run", "--help-all"])
"""


def test_a_new_method_is_one_file_and_its_name_in_the_registry(tmp_path: Path) -> None:
    copy = shutil.copytree(SOURCE, tmp_path / "quorate")
    (copy / "verify/methods/pair.py").write_text(PAIR)
    registry = copy / "model/demands.py"
    registry.write_text(registry.read_text().replace("ProofMethod = Literal[", 'ProofMethod = Literal["pair", '))
    environment = os.environ | {"PYTHONPATH": str(tmp_path)}
    done = subprocess.run([sys.executable, "-c", STORY], cwd=ROOT, env=environment, capture_output=True, text=True)
    assert done.stdout.startswith("b'cba'\n2 pair: 2 equal claims valid"), done.stderr
    assert "unless both members lie" in done.stdout
    assert "pair (two providers must agree)" in " ".join(done.stdout.replace("│", "").split())
    assert done.returncode == 0, done.stderr
