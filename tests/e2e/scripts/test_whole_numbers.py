"""Whole numbers in a runtime of 32 bits are those of this machine."""

import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.programs.scripts import output_of, run_script, write

pytestmark = pytest.mark.slow

IDIOMS = Path(__file__).with_name("whole_number_idioms.txt").read_text().splitlines()[1:]
PROBE = """
import ast, io, pickle, sys, warnings
from collections import defaultdict
import numpy as np, pandas as pd
from scipy import signal, sparse, special, stats
from sklearn.preprocessing import LabelEncoder

warnings.simplefilter("ignore")
csv = lambda: io.StringIO("id,cents\\n4100000001,1500000000\\n4100000002,1500000000\\n")
orders, mask = pd.read_csv(csv()).assign(shop=["a", "a"]), np.ones(70_000, bool)

def raised(compute):
    try:
        with np.errstate(all="raise"):
            return compute()
    except FloatingPointError as error:
        return str(error)

def shown(value):
    if isinstance(value, (tuple, list)):
        return [shown(each) for each in value]
    return (value.tolist(), str(value.dtype)) if hasattr(value, "tolist") else value

for idiom in IDIOMS:
    *steps, last = ast.parse(idiom).body
    try:
        exec(compile(ast.Module(steps, []), "idiom", "exec"))
        print(shown(eval(compile(ast.Expression(last.value), "idiom", "eval"))))
    except Exception as error:
        print("stops:", ascii(error))
"""


def test_everyday_idioms_give_the_values_and_types_of_64_bits():
    there = output_of(f"IDIOMS = {IDIOMS!r}\n{PROBE}", "python").splitlines()
    here = subprocess.run([sys.executable, "job.py"], capture_output=True, text=True, check=True).stdout.splitlines()
    assert not [line for line in here if line.startswith("stops:")]
    assert dict(zip(IDIOMS, there, strict=True)) == dict(zip(IDIOMS, here, strict=True))


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("np.array([1e19]).astype(int)", "1e+19 does not fit into int64"),
        ("np.array(np.array([3e9]), dtype=np.int32)", "3000000000.0 does not fit into int32"),
        ("pd.Series([3e9]).astype('int32')", "3000000000.0 does not fit into int32"),
        ("np.take([1, 2], np.array([2**32]))", "4294967296 does not fit into int32"),
        ("a = pd.Index([1, 2, 3]).argsort(); a *= 2_000_000_000", "4000000000 does not fit into int32"),
    ],
)
def test_a_value_that_does_not_fit_stops_the_script(line, error):
    write({"job.py": f"import numpy as np, pandas as pd\n{line}"})
    element, log = run_script("job.py", "python")
    assert (element.exit_code, log.splitlines()[-1]) == (1, f"OverflowError: {error}")


@pytest.mark.parametrize("runtime", ["python-small", "python"])
def test_maxsize_is_above_large_numbers_and_still_a_size(runtime):
    source = """
import csv, itertools, sys
from sys import maxsize
csv.field_size_limit(maxsize)
print(min(sys.maxsize, 5_000_000_000), 3e9 < maxsize, -maxsize - 1, *itertools.islice("abc"[:maxsize], 1, maxsize))
"""
    assert output_of(source, runtime) == f"5000000000 True {-(2**63)} b c\n"
