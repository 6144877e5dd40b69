"""A pipe that has had no data so far, as under ssh, never gives a program an empty input unnoticed."""

from __future__ import annotations

import pytest
from tests.support.programs.scripts import run_script, write

from quorate.cli.jobs.job_draft import refuse_pending_input
from quorate.client.records.draft_origin import Origin
from quorate.client.records.run_record_check import RunRecord
from quorate.errors import BadScript, InvalidField
from quorate.scripts.request import RunRequest

pytestmark = pytest.mark.slow

READERS = ["sys.stdin.read()", "list(sys.stdin.buffer)", "list(fileinput.input())", "open(0).read()"]


def require_complete(element, *, is_input_pending):
    origin = Origin(folder=b"", sent=(), read_ns=0, allowed=(), is_input_pending=is_input_pending)
    RunRecord(origin, [element]).require_complete(None)


@pytest.mark.parametrize("runtime", ["python-small", "native"])
@pytest.mark.parametrize("expression", [*READERS, "sys.stdin.isatty()"])
def test_a_script_fails_only_if_it_reads(expression, runtime):
    write({"job.py": f"import fileinput, sys\nprint(bool({expression}))"})
    element, log = run_script("job.py", runtime)
    assert (element.written, log) == (b"False\n", "")
    require_complete(element, is_input_pending=False)
    if expression in READERS:
        with pytest.raises(BadScript, match=r"reads standard input.*--input -"):
            require_complete(element, is_input_pending=True)
    else:
        require_complete(element, is_input_pending=True)


def test_a_program_without_such_a_record_is_refused():
    refuse_pending_input(RunRequest(program="job.py", is_input_pending=True))
    refuse_pending_input(RunRequest(program="job.R"))
    with pytest.raises(InvalidField, match=r"open pipe.*--input -"):
        refuse_pending_input(RunRequest(program="job.R", is_input_pending=True))
