"""README, ARCHITECTURE and the package docstring list the parts of the code in the order of the import contract."""

from __future__ import annotations

import ast
import configparser
import re
from pathlib import Path

import pytest
from tests.support.repository import ROOT, SOURCE, name_of, repository_files

import quorate

# Lower parts come first, as a reader meets them: what stands alone, then the path of a job, then the shell around it.
ORDER = [
    "errors", "ports", "model", "crypto", "attestation", "language", "mpc", "execute", "privacy", "enclave",
    "verify", "texts", "credentials", "policy", "market", "cohort", "hosting", "ledger", "mail", "receipt", "jobs",
    "access", "clauses", "audit", "adapters", "node", "doors", "guest", "client", "legacy", "shares", "proofs",
    "agent", "witness", "dashboard", "cli",
]  # fmt: skip
ENTRY = re.compile(r"^[\s│├└─|*`-]*(?:quorate/)?([a-z_]+)(?:/|\.py)`?(?:\s|$)")
ENTRIES_IN_A_MAP_MIN = 5


def entries(text: str) -> list[str]:
    """The parts that lines of the text begin with, as a tree or a list shows them, each at its first place."""
    found = [match.group(1) for line in text.splitlines() if (match := ENTRY.match(line))]
    return list(dict.fromkeys(name for name in found if name in ORDER))


def faults(text: str, present: set[str]) -> list[str]:
    """What is wrong with the map in `text`, given the parts that exist. A text without a map has no faults."""
    listed = entries(text)
    if len(listed) < ENTRIES_IN_A_MAP_MIN:
        return []
    missing = [f"missing: {name}" for name in ORDER if name in present and name not in listed]
    expected = [name for name in ORDER if name in listed]
    return missing + ([] if listed == expected else [f"order: {', '.join(listed)}"])


def parts_present() -> set[str]:
    paths = [path for path in SOURCE.iterdir() if path.suffix == ".py" or (path / "__init__.py").exists()]
    return {path.stem for path in paths if not path.stem.startswith("_")}


def tree(names: list[str]) -> str:
    return "\n".join(f"  {name}/   what it does" for name in names)


def test_a_wrong_map_is_noticed() -> None:
    present = set(ORDER)
    assert faults(tree(ORDER), present) == []
    assert faults(tree([*ORDER[1:], ORDER[0]]), present) != []
    assert faults(tree(ORDER[:-1]), present) == ["missing: cli"]
    assert faults("no map here", present) == []
    text = "├── model/     nouns\n- `crypto/` names\nports.py  the world\nsee model/ for more"
    assert entries(text) == ["model", "crypto", "ports"]


def test_every_part_has_its_place() -> None:
    assert parts_present() - set(ORDER) == set()


def test_the_order_is_that_of_the_import_contract() -> None:
    contract = configparser.ConfigParser()
    contract.read(ROOT / ".importlinter")
    layers = contract["importlinter:contract:layers"]["layers"].split("\n")
    ranks = {name: rank for rank, layer in enumerate(layers) for name in re.findall(r"\b[a-z]\w*", layer)}
    assert set(ranks) == set(ORDER)
    # ports stands beside crypto and is read before it; adapters stand above the stations they serve
    upward = [name for name in ORDER if name not in {"ports"}]
    assert [ranks[name] for name in upward] == sorted((ranks[name] for name in upward), reverse=True)


@pytest.mark.parametrize("name", ["README.md", "ARCHITECTURE.md", "src/quorate/__init__.py"])
def test_maps_agree(name: str) -> None:
    path = Path(ROOT / name)
    text = (quorate.__doc__ or "") if path.suffix == ".py" else path.read_text() if path.exists() else ""
    assert faults(text, parts_present()) == []


def test_every_decision_record_is_in_the_table() -> None:
    page = (ROOT / "ARCHITECTURE.md").read_text()
    records = {path.name for path in (ROOT / "docs" / "adr").glob("*.md")} - {"0000-template.md"}
    assert records == set(re.findall(r"\(docs/adr/([^)]+)\)", page[page.index("## Decisions") :]))


def defined(scope: ast.Module | ast.ClassDef) -> set[str]:
    """The functions of a module, and its methods as `Class.method`."""
    methods = {f"{node.name}.{name}" for node in scope.body if isinstance(node, ast.ClassDef) for name in defined(node)}
    return methods | {node.name for node in scope.body if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef))}


def test_the_functions_on_the_path_of_a_job_are_where_the_page_says() -> None:
    section = (ROOT / "ARCHITECTURE.md").read_text().split("## Where the code is")[1].split("\n## ")[0]
    rows = [re.findall(r"`([^`]+)`", line) for line in section.splitlines() if line.startswith("|") and "`" in line]
    assert len(rows) >= 7
    for file, *names in rows:
        assert set(names) - defined(ast.parse((SOURCE / file).read_text())) == set(), file


def test_the_files_that_the_page_names_exist() -> None:
    named = re.findall(r"`((?:[a-z_]+/)+[a-z_.]*)`", (ROOT / "ARCHITECTURE.md").read_text())
    assert [path for path in named if not (SOURCE / path).exists() and not (ROOT / path).exists()] == []


def test_the_glossary_has_each_word_once_and_in_order() -> None:
    words = re.findall(r"(?m)^\| (.+?) \|", (ROOT / "GLOSSARY.md").read_text().lower())[1:]
    assert words == sorted(set(words))


def test_every_link_leads_to_a_file_and_every_guide_has_one() -> None:
    pages = [path for path in repository_files() if path.suffix == ".md" and "vectors" not in path.parts]
    links = {
        (name_of(page), (page.parent / link).resolve())
        for page in pages
        for link in re.findall(r"\]\(([\w./-]+\.md)(?:#[\w-]*)?\)", page.read_text(encoding="utf-8"))
    }
    assert sorted((page, target.name) for page, target in links if not target.exists()) == []
    guides = {page for page in pages if page.is_relative_to(ROOT / "docs") and page.parent.name != "adr"}
    assert sorted(map(name_of, guides - {target for _, target in links})) == []
