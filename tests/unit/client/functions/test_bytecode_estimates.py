"""The estimates of what code writes and reads hold on the Python that runs the tests, whatever its bytecode is."""

import copy
import dis
import itertools
import textwrap
from types import SimpleNamespace

import pytest

from quorate.client.functions.caller_state import name_usage
from quorate.client.functions.caller_state.container_writes import follow_writes
from quorate.client.functions.caller_state.instructions import UNKNOWN, list_instructions
from quorate.client.functions.caller_state.name_usage import whole_usage_of
from quorate.client.functions.caller_state.object_graph import ObjectGraph

FUNCTIONS = """
def put(table, key, value):
    table[key] = value

def put_last(key, value, table):
    table[key] = value
"""
VALUES = {"BEDS": [{"free": 1}, {"free": 2}], "FEES": {"day": 5}, "QUEUE": [3, 1, 2], "KEYS": {"door": "1234"}}
WRITES = [
    "[bed.update(free=0) for bed in ward.BEDS]",
    "{bed.pop('free') for bed in ward.BEDS if bed}",
    "{at: bed.clear() for at, bed in enumerate(ward.BEDS)}",
    "[[bed.pop(key) for key in list(bed)] for bed in ward.BEDS]",
    "[bed.clear() for beds in [ward.BEDS] for bed in beds]",
    "list(bed.clear() for bed in ward.BEDS)",
    "any(bed.clear() for bed in ward.BEDS)",
    "[put(bed, 'free', 0) for bed in ward.BEDS]",
    "[bed for bed in ward.BEDS][0].clear()",
    "[bed for bed in ward.BEDS][0]['free'] = 0",
    "chosen = [bed for bed in ward.BEDS if bed['free']]; chosen[0]['free'] = 0",
    "put(ward.FEES, 'day', [n for n in range(2)])",
    "put(ward.FEES, 'day', [[] for _ in range(2)] + [len(ward.KEYS)])",
    "put_last('day', [n for n in range(2) if n], ward.FEES)",
    "both = ward.FEES, [n for n in range(2)]; both[0].clear()",
    "for bed in ward.BEDS: bed.clear()",
    "for bed in ward.BEDS: bed['free'] += 1",
    "for bed in ward.BEDS: del bed['free']",
    "for bed in ward.BEDS: put(bed, 'free', 0)",
    "for at, bed in enumerate(ward.BEDS): bed['free'] = at",
    "fees = ward.FEES; fees.clear()",
    "fees = ward.FEES; other = fees; other.clear()",
    "queue = ward.QUEUE; queue += [4]",
    "queue = ward.QUEUE; n = 1; queue[n:] = []",
    "ward.QUEUE[1:] = []",
    "fees = ward.FEES\nkeys = ward.KEYS\nfees['door'] = keys",
    "fees = ward.FEES\nkeys = ward.KEYS\nfees['a' if keys else 'b'] = keys",
    "fees = ward.FEES\nkeys = ward.KEYS\nprint(keys, fees.pop('day'))",
    "beds = ward.BEDS\nkeys = ward.KEYS\nprint(keys, beds[0].pop('free'))",
    "fees = ward.FEES\nchange = put\nchange(fees, 'day', 0)",
    "fees = ward.FEES\nchange = put\nn = 1\nprint(n, change(fees, 'day', 0))",
    "fees = ward.FEES\nn = 1\nprint(n, fees.update(day=n))",
    "put(ward.FEES, key='day', value=0)",
    "put(*[ward.FEES, 'day', 0])",
    "(ward.QUEUE or []).clear()",
    "(queue := ward.QUEUE).clear()",
    "(ward.QUEUE if ward.KEYS else []).clear()",
    "def empty(table):\n    table.clear()\nempty(ward.FEES)",
    "queue = ward.QUEUE or []; queue.clear()",
    "queue = None or ward.QUEUE and ward.QUEUE; queue.sort()",
    "queue = ward.QUEUE if ward.KEYS else []; queue.sort()",
    "dict.update(ward.FEES, day=0)",
    "fees = ward.FEES\nclass Local:\n    fees.clear()",
    "def find():\n    return [bed for bed in ward.BEDS]\nfind()[0].clear()",
    "class Holder:\n    def __init__(self, fees):\n        self.held = fees\nHolder(ward.FEES).held.clear()",
]


def compile_program(statements, place):
    if place == "function":
        statements = f"def prepare():\n{textwrap.indent(statements, '    ')}\nprepare()"
    return compile(f"{FUNCTIONS}\n{statements}", "program", "exec")


def estimate_writes(code):
    usage = whole_usage_of(code)
    return VALUES.keys() & follow_writes(usage.writes, usage.flows).keys()


@pytest.mark.parametrize("place", ["module", "function"])
@pytest.mark.parametrize("statements", WRITES)
def test_the_estimate_names_the_container_that_running_the_code_changes(statements, place):
    code = compile_program(statements, place)
    ward = SimpleNamespace(**copy.deepcopy(VALUES))
    exec(code, {"ward": ward})
    changed = {name for name, value in VALUES.items() if getattr(ward, name) != value}
    assert len(changed) == 1
    assert estimate_writes(code) == changed


@pytest.mark.parametrize("place", ["module", "function"])
@pytest.mark.parametrize(
    "statements",
    [
        "copies = [dict(bed) for bed in ward.BEDS]; copies[0].clear()",
        "print(ward.KEYS, [row.clear() for row in [{}]])",
        "keys = ward.KEYS\nfor row in [dict()]: row.update(keys)",
        "keys = ward.KEYS; row = dict(); row.clear()",
    ],
)
def test_a_container_that_is_only_read_is_not_named(statements, place):
    assert estimate_writes(compile_program(statements, place)) == set()


def test_names_are_found_in_a_returned_text_behind_super_and_in_a_class():
    source = "def f(self):\n    super().RATE\n    class Inner:\n        FEE\n    return 'TAX'"
    usage = whole_usage_of(compile(source, "program", "exec"))
    assert usage.names >= {"RATE", "FEE", "TAX"}


def test_a_constructor_assigns_nothing_that_existed_before():
    usage = whole_usage_of(compile("def __init__(self, rate):\n    self.rate = rate", "program", "exec"))
    assert usage.stored == set()


def test_the_annotations_of_a_class_are_none_of_its_parts():
    home = {"__name__": "program"}
    exec(compile("class Login:\n    password: str\n    tries: int = 3", "program", "exec", dont_inherit=True), home)
    assert ObjectGraph(home).node_of(home["Login"]).parts == {("attribute", "tries"): 3}


@pytest.mark.parametrize("make", [itertools.count, lambda: itertools.cycle("ab"), lambda: itertools.chain([1, 2])])
def test_advancing_an_iterator_changes_its_digest(make):
    iterator = make()
    before = ObjectGraph({}).node_of(iterator).digest
    assert ObjectGraph({}).node_of(iterator).digest == before
    next(iterator)
    assert ObjectGraph({}).node_of(iterator).digest != before


@pytest.fixture
def rename_instruction(monkeypatch):
    """Return a function that gives instructions a name which no Python has, as a later version might."""
    get_instructions = dis.get_instructions

    def rename(*opnames):
        def get_renamed(code):
            for step in get_instructions(code):
                yield step._replace(opname="NEW_INSTRUCTION") if step.opname in opnames else step

        monkeypatch.setattr(dis, "get_instructions", get_renamed)
        name_usage.usage_of.cache_clear()

    yield rename
    name_usage.usage_of.cache_clear()


@pytest.mark.parametrize(
    ("statements", "opname"),
    [("ward.FEES['day'] = 0", "STORE_SUBSCR"), ("del FEES['day']", "DELETE_SUBSCR"), ("FEES.clear()", "LOAD_NAME")],
)
def test_an_unknown_instruction_may_write_to_what_its_statement_names(rename_instruction, statements, opname):
    rename_instruction(opname)
    assert estimate_writes(compile(f"ward\n{statements}", "program", "exec")) == {"FEES"}


def test_an_unknown_instruction_may_assign_the_name_that_it_has(rename_instruction):
    rename_instruction("STORE_ATTR")
    assert "RATE" in whole_usage_of(compile("ward.RATE = 2", "program", "exec")).stored


def test_each_instruction_that_this_python_compiles_is_known(monkeypatch):
    of_the_interpreter = {"CACHE", "ENTER_EXECUTOR", "EXIT_INIT_CHECK", "INTERPRETER_EXIT", "RESERVED"}
    code = compile("a", "program", "exec")
    sample = next(dis.get_instructions(code))._replace(argval=("a", "b"))
    unknown = []
    for opname, opcode in dis.opmap.items():
        if opcode > 255 or opname in of_the_interpreter or opname.startswith("INSTRUMENTED_"):
            continue
        monkeypatch.setattr(dis, "get_instructions", lambda _, opname=opname: [sample._replace(opname=opname)])
        if any(step.opname == UNKNOWN for step in list_instructions(code)):
            unknown.append(opname)
    assert unknown == []
