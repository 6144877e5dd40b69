"""A notebook comes back with its outputs, or is refused before it is sent."""

import base64
import json

import nbformat
import pytest
from nbformat.v4 import new_code_cell, new_markdown_cell, new_notebook
from tests.support.programs.scripts import run_script, write
from tests.support.programs.wheels import wheel

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.errors import UserError

pytestmark = pytest.mark.slow


def notebook_of(*sources, **metadata) -> str:
    return nbformat.writes(
        new_notebook(cells=[new_markdown_cell("# Ä"), *map(new_code_cell, sources)], metadata=metadata)
    )


def ran(*sources, runtime="python-small", path="a.ipynb", **request):
    """The element, the log, and the outputs of each code cell."""
    write({path: notebook_of(*sources)})
    element, log = run_script(path, runtime, **request)
    content = element.files[path]
    nbformat.validate(json.loads(content))
    return element, log, [cell.outputs for cell in nbformat.reads(content.decode(), 4).cells[1:]]


def test_the_cells_share_their_names_and_get_their_outputs() -> None:
    write({"book/near.py": "N = 2", "book/n.txt": "7"})
    element, _, outputs = ran(
        "%matplotlib inline\n%load_ext autoreload\nimport sys, near\n%time n = near.N\nm = (7\n% n)",
        "%%time\nprint('a')\nprint('''\n!b''')\nprint('c', file=sys.stderr)\nn + m",
        "_ * 2;  # hidden",
        "from IPython.display import HTML\ndisplay(HTML('<b>x</b>'), object())\nopen('n.txt').read()",
        path="book/a.ipynb",
        files=["book/n.txt"],
    )
    assert (element.status, element.written) == ("success", b"a\n\n!b\n")
    assert outputs[0] == outputs[2] == []
    assert [(one.name, one.text) for one in outputs[1][:2]] == [("stdout", "a\n\n!b\n"), ("stderr", "c\n")]
    assert (outputs[1][2].data, outputs[1][2].execution_count) == ({"text/plain": "3"}, 2)
    assert outputs[3][0].data["text/html"] == "<b>x</b>"
    assert [one.data["text/plain"] for one in outputs[3][1:]] == ["<object object>", "'7'"]


def test_tables_and_figures_stand_in_their_cells() -> None:
    element, log, outputs = ran(
        "import IPython.display, pandas as pd, matplotlib.pyplot as plt\nt = pd.DataFrame({'x': [1, 2]})\nt",
        "t.plot();",
        "fig, axes = plt.subplots()\nfig.show()",
        "plt.bar([1], [2])\nplt.show()\nprint('after')",
        runtime="python",
    )
    assert (log, list(element.files)) == ("", ["a.ipynb"])
    assert "<table" in outputs[0][0].data["text/html"]
    assert [[one.output_type for one in cell] for cell in outputs[1:]] == [["display_data"]] * 2 + [
        ["display_data", "stream"]
    ]
    assert all(base64.b64decode(cell[0].data["image/png"]).startswith(b"\x89PNG") for cell in outputs[1:])


def test_a_failing_cell_ends_the_job_and_is_named() -> None:
    element, log, outputs = ran("print(1)", "x = 0\n1 / x", "print(2)")
    assert (element.status != "success", element.written) == (True, b"1\n")
    assert log.startswith(
        'a.ipynb: cell 3 failed\nTraceback (most recent call last):\n  File "a.ipynb, cell 3", line 2'
    )
    assert (outputs[1][0].ename, outputs[2]) == ("ZeroDivisionError", [])


def test_what_a_cell_installs_travels(tmp_path, monkeypatch) -> None:
    for name, value in {"XDG_CACHE_HOME": tmp_path, "PIP_FIND_LINKS": "wheels", "PIP_NO_INDEX": 1}.items():
        monkeypatch.setenv(name, str(value))
    wheel("tiny", {"tiny.py": "N = 3"})
    assert ran("%pip install -q 'tiny>=1'", "import tiny\ntiny.N")[2][1][0].data == {"text/plain": "3"}


@pytest.mark.parametrize(
    ("content", "said"),
    [
        ("print(1)", "a.ipynb: the notebook is not valid JSON"),
        ("[1]", "a.ipynb: the file is JSON, but not a notebook"),
        ('{"nbformat": 4, "cells": 3}', "a.ipynb: the file is not a valid notebook"),
        (notebook_of("1", language_info={"name": "julia"}), "the notebook's kernel runs julia"),
        (notebook_of("1", "x = 1\n!echo it's"), "cell 3, line 2: WebAssembly has no shell for !echo; fix: use the run"),
        (notebook_of("names = !ls"), "cell 2, line 1: WebAssembly has no shell for !ls"),
        (notebook_of("%%bash\nls"), "cell 2: WebAssembly has no shell for %%bash"),
        (notebook_of("%run b.py"), "cell 2, line 1: WebAssembly has no IPython for %run"),
        (notebook_of("%config Shell.ast_node_interactivity = 'all'"), "WebAssembly has no IPython for %config"),
        (
            notebook_of("1", language_info={"name": "python", "version": "2.7.9"}),
            "the notebook is written for Python 2.7",
        ),
        (notebook_of("%conda install -c bioconda pysam"), "cell 2, line 1: a job cannot run conda install with -c"),
        (notebook_of("!pip install git+file:///x"), "cell 2, line 1: a job cannot install with git"),
        (notebook_of("1\n2", "1\nx = ("), "cell 3, line 2: syntax error"),
        (notebook_of("1\n2", "1\nimport absent_here"), "cell 3, line 2: .*no module absent_here"),
    ],
)
def test_what_cannot_run_is_refused_with_its_cell(content, said) -> None:
    write({"a.ipynb": content})
    with pytest.raises(UserError, match=said):
        builder_of(RunRequest(program="a.ipynb"))


def test_a_cell_may_await() -> None:
    assert ran("async def five(): return 5", "await five()")[2][1][0].data == {"text/plain": "5"}


def test_a_value_is_written_as_in_jupyter() -> None:
    _, _, outputs = ran("type(1), {3, -1}, (type(None),)", "{'a': ['x' * 40, 'y' * 40]}", "a = [1]; a.append(a); a[:1]")
    long = f"{{'a': ['{'x' * 40}',\n  '{'y' * 40}']}}"
    assert [cell[0].data["text/plain"] for cell in outputs] == ["(int, {-1, 3}, (NoneType,))", long, "[1]"]


def test_a_shown_figure_is_cropped_like_one_that_is_left_open() -> None:
    drawing = "import matplotlib.pyplot as plt\nplt.figure(figsize=(2, 2)); plt.plot([1, 2]);"
    _, _, (left, shown) = ran(drawing, drawing + "plt.show()", runtime="python")
    assert left[0].data["image/png"] == shown[0].data["image/png"]


@pytest.mark.parametrize(
    ("line", "is_refused"),
    [
        ("get_ipython().system('pip install six==1.15.0')", True),
        ("get_ipython().run_line_magic('pip', 'install \"six<1.16\"')", True),
        ("said = 1\n!python3.13 -m pip install six==1.15.0", True),
        ("get_ipython().system('pip install six==1.16.0')", False),
        ("get_ipython().system('pip install six')", False),
        ("!pip install -q \\\n 'six<2'", False),
    ],
)
def test_a_version_that_the_client_has_not_seen_is_checked_when_the_cell_runs(line, is_refused) -> None:
    element, log, _ = ran("%pip install six==1.16.0", line, "import six\nprint(six.__version__)", runtime="native")
    assert ("a job cannot install six" in log, element.written) == (is_refused, b"" if is_refused else b"1.16.0\n")


def test_a_native_notebook_runs_on_ipython() -> None:
    write({"x.csv": "a,b\n1,2\n", "helper.py": "N = 3"})
    element, log, outputs = ran(
        "%config InteractiveShell.ast_node_interactivity = 'all'",
        "1 + 1\nobject()",
        "!head -1 x.csv",
        "%%bash\necho out; echo err >&2",
        "%run helper.py\nimport asyncio\nawait asyncio.sleep(0, N)",
        "print('gone')\nfrom IPython.display import clear_output\nclear_output()\nshown = display(1, display_id=True)",
        "%pip install ipython\nshown.update(2)",
        "x = 0\n1 / x",
        "print('never')",
        runtime="native",
        needed="send",
    )
    shown = [[one.get("text") or one.get("ename") or one.data["text/plain"] for one in cell] for cell in outputs]
    assert shown == [
        [],
        ["2", "<object>"],
        ["a,b\r\n"],
        ["out\n", "err\n"],
        ["3"],
        ["2"],
        [],
        ["ZeroDivisionError"],
        [],
    ]
    assert (element.ok, element.written) == (False, b"a,b\nout\ngone\n")
    assert 'a.ipynb: cell 9 failed\nTraceback (most recent call last):\n  File "a.ipynb, cell 9", line 2' in log
