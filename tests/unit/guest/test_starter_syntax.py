"""What runs in a job's own Python must be valid from Python 3.6 on."""

import ast
from pathlib import Path

import pytest

from quorate import guest
from quorate.execute.starter_packing import plain_sources

pytestmark = pytest.mark.slow


OF_THE_PARENT = (
    "chunk chunk_tree commands file_times journal listed_patterns native_zone r_startup root_names saved_files"
    " step_failures"
)
"""These run only in the process that waits for the steps, which has the Python of the edition."""
CORE, MODULES, _ = plain_sources(True)
SOURCES = {name: text for name, text in MODULES.items() if name not in OF_THE_PARENT.split()}
SOURCES |= {"__init__": CORE, "quorate": Path(guest.__file__).read_text("utf-8")}


def evaluated_annotations(node, is_in_function=False):
    if isinstance(node, ast.arg) or (isinstance(node, ast.AnnAssign) and not is_in_function):
        yield node.annotation
    if isinstance(node, ast.FunctionDef):
        yield node.returns
    for child in ast.iter_child_nodes(node):
        yield from evaluated_annotations(child, is_in_function or isinstance(node, ast.FunctionDef))


@pytest.mark.parametrize("name", SOURCES)
def test_a_module_has_the_syntax_of_python_3_6(name):
    tree = ast.parse(SOURCES[name], feature_version=(3, 6))
    newer = [one for one in evaluated_annotations(tree) if isinstance(one, ast.Subscript | ast.BinOp)]
    assert [ast.unparse(one) for one in newer] == [], "put these annotations in quotes"
    assert "from __future__ import annotations" not in SOURCES[name]
