"""A project gives in a job what it gives under `python`."""

import os
import subprocess
import sys

import pytest
from tests.support.programs.scripts import output_of, run_script, write

pytestmark = pytest.mark.slow

REPORT = {
    "report/__init__.py": "print('loaded')",
    "report/rates.py": "RATE = 19",
    "report/__main__.py": "import sys\nfrom .rates import RATE\nprint(RATE, __name__, __package__, sys.argv[1:])",
}
STEPS = {"steps/__init__.py": "", "steps/clean.py": "from .deep import N", "steps/deep.py": "N = 4"}
TEST = "import unittest, calc\nclass T(unittest.TestCase):\n def test(self): print(calc.N)"
ADDS_LIB = "import os, sys\nfrom pathlib import Path\n{}\nimport shapes\nprint(shapes.N)"
CASES = {
    "package": ("-m report --month 3", REPORT),
    "module of a package": ("-m report.cli", REPORT | {"report/cli.py": "from . import rates\nprint(rates.RATE)"}),
    "folder": ("tool", {"tool/__main__.py": "import part\nprint(part.N)", "tool/part.py": "N = 2"}),
    "namespace": ("-m ns.a.run", {"ns/a/run.py": "from ..b import c\nprint(c.N)", "ns/b/c.py": "N = 3"}),
    "json.tool": ("-m json.tool --help", {}),
    "unittest": ("-m unittest", {"tests/__init__.py": "", "tests/test_a.py": TEST, "calc.py": "N = 1"}),
    "discover": ("-m unittest discover -s t -p a*.py", {"t/a1.py": TEST, "calc.py": "N = 1"}),
    "one test": ("-m unittest t.check.T.test", {"t/check.py": TEST, "calc.py": "N = 1"}),
    "doctest": ("-m doctest m.py", {"m.py": "'''\n>>> import calc\n>>> calc.N\n1\n'''", "calc.py": "N = 1"}),
    "star": (
        "a.py",
        STEPS | {"steps/__init__.py": "__all__ = ['clean']", "a.py": "from steps import *\nprint(clean.N)"},
    ),
    "computed": (
        "a.py 7",
        {"a.py": "import importlib, sys\nimportlib.import_module(f'day{int(sys.argv[1]):02}')", "day07.py": "print(7)"},
    ),
    "listed": (
        "a.py",
        STEPS | {"a.py": "from importlib import import_module as m\nfor n in ['clean']: print(m('.' + n, 'steps').N)"},
    ),
    "plug-ins": (
        "a.py",
        STEPS | {"a.py": "import pkgutil, steps as s\nprint([m.name for m in pkgutil.iter_modules(s.__path__)])"},
    ),
    "by path": ("a.py", {"a.py": "import runpy\nrunpy.run_path('x/b.py')", "x/b.py": "import c", "c.py": "print(1)"}),
    "insert": ("a.py", {"a.py": ADDS_LIB.format("sys.path.insert(0, 'lib')"), "lib/shapes.py": "N = 5"}),
    "parents": (
        "bin/a.py",
        {
            "bin/a.py": ADDS_LIB.format("R = Path(__file__).resolve().parents[1]\nsys.path.insert(0, str(R / 'lib'))"),
            "lib/shapes.py": "N = 5",
            "bin/shapes.py": "N = 6",
        },
    ),
    "append": (
        "bin/a.py",
        {
            "bin/a.py": ADDS_LIB.format("sys.path.append(os.path.join(os.path.dirname(__file__), '..'))"),
            "shapes.py": "N = 5",
        },
    ),
    "out of reach": (
        "bin/a.py",
        {
            "bin/a.py": "try: import local\nexcept ImportError: print('none')\nimport csv",
            "local.py": "",
            "csv.py": "1/0",
        },
    ),
    "shebang": ("tool", {"tool": "#!/usr/bin/env python3\nimport part", "part.py": "print(8)"}),
    "pyw": ("a.pyw", {"a.pyw": "print(9)"}),
    "circle": ("-m p.a", {"p/__init__.py": "from . import b", "p/a.py": "import p.b\nprint(1)", "p/b.py": "import p"}),
    "encodings": (
        "a.py",
        {"a.py": b"\xef\xbb\xbfimport b\r\nprint(ascii(b.T))\r\n", "b.py": b"# coding: latin-1\r\nT = '\xe4'\r\n"},
    ),
}


def printed(program, *arguments, runtime="python-small"):
    element, log = run_script(program, runtime, arguments=arguments)
    assert element.status == "success", log
    return element.written.decode()


@pytest.mark.parametrize("case", CASES)
def test_a_project_prints_what_it_prints_under_python(case) -> None:
    command, files = CASES[case]
    write(files)
    words = command.split()
    right = subprocess.run(
        [sys.executable, "-B", *words], capture_output=True, text=True, check=True, timeout=60
    ).stdout
    given = printed(*([" ".join(words[:2]), *words[2:]] if words[0] == "-m" else words))
    assert "--sort-keys" in given if case == "json.tool" else given == right


@pytest.mark.parametrize("program", ["report", "report/", "report/__main__.py"])
def test_a_package_runs_by_its_path(program) -> None:
    write(REPORT)
    assert printed(program, "x") == "loaded\n19 __main__ report ['x']\n"


@pytest.mark.parametrize("program", ["-m report", "src/report", "bin/use.py"])
def test_a_src_layout_runs_as_if_it_were_installed(program) -> None:
    write({f"src/{path}": text for path, text in REPORT.items()} | {"pyproject.toml": ""})
    write({"bin/use.py": "from report.rates import RATE\nprint(RATE)"})
    assert printed(program).startswith("loaded\n19")


def test_a_script_reaches_its_project_from_a_subfolder(monkeypatch) -> None:
    write({"pyproject.toml": "", "lib/shapes.py": "N = 5", "bin/a.py": ADDS_LIB.format("sys.path.append('../lib')")})
    monkeypatch.chdir("bin")
    assert printed("a.py") == "5\n"


def test_pythonpath_counts(monkeypatch) -> None:
    write({"lib/statistics.py": "N = 5", "a.py": "import statistics\nprint(statistics.N)"})
    monkeypatch.setenv("PYTHONPATH", os.path.abspath("lib"))
    assert printed("a.py") == "5\n"


@pytest.mark.parametrize("runtime", ["python-small", "python", "native"])
def test_an_own_module_wins_over_one_of_the_runtime(runtime) -> None:
    write({"statistics.py": "N = 1", "csv.py": "N = 2", "email/__init__.py": "", "email/utils.py": "N = 3"})
    write({"html/parser.py": "1/0"})  # without __init__.py, it loses
    text = "import statistics, csv, email.utils, html.parser\nprint(statistics.N, csv.N, email.utils.N)"
    assert output_of(text, runtime) == "1 2 3\n"


def test_a_circle_that_fails_under_python_fails_alike() -> None:
    write({"a.py": "import p.one", "p/one.py": "from p.two import B\nA = 1", "p/two.py": "from p.one import A\nB = 1"})
    element, log = run_script("a.py")
    assert element.status != "success"
    assert "circular import" in log


def test_syntax_that_is_newer_than_the_client_runs_with_its_imports() -> None:
    write({"near.py": "type N = int\nD = {'a': 1}", "far.py": "N = 2"})
    text = r"""
class Box[T: (int, str)]:
    def get[
        U
    ](self) -> T:
        import near
        return near.D
type Pair[T] = tuple[T, T]
d = Box().get()
print(f"{d["a"]:>{d["a"] + 1}} {"\n".join(f"{x!r}" for x in "ab")} {{}} {__import__("far").N = }")
"""
    assert output_of(text) == " 1 'a'\n'b' {} __import__(\"far\").N = 2\n"
