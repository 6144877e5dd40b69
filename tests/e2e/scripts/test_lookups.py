"""A run that looked in vain for a file of this machine is not called done, and destroys no file."""

import os
import time
from pathlib import Path

import pytest
from tests.support.commands import quorate
from tests.support.programs.native import native_visible
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import run_script, write

from quorate.cli.jobs.streamed_output import OutputStreamer
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.unsent_files import RunAgain
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results.array_elements import Element
from quorate.client.results.result_files import save_files
from quorate.errors import BadScript, UnsentFiles
from quorate.execute.engine import Glimpse, Tail

pytestmark = pytest.mark.slow

HERE = {"in.txt": "1", "sales/a.csv": "2", "sales/b.txt": "3", "sales/.env": "KEY=1", "steps/clean.py": "", "out/x": ""}
HIDDEN = "import sys\nname = sys.stdin.read()\n"
"""No reading of the script can tell the name."""


def recorded(source, name="", runtime="python-small", **request):
    write({"job.py": HIDDEN + source})
    element, log = run_script("job.py", runtime, inputs=[name.encode()], **request)
    origin = builder_of(RunRequest(program="job.py", **request)).build().origin
    return RunRecord(origin, [element]), element, log


@pytest.mark.parametrize("runtime", ["python-small", "python", "native"])
@pytest.mark.parametrize(
    ("source", "name", "unsent"),
    [
        ("try: open(name)\nexcept OSError: pass", "in.txt", ["in.txt"]),
        ("open(name, 'a')", "in.txt", ["in.txt"]),
        ("import os; os.path.exists(name) or open(name, 'w')", "in.txt", ["in.txt"]),
        ("import os; os.access(name, os.R_OK); os._exit(0)", "in.txt", ["in.txt"]),
        ("import pathlib; (pathlib.Path(__file__).parent / name).is_file()", "in.txt", ["in.txt"]),
        ("import os; os.mkdir('new'); os.chdir('new'); os.path.isdir(name)", "../sales", ["sales"]),
        ("import os; os.path.exists(name)", "../above.txt", ["../above.txt"]),
        ("import sqlite3; sqlite3.connect(name)", "in.txt", ["in.txt"]),
        ("import configparser; configparser.ConfigParser().read(name)", "in.txt", ["in.txt"]),
        ("import glob; glob.glob(name)", "sales/*.csv", ["sales/a.csv"]),
        (
            "import pathlib; list(getattr(pathlib.Path(), 'rglob')(name))",
            "*.txt",
            ["in.txt", "run2/r.txt", "sales/b.txt"],
        ),
        ("import os; list(os.walk(name))", "sales", ["sales/a.csv", "sales/b.txt"]),
        ("try: __import__(name)\nexcept ImportError: pass", "steps.clean", ["steps/clean.py"]),
        ("import os; os.path.exists(name) or os.makedirs(name)", "run2", ["run2"]),
        ("import glob, os; glob.glob(os.path.abspath(name))", "../*.txt", ["../above.txt"]),
        ("import pathlib; [(up / name).exists() for up in pathlib.Path.cwd().parents]", "above.txt", ["../above.txt"]),
        ("try: open(name, 'w')\nexcept OSError: pass", "out/y", ["out"]),
        (
            "import sqlite3; sqlite3.connect('').executescript(name)",
            "attach 'o.db' as o; create table o.t(x)",
            ["o.db"],
        ),
        ("import os; os.path.exists(name)", "nowhere.txt", []),
        ("open(name, 'w').write('new'); open(name).read()", "in.txt", []),
        ("import pathlib; pathlib.Path(name).resolve().write_text('new')", "in.txt", []),
        ("import shutil; shutil.copyfile(__file__, name)", "in.txt", []),
        ("import os; os.path.exists(name) or os.makedirs(name); open(name + '/x', 'w')", "out", []),
        ("import importlib.metadata as m; list(m.distributions())", "", []),
    ],
)
def test_what_python_would_have_found_is_named(runtime, source, name, unsent):
    write({**HERE, "../above.txt": "", "run2/r.txt": "", "o.db": ""})
    record, element, log = recorded(source, name, runtime)
    assert (element.status, log, [each.source for each in record.unsent()]) == ("success", "", unsent)


def test_libraries_that_replace_older_results_need_nothing():
    write(dict.fromkeys(["t.csv", "t.png", "t.xlsx", "t.txt", "t.npy"], "old"))
    source = """import numpy as np, pandas as pd, matplotlib.pyplot as plt
table = pd.DataFrame({"a": [1.0]}); table.to_csv(name + "csv"); table.to_excel(name + "xlsx"); table.plot()
plt.savefig(name + "png"); np.savetxt(name + "txt", [1]); np.save(name + "npy", [1])"""
    record, element, _ = recorded(source, "t.", "python")
    assert (len(element.files), record.unsent()) == (5, [])


def test_a_file_that_was_sent_or_skipped_is_not_missed():
    write(HERE)
    for request in ({"files": ["in.txt"]}, {"needed": "skip"}):
        recorded("import os; os.path.exists(name)", "in.txt", **request)[0].require_complete(None)
    with pytest.raises(UnsentFiles, match=r"start it again with --file in\.txt"):
        recorded("import os; os.path.exists(name)", "in.txt")[0].require_complete(None)


def told_of(path, source="", **request):
    """What follows if providers say that the script looked for `path`."""
    write({"job.py": source})
    draft = builder_of(RunRequest(program="job.py", **request)).build()
    element = Element(0, "success", 0, b"", {}, b"missing\0" + path.encode() + b"\0")
    RunRecord(draft.origin, [element]).require_complete(draft.on_unsent)


@pytest.mark.parametrize("path", ["in.txt", "sales/.env", "../above.txt"])
def test_no_file_is_sent_on_the_word_of_the_providers(path):
    write({**HERE, "../above.txt": ""})
    with pytest.raises(UnsentFiles):
        told_of(path, "for name in ['sales', '../above']: print(name)", needed="send")


def test_a_yes_or_a_name_in_the_script_lets_it_run_again_and_a_no_keeps_the_result():
    write(HERE)
    for source, request in (("print('sales')", {"needed": "send"}), ("", {"ask": lambda question: True})):
        with pytest.raises(RunAgain) as again:
            told_of("sales/a.csv", source, **request)
        assert list(again.value.request.files) == ["sales/a.csv"]
    told_of("sales/a.csv", ask=lambda question: False)


@pytest.mark.parametrize("record", [b"\xff", b"missing\0", b"listed\0/**\0", b"missing\0\0globbed\0[\0", b"\0" * 10**6])
def test_a_record_of_any_bytes_is_read(record):
    write({"job.py": ""})
    origin = builder_of(RunRequest(program="job.py")).build().origin
    assert RunRecord(origin, [Element(0, "success", 0, b"", {}, record)]).unsent() == []


def saved_here(source, **request):
    write({"history.csv": "old\n"})
    record, element, _ = recorded(source, "history.csv", **request)
    return record, lambda: save_files(element.files, Path(), record.right_to_replace)


@pytest.mark.parametrize(
    ("mode", "request_", "files"),
    [
        ("a", {"needed": "skip"}, {"history.csv": "old\n", "history.1.csv": "new\n"}),
        ("a", {"files": ["history.csv"]}, {"history.csv": "old\nnew\n"}),
        ("w", {}, {"history.csv": "new\n"}),
    ],
)
def test_out_replaces_only_what_python_would(mode, request_, files):
    saved_here(f"open(name, {mode!r}).write('new\\n')", **request_)[1]()
    assert {name: Path(name).read_text() for name in files} == files
    assert len(list(Path().glob("history*"))) == len(files)


def test_out_keeps_a_copy_of_a_file_whose_name_another_had_in_the_job():
    (file,) = saved_here("open(name, 'a').write('new\\n')", files=["history.csv=job.py"])[1]()
    assert (file.how, file.backup.read_text()) == ("replaced", "old\n")


def test_out_keeps_a_file_that_the_user_changed_while_the_job_ran():
    _, save = saved_here("open(name, 'a').write('new\\n')", files=["history.csv"])
    write({"history.csv": "edited\n"})
    os.utime("history.csv", (2**32, 2**32))
    assert [(file.how, file.place.read_text()) for file in save()] == [("beside", "old\nnew\n")]
    assert Path("history.csv").read_text() == "edited\n"


def test_out_keeps_a_file_that_the_script_would_have_seen_in_a_listing():
    saved_here("import os; os.listdir(); open(name, 'w').write('new')", needed="skip")[1]()
    assert Path("history.csv").read_text() == "old\n"


def test_out_keeps_an_unsent_file_that_was_put_there_while_the_job_ran():
    write({"other.csv": "mine"})
    _, save = saved_here("open(name, 'w').write('new')")
    time.sleep(0.02)  # the clock of a file system moves in steps
    os.rename("other.csv", "history.csv")
    assert ([file.how for file in save()], Path("history.csv").read_text()) == (["beside"], "mine")


def test_the_guards_follow_a_folder_that_was_renamed():
    write({"history.csv": "old\n"})
    record, element, _ = recorded("open(name, 'a').write('new')", "history.csv")
    os.rename("../work", "../moved")
    record = RunRecord(record._origin, [element])
    assert [each.source for each in record.unsent()] == ["history.csv"]
    assert record.right_to_replace("history.csv", Path("history.csv")) == "no"


@pytest.mark.parametrize("name", ["passwords.txt", ".env", "study.opening"])
def test_a_listing_without_a_key_fails_unless_that_is_hidden_or_ours_and_never_sends_it(name):
    write({f"d/{name}": "2"})
    record = recorded("import os; os.listdir(name)", "d", empty_folders=["d"])[0]
    assert (record.unsent(), [f"did not see d/{name}" in line for line in record.notes()]) == ([], [True])
    if name == "passwords.txt":
        with pytest.raises(UnsentFiles, match=r"without d/passwords\.txt.*--file d/passwords\.txt, or add --skip"):
            record.require_complete(pytest.fail)
        record.accept([], skips_missing=True)
    record.require_complete(None)


def test_a_child_lacks_the_files_that_the_scripts_own_pattern_does_not_match():
    write({"d/a.csv": "1", "d/b.tsv": "2"})
    source = "import glob, subprocess; glob.glob('d/*.csv'); subprocess.run(['ls', name])"
    with native_visible():
        record = recorded(source, "d", "native", needed="send")[0]
    assert [each.source for each in record.unsent()] == ["d/b.tsv"]


@pytest.mark.parametrize(("prefix", "is_missed"), [("APP_", True), ("app_", True), ("OTHER_", False)])
def test_a_variable_is_missed_if_the_script_picks_it_from_all(prefix, is_missed, monkeypatch):
    monkeypatch.setenv("APP_RATE", "0.5")
    record = recorded(f"import os; [key for key in os.environ if key.upper().startswith({prefix!r}.upper())]")[0]
    if is_missed:
        with pytest.raises(UnsentFiles, match="reads the variable APP_RATE"):
            record.require_complete(None)
    else:
        record.require_complete(None)


@pytest.mark.parametrize(("folder", "lost"), [("'/tmp'", ["/tmp/out.csv"]), ("name", [])])
def test_a_file_in_tmp_is_lost_if_the_script_names_that_directory(folder, lost):
    record = recorded(f"open({folder} + '/out.csv', 'w')", "/tmp")[0]
    assert record.list_unaccepted_losses() == lost
    record.accept(["lost-files"], skips_missing=False)
    assert record.list_unaccepted_losses() == []


@pytest.mark.parametrize("runtime", ["python-small", "native"])
@pytest.mark.parametrize("place", ["beside / 'out.txt'", "'out.txt'"])
def test_a_script_from_elsewhere_fails_if_it_writes_beside_itself(place, runtime):
    Path("../tools").mkdir()
    Path("../tools/a.py").write_text(f"import pathlib; beside = pathlib.Path(__file__).parent; open({place}, 'w')")
    origin = builder_of(RunRequest(program="../tools/a.py")).build().origin
    record = RunRecord(origin, [run_script("../tools/a.py", runtime)[0]])
    if "beside" in place:
        with pytest.raises(BadScript, match="from its own directory"):
            record.require_complete(None)
        record.accept(["lost-files"], skips_missing=False)
    record.require_complete(None)


def test_out_keeps_a_copy_if_nobody_knows_what_the_program_read():
    write({"history.csv": "old"})
    (file,) = save_files({"history.csv": b"new"}, Path(), RunRecord(None, []).right_to_replace)
    assert (Path("history.csv").read_text(), file.backup.read_text()) == ("new", "old")


def test_a_removed_file_is_told_and_kept_if_the_job_has_no_tree():
    record, _ = saved_here("import os; os.rename(name, 'b.csv')", files=["history.csv"], has_tree=False)
    assert ["removed or renamed history.csv" in line for line in record.notes()] == [True]


def test_a_job_from_uploads_names_all_that_it_did_not_find():
    source = "import glob, os; os.path.exists(name); glob.glob(name + '*'); glob.glob('*.py')"
    assert recorded(source, "in.txt", is_uploaded=True)[0].lacked() == ["in.txt", "in.txt*"]


def test_a_pipe_gets_only_the_output_of_the_second_run(tmp_path):
    write({"in.txt": "", "name": "in.txt", "job.py": f"import os\n{HIDDEN}print(os.path.exists(name))"})
    with runtimes_visible("python-small"):
        done = quorate(tmp_path / "home", "run", "--here", "--runtime", "python-small", "--input", "name", "job.py")
    assert (done.returncode, done.stdout) == (0, "True\n"), done.stderr


def test_what_a_pipe_got_from_the_first_run_must_begin_the_output_of_the_second(capfdbinary):
    live = OutputStreamer(with_output=True)
    live.show(Glimpse(stdout=Tail(6, b"begun\n")))
    live.release()
    live.stop()
    live.again()
    live.show(Glimpse(stdout=Tail(9, b"other\n42\n")))
    assert (live.fits(b"other\n42\n"), live.fits(b"begun\n42\n")) == (False, True)
    live.finish(b"begun\n42\n")
    assert capfdbinary.readouterr().out == b"begun\n42\n"
