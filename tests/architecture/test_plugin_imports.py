"""The Snakemake plugin uses only what a release promises to every program, and does not disturb a local run."""

from __future__ import annotations

import ast
import inspect
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.repository import ROOT, SOURCE

import quorate
from quorate.client.drafting.builder import Builder

pytestmark = pytest.mark.slow

FILES = sorted(SOURCE.with_name("snakemake_executor_plugin_quorate").glob("*.py"))
NODES = [node for path in FILES for node in ast.walk(ast.parse(path.read_text()))]
CLASSES = {"compute": quorate.Client, "builder": Builder, "result": quorate.Result, "view": quorate.JobView}
"""The plugin's names for Quorate's objects."""
INTERNAL_NAMES = {
    f"quorate.{module}.{name}"
    for module, names in {
        "client.batches": "old_copies",
        "client.batches.records": "Batch is_copy",
        "client.batches.terms": "compute_most_micro describe_awaited describe_odds describe_outvoted describe_readers"
        " limit_price",
        "client.drafting.defaults": "Fitted",
        "client.functions.pacer": "may_draw_again",
        "client.keys.keyring": "keyring_of",
        "client.results.remarks": "Remark find_remarks",
        "home.config": "home_folder",
        "model.demands": "ProofMethod THIN_POOL",
        "model.protocols": "awaits_upgrade",
        "verify.check.requirements": "COPIES_MIN",
        "verify.methods": "CHECK uses_check",
    }.items()
    for name in names.split()
}
"""The plugin ships with Quorate. It shares its reader of remarks, and the terms and the old copies of batches."""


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
    assert {name for name in imported if name.split(".")[0] == "quorate"} <= public | INTERNAL_NAMES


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


def run_beside_another_snakemake(code: str, directory: Path) -> subprocess.CompletedProcess[str]:
    """Run code where Snakemake has a version, but none of its internals."""
    pytest.importorskip("snakemake_interface_executor_plugins", reason="the plugin needs the extra [snakemake]")
    (directory / "snakemake").mkdir()
    (directory / "snakemake" / "__init__.py").write_text('__version__ = "8.4.2"\n')
    return subprocess.run([sys.executable, "-c", code], cwd=directory, capture_output=True, text=True, check=False)


def test_any_snakemake_can_register_it_without_loading_internals(tmp_path: Path) -> None:
    code = """
import sys
import snakemake_executor_plugin_quorate
print([name for name in sys.modules if name.partition(".")[0] in ("snakemake", "quorate")])
from snakemake_interface_executor_plugins.registry import ExecutorPluginRegistry
print(ExecutorPluginRegistry().is_installed("quorate"))
"""
    finished = run_beside_another_snakemake(code, tmp_path)
    assert finished.stdout == "[]\nTrue\n", finished.stderr


@pytest.mark.parametrize("call", ["ExecutorSettings()", "Executor(None, None)"])
def test_choosing_it_in_another_snakemake_names_the_needed_version(call: str, tmp_path: Path) -> None:
    finished = run_beside_another_snakemake(f"from snakemake_executor_plugin_quorate import *; {call}", tmp_path)
    (line,) = finished.stderr.splitlines()
    needed = line.removeprefix("--executor quorate needs Snakemake ").partition(", but this is 8.4.2; fix: ")[0]
    assert f'snakemake = ["snakemake>={needed},' in (ROOT / "pyproject.toml").read_text()
    assert finished.returncode == 1
