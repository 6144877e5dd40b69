"""ARCHITECTURE.md and the pages around it agree with the code and its import contracts."""

from __future__ import annotations

import ast
import configparser
import re
from collections import Counter
from pathlib import Path

import pytest
from tests.support.repository import ROOT, SOURCE, name_of, repository_files

pytestmark = pytest.mark.slow


PAGE = (ROOT / "ARCHITECTURE.md").read_text()
CONTRACTS = configparser.ConfigParser()
CONTRACTS.read(ROOT / ".importlinter")


PRODUCTS_PAGE = (ROOT / "docs" / "internals" / "products.md").read_text()


def section(title: str, page: str = PAGE) -> str:
    return page.split(f"\n## {title}\n")[1].split("\n## ")[0]


def ranks(contract: str) -> dict[str, int]:
    """The layer of each part, counted from the top."""
    layers = CONTRACTS[f"importlinter:contract:{contract}"]["layers"].splitlines()
    return {name: rank for rank, layer in enumerate(layers) for name in re.findall(r"\b[a-z]\w*", layer)}


def mapped() -> list[str]:
    return re.findall(r"(?m)^([a-z_]+)(?:/|\.py) ", section("Map"))


def test_every_part_has_its_place() -> None:
    paths = [path for path in SOURCE.iterdir() if path.suffix == ".py" or (path / "__init__.py").exists()]
    assert sorted(path.stem for path in paths if not path.stem.startswith("_")) == sorted(mapped())


@pytest.mark.parametrize("top", [SOURCE, ROOT / "tests"], ids=name_of)
def test_no_directory_is_too_large_to_survey(top) -> None:
    # Released editions name the starter's files, and the others hold frozen bytes in one file for each case.
    frozen = (SOURCE / "guest" / "starter", ROOT / "tests" / "vectors", *ROOT.glob("tests/releases/*/receipts"))
    files = [path for path in repository_files() if top in path.parents and set(frozen).isdisjoint(path.parents)]
    entries = {entry for file in files for entry in (file, *file.parents) if top in entry.parent.parents}
    sizes = Counter(entry.parent for entry in entries)
    assert {name_of(directory): size for directory, size in sizes.items() if size > 45} == {}


def test_the_order_is_that_of_the_import_contract() -> None:
    layers = ranks("layers")
    assert set(layers) == set(mapped())
    assert mapped() == sorted(mapped(), key=lambda name: -layers[name])


def test_every_product_room_and_list_of_products_is_on_the_page() -> None:
    products = {path.parent.name for path in SOURCE.glob("products/*/__init__.py")}
    assert set(re.findall(r"`products/(\w+)/`", section("Products"))) == products
    assert re.findall(r"`(\w+)`", section("Subpackages", PRODUCTS_PAGE)) == list(ranks("rooms"))
    lists = {path.parent.name for path in SOURCE.glob("*/products.py")}
    assert set(re.findall(r"`(\w+)/products\.py`", section("Add a product", PRODUCTS_PAGE))) == lists


def test_every_decision_record_is_in_the_table() -> None:
    page = (ROOT / "docs" / "adr" / "README.md").read_text()
    records = {path.name for path in (ROOT / "docs" / "adr").glob("*.md")} - {"README.md"}
    assert records == set(re.findall(r"\]\(([^)]+)\)", page))


def defined(scope: ast.Module | ast.ClassDef) -> set[str]:
    """The functions of a module, and its methods as `Class.method`."""
    methods = {f"{node.name}.{name}" for node in scope.body if isinstance(node, ast.ClassDef) for name in defined(node)}
    return methods | {node.name for node in scope.body if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef))}


def test_the_functions_on_the_path_of_a_job_are_where_the_page_says() -> None:
    tables = (ROOT / "docs" / "internals" / "calls.md").read_text().partition("\n## ")[2]
    rows = [re.findall(r"`([^`]+)`", line) for line in tables.splitlines() if line.startswith("|") and "`" in line]
    assert len(rows) >= 7
    for file, *names in rows:
        assert set(names) - defined(ast.parse((SOURCE / file).read_text())) == set(), file


PAGES = [ROOT / "ARCHITECTURE.md", ROOT / "CONTRIBUTING.md", *sorted(ROOT.glob("docs/internals/*.md"))]


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_the_files_that_the_page_names_exist(page: Path) -> None:
    named = re.findall(r"`((?:[a-z_]+/)+[a-z_.]*)`", page.read_text())
    assert [path for path in named if not (SOURCE / path).exists() and not (ROOT / path).exists()] == []


def test_the_glossary_has_each_word_once_and_in_order() -> None:
    words = re.findall(r"(?m)^\| (.+?) \|", (ROOT / "GLOSSARY.md").read_text().lower())[1:]
    assert words[0] == "---"
    assert words[1:] == sorted(set(words[1:]))
    assert len(words[1:]) <= 60, "explain a word that belongs to one feature in its guide"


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
