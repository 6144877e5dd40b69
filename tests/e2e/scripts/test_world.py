"""Times of change, random numbers and variables: a script gets those of its user, or the run says that it did not."""

import os
import random

import pytest
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import output_of, run_script, write

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.records.run_record_check import RunRecord
from quorate.errors import InvalidField

pytestmark = pytest.mark.slow


def recorded(source, name, runtime="python-small", **request):
    write({"job.py": source})
    element, log = run_script("job.py", runtime, **request)
    assert element.status == "success", log
    words = element.record.decode().split("\0")[:-1]
    return [text for key, text in zip(words[::2], words[1::2], strict=True) if key == name]


def input_of(source, **request):
    write({"job.py": source})
    os.utime("job.py", (1, 1))
    with runtimes_visible("python-small"):
        return builder_of(RunRequest(program="job.py", **request)).build().input


def test_files_and_folders_keep_their_times_of_change_and_do_not_come_back():
    source = """import filecmp, os
print([os.stat(path).st_mtime_ns for path in ("logs/a", "logs/b", "logs", "other", __file__)])
print(max(["logs/a", "logs/b"], key=os.path.getctime), filecmp.cmp("logs/a", "logs/b"))"""
    times_ns = {"logs/a": 1_600_000_000_000_000_123, "logs/b": 10**18, "logs": 5 * 10**9, "c": 7, "job.py": 9}
    write({"logs/a": "1", "logs/b": "2", "c": "3", "job.py": source})
    for path, time_ns in times_ns.items():
        os.utime(path, ns=(0, time_ns))
    element, log = run_script("job.py", folders=["logs"], files=["other=c"])
    assert (element.written.decode(), element.files, log) == (f"{list(times_ns.values())}\nlogs/a False\n", {}, "")


@pytest.mark.parametrize(
    ("source", "anonymous", "is_same_job"),
    [
        ("import os; print(open('a').read(), os.stat('a').st_size)", False, True),
        ("import os; print(os.path.getmtime('a'))", False, False),
        ("import os; print(os.path.getmtime('a'))", True, True),
    ],
)
def test_a_touched_file_makes_another_job_only_if_the_script_gets_its_time(source, anonymous, is_same_job):
    write({"a": "1"})
    notes = []
    request = {"files": ["a"], "anonymous": anonymous, "note": notes.append, "seed": 0}
    before = input_of(source, **request)
    assert input_of(source, **request) == before
    os.utime("a", (5, 5))
    assert (input_of(source, **request) == before) == is_same_job
    assert any("no modification times" in line for line in notes) == anonymous


def test_each_run_draws_other_numbers_unless_the_seed_is_named_or_the_script_has_its_own():
    source = """import random, uuid, numpy as np
print(random.random(), np.random.rand(), np.random.default_rng().random(), uuid.uuid4())
random.seed(5)
print(random.random())"""
    first, again, *others = (output_of(source, "python", seed=seed).split() for seed in (0, 0, None, None))
    assert first == again
    *unseeded, seeded = (set(values) for values in zip(first, *others, strict=True))
    assert ([len(values) for values in unseeded], seeded) == ([3] * 4, {str(random.Random(5).random())})


def test_a_program_without_random_numbers_takes_no_seed():
    write({"empty.wat": '(module (memory (export "memory") 1) (func (export "run")))'})
    with pytest.raises(InvalidField, match=r"^seed: this option applies only to scripts"):
        builder_of(RunRequest(program="empty.wat", seed=1))


@pytest.mark.parametrize(
    ("runtime", "source", "draws"),
    [
        ("python-small", "from random import choice; choice('ab')", True),
        ("python-small", "import random; random.random(); random.seed(1)", True),
        ("python-small", "import random; random.seed(1); random.seed(); random.random()", True),
        ("python-small", "import random; random.Random().random()", True),
        ("python-small", "import uuid; uuid.uuid4()", True),
        (
            "python-small",
            "import random; random.seed(a=1); random.random(); r = random.Random(); r.seed(2); r.random()",
            False,
        ),
        ("python-small", "import random, tempfile, uuid; tempfile.mkdtemp(); random.Random(1).random()", False),
        ("python", "import scipy.stats", False),
        ("python", "import secrets; secrets.randbelow(5)", True),
        ("python", "import pandas; pandas.Series([1, 2, 3]).sample(2)", True),
        ("python", "from numpy.random import default_rng; default_rng(None).normal()", True),
        ("python", "import numpy; numpy.random.RandomState().rand()", True),
        (
            "python",
            "import numpy.random as r, pandas, joblib; r.default_rng(); r.default_rng(1).random()\n"
            "r.seed(1); r.rand()\n"
            "r.RandomState(1).rand(); pandas.Series([1, 2]).sample(1, random_state=1); joblib.Parallel()([])",
            False,
        ),
    ],
)
def test_the_record_says_whether_the_script_drew_without_a_seed(runtime, source, draws):
    assert bool(recorded(source, "random", runtime)) == draws


def test_the_record_has_the_variables_that_the_script_itself_missed():
    source = """import os, shutil
os.getenv("RATE"), "DEBUG" in os.environ, os.environ.get("SENT"), os.path.expandvars("$DATA")
shutil.get_terminal_size()"""
    assert recorded(source, "variables", environment={"SENT": "1"}) == ["RATE", "DEBUG", "DATA"]


@pytest.mark.parametrize(("use", "is_listed"), [("list(os.environ.items())", True), ("os.environ.copy()", False)])
def test_the_record_says_whether_the_script_listed_its_variables(use, is_listed):
    assert bool(recorded(f"import os\n{use}", "all_variables")) == is_listed


def test_the_programs_that_uuid_seeks_are_not_files_of_the_user():
    assert recorded("import uuid\nuuid.uuid1()", "missing") == []


@pytest.mark.parametrize(("call", "is_local"), [("now()", True), ("now(datetime.UTC).timestamp()", False)])
def test_the_record_says_whether_the_script_missed_a_zone_that_did_not_travel(call, is_local):
    assert bool(recorded(f"import datetime; datetime.datetime.{call}", "zone", anonymous=True)) == is_local


def test_the_run_names_the_variables_and_locales_that_only_the_user_has(monkeypatch):
    monkeypatch.setenv("RATE", "2")
    monkeypatch.setenv("LC_ALL", "fr_FR.UTF-8")
    source = """import locale, os
os.getenv("RATE"), os.getenv("NOT_SET_ANYWHERE")
for name in (None, "C", "", "de_DE"):
    locale.setlocale(locale.LC_ALL, name)"""
    write({"job.py": source})
    variables, locales = RunRecord(None, [run_script("job.py", allow=["unsent-variables"])[0]]).notes()
    assert "variable RATE, which" in variables
    assert "no locale fr_FR.UTF-8, de_DE:" in locales.replace(" and de_", ", de_")


@pytest.mark.parametrize(
    ("source", "warning"),
    [
        ("from array import array; array('l')", "32-bit"),
        ("import struct; form = '2iL'; struct.pack(form, 1, 2, 3)", "32-bit"),
        ("import struct; struct.pack('<l', 1), struct.pack('q', 1), struct.pack(f'<{1}l', 1)", ""),
        (
            "import subprocess\ntry: subprocess.run(['ls'])\nexcept Exception: pass",
            "cannot start operating system processes",
        ),
    ],
)
def test_what_would_differ_without_an_error_gets_a_warning(source, warning):
    notes = []
    input_of(source, note=notes.append)
    assert [warning in note for note in notes] == [True] * bool(warning)


def test_secret_numbers_are_new_in_each_run_and_a_key_still_finds_the_job():
    source = "import secrets; print(secrets.token_hex())"
    assert output_of(source) != output_of(source)
    with runtimes_visible("python-small"):
        first, again = (builder_of(RunRequest(program="job.py", runtime="python-small")).build() for _ in range(2))
    assert first.fingerprint == again.fingerprint
