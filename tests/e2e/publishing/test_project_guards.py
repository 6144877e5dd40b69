"""Old results and private names that reach a bundle by a detour, and results that a run must not replace."""

import os
from pathlib import Path

import pytest
from tests.support.programs.projects import list_skipped, open_author, read_bundle, read_field
from tests.support.programs.scripts import write

pytestmark = pytest.mark.slow

SUMS = 'open("total.txt", "w").write(str(sum(map(int, open({!r})))))'


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def test_a_result_that_one_step_skips_and_the_next_one_reads_is_found(author):
    skips = f'import os\nif not os.path.exists("total.txt"):\n    {SUMS.format("eggs.txt")}'
    write({"a.py": skips, "b.py": 'print(open("total.txt").read())', "eggs.txt": "1\n2\n", "total.txt": "99"})
    author.refuse("a.py --then b.py", "a.py uses total.txt if it exists")


def test_a_probe_that_lacks_the_raw_data_does_not_clear_a_cache(author):
    sums = 'eggs = sum(map(int, open("../raw/eggs.txt")))\n    open("total.txt", "w").write(str(eggs))'
    source = f'import os\nif not os.path.exists("total.txt"):\n    {sums}\nprint(open("total.txt").read())'
    write({"a.py": source, "../raw/eggs.txt": "1\n2\n", "total.txt": "99"})
    assert "total.txt could not be tested" in author.publish("a.py").err
    assert "total.txt" in author.require_same_rerun().out.partition("earlier")[2]


def test_a_database_that_the_step_refills_is_published_with_a_mark(author):
    refills = "drop table if exists t; create table t(x); insert into t values (1)"
    source = f"import sqlite3\nsqlite3.connect('t.db').executescript({refills!r})\nprint(1)"
    exec(source, {})
    write({"a.py": source})
    assert "t.db may be a result of an earlier run" in author.publish("a.py").err


def test_the_names_in_a_withheld_directory_need_consent(author):
    write({"a.py": 'import os\nprint(len(os.listdir("nests")))', "nests/heron.txt": "3", "nests/stork/a.txt": "2"})
    author.refuse("--withhold nests a.py", "the withheld nests/heron.txt, nests/stork")
    done = author.publish("--withhold nests --disclose nests a.py")
    assert "the names of nests/heron.txt, nests/stork" in read_field(done, "public")


def test_an_output_can_be_withheld_by_the_name_under_which_it_was_saved(author):
    write({"a.py": 'open("scores.txt", "w").write("7")\nprint(1)'})
    assert read_field(author.publish("--out results --withhold results/scores.txt a.py"), "private") == "scores.txt"
    assert read_bundle("out/") == {}


def test_what_the_saved_command_withholds_stays_out_of_another_bundle(author):
    write({"a.py": 'print(len(open("eggs.txt").read()))', "eggs.txt": "1\n2\n"})
    author.run("run --save --withhold eggs.txt a.py")
    author.publish("a.py")
    assert list(read_bundle("in/")) == ["a.py"]


def test_a_hidden_file_outside_the_project_is_not_read_unasked(author):
    write({"a.py": 'print(open("../.keys/" + "door").read())', "../.keys/door": "open sesame"})
    done = author.attempt("run --save a.py")
    assert (bool(done.code), "sesame" in done.out, "../.keys/door" in done.err) == (True, False, True)


def test_a_step_writes_beside_the_project_in_each_run(author):
    write({"a.py": 'open("../results/" + "a.txt", "w").write("1")'})
    os.mkdir("../results")
    author.run("run --save a.py")
    assert list_skipped(author.run()) == ["a.py"]
    author.run("run --force")


@pytest.mark.parametrize("place", ["~/.nest", "~/.cache/nest", "~/.local/share/nest", "/tmp/.nest", "/dev/shm/nest"])
def test_a_hidden_file_passes_between_steps(author, place):
    path = f"__import__('os').path.expanduser({place!r})"
    writes = f"import os\nos.makedirs(os.path.dirname({path}), exist_ok=True)\nopen({path}, 'w').write('4')"
    write({"a.py": writes, "b.py": f"print(open({path}).read())"})
    assert author.run("run --save a.py --then b.py").out == "4\n"


def test_rows_that_other_arguments_have_appended_are_not_replaced(author):
    write({"a.py": 'import sys\nopen("log.txt", "a").write(sys.argv[1])'})
    author.run("run --save a.py one")
    assert "did not replace log.txt" in " ".join(author.attempt("run --save a.py two").err.split())
    assert (Path("log.txt").read_text(), Path("log.1.txt").read_text()) == ("one", "two")


def test_a_failed_step_does_not_replace_its_good_result(author):
    write({"a.py": 'open("total.txt", "w").write("3")'})
    author.run("run --save a.py")
    write({"a.py": 'open("total.txt", "w").write("half")\nraise SystemExit(1)'})
    assert author.attempt("run").code
    assert Path("total.txt").read_text() == "3"


def test_a_missing_program_that_the_script_expects_is_no_failed_process(author):
    write({"a.py": 'import subprocess\ntry:\n    subprocess.run(["no-such-tool"])\nexcept OSError:\n    print(1)'})
    assert read_field(author.publish("a.py"), "failed") == ""


def test_a_job_takes_the_files_that_a_project_run_has_read(author):
    write({"a.py": "print(open(bytes([101, 103, 103]).decode()).read())", "egg": "5"})
    assert "again" in author.run("run --here --runtime native a.py").err
    author.run("run --save a.py")
    done = author.run("run --here --runtime native a.py")
    assert (done.out, "again" in done.err) == ("5\n", False)


def test_a_result_that_one_step_only_lists_is_found(author):
    skips = f'import glob\nif not glob.glob("tot*.txt"):\n    {SUMS.format("eggs.txt")}'
    write({"a.py": skips, "b.py": 'print(open("total.txt").read())', "eggs.txt": "1\n2\n", "total.txt": "99"})
    author.refuse("a.py --then b.py", "a.py uses total.txt if it exists")


def test_a_cache_is_probed_again_once_its_raw_data_has_arrived(author):
    sums = 'eggs = sum(map(int, open("eggs.txt")))\n    open("total.txt", "w").write(str(eggs))'
    source = f'import os\nif not os.path.exists("total.txt"):\n    {sums}\nprint(open("total.txt").read())'
    write({"a.py": source, "total.txt": "99"})
    author.publish("a.py")
    os.remove("../paper.zip")
    write({"eggs.txt": "1\n2\n"})
    author.refuse("a.py", "a.py uses total.txt if it exists")


def test_an_empty_directory_that_makes_a_step_skip_its_work_is_found(author):
    fills = 'os.makedirs("build/nests")\n    open("build/nests/a.txt", "w").write("1")'
    counts = 'import glob\nprint(len(glob.glob("build/nests/*.txt")))'
    write({"a.py": f'import os\nif not os.path.isdir("build/nests"):\n    {fills}', "b.py": counts})
    os.makedirs("build/nests")
    author.refuse("a.py --then b.py", "a.py writes build/nests/a.txt only if the directory build/nests is missing")
    assert author.publish("--dir build/nests a.py --then b.py").out == "0\n"


def test_code_that_is_generated_only_if_it_is_missing_is_found(author):
    generates = 'open("fitted.py", "w").write("EGGS = " + open("eggs.txt").read())'
    source = f'import os\nif not os.path.exists("fitted.py"):\n    {generates}\nimport fitted\nprint(fitted.EGGS)'
    write({"a.py": source, "eggs.txt": "3", "fitted.py": "EGGS = 99"})
    author.refuse("a.py", "a.py uses fitted.py if it exists")


def test_a_probe_that_fails_on_its_way_to_a_cache_does_not_clear_it(author):
    fails = 'open("eggs.txt").read()\n    os.mkdir("work")'
    source = f'import os\nif not os.path.exists("total.txt"):\n    {fails}\nprint(open("total.txt").read())'
    write({"a.py": source, "eggs.txt": "1", "total.txt": "99", "work/notes.txt": ""})
    assert "total.txt could not be tested" in author.publish("a.py").err


def test_listed_raw_data_a_helper_and_a_directory_for_results_get_no_mark(author):
    mean = 'eggs = [int(open(name).read()) for name in glob.glob("data/*.csv")]\nprint(helper.mean(eggs))'
    helper = "def mean(values):\n    return sum(values) / len(values)"
    source = f'import glob, os, helper\nos.makedirs("figures", exist_ok=True)\n{mean}'
    write({"a.py": source, "helper.py": helper, "data/1.csv": "1", "data/2.csv": "2"})
    os.mkdir("figures")
    assert "could not be tested" not in author.publish("a.py").err
    assert "earlier" not in author.require_same_rerun().out


def test_a_forked_worker_that_exits_with_255_is_a_failed_process(author):
    worker = "multiprocessing.get_context('fork').Process(target=sys.exit, args=[-1])"
    write({"a.py": f"import multiprocessing, sys\nworker = {worker}\nworker.start()\nworker.join()\nprint(1)"})
    assert "255" in read_field(author.publish("a.py"), "failed")


def test_a_half_written_directory_is_computed_again(author):
    parts = 'for n in range(3): open(f"table/parts/{n}", "w").write("1")'
    fills = f'if not os.path.exists("table"):\n    os.makedirs("table/parts")\n    {parts}'
    counts = 'print(sum(int(open(name).read()) for name in glob.glob("table/parts/*")))'
    write({"a.py": f"import glob, os\n{fills}\n{counts}", "table/parts/0": "1"})
    author.publish("a.py")
    assert read_bundle()["stdout"] == b"3\n"


@pytest.mark.parametrize(
    "source",
    [
        'if os.path.exists("ck/9.txt"):\n    print(open("ck/9.txt").read())\n    os.remove("ck/9.txt")\nprint(1)',
        'os.makedirs("ck", exist_ok=True)\nopen("ck/1.txt", "w")\nprint(open(max(glob.glob("ck/*"))).read())',
    ],
)
def test_a_checkpoint_that_the_step_deletes_or_finds_by_a_listing_is_marked(author, source):
    write({"a.py": f"import glob, os\n{source}", "ck/9.txt": "99"})
    assert "ck/9.txt could not be tested" in author.publish("a.py").err


def test_a_withheld_file_in_a_compressed_archive_stops_the_bundle(author):
    packs = 'import tarfile\nwith tarfile.open("all.gem", "w:gz") as archive:\n    archive.add("notes.txt")'
    write({"a.py": packs, "notes.txt": "The nest is behind the third oak from the gate. " * 9})
    author.refuse("--withhold notes.txt a.py", "all.gem contains the withheld file notes.txt")


def test_json_lines_can_be_withheld_although_julia_has_their_suffix(author):
    write({"a.py": 'print(len(open("people.jl").readlines()))', "people.jl": '{"name": "Ada"}\n'})
    author.publish("--withhold people.jl a.py")
    assert "people.jl" not in read_bundle("in/")
