"""Every command and every Python example that a document shows is run, and does what is shown.

A document is a Markdown file of the repository that holds such blocks. Commands that this very test run is part of
are run by `.ci/run` instead. A run takes the changed pages and a few others; see `tests/support/page_selection.py`.
"""

from __future__ import annotations

import importlib
import os
import re
import sys
import time
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest
from tests.support import page_selection
from tests.support.documents import (
    Block,
    DocumentError,
    ExampleError,
    Shell,
    blocks,
    commands,
    matches,
    pages_of,
    run_document,
    run_python,
)
from tests.support.long_mode import FRESH, LARGE
from tests.support.page_selection import is_due, record_result, select_pages, takes_turns, text_of_example
from tests.support.programs.images import require_containers
from tests.support.programs.native import native_visible
from tests.support.programs.runtimes import runtimes_visible
from tests.support.repository import ROOT, name_of, repository_files

from quorate.execute.functions.added.names import names_one_model
from quorate.execute.functions.catalogue import models_of

RUN_BY_CI = frozenset({"make test", "make test-slow", "make check", ".ci/run"})
RUN_HERE = {"console", "python"}
NEVER = {"sh", "bash", "shell", "zsh", "pycon", "doctest"}  # kinds that would slip past the test
DOCUMENTS = [path for path in repository_files() if path.suffix == ".md" and "vectors" not in path.parts]
CONTINUATIONS = {page for path in DOCUMENTS for page in pages_of(path)[1:]}
FIRST_JOB = ROOT / "docs" / "guides" / "start" / "first-job.md"


def runnable(path: Path) -> bool:
    if path.is_relative_to(ROOT / "sdk"):
        return False  # the tests of each SDK run its README, with the caches of its tools
    if path == FIRST_JOB:
        return False  # `tests/e2e/clients/test_installed.py` runs it, from the wheel
    if path in CONTINUATIONS:
        return False  # it runs with the page that it continues
    return any(block.kind in RUN_HERE for block in blocks(path.read_text(encoding="utf-8")))


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if metafunc.function is test_document:
        pages = [path for path in DOCUMENTS if runnable(path)]
        takes_all = LARGE or metafunc.config.getoption("--all-pages")
        metafunc.parametrize("path", pages if takes_all else select_pages(pages, FRESH), ids=name_of)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_document(
    path: Path,
    checkout: Path,
    environment: dict[str, str],
    monkeypatch: pytest.MonkeyPatch,
    pytestconfig: pytest.Config,
) -> None:
    is_recorded = pytestconfig.getoption("--all-pages")
    if is_recorded:
        record_result(path, has_passed=False)
    pages = text_of_example(path)
    if re.search(r"^\$ .*--containers", pages, re.MULTILINE):
        require_containers()
    if ".onnx" in pages:
        importlib.import_module("tests.support.models.onnx_models")  # skips without the extra
    monkeypatch.chdir(checkout)
    shown = [command.text for block in blocks(pages) if block.kind == "console" for command in commands(block)]
    added = re.findall(r"^quorate runtime add (\S+)", "\n".join(shown), re.MULTILINE)
    added += ["python-small"] if "make demo" in shown else []  # the demo adds it by itself
    sold = re.findall(r"^quorate function add (\S+)", "\n".join(shown), re.MULTILINE)
    added += ["native" for name in sold if names_one_model(name) or models_of(name)]
    visible = native_visible if "native" in added else runtimes_visible
    with visible(*{*added} - {"native"}) if added else nullcontext():
        ran = run_document(path, checkout, dict(os.environ), RUN_BY_CI)
    assert [text for text in shown if text not in RUN_BY_CI] == ran
    if is_recorded:
        record_result(path, has_passed=True)


@pytest.mark.slow
def test_every_changed_page_runs_and_the_others_take_turns(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(page_selection, "ROOT", tmp_path)
    monkeypatch.setattr(page_selection, "RECORD", tmp_path / "passed.json")
    pages = [tmp_path / f"{number}.md" for number in range(30)]
    for page in pages:
        page.write_text("The example continues in [Next](next.md).\n" if page == pages[0] else page.name)
    (tmp_path / "next.md").write_text("before")
    assert select_pages(pages, 1) == pages, "a page that has never passed counts as changed"
    for page in pages:
        record_result(page, has_passed=True)
    assert len(select_pages(pages, 1)) == page_selection.DRAWN_PAGES
    assert {page for seed in range(100) for page in select_pages(pages, seed)} == set(pages)
    (tmp_path / "next.md").write_text("```console\n$ true\n```\n")
    pages[7].write_text("<!-- run: exit=1 -->\n```console\n$ false\n```\n")
    record_result(pages[9], has_passed=False)
    assert all({pages[0], pages[7], pages[9]} <= set(select_pages(pages, seed)) for seed in range(10))


def test_a_page_with_a_test_of_its_own_takes_turns_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def run_page(is_right: bool) -> None:
        assert is_right

    def collected(*options: str) -> Any:
        monkeypatch.setattr(sys, "argv", ["pytest", *options])
        return takes_turns(page)(run_page)

    monkeypatch.setattr(page_selection, "ROOT", tmp_path)
    monkeypatch.setattr(page_selection, "RECORD", tmp_path / "passed.json")
    monkeypatch.setattr(page_selection, "LARGE", False)
    page = written(tmp_path, "before")
    collected("--all-pages")(is_right=True)
    seeds = {is_due(page, seed): seed for seed in range(100)}
    monkeypatch.setattr(page_selection, "FRESH", seeds[True])
    assert collected() is run_page
    monkeypatch.setattr(page_selection, "FRESH", seeds[False])
    assert (collected(), collected("a.py::run_page")) == (None, run_page)
    page.write_text("only the prose differs")
    assert collected() is None
    page.write_text("```console\n$ true\n```\n")
    assert collected() is run_page
    page.write_text("before")
    with pytest.raises(AssertionError):
        collected("--all-pages")(is_right=False)
    assert collected() is run_page


@pytest.mark.slow
def test_make_docs_names_every_test_that_takes_turns() -> None:
    taking_turns = {
        f"{name_of(path)}::{test}"
        for path in (ROOT / "tests").rglob("test_*.py")
        for test in re.findall(r"^@takes_turns.*\n(?:@.*\n)*def (\w+)", path.read_text(encoding="utf-8"), re.MULTILINE)
    }
    assert set(re.findall(r"tests/\S+::\w+", (ROOT / "Makefile").read_text())) == taking_turns


@pytest.mark.slow
@pytest.mark.parametrize("path", DOCUMENTS, ids=name_of)
def test_no_command_slips_past(path: Path) -> None:
    kinds = {block.kind for block in blocks(path.read_text(encoding="utf-8"))}
    assert kinds & NEVER == set()


@pytest.mark.slow
@pytest.mark.parametrize("path", DOCUMENTS, ids=name_of)
def test_make_targets_that_are_named_exist(path: Path) -> None:
    targets = set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))
    named = set(re.findall(r"`make ([a-z][a-z-]*)", path.read_text(encoding="utf-8")))
    assert named - targets == set()


def test_the_index_has_every_guide() -> None:
    docs = ROOT / "docs"
    linked = set(re.findall(r"\]\((guides/[^)]+)\)", (docs / "README.md").read_text()))
    assert linked == {str(page.relative_to(docs)) for page in (docs / "guides").rglob("*.md")}


def test_ci_runs_what_is_left_to_it() -> None:
    script = "".join((ROOT / ".ci" / name).read_text() for name in ("run", "install"))
    assert [command for command in sorted(RUN_BY_CI) if command.startswith("make") and command not in script] == []


def written(tmp_path: Path, text: str) -> Path:
    path = tmp_path / "document.md"
    path.write_text(text)
    return path


def run(path: Path) -> list[str]:
    return run_document(path, path.parent, dict(os.environ), frozenset({"make test"}))


def test_an_example_continues_in_the_same_shell(tmp_path: Path) -> None:
    first = written(tmp_path, "```console\n$ NAME=ann\n```\n\nThe example continues in [Next](next.md).\n")
    (tmp_path / "next.md").write_text("```console\n$ echo $NAME\nann\n```\n")
    assert run(first) == ["NAME=ann", "echo $NAME"]
    (tmp_path / "next.md").write_text("```console\n$ echo $NAME\nben\n```\n")
    with pytest.raises(ExampleError, match=r"next\.md: line 2"):
        run(first)


def test_blocks_share_a_shell_and_names(tmp_path: Path) -> None:
    text = """# Title

```console
$ NAME=ann
$ mkdir -p box && cd box
$ echo "hello $NAME" \\
>   'from' "$(basename "$PWD")"
hello ann ...
$ make test
```

<!-- run: exit=3 timeout=20 -->

```console
$ echo "$NAME" >&2; false || (exit 3)
ann
```

```python
>>> x = [1,
...      2]
>>> x
[1, 2]
```

1. A list:

   ```python
   assert x == [1, 2]
   ```
"""
    text = text.replace(">   'from'", "    'from'")
    ran = run(written(tmp_path, text))
    assert len(ran) == 4
    assert "make test" not in ran
    assert (tmp_path / "box").is_dir()


@pytest.mark.parametrize(
    "text",
    [
        "```console\n$ exit 3\n```\n",
        "```console\n$ false\n```\n",
        "```console\n$ no-such-command-here\n```\n",
        "```console\n$ echo one\ntwo\n```\n",
        "```console\n$ echo one; echo two\none\n```\n",
        "<!-- run: exit=2 -->\n```console\n$ true\n```\n",
        "<!-- run: timeout=0.2 -->\n```console\n$ sleep 5\n```\n",
        "```python\n>>> 1 + 1\n3\n```\n",
        "```python\n>>> nothing\n```\n",
        "```python\nassert False\n```\n",
    ],
)
def test_an_example_that_lies_is_noticed(tmp_path: Path, text: str) -> None:
    with pytest.raises(AssertionError):
        run(written(tmp_path, text))


@pytest.mark.parametrize(
    "text",
    ["```console\n$ true\n", "```console\noutput\n$ true\n```\n", "<!-- run: skip=1 -->\n```console\n$ true\n```\n"],
)
def test_a_document_that_is_not_well_written_is_refused(tmp_path: Path, text: str) -> None:
    with pytest.raises(DocumentError):
        run(written(tmp_path, text))


@pytest.mark.parametrize(
    ("shown", "printed", "same"),
    [
        ("a\nb", "a  \nb\n", True),
        ("a...c", "a\nb\nc", True),
        ("... done", "1 s\ndone", False),
        ("a.c", "abc", False),
        ("a", "a\nb", False),
    ],
)
def test_matching(shown: str, printed: str, same: bool) -> None:
    assert matches(shown, printed) is same


def is_running(process: int) -> bool:
    """Whether the process is there and no zombie."""
    try:
        status = Path(f"/proc/{process}/stat").read_text()
    except OSError:
        return False
    return status.rpartition(")")[2].split()[0] != "Z"


def test_a_command_reads_no_input_and_leaves_nothing_running(tmp_path: Path) -> None:
    with Shell(tmp_path, dict(os.environ)) as shell:
        assert shell.run("cat") == ("", 0)
        printed, _ = shell.run("sleep 300 >/dev/null 2>&1 & echo $!")
        process = int(printed)
        assert is_running(process)
    deadline = time.monotonic() + 10
    while is_running(process) and time.monotonic() < deadline:
        time.sleep(0.01)
    assert not is_running(process)


def test_a_python_example_keeps_its_line_number() -> None:
    with pytest.raises(ZeroDivisionError) as caught:
        run_python(Block("python", 10, "x = 1\n1 / 0\n", {}), {}, "document.md")
    assert caught.traceback[-1].lineno == 11  # counted from 0: the second line of a block whose fence is on line 10
    with pytest.raises(ExampleError, match="line 12"):
        run_python(Block("python", 10, ">>> x = 1\n>>> x\n2\n", {}), {}, "document.md")
