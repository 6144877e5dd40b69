"""Scripts that use the clock to tell results apart, and scripts that ask for secret random numbers."""

import pytest
from tests.support.programs.scripts import run_script, write

from quorate.client.records.run_record_check import RunRecord

pytestmark = pytest.mark.slow

# The tests must not cross into the next minute. A look for this path moves the clock by a second.
EARLY_IN_A_MINUTE = """import os, time
from datetime import datetime
while datetime.now().second > 45:
    os.path.exists("/dev/job/second")
"""


def run(source, name="job.py", **request):
    write({name: source})
    element, log = run_script(name, "native", **request)
    assert element.ok, log
    return element


def texts(element, name):
    words = element.record.decode().split("\0")[:-1]
    return [text for key, text in zip(words[::2], words[1::2], strict=True) if key == name]


def test_results_that_are_named_by_the_second_are_all_kept():
    source = """import os, time
from datetime import datetime
for form in ("a_%Y%m%d_%H%M%S", "b %I.%M.%S %p"):
    for size in "345":
        open(f"{datetime.now():{form}}.txt", "w").write(size)
for size in "345":
    open(f"c{int(time.time())}.txt", "w").write(size)"""
    element = run(source, environment={"TZ": "Asia/Kolkata"})
    assert sorted(element.files.values()) == [b"3"] * 3 + [b"4"] * 3 + [b"5"] * 3
    assert RunRecord(None, [element]).notes() == []


def test_only_a_name_that_is_made_anew_from_the_minute_counts_as_overwritten():
    source = """stamp = time.strftime("%H%M")
for size in "345":
    print(datetime.now(), time.time(), time.strftime("%H:%M:%S"))
    open(f"progress_{stamp}.txt", "w").write(size)
for size in "345":
    open(f"run_{datetime.now():%H%M}.txt", "w").write(size)"""
    (name,) = texts(run(EARLY_IN_A_MINUTE + source), "overwritten")
    assert name.startswith("/run_")


def test_a_shell_script_keeps_names_by_the_second_and_records_those_by_the_minute():
    source = """while [ "$(date +%-S)" -gt 45 ]; do test -e /dev/job/second || true; done
for size in 3 4 5; do echo $size > "second_$(date +%H%M%S)"; done
for size in 3 4 5; do echo $size > "minute_$(date +%H%M)"; done"""
    element = run(source, "job.sh")
    assert sum(name.startswith("second_") for name in element.files) == 3
    assert [name.partition("_")[0] for name in texts(element, "overwritten")] == ["/minute"]


def test_replicates_that_are_seeded_from_the_clock_differ():
    source = """import random, time
def replicate(units):
    random.seed(int(time.time() * units) % 2**32)
    return random.random()
print([len({replicate(units) for _ in range(10)}) for units in (1000, 1)])"""
    assert run(source).written == b"[10, 10]\n"


def test_the_input_and_the_seed_decide_the_fraction_of_the_second():
    source = "import time; print(time.time_ns() % 10**5)"
    cases = ((b"a", 0), (b"a", 0), (b"b", 0), (b"a", 1))
    first, again, *others = (run(source, inputs=[given], seed=seed).written for given, seed in cases)
    assert first == again
    assert len({first, *others}) == 3


@pytest.mark.parametrize(
    ("source", "is_secret"),
    [
        ("import random; random.SystemRandom().random()", True),
        ("import secrets; secrets.token_hex()", True),
        ("import logging, multiprocessing, secrets, tempfile, uuid; uuid.uuid4(); logging.warning(1)", False),
    ],
)
def test_the_record_says_whether_the_script_drew_secret_numbers(source, is_secret):
    element = run(source)
    assert (bool(texts(element, "secret")), texts(element, "clock")) == (is_secret, [])
