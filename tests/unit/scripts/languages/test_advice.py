"""Advice follows from the error alone, and a step is refused what only the starter gives."""

import pytest

from quorate.errors import BadScript, MissingPackage
from quorate.scripts.languages.python.script import Script, packed_script
from quorate.scripts.languages.python.unsupported_calls import advice_for

pytestmark = pytest.mark.slow


def log_of(line, error):
    return f'Traceback (most recent call last):\n  File "job.py", line 1, in <module>\n    {line}\n{error}\n'.encode()


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("if engine == 'pyarrow': read()", "FileNotFoundError: [Errno 44] No such file or directory: 'a.csv'"),
        ("open(name)", "FileNotFoundError: [Errno 44] No such file or directory: 'URLError.csv'"),
        ("row[name]", "KeyError: 'pyarrow'"),
        ("with suppress(RecursionError, URLError): 1 / 0", "ZeroDivisionError: division by zero"),
        ("""assert told != "ModuleNotFoundError: No module named 'a'" """, "AssertionError"),
    ],
)
def test_a_word_that_is_not_the_cause_gives_no_advice(line, error):
    assert advice_for(log_of(line, error)) == ""


def test_an_error_of_several_lines_is_read_to_its_end():
    assert "use CSV" in advice_for(log_of("read()", "ImportError: no engine.\n - `Import pyarrow` failed."))


@pytest.mark.parametrize(
    "source",
    [
        "from threading import Thread as T\nT()",
        "import multiprocessing as mp\nmp.Pool()",
        "import concurrent.futures\nconcurrent.futures.ThreadPoolExecutor()",
        "import asyncio\nasyncio.run(main())",
    ],
)
@pytest.mark.parametrize("runtime", ["python", "python-small"])
def test_only_a_step_is_refused_pools_and_asyncio(source, runtime, tmp_path):
    script, notes = Script("job.py", source.encode(), tmp_path), []
    assert [each.name for each in packed_script(script, runtime, (), notes.append).runtimes] == [runtime]
    assert notes == []
    with pytest.raises((BadScript, MissingPackage), match=r"a step|no module multiprocessing"):
        packed_script(script._replace(is_alone=True), runtime, (), notes.append)
