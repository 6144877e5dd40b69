"""A job has the user's present variables and data, or stops with a fix that works."""

import os
import re
import shlex
import shutil
import sys
from pathlib import Path

import pytest
from tests.support.networks.network import running
from tests.support.programs.native import native_visible
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate import Quorate
from quorate.client.data.data_files import DataSource
from quorate.errors import InvalidField

pytestmark = pytest.mark.slow
RUN = "run --runtime python-small"
NAMED = "import os; print(os.environ.get('THRESHOLD', 'fallback'))"
COMPUTED = "import os; print(os.getenv('threshold'.upper(), 'fallback'))"


@pytest.fixture(scope="module")
def network():
    with runtimes_visible("python-small"), running(3) as started:
        yield started


@pytest.fixture
def typed(network, capfd, monkeypatch):
    cli = cli_for(capfd, monkeypatch, network.home)
    monkeypatch.setenv("THRESHOLD", "0.01")

    def type_line(line, is_refused=False):
        monkeypatch.setattr(sys, "argv", ["quorate", *shlex.split(line)])
        done = cli(*shlex.split(line))
        assert (done.code != 0) == is_refused, done
        return done

    return type_line


def read_fix(done):
    return re.search(r"type: quorate (.*)", " ".join(done.err.split()))[1]


def count_jobs(network):
    with Quorate(home=network.home) as client:
        return len(client.list(1000))


@pytest.mark.parametrize("code", [NAMED, COMPUTED])
def test_a_run_on_this_machine_gets_the_variable(typed, code):
    write({"job.py": code})
    assert typed(f"{RUN} --here job.py").out.split()[-1] == "0.01"


@pytest.mark.parametrize(("code", "paid_jobs"), [(NAMED, 0), (COMPUTED, 1)])
def test_providers_get_the_variable_only_by_name(network, typed, code, paid_jobs):
    write({"job.py": code})
    before = count_jobs(network)
    refused = typed(f"{RUN} job.py", is_refused=True)
    assert (refused.out, count_jobs(network) - before) == ("", paid_jobs)
    assert typed(read_fix(refused)).out == "0.01\n"
    assert typed(f"{RUN} --allow unsent-variables job.py").out == "fallback\n"


def test_a_later_command_in_another_shell_does_not_accept_the_result(typed, monkeypatch):
    write({"job.py": COMPUTED})
    typed(f"{RUN} job.py", is_refused=True)
    monkeypatch.delenv("THRESHOLD")
    assert "--env THRESHOLD" in " ".join(typed("result", is_refused=True).err.split())


@pytest.mark.parametrize("line", [". ./lib/outer.sh", 'source "$(dirname "$0")/lib/outer.sh"'])
def test_a_variable_counts_that_only_a_sourced_file_reads(typed, line):
    files = {"lib/outer.sh": "source lib/inner.sh", "lib/inner.sh": "limit=${THRESHOLD:-fallback}"}
    write(files | {"job.sh": f"{line}\necho $limit"})
    with native_visible():
        assert typed("run --here --dir lib job.sh").out == "0.01\n"


@pytest.mark.parametrize(("name", "printed"), [("'THRESHOLD'", "0.01\n"), ("'threshold'.upper()", "None\n")])
def test_a_variable_that_a_library_reads_counts_if_the_script_names_it(typed, name, printed):
    library = "read = eval('lambda name: os.getenv(name)', {'os': os, '__file__': '/usr/lib/library.py'})"
    write({"job.py": f"import os\n{library}\ndef name(): return {name}\nprint(read(name()))"})
    with native_visible():
        assert typed("run --here --runtime native job.py").out.endswith(printed)


def test_a_public_job_with_a_password_in_an_imported_module_stops_before_paying(network, typed):
    write({"job.py": "import db; print(len(db.URL))", "db.py": "URL = 'postgres://ada:gull4711@db.invalid/x'"})
    before = count_jobs(network)
    said = " ".join(typed(f"{RUN} --public job.py", is_refused=True).err.split())
    assert "db.py seems to have a password" in said
    assert "gull4711" not in said
    assert count_jobs(network) == before
    assert typed(f"{RUN} --public --allow public-password job.py").out == typed(f"{RUN} job.py").out == "36\n"


def test_variables_that_are_only_set_or_harmless_stop_nothing(typed, monkeypatch):
    monkeypatch.setenv("USER", "ada")
    write({"job.py": "import os\n# os.getenv('THRESHOLD')\nos.environ['THRESHOLD'] = '1'\nprint(os.getenv('USER'))"})
    assert typed(f"{RUN} job.py").out == "None\n"


@pytest.mark.parametrize(("value", "is_setting"), [("300", True), ("/var/scratch", False)])
def test_a_name_of_the_system_counts_if_its_value_is_a_setting(typed, monkeypatch, value, is_setting):
    monkeypatch.setenv("TEMP", value)
    write({"job.py": "import os\nprint(os.getenv('TEMP'))"})
    assert (typed("run --here --runtime python-small job.py").out == f"{value}\n") == is_setting


def test_the_advice_for_a_script_without_network_keeps_its_input(typed):
    attempt = "try:\n    urllib.request.urlopen('http://example.invalid/')\nexcept Exception:\n    pass"
    write({"job.py": f"import urllib.request\n{attempt}\nprint(open('n.csv').read())", "n.csv": "7"})
    message = " ".join(typed(f"{RUN} --send-needed job.py", is_refused=True).err.split())
    option = re.search(r"to accept the result, add ([^;]+);", message)[1]
    assert typed(f"{RUN} --send-needed {option} job.py").out == "7\n"


@pytest.mark.parametrize(("added", "path"), [("n.csv", "n.csv"), ("raw/in", "raw/in/x/n.csv")])
def test_an_edited_data_set_stops_the_job_until_it_is_added_again(typed, monkeypatch, added, path):
    write({path: "12", "sub/show.py": f"print(open({path!r}).read())"})
    typed(f"data add {added} --name n")
    before = os.stat(path)
    write({path: "34"})
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    monkeypatch.chdir("sub")
    refused = typed(f"{RUN} --data n show.py", is_refused=True)
    assert typed(f"{RUN} --data n --allow old-data show.py").out == "12\n"
    typed(read_fix(refused))
    assert typed(f"{RUN} --data n show.py").out == "34\n"


def test_a_source_is_read_once_after_a_touch_and_may_be_gone(network, typed, monkeypatch):
    write({"rows/a.csv": "1"})
    typed("data add rows")
    Path("rows/a.csv").touch()
    with Quorate(home=network.home) as client:
        added = client.data("rows")
        monkeypatch.setattr(DataSource, "note", lambda *_: pytest.fail("the source is unchanged"))
        assert client.data("rows") == added
        write({"rows/b.csv": "2"})
        with pytest.raises(InvalidField, match="has changed since you added it"):
            client.data("rows")
        shutil.rmtree("rows")
        assert client.data("rows") == added
