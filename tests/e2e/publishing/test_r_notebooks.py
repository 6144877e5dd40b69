"""Notebooks in R. The messages of a kernel become outputs; with QUORATE_LONG=1, the real IRkernel runs in the jail."""

import json
import os

import pytest
from tests.support.programs.emulated import emulated
from tests.support.programs.native_steps import files_of, record_of, run_steps
from tests.support.programs.r_notebooks import r_notebook

from quorate.environments.conda.locking import CondaNeeds, lock_conda
from quorate.environments.conda.project import CondaProject
from quorate.environments.version_options import VersionOptions
from quorate.guest.starter import r_notebook as runner
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.scripts.languages.r.needs import RNeeds

pytestmark = pytest.mark.slow


def test_messages_become_outputs_and_a_cell_without_a_reply_fails(tmp_path, monkeypatch):
    sent = [
        (1, "execute_input", {"execution_count": 1}),
        (1, "stream", {"name": "stdout", "text": "gone"}),
        (1, "clear_output", {"wait": True}),
        (1, "stream", {"name": "stdout", "text": "kept"}),
        (1, "clear_output", {"wait": True}),
        (1, "execute_reply", {"status": "error", "evalue": "\x1b[1mbad\n"}),
        (2, "execute_input", {"execution_count": 2}),
    ]
    lines = (json.dumps(dict(zip(("cell", "type", "content"), one, strict=True))) + "\n" for one in sent)
    (tmp_path / "messages").write_text("".join(lines) + '{"cell": 2, "ty')
    monkeypatch.setattr(runner, "MESSAGES", str(tmp_path / "messages"))
    cells = [{}, {}]
    replies = runner._add_outputs(cells)
    assert [cell["outputs"] for cell in cells] == [[{"output_type": "stream", "name": "stdout", "text": "kept"}], []]
    assert runner._describe_failure([{"number": 1, "may_fail": False}], replies, 0) == "cell 1 failed\nbad"
    tolerant = [{"number": number, "may_fail": True} for number in (1, 2)]
    assert runner._describe_failure(tolerant, replies, 0) == "R ended with exit code 0 before the end of cell 2"


def run_cells(*cells):
    files = {"nb/a.ipynb": r_notebook(*cells), "nb/in.txt": "Größe\n"}
    needs = CondaNeeds(interpreters=[RNeeds({"a.ipynb": r_notebook().encode()}, CondaProject(), VersionOptions())])
    lock = EnvironmentLock(conda=lock_conda(CondaProject(), needs, VersionOptions(), print).packages, wheels=())
    return run_steps(["nb/a.ipynb"], files, lock)


if os.environ.get("QUORATE_LONG"):

    def test_the_real_kernel_gives_the_same_bytes_on_another_processor():
        cells = ('writeLines(readLines("in.txt"))', "runif(1); new.env()", "plot(1:3)", ("stop(1)", "raises-exception"))
        first = run_cells(*cells)
        assert (first.exit_code, first.output.decode()) == (0, "Größe\n")
        assert "random" in record_of(first)
        outputs = [cell["outputs"][0] for cell in json.loads(files_of(first)["nb/a.ipynb"])["cells"]]
        assert [one["output_type"] for one in outputs] == ["stream", "display_data", "display_data", "error"]
        assert outputs[2]["data"]["image/png"].startswith("iVBOR")
        with emulated():
            again = run_cells(*cells)
        assert (again.output, again.files) == (first.output, first.files)

    def test_a_failing_cell_and_a_missed_package_fail_the_job():
        failed = run_cells('read.csv("unsent.csv")', 'cat("never")')
        assert (failed.exit_code, failed.output) == (1, b"")
        assert b"nb/a.ipynb: cell 1 failed" in failed.log
        assert "nb/unsent.csv" in record_of(failed)["missing"]
        lacking = run_cells("require(svglite)")
        assert lacking.exit_code == 1
        assert b"needs the R package svglite" in lacking.log
