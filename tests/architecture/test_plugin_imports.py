"""The Snakemake plugin uses only what a release promises to every program."""

from __future__ import annotations

import ast
import inspect

import pytest
from tests.support.repository import ROOT, SOURCE

import quorate
from quorate.client.drafting.builder import Builder

pytestmark = pytest.mark.slow

FILES = sorted(SOURCE.with_name("snakemake_executor_plugin_quorate").glob("*.py"))
NODES = [node for path in FILES for node in ast.walk(ast.parse(path.read_text()))]
CLASSES = {"compute": quorate.Client, "builder": Builder, "result": quorate.Result, "view": quorate.JobView}
"""The plugin's names for Quorate's objects."""


def test_it_imports_only_public_names() -> None:
    reference = ast.parse((ROOT / "docs" / "generate_reference.py").read_text())
    assignments = (node for node in reference.body if isinstance(node, ast.Assign))
    (paths,) = (ast.literal_eval(node.value) for node in assignments if ast.unparse(node.targets[0]) == "DEEP_PATHS")
    public = {"quorate", "quorate.errors", *(f"{path}.{name}" for path in paths for name in paths[path].split())}
    imported = {alias.name for node in NODES if isinstance(node, ast.Import) for alias in node.names}
    imported |= {
        f"{node.module}.{one.name}" for node in NODES if isinstance(node, ast.ImportFrom) for one in node.names
    }
    assert "quorate" in imported
    assert {name for name in imported if name.split(".")[0] == "quorate"} <= public


def test_it_uses_no_internal_attribute() -> None:
    attributes = (node for node in NODES if isinstance(node, ast.Attribute))
    used = {(ast.unparse(node.value).rpartition(".")[2], node.attr) for node in attributes}
    assert ("compute", "submit") in used
    assert {name for owner, name in used if owner == "quorate"} <= set(quorate.__all__)
    for owner, name in used:
        if owner in CLASSES:
            assert name != "api"
            assert not name.startswith("_")
            assert "For internal use" not in (inspect.getdoc(getattr(CLASSES[owner], name, None)) or ""), name
