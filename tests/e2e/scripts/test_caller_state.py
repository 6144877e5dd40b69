"""A function sees what its caller has changed in the user's own modules, and stops if it reads what cannot travel."""

import linecache
import random
import runpy
import sys
import textwrap
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from tests.support.programs.native import native_visible
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import write

import quorate
from quorate.client.functions import decorator
from quorate.client.functions.caller_state.object_graph import is_own_file

pytestmark = pytest.mark.slow

SHOP = """
import collections, dataclasses, enum, functools, io, itertools, logging, os, random, re, sqlite3, sys, threading
from pathlib import Path

print("shop is imported")
FEE = 7
OLD = 1
TOKEN = None
SCALE = 2 * FEE
HERE = Path(__file__).parent
DATA = HERE / "a.txt"
REGION = os.environ.get("SHOP_REGION", "unset")
PRICES = {"tea": 3, "round": lambda n: n, "region": REGION}
LOG = logging.getLogger("shop")
LOCK = threading.Lock()
DICE = random.Random(1)
WORD = re.compile("a+")
QUEUE = collections.deque([1], maxlen=2)
HOOKS = []
TAGS = {"a"}
LARGE = list(range(2000))
_database = None

class Mode(enum.Enum):
    SLOW = 1
    FAST = 2

@dataclasses.dataclass
class Settings:
    discount: int = 0
    key: str = ""
    mode: Mode = Mode.SLOW

class Till:
    tax = 1
    def __init__(self):
        self.lock = threading.Lock()
        self.cash = 0
    @staticmethod
    def rate():
        return 1
    def total(self):
        with self.lock:
            return self.cash + self.tax

SETTINGS = Settings()
SPARE = Settings(50)
TILL = Till()

def fee(n, extra=0):
    return n * FEE + extra

def bill(n):
    return fee(n)

def configure(**values):
    globals().update(values)

def database():
    global _database
    if _database is None:
        _database = sqlite3.connect(":memory:")
    return _database

def counter():
    count = 0
    def step():
        nonlocal count
        count += 1
        return count
    return step

ticket = counter()
SERIAL = itertools.count(1)
STEPS = (n for n in range(9))
NOISE = random.Random()
HEADERS = {"key": REGION, "tries": 1, "more": [REGION], "set": {REGION}}
ROWS = [{"n": 1}]
CALLS = 0
TEXT = io.StringIO("a")
OUT = sys.stderr

def fetch(headers):
    rows = [] if headers else [0]
    rows.append(len(headers))
    request = {}
    request.update(headers)
    return rows

def put(table, key, value):
    table[key] = value

def empty(*tables):
    for table in tables:
        table.clear()

def rows():
    return ROWS

def noise(seed=None):
    if seed:
        NOISE.seed(seed)
    return NOISE.random()

@functools.cache
def cached_fee():
    return FEE + ROWS[0]["n"]

@functools.cache
def due(n):
    return n * FEE

@functools.lru_cache(typed=True)
def settings(name, key=""):
    return Settings(1, REGION)

class Store:
    _connection = None
    @classmethod
    def connect(cls):
        if cls._connection is None:
            cls._connection = sqlite3.connect(":memory:")
        return cls._connection

@functools.lru_cache(maxsize=8)
def square(n):
    global CALLS
    CALLS += 1
    return n * n
"""
FILES = {
    "shop.py": SHOP,
    "derived.py": "import shop\nDOUBLE = 2 * shop.FEE\n",
    "plugin.py": "import shop\nshop.HOOKS.append('plugin')\ndef free(n): return 0\n",
    "chain/__init__.py": "",
    "chain/north/__init__.py": "",
    "chain/north/stock.py": "COUNT = 1\n",
    "a.txt": "first",
    "b.txt": "second",
}
CHANGES = {
    "rebound": ("shop.FEE = 4", "shop.bill(10)", 40),
    "in a comprehension": ("[row.update(n=30) for row in shop.ROWS]", "shop.ROWS[0]['n']", 30),
    "computed": ("shop.SCALE = 5", "shop.SCALE", 5),
    "through a function": ("shop.configure(SCALE=6)", "shop.SCALE", 6),
    "dict": ("shop.PRICES['tea'] = 9", "shop.PRICES['round'](shop.PRICES['tea'])", 9),
    "imported dict": ("PRICES['milk'] = 2; del PRICES['tea']", "list(PRICES)", ["round", "region", "milk"]),
    "containers": (
        "shop.QUEUE.extend([2, 3]); shop.TAGS.add('b'); shop.LARGE[5] = -1",
        "list(shop.QUEUE), shop.TAGS, shop.LARGE[5]",
        ([2, 3], {"a", "b"}, -1),
    ),
    "new and deleted": ("shop.NEW = (1, [2]); del shop.OLD", "shop.NEW, hasattr(shop, 'OLD')", ((1, [2]), False)),
    "class and instance": ("shop.Till.tax = 20; shop.TILL.cash = 300", "shop.TILL.total()", 320),
    "enum": ("shop.SETTINGS.mode = shop.Mode.FAST", "shop.SETTINGS.mode is shop.Mode.FAST", True),
    "new instance": ("shop.SETTINGS = shop.Settings(8)", "repr(shop.SETTINGS)[:19]", "Settings(discount=8"),
    "alias": ("shop.SETTINGS = shop.SPARE", "shop.SETTINGS is shop.SPARE, shop.SPARE.discount", (True, 50)),
    "patched with a function": ("shop.fee = halved", "shop.bill(10)", 5),
    "patched with a lambda": ("shop.fee = lambda n, k=3: n * k", "shop.bill(10)", 30),
    "patched with a library": ("import math; shop.fee = math.isqrt", "shop.bill(17)", 4),
    "patched from another module": ("import plugin; shop.fee = plugin.free", "shop.bill(10)", 0),
    "method": ("shop.Till.total = lambda self: -self.tax", "shop.TILL.total()", -1),
    "static method": ("shop.Till.rate = staticmethod(lambda: 10)", "shop.TILL.rate()", 10),
    "closure": ("shop.ticket(); shop.ticket()", "shop.ticket()", 3),
    "pattern": ("import re; shop.WORD = re.compile('b+')", "shop.WORD.findall('abb')", ["bb"]),
    "submodule": ("chain.north.stock.COUNT = 12", "chain.north.stock.COUNT", 12),
    "class of the script": ("Local.size = 6", "Local().size", 6),
    "computed name": ("shop.SCALE = 3", "getattr(shop, 'scale'.upper())", 3),
    "seed": ("shop.DICE.seed(5)", "shop.DICE.random()", random.Random(5).random()),
    "first seed": ("shop.NOISE.seed(6)", "shop.noise()", random.Random(6).random()),
    "older cache": ("shop.due(2); shop.FEE = 4", "shop.due(2), shop.due(3)", (14, 12)),
    "cached object": ("shop.settings(1, key=2).discount = 4", "shop.settings(1, key=2).discount", 4),
    "counter": ("next(shop.SERIAL)", "next(shop.SERIAL)", 2),
    "through a variable": ("for n, row in enumerate(shop.ROWS): row['n'] = 4", "shop.ROWS", [{"n": 4}]),
    "through a parameter": ("shop.put(shop.PRICES, 'tea', 5)", "shop.PRICES['tea']", 5),
    "through an alias": ("from shop import put as store; store(shop.PRICES, 'tea', 5)", "shop.PRICES['tea']", 5),
    "through *args": ("shop.empty(shop.ROWS)", "shop.ROWS", []),
    "through the class": ("dict.update(shop.PRICES, tea=6)", "shop.PRICES['tea']", 6),
    "cached object in a variable": ("mine = shop.settings(1); mine.discount = 4", "shop.settings(1).discount", 4),
    "through a result": ("shop.rows()[0]['n'] += 1", "shop.ROWS", [{"n": 2}]),
    "through a library": ("import heapq; heapq.heappush(shop.HOOKS, 3)", "shop.HOOKS", [3]),
    "through a comprehension": ("[row.clear() for row in shop.ROWS]", "shop.ROWS", [{}]),
    "through a computed name": ("getattr(shop, 'HOOKS').append(1)", "shop.HOOKS", [1]),
    "in place": ("hooks = shop.HOOKS; hooks += [2]", "shop.HOOKS", [2]),
    "path": ("shop.DATA = shop.HERE / 'b.txt'", "shop.DATA.read_text()", "second"),
}
PROGRAM = """
import chain.north.stock
import shop
from shop import PRICES
import quorate

class Local:
    size = 1

def halved(n):
    return n // 2

{before}

@quorate.job(**OPTIONS)
def probe():
    return {expression}

def main():
    {after}
    return probe()

RESULT = main()
"""


@pytest.fixture
def run():
    """Runs a main script beside the modules of FILES, and returns its global RESULT."""

    def run(source, runtime="python-small", **options):
        write({**FILES, "main.py": textwrap.dedent(source)})
        names = {"OPTIONS": {"here": True, "runtime": runtime, "files": ["a.txt", "b.txt"], **options}}
        visible = native_visible() if runtime == "native" else runtimes_visible(runtime)
        with visible, pytest.MonkeyPatch.context() as patch, ThreadPoolExecutor(1) as pool:
            patch.syspath_prepend(Path.cwd())
            # In another thread, the code of this test does not count as a part of the program.
            return pool.submit(runpy.run_path, str(Path.cwd() / "main.py"), names, "__main__").result()["RESULT"]

    yield run
    own = ("shop", "derived", "plugin", "chain", "helper", "bystander", "starter", "bare")
    for name in [name for name in sys.modules if name.partition(".")[0] in own]:
        del sys.modules[name]


def program(change, expression, when="after"):
    return PROGRAM.format(expression=expression, **{"before": "", "after": "pass", when: change})


@pytest.fixture
def sent(monkeypatch):
    """Collects the file that has the function and its values, for each job."""
    files = []
    real = decorator.RunFile
    monkeypatch.setattr(decorator, "RunFile", lambda path, content: files.append(content) or real(path, content))
    return files


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize("name", CHANGES)
def test_a_change_reaches_the_job_from_before_and_after_the_decorator(run, name, when):
    change, expression, expected = CHANGES[name]
    assert run(program(change, expression, when)) == expected


@pytest.mark.parametrize("runtime", ["python-small", "native"])
def test_each_call_and_each_map_gets_the_values_of_its_moment(run, runtime, capsys):
    source = """
        import quorate
        import shop

        @quorate.job(**OPTIONS)
        def cost(n):
            shop.HOOKS.append(n)
            return shop.bill(n) + shop.TILL.total() + len(shop.HOOKS)

        def main():
            shop.FEE = 4
            first = cost.submit(10)
            shop.FEE = 5
            shop.TILL.cash = 100
            shop.HOOKS.append(0)
            mapped = cost.map([1, 2, 3])
            shop.FEE = 7
            return first.result(), mapped, cost(1)

        RESULT = main()
    """
    assert run(source, runtime) == (42, [108, 113, 118], 110)
    assert capsys.readouterr().out.count("shop is imported") == 1 + 5  # once here, and once in each call


def test_a_value_that_an_import_computed_from_a_changed_one_travels(run):
    assert run(program("shop.FEE = 4\nimport derived", "derived.DOUBLE", "before")) == 8


def test_a_module_that_the_function_imports_itself_is_changed_once(run):
    source = """
        import quorate

        @quorate.job(**OPTIONS)
        def probe():
            import shop
            import plugin
            import derived
            return shop.SCALE, shop.HOOKS, derived.DOUBLE

        def main():
            import shop, plugin
            shop.SCALE = 1
            shop.FEE = 2
            shop.HOOKS.append("main")
            return probe()

        RESULT = main()
    """
    assert run(source) == (1, ["plugin", "main"], 4)


def test_a_module_that_the_caller_imported_before_a_change_keeps_what_it_computed(run):
    expression = "shop.FEE, __import__('derived').DOUBLE"
    assert run(program("import derived; shop.FEE = 4", expression)) == (4, 14)


def test_an_imported_name_keeps_what_it_had_when_it_was_imported(run):
    before = "from shop import FEE, fee\nshop.FEE = 1\nshop.fee = halved"
    assert run(program(before, "FEE, fee(10), shop.fee(10)", "before")) == (7, 10, 5)


@pytest.mark.parametrize("when", ["before", "after"])
def test_what_is_unchanged_or_unread_stays_as_the_job_makes_it(run, sent, when, monkeypatch):
    monkeypatch.setenv("SHOP_REGION", "swordfish")
    change = "shop.TOKEN = shop.SETTINGS.key = shop.PRICES['key'] = 'sword' + 'fish'; shop.PRICES['tea'] = 1"
    change += "; shop.SETTINGS.discount = 2; shop.DICE.random(); shop.OLD = open('a.txt'); shop.OLD.close()"
    change += "; shop.LOG.info('x')"
    expression = "shop.REGION, shop.DATA.read_text(), shop.LOCK.locked(), shop.LOG.name, shop.PRICES['tea']"
    found = run(program(change, f"{expression}, shop.SETTINGS.discount", when), env={"SHOP_REGION": "job"})
    assert found == ("job", "first", False, "shop", 1, 2)
    assert sent
    assert not any(b"swordfish" in content for content in sent)


@pytest.mark.parametrize(
    ("earlier", "tries"),
    [
        ("shop.fetch(shop.HEADERS); print(shop.HEADERS['key'], shop.HEADERS['more'][0], vars(shop.SPARE))", 1),
        ("shop.fetch(shop.HEADERS); shop.HEADERS['tries'] = 2", 2),
    ],
)
def test_a_value_that_earlier_code_has_only_read_stays_at_home(run, sent, monkeypatch, earlier, tries):
    monkeypatch.setenv("SHOP_REGION", "swordfish")
    found = run(program(earlier, "dict(shop.HEADERS)", "before"), env={"SHOP_REGION": "job"})
    assert found == {"key": "job", "tries": tries, "more": ["job"], "set": {"job"}}
    assert sent
    assert not any(b"swordfish" in content for content in sent)


@pytest.mark.parametrize(
    ("change", "when"), [("if shop.OLD > 1: shop.noise()", "before"), ("shop.noise()", "after")], ids=["named", "used"]
)
def test_the_job_uses_its_own_unseeded_generator(run, change, when):
    assert run(program(change, "shop.noise() < 1", when)) is True


def test_an_object_that_a_library_completes_on_first_use_does_not_stop_the_job(run):
    source = """
        import ipaddress, logging, numpy
        clip = numpy.vectorize(lambda n: max(n, 0), otypes=[int])
        NETWORK = ipaddress.ip_network("127.0.0.0/30")
        LOG = logging.LoggerAdapter(logging.getLogger("helper"))
        def use():
            LOG.debug("used")
            return clip([-1, 2]).tolist(), str(NETWORK.broadcast_address)
    """
    write({"helper.py": textwrap.dedent(source)})
    main = "import helper\n" + program("helper.use()", "helper.use()")
    assert run(main, "native") == ([0, 2], "127.0.0.3")


@pytest.mark.parametrize(
    ("before", "after", "expression", "expected"),
    [
        ("", "shop.square(3); shop.cached_fee(); shop.FEE = 4", "shop.square(3) if shop.FEE else shop.cached_fee()", 9),
        ("shop.FEE = 4", "shop.cached_fee()", "shop.cached_fee()", 5),
        ("", "shop.cached_fee(); shop.FEE = 2; shop.cached_fee.cache_clear()", "shop.cached_fee()", 3),
        ("", "shop.cached_fee(); shop.ROWS[0]['n'] = 2", "shop.cached_fee(), shop.ROWS", (8, [{"n": 2}])),
    ],
    ids=["not called", "filled later", "cleared", "container"],
)
def test_a_cached_function_gives_what_it_gives_in_the_caller(run, before, after, expression, expected):
    assert run(PROGRAM.format(before=before, after=after, expression=expression)) == expected


@pytest.mark.parametrize(
    ("before", "after", "expression", "said"),
    [
        ("shop.TEXT.read()", "shop.TEXT.write('b')", "shop.TEXT.getvalue()", r"shop\.TEXT, .* type StringIO"),
        ("next(shop.STEPS)", "next(shop.STEPS)", "next(shop.STEPS)", r"shop\.STEPS, .* type generator"),
    ],
    ids=["also suspected", "generator"],
)
def test_a_change_that_was_observed_stops_the_run_that_reads_it(run, before, after, expression, said):
    with pytest.raises(RuntimeError, match=said):
        run(PROGRAM.format(before=before, after=after, expression=expression))


@pytest.mark.parametrize("made", ["default_rng(3)", "RandomState(3)"])
def test_a_seeded_generator_of_numpy_continues_in_the_job(run, made):
    write({"helper.py": f"import numpy\nDICE = numpy.random.{made}\n"})
    main = "import helper\n" + program("helper.DICE.normal()", "float(helper.DICE.normal())")
    in_job, here = run(main + "RESULT = RESULT, helper.DICE.normal()\n", "native")
    assert in_job == here


VAULT = """
import functools, os
DEBUG = False
KEY = os.environ["SHOP_REGION"]
class Login:
    def __init__(self):
        self.key = os.environ["SHOP_REGION"]
@functools.cache
def login():
    return Login()
@functools.cache
def key():
    return DEBUG and None or os.environ["SHOP_REGION"]
@functools.cache
def header():
    return DEBUG and None or KEY
"""


@pytest.mark.parametrize(
    ("change", "expression", "is_noted"),
    [
        ("Local.key = helper.login().key", "helper.login().key", False),
        ("helper.DEBUG = True; helper.key()", "helper.key()", True),
        ("helper.DEBUG = True; helper.header()", "helper.header()", True),
    ],
    ids=["only read", "environment", "global"],
)
def test_cached_input_of_the_caller_stays_at_home(run, sent, monkeypatch, capsys, change, expression, is_noted):
    monkeypatch.setenv("SHOP_REGION", "swordfish")
    write({"helper.py": VAULT})
    assert run("import helper\n" + program(change, expression), env={"SHOP_REGION": "job"}) == "job"
    assert sent
    assert not any(b"swordfish" in content for content in sent)
    assert ("may read input from your machine" in capsys.readouterr().err) == is_noted


def test_an_outdated_cache_is_sent_or_stops_the_call(run, capsys):
    assert run(program("shop.due(1); shop.FEE = 4", "shop.due(1)")) == 7
    assert "cached in shop.due are sent" in capsys.readouterr().err
    change = "list(map(shop.due, range(10_001))); shop.FEE = 5"
    with pytest.raises(quorate.errors.InvalidField, match=r"shop\.due again.*call shop\.due\.cache_clear"):
        run(program(change, "shop.due(1)"))
    assert run(program(f"{change}; shop.due.cache_clear()", "shop.due(1)")) == 5


@pytest.mark.parametrize("seed", [None, 5])
def test_the_calls_of_a_map_never_share_the_numbers_of_a_used_generator(run, seed):
    helper = f"""
        import random
        SEED = {seed}
        DICE = random.Random(SEED)
        class Walk:
            def __init__(self):
                self.dice = random.Random({seed or ""})
        WALK = Walk()
    """
    write({"helper.py": textwrap.dedent(helper)})
    source = """
        import helper
        import quorate

        @quorate.job(**OPTIONS)
        def draw(n):
            return helper.DICE.random(), helper.WALK.dice.random()

        FIRST = helper.DICE.random(), helper.WALK.dice.random()
        RESULT = FIRST, draw.map([1, 2, 3])
    """
    if seed:
        with pytest.raises(quorate.FunctionFailed, match="the same random numbers as another"):
            run(source)
        return
    first, drawn = run(source)
    assert [len(set(column)) for column in zip(*drawn, strict=True)] == [3, 3]
    assert set(first).isdisjoint(drawn[0])


def test_a_connection_on_a_class_and_a_log_file_are_left_to_the_job(run, capsys):
    change = "shop.Store.connect(); shop.OUT = open('log.txt', 'w')"
    expression = "shop.Store.connect().execute('select 5').fetchone(), shop.OUT.write('x')"
    assert run(program(change, expression) + "shop.OUT.close()\n") == ((5,), 1)
    notes = capsys.readouterr().err
    assert "cached in shop.Store._connection cannot travel" in notes


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize(
    ("change", "is_changed"),
    [
        ("helper.WRAPPER.width = 3", True),
        ("helper.WORDS.append('b')", True),
        ("helper.WRAPPER._limit = 3", True),
        ("helper.WRAPPER.wrap('a b'); helper.WORDS.count('b')", False),
    ],
)
def test_an_object_of_a_library_is_left_to_the_job_only_if_both_have_the_same_state(run, change, is_changed, when):
    helper = "import collections, textwrap\nWRAPPER = textwrap.TextWrapper()\nWORDS = collections.UserList()\n"
    write({"helper.py": helper})
    main = "import helper\n" + program(change, "helper.WRAPPER.wrap('ab cd'), ''.join(helper.WORDS)", when)
    if is_changed:
        with pytest.raises(quorate.FunctionFailed, match=r"helper\.(WRAPPER|WORDS).*unsent-state"):
            run(main)
    assert run(main, allow=["unsent-state"] if is_changed else []) == (["ab cd"], "")


@pytest.mark.parametrize("call", ["draw()", "draw.map([0, 1])[1]"])
def test_a_call_fails_only_if_a_library_draws_from_a_seed_that_stayed_at_home(run, call):
    source = """
        import random, statistics, uuid
        import quorate
        random.seed(1)

        @quorate.job(**OPTIONS)
        def draw(n=0):
            return len(statistics.NormalDist().samples(COUNT)), uuid.uuid4().version

        RESULT = CALL
    """.replace("CALL", call)
    assert run(source.replace("COUNT", "0")) == (0, 4)
    with pytest.raises(quorate.errors.QuorateError, match="the seed in line 4 of"):
        run(source.replace("COUNT", "2"))
    assert run(source.replace("COUNT", "2"), allow=["unsent-state"]) == (2, 4)


def test_a_table_is_not_sampled_without_its_seed_and_keeps_its_format(run):
    source = """
        import numpy as np, pandas as pd
        import quorate
        np.random.seed(0)
        pd.set_option("display.precision", 2)

        @quorate.job(**OPTIONS)
        def show():
            return pd.Series([1 / 3]).METHOD().to_string()

        try:
            RESULT = show()
        finally:
            pd.reset_option("display.precision")
    """
    assert run(source.replace("METHOD", "copy"), "native") == "0    0.33"
    with pytest.raises(quorate.errors.BadScript, match="the seed in line 4 of"):
        run(source.replace("[1 / 3]", "[1, 2, 3]").replace("METHOD", "sample"), "native")


def test_a_used_value_from_the_command_line_stops_the_call(run, monkeypatch):
    helper = "import sys\ndef read(): return sys.argv[1:]\nWORDS = read()\nCOUNT = len(WORDS)\nRATE = 3\n"
    write({"helper.py": helper + "if __name__ == '__main__':\n    RATE = sys.argv[1]\n"})
    monkeypatch.setattr(sys, "argv", ["main.py", "--fast"])
    with pytest.raises(quorate.errors.InvalidField, match=r"helper\.COUNT comes from your command line"):
        run("import helper\n" + program("pass", "helper.COUNT"))
    assert run("import helper\n" + program("pass", "helper.COUNT"), allow=["unsent-state"]) == 0
    assert run("import helper\n" + program("pass", "helper.RATE")) == 3
    write({"settings.py": "import sys\nWORDS = []\nWORDS.extend(sys.argv[1:])\n"})
    with pytest.raises(quorate.errors.InvalidField, match="importing settings passes on your command line"):
        run("import settings\n" + program("pass", "len(settings.WORDS)"))


def test_a_loop_of_single_calls_does_not_repeat_the_numbers_of_a_seeded_generator(run):
    source = """
        import quorate, shop

        @quorate.job(**OPTIONS)
        def draw(name):
            return shop.DICE.random() if name == "seeded" else shop.NOISE.random()

        RESULT = len({draw(NAME) for _ in range(2)})
    """
    with pytest.raises(quorate.FunctionFailed, match=r"the same random numbers as another.*unsent-state"):
        run(source.replace("NAME", "'seeded'"))
    assert run(source.replace("NAME", "'seeded'"), allow=["unsent-state"]) == 1
    assert run(source.replace("NAME", "'fresh'")) == 2
    assert run(source.replace("NAME", "'fresh'"), seed=4) == 1


def test_a_setting_below_the_call_stops_nothing():
    start = "import quorate, string\n@quorate.job\ndef f(n): string.digits\n"
    write({"main.py": start + "f.map([])\nstring.digits = string.digits\nf.map([])\n"})
    with pytest.raises(quorate.errors.InvalidField, match="line 5") as stop:
        runpy.run_path(str(Path.cwd() / "main.py"))
    assert [entry.lineno + 1 for entry in stop.traceback if Path(entry.path).name == "main.py"] == [6]


def test_a_package_that_is_installed_into_any_directory_is_not_the_users_own(monkeypatch):
    write({"lib/tool.py": "", "lib/mine.py": "", "lib/tool-1.0.dist-info/RECORD": "tool.py,sha256=0,0\n"})
    monkeypatch.syspath_prepend(Path.cwd() / "lib")
    assert [is_own_file(str(Path.cwd() / "lib" / name)) for name in ("tool.py", "mine.py")] == [False, True]


def test_a_program_that_changes_nothing_sends_nothing_more(run, sent):
    assert run(program("pass", "shop.bill(shop.TILL.total()), shop.DICE.random() < 1")) == (7, True)
    assert sent
    assert not any(b"__caller_state__" in content for content in sent)


def test_a_loaded_module_that_does_not_import_the_jobs_modules_changes_nothing(run, sent):
    source = """
        from itertools import chain
        import types

        shop = types.SimpleNamespace(PRICES={})
        shop.PRICES["tea"] = shop.FEE = shop.HEADERS = 1
        setattr(shop, "TOKEN", chain)
    """
    write({"bystander.py": textwrap.dedent(source)})
    assert run("pass\n" + program("pass", "shop.FEE, len(PRICES), len(shop.HEADERS)"))[0] == 7
    for name in [name for name in sys.modules if name.partition(".")[0] in ("shop", "chain")]:
        del sys.modules[name]
    assert run("import bystander\n" + program("pass", "shop.FEE, len(PRICES), len(shop.HEADERS)"))[0] == 7
    assert sent[0] == sent[1]


@pytest.mark.parametrize(
    "files",
    [
        {"starter.py": "def start():\n    import shop\n    shop.HOOKS.append(3)\nstart()"},
        {
            "starter.py": "import helper\nhelper.start()",
            "helper.py": "import shop\ndef start(): shop.HOOKS.append(3)",
        },
        {"starter.py": "import importlib\nstore = importlib.import_module('sh' + 'op')\nstore.HOOKS.append(3)"},
    ],
    ids=["in a function", "through another module", "by a computed name"],
)
def test_a_change_by_the_import_of_a_module_that_the_job_lacks_travels(run, files):
    write(files)
    assert run("import starter\n" + program("pass", "shop.HOOKS")) == [3]


def test_a_change_through_a_package_without_a_file_travels(run):
    write({"bare/rates.py": "TABLE = {'a': 1}", "starter.py": "import bare\nbare.rates.TABLE['a'] = 5"})
    assert run("from bare import rates\nimport starter\n" + program("pass", "rates.TABLE")) == {"a": 5}


def test_a_number_that_differs_from_the_arithmetic_in_its_source_travels(run, monkeypatch):
    write({"helper.py": "RATE = -1 / 4"})
    monkeypatch.syspath_prepend(Path.cwd())
    monkeypatch.setattr("helper.RATE", 0.5)
    assert run("import helper\n" + program("pass", "helper.RATE")) == 0.5


def test_the_calls_of_a_map_do_not_share_the_generator_behind_an_imported_function(run):
    write({"helper.py": "from random import random\nimport shop\nSIZE = shop.FEE * 2\ndef draw(): return random()"})
    source = """
        import helper, quorate, shop
        shop.FEE = 3

        @quorate.job(**OPTIONS)
        def draw(n):
            return helper.draw()

        RESULT = draw.map([1, 2, 3])
    """
    assert len(set(run(source))) == 3


def test_a_connection_that_a_module_assigns_after_its_import_of_the_function_stops_the_run(run):
    helper = """
        import sqlite3
        LINK = None
        def connect():
            global LINK
            LINK = LINK or sqlite3.connect(":memory:")
            return LINK
    """
    bare = """
        import helper, quorate

        @quorate.job(here=True, runtime="python-small")
        def count():
            return helper.connect().execute("select count(*) from sqlite_master").fetchone()
    """
    starter = """
        import bare, sqlite3
        def prepare():
            bare.helper.LINK = sqlite3.connect(":memory:")
    """
    sources = {"helper.py": helper, "bare.py": bare, "starter.py": starter}
    write({name: textwrap.dedent(source) for name, source in sources.items()})
    with pytest.raises(quorate.FunctionFailed, match=r"helper\.LINK, which your program has changed"):
        run("import starter\nstarter.prepare()\nRESULT = starter.bare.count()")


def test_an_inner_function_keeps_its_own_generator_and_may_call_another_job(run):
    write(
        {"helper.py": "import quorate, random, shop\nDICE = random.Random()\n@quorate.job\ndef fee(): return shop.FEE"}
    )
    source = """
        import helper
        import quorate
        import shop

        def main():
            @quorate.job(**OPTIONS)
            def probe():
                return helper.DICE.random() < 1, helper.fee()

            shop.FEE = 2
            return probe()

        RESULT = main()
    """
    assert run(source) == (True, 2)


def test_the_instances_of_the_main_script_travel_with_the_attributes_that_the_function_uses(run, sent):
    source = """
        import argparse
        import quorate

        class Basket:
            def __init__(self):
                self.items = []

        basket = Basket()
        options = argparse.Namespace(factor=1)

        @quorate.job(**OPTIONS)
        def total():
            return options.factor * sum(basket.items), type(basket).__name__

        basket.items += [2, 3]
        options = argparse.Namespace(factor=4, password="sword" + "fish")
        RESULT = total()
    """
    assert run(source) == (20, "Basket")
    assert sent
    assert not any(b"swordfish" in content for content in sent)


def test_a_later_cell_of_a_notebook_replaces_what_the_function_uses(run, monkeypatch):
    cells = [
        "import quorate, shop\nshop.SCALE = 3\ndef bonus(): return 1",
        "@quorate.job(**OPTIONS)\ndef probe(): return shop.SCALE, bonus(), shop.bill(1)",
        "def bonus(): return 2",
        "shop.fee = lambda n: -n",
        "RESULT = probe()",
    ]
    for number, cell in enumerate(cells):
        monkeypatch.setitem(linecache.cache, f"<cell {number}>", (len(cell), None, cell.splitlines(True), ""))
    source = f"""
        _ih = []
        for number, cell in enumerate({cells!r}):
            _ih.append(cell)
            exec(compile(cell, f"<cell {{number}}>", "exec"))
    """
    assert run(source) == (3, 2, -1)


def test_the_job_opens_its_own_connection_where_the_module_does_so_on_first_use(run, capsys):
    assert run(program("shop.database()", "shop.database().execute('select 5').fetchone()")) == (5,)
    assert "cached in shop._database cannot travel" in capsys.readouterr().err


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize(
    ("change", "expression", "said"),
    [
        (
            "next(shop.STEPS)",
            "next(shop.STEPS)",
            r"shop\.STEPS, which (your program has changed|differs).* type generator",
        ),
        ("shop.DICE = iter([1])", "shop.DICE.random()", r"shop\.DICE, .* type list_iterator"),
        ("shop.FEE = (n for n in [1])", "shop.bill(1)", r"shop\.FEE, .* type generator cannot travel"),
        ("shop.SCALE = 3", "[vars(__import__('SHOP'.lower()))['scale'.upper()], shop.OLD]", "refer to it by name"),
    ],
)
def test_a_run_that_reads_a_value_that_was_not_sent_stops(run, change, expression, said, when):
    with pytest.raises(RuntimeError, match=said):
        run(program(change, expression, when))


@pytest.mark.parametrize("runtime", ["python-small", "native"])
def test_only_the_call_that_reads_it_stops_even_if_it_catches_the_error(run, runtime):
    source = """
        import quorate
        import shop

        @quorate.job(**OPTIONS)
        def roll(is_random):
            try:
                return next(shop.STEPS) if is_random else 1
            except BaseException:
                return 2

        next(shop.STEPS)
        calls = roll.options(parts=1).submit_map([False, True, False])
        RESULT = calls.succeeded(), str(calls.failed()[1])
    """
    values, error = run(source, runtime)
    assert values == {0: 1, 2: 1}
    assert "the function reads shop.STEPS" in error


def test_a_spawned_worker_has_the_changes_too(run):
    source = """
        import multiprocessing
        import quorate
        import shop

        def work(n):
            return shop.bill(n)

        @quorate.job(**OPTIONS)
        def total():
            with multiprocessing.get_context("spawn").Pool(1) as pool:
                return pool.map(work, [10])

        shop.FEE = 3
        RESULT = total()
    """
    assert run(source, "native") == [30]
