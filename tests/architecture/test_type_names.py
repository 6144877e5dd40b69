"""One type name, one meaning: no name of a class or of a type alias is defined in two files of the package."""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Iterable, Iterator

from tests.support.repository import ROOT, python_files

LIBRARY = ROOT / "src" / "quorate" / "language" / "library"
"""What contracts import: names there are those of the contract language."""
LEGACY = ROOT / "src" / "quorate" / "legacy"
"""Names there are those of release 0.1.0."""
TYPE_WORDS = ("Literal", "Callable", "NewType", "Annotated", "tuple[", "dict[", " | ")


def type_names(source: str) -> Iterator[str]:
    """Classes and type aliases of a module that other modules may import."""
    for node in ast.parse(source).body:
        if isinstance(node, ast.ClassDef):
            name = node.name
        elif isinstance(node, ast.Assign) and isinstance(node.targets[0], ast.Name):
            name = node.targets[0].id
            if name.isupper() or not any(word in ast.unparse(node.value) for word in TYPE_WORDS):
                continue
        elif isinstance(node, ast.AnnAssign) and isinstance(node.target, ast.Name):
            name = node.target.id if ast.unparse(node.annotation) == "TypeAlias" else "_"
        else:
            continue
        if name[0].isupper():
            yield name


def defined_twice(sources: Iterable[str]) -> set[str]:
    found: defaultdict[str, int] = defaultdict(int)
    for source in sources:
        for name in set(type_names(source)):
            found[name] += 1
    return {name for name, files in found.items() if files > 1}


def test_no_type_name_is_defined_in_two_files() -> None:
    paths = [path for path in python_files("src") if not {LIBRARY, LEGACY} & set(path.parents)]
    twice = defined_twice(path.read_text(encoding="utf-8") for path in paths)
    assert sorted(twice) == [], "give one of the two another name"


def test_a_second_type_of_one_name_is_noticed() -> None:
    one, other = "class Draw:\n    x = 1\n", "Draw = Callable[[int], bytes]\n"
    assert defined_twice([one, other]) == {"Draw"}
    assert defined_twice([one, "def draw(): ...\nDRAW = tuple[int]\n_Draw = int | str\n"]) == set()
