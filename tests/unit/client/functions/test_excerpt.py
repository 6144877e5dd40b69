"""Of a module, only what the function needs travels. It then computes what it computes at home."""

from __future__ import annotations

import linecache
import textwrap

import pytest

import quorate
from quorate.client.functions.map_names import _chosen_options
from quorate.client.functions.options import FunctionOptions
from quorate.client.functions.source_excerpt import excerpt_of, origin_of
from quorate.errors import InvalidField, WrongArguments
from quorate.guest.values import pack, unpack

MODULE = '''
import functools, os, re, quorate
import xml.dom
import xml.etree.ElementTree
from dataclasses import dataclass
from math import *
try:
    import no_such_json as json
except ImportError:
    import json
SECRET = region = "swordfish"
RATES = {}
WORD = re.compile("a+"); print(SECRET, WORD)
for name in ("north", "south"):
    RATES[name] = len(os.sep + name)

@dataclass
class Box:
    side: int = floor(2.5)

if RATES:
    @functools.cache
    def helper(n):
        return """a
          b""" if n == 0 else helper(n - 1)
else:
    def helper(n):
        return SECRET

@quorate.job(files=[SECRET])
def top(region="north"):
    tag = xml.etree.ElementTree.Element("b").tag
    return json.dumps([[RATES[region] for _ in WORD.findall("aba")], Box().side, helper(2), tag, xml.dom.XML_NAMESPACE])

top.__wrapped__()
'''


@pytest.fixture
def top_of(tmp_path):
    def run(text: str):
        path, names = tmp_path / "mine.py", {"__name__": "__main__", "quorate": quorate}
        path.write_text(textwrap.dedent(text))
        exec(compile(path.read_text(), str(path), "exec", dont_inherit=True), names)
        return names["top"]

    return run


def rebuilt(function):
    text, values, *_ = excerpt_of(function, origin_of(function), quorate.job)
    names = {"__name__": "__main__", **unpack(pack(values))}
    exec(compile(text, "excerpt", "exec", dont_inherit=True), names)
    return names[function.__name__], text, values


def test_only_what_the_function_needs_travels_on_its_own_lines(top_of) -> None:
    top = top_of(MODULE).__wrapped__
    there, text, values = rebuilt(top)
    assert there("south") == top("south")
    assert values == {"RATES": {"north": 6, "south": 6}}
    assert [word for word in ("swordfish", "SECRET", "print", " os", "quorate", "__wrapped__") if word in text] == []
    assert there.__code__.co_firstlineno == MODULE.split("\n").index('def top(region="north"):') + 1


def test_a_nested_function_takes_the_variables_around_it() -> None:
    import math

    factor = 3

    def scaled(n):
        return factor * math.isqrt(n)

    def top(n):
        return scaled(n) + (top(n - 1) if n else 0)

    assert rebuilt(top)[0](9) == top(9)


def test_the_cells_of_a_notebook_are_its_module() -> None:
    cells = ["import math", "def half(n): return 0", "def half(n): return n / 2", "def top(): return half(math.pi)"]
    names = {"_ih": ["", "a typo(", *cells]}
    for number, cell in enumerate(cells):
        linecache.cache[f"<cell {number}>"] = (len(cell), None, [cell], "")
        exec(compile(cell, f"<cell {number}>", "exec"), names)
    assert rebuilt(names["top"])[0]() == names["top"]() > 1


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("import random\nr = random.Random()\nr.seed(1)\ndef top(): r", "type random.Random, and line 3 may change it"),
        ("a = object()\na = [a]\ndef top(): a", r"a\[0\] has the type object, and is assigned more than once"),
        ("for a in [object()]: pass\ndef top(): a", "a has the type object; fix: create it inside the function"),
        ("exec('def top(): pass')", "source code of .* is not available; fix: define the function in a file"),
        ("top = lambda: 1", "not an ordinary function"),
        ("def top(): yield", "not an ordinary function"),
        ("def f(n):\n def top():\n  nonlocal n\n return top\ntop = f(1)", "cannot change its caller"),
    ],
)
def test_what_would_differ_in_the_job_is_refused(top_of, text, said) -> None:
    with pytest.raises(InvalidField, match=said):
        quorate.job(top_of(text))()


@pytest.mark.parametrize(
    ("setting", "expression", "has_effect"),
    [
        ("import string\nstring.digits = string.digits", "string.digits", True),
        ("from decimal import Decimal, getcontext\ngetcontext().prec = getcontext().prec", "Decimal(n) / 3", True),
        ("import random\nrandom.seed(None)", "random.random()", True),
        ("from random import seed, gauss\nseed(None)", "gauss(0, 1)", True),
        ("import random\nrandom.seed(None)", "random.Random(n).random()", False),
        ("import logging\nlogging.root.level = logging.root.level", "logging.info(n)", False),
        ("import sys\nsys.setrecursionlimit(sys.getrecursionlimit()); sys.path[0] = sys.path[0]", "sys.path", False),
        ("import random\nrandom.seed(None)", "random.seed(n); random.random()", False),
        ("import string, math\nstring.digits = string.digits", "math.pi", False),
        ("from math import *\nA = {}; A[1] = 2", "A, sin(n)", False),
        ("class Rates: tax = 1\nRates.tax = 2", "Rates.tax", False),
    ],
)
def test_a_setting_that_stays_at_home_stops_if_it_has_an_effect(top_of, setting, expression, has_effect):
    top = quorate.job(top_of(f"{setting}\ndef top(n): {expression}"))
    if has_effect:
        with pytest.raises(InvalidField, match=r"line 2 of mine\.py does not reach the job.*unsent-state"):
            top.map([])
        top = top.options(allow=["unsent-state"])
    assert top.map([]) == top.map([])


def test_lifting_a_stop_does_not_rename_a_map() -> None:
    assert _chosen_options(FunctionOptions(allow=["unsent-state", "no-network"])) == {}
    assert _chosen_options(FunctionOptions(allow=["ray", "unsent-state"])) == {"allow": "['ray']"}


def test_wrong_arguments_and_options_are_refused_before_anything_is_sent(top_of) -> None:
    top = quorate.job(top_of("def top(rows, n=1): pass"))
    with pytest.raises(WrongArguments, match=r"top, call 1: the argument rows\['a'\] has the type object"):
        top.map([1, {"a": object()}])
    with pytest.raises(WrongArguments, match="missing a required argument: 'rows'"):
        top()
    with pytest.raises(WrongArguments, match="lists of equal length"):
        top.map([1, 2], [1])
    with pytest.raises(InvalidField, match="more than 1,000,000 calls"):
        top.map(range(10**12))
    for name, value in {"file": [], "files": "sales.csv", "fuel": 0, "hours": float("nan")}.items():
        with pytest.raises(InvalidField, match=f"^{name}: "):
            top.options(**{name: value})
    assert top.map([]) == []
