"""The client reads from a notebook what its job needs, also where magics say it."""

import ast
import json

import pytest

from quorate.environments.import_reach import Reach
from quorate.scripts.languages.python.notebooks import Notebook


def notebook_with(*sources, **metadata):
    cells = [{"cell_type": "code", "metadata": {}, "source": source} for source in sources]
    content = {"nbformat": 4, "nbformat_minor": 4, "metadata": metadata, "cells": cells}
    return Notebook("a.ipynb", json.dumps(content).encode())


@pytest.mark.parametrize(
    ("source", "module"),
    [
        ("%load_ext watermark", "watermark"),
        ("%%capture out\n%%timeit -n 3\nimport humanize", "humanize"),
        ("%run -m tabulate", "tabulate"),
        ("%%writefile tools.py\nfrom yaml import safe_load", "yaml"),
    ],
)
def test_imports_in_magics_are_seen(source, module):
    nodes = ast.walk(notebook_with(source).syntax.tree)
    assert [node.name for node in nodes if isinstance(node, ast.alias)] == [module]


@pytest.mark.parametrize(
    ("source", "reaches"),
    [
        ("%matplotlib inline\n%config Completer.use_jedi = False\n%time x = 1", []),
        ("%config InlineBackend.figure_format = 'svg'", [Reach.PERHAPS]),
        ("get_ipython().system('ls')", [Reach.PERHAPS]),
        ("cd data", [Reach.SURELY]),
        ("for name in 'ab':\n    lines = !cat {name}", [Reach.SURELY]),
    ],
)
def test_magics_with_an_effect_are_obstacles_for_webassembly(source, reaches):
    assert [obstacle.reach for obstacle in notebook_with(source).webassembly_obstacles] == reaches


def test_the_packages_follow_from_the_cells():
    notebook = notebook_with("%matplotlib inline\n%conda install -y pandas=1.0", "from tqdm.notebook import tqdm")
    assert notebook.runner_packages == ("ipython", "matplotlib", "ipywidgets")
    assert b'dependencies = ["pandas==1.0.*"]' in notebook.declarations


def test_the_version_of_the_kernel_is_read():
    assert notebook_with("1", language_info={"name": "python", "version": "3.10.4"}).python_version == "3.10"
    assert notebook_with("1").python_version == ""


def test_a_notebook_of_format_3_is_sent_in_format_4_without_random_ids():
    cell = {"cell_type": "code", "input": "1", "language": "python", "metadata": {}, "outputs": []}
    content = json.dumps({"nbformat": 3, "nbformat_minor": 0, "metadata": {}, "worksheets": [{"cells": [cell]}]})
    first, second = (Notebook("a.ipynb", content.encode()).source for _ in range(2))
    assert first == second
    assert [cell["source"] for cell in json.loads(first)["cells"]] == ["1"]
