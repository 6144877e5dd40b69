"""A first bundle with the author's old results in place: how often a step runs, and that all is computed anew."""

import os
from pathlib import Path

import pytest
from tests.support.programs.projects import BUNDLE, open_author, read_bundle, read_field
from tests.support.programs.scripts import write

from quorate.cli.jobs import streamed_output
from quorate.cli.terminal import confirmation as terminal
from quorate.execute.native.engine import NativeScripts
from quorate.model.runs.trap import RunStatus
from quorate.publishing.projects import probes

pytestmark = pytest.mark.slow

OLD = {f"out/{number}.txt": "old" for number in range(3)}
REPLACES = """\
import os
eggs = open("data/eggs.txt").read()
for number in range(3):
    name = f"out/{{number}}.txt"
    {look}
    open(name, "w").write(eggs)
"""
RULES = "total.txt: eggs.txt\n\t{command} eggs.txt > total.txt\n"


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


@pytest.fixture
def starts(monkeypatch):
    """For each start of a step, whether it has run to its end."""
    ends = []
    run = NativeScripts.run

    async def run_and_count(engine, task):
        done = await run(engine, task)
        ends.append(done.status is RunStatus.SUCCESS)
        return done

    monkeypatch.setattr(NativeScripts, "run", run_and_count)
    return ends


@pytest.mark.parametrize(
    "look", ["pass", "os.path.exists(name) and os.remove(name)", "os.path.exists(name) and open(name).read(2)"]
)
def test_a_step_that_replaces_its_old_results_completes_twice(author, starts, look):
    write({"a.py": REPLACES.format(look=look), "data/eggs.txt": "4", **OLD})
    said = read_field(author.publish("a.py"), "again")
    assert starts == [True, True, False, False]  # the probes of the data and of its directory
    assert ("a second time" in said, "2 further starts that" in said) == (True, True)
    assert (set(read_bundle("in/")), read_bundle("out/")) == ({"a.py", "data/eggs.txt"}, dict.fromkeys(OLD, b"4"))
    assert {f"out/{name}": Path("out", name).read_text() for name in os.listdir("out")} == dict.fromkeys(OLD, "4")
    author.require_same_rerun()


def test_a_later_step_still_reads_the_new_result(author, starts):
    source = REPLACES.format(look="os.path.exists(name) and open(name).read(2)")
    write({"a.py": source, "b.py": "print(open('out/1.txt').read())", "data/eggs.txt": "4", **OLD})
    assert author.publish("a.py --then b.py").out == "4\n"
    assert (starts.count(True), read_bundle("in/out/")) == (4, {})
    author.require_same_rerun()


def test_results_that_change_because_old_ones_exist_come_from_a_later_run_without_them(author, starts):
    write({"a.py": REPLACES.format(look="eggs += '!' * os.path.exists(name)"), "data/eggs.txt": "4", **OLD})
    done = author.publish("a.py")
    # The cause might have been the seed, so the check that differs runs with the common seed and with the step's own.
    assert (starts, read_bundle("out/")) == ([True] * 4 + [False] * 2, dict.fromkeys(OLD, b"4"))
    assert "start over without the old results out/0.txt" in read_field(done, "again")
    assert ("could not be tested" in done.err, Path("out/2.txt").read_text()) == (False, "4")
    author.require_same_rerun()


def test_a_step_that_needs_its_old_results_to_exist_gets_placeholders(author):
    write({"a.py": REPLACES.format(look="os.remove(name)"), "data/eggs.txt": "4", **OLD})
    author.publish("a.py")
    assert read_bundle("in/out/") == dict.fromkeys(("0.txt", "1.txt", "2.txt"), bytes(3))
    author.require_same_rerun()


def test_data_that_a_step_corrects_in_place_stays_an_input(author):
    write({"a.py": "text = open('eggs.txt').read()\nopen('eggs.txt', 'w').write(text.strip())", "eggs.txt": " 4"})
    author.publish("a.py")
    assert (read_bundle("in/")["eggs.txt"], read_bundle("out/")) == (b" 4", {"eggs.txt": b"4"})


def test_a_stale_cache_that_the_step_saves_again_stops_the_bundle(author):
    loads = "total = open('total.txt').read() if os.path.exists('total.txt') else '3'"
    write({"a.py": f"import os\n{loads}\nopen('total.txt', 'w').write(total)\nprint(total)", "total.txt": "99"})
    author.refuse("a.py", "a.py uses total.txt if it exists")


def test_a_log_to_which_the_step_appends_costs_only_its_probe(author, starts):
    write({"a.py": "open('log.txt', 'a').write('2')\nprint(1)", "log.txt": "1"})
    assert "log.txt may be a result of an earlier run" in author.publish("a.py").err
    assert starts == [True] * 3


def test_a_correct_cache_is_computed_only_twice(author, starts):
    fills = "if not os.path.exists('total.txt'):\n    open('total.txt', 'w').write('3')"
    write({"a.py": f"import os\n{fills}\nprint(open('total.txt').read())", "total.txt": "3"})
    assert "running it once more" in author.publish("a.py").err
    assert (starts, read_bundle("out/")) == ([True] * 4, {"total.txt": b"3"})  # the first two have used the cache


@pytest.mark.parametrize(
    "sign",
    [
        "try:\n    os.mkdir('table')\nexcept FileExistsError:\n    pass\nelse:",
        "if not os.path.exists('table/sum'):\n    os.makedirs('table')",
        "if 'table' not in os.listdir():\n    os.mkdir('table')",
    ],
)
def test_a_directory_is_probed_however_the_step_notices_it(author, sign):
    source = f"import os\n{sign}\n    open('table/sum', 'w').write('3')\nprint(open('table/sum').read())"
    write({"a.py": source, "table/sum": "99"})
    author.refuse("a.py", "a.py uses table/sum if it exists")


def test_snakemake_with_old_results_that_hold_the_time_gets_a_bundle(author):
    rule = 'rule stamp:\n    output: "out/{n}.txt"\n    shell: "echo $EPOCHREALTIME > {output}"\n'
    write({"Snakefile": f"rule all:\n    input: {[*OLD]}\n{rule}", **OLD})
    author.publish("snakemake")
    assert (read_bundle("in/out/"), set(read_bundle("out/"))) == ({}, set(OLD))
    author.require_same_rerun()


@pytest.mark.parametrize(
    "scripts",
    [{"a.sh": "make -s"}, {"a.py": "import subprocess\nsubprocess.run(['make', '-s'], check=True)"}],
    ids=["shell", "python"],
)
def test_make_inside_a_script_computes_a_target_that_looks_current(author, scripts):
    write({"Makefile": RULES.format(command="cat"), "eggs.txt": "4", **scripts})
    write({"total.txt": "99"})
    assert "could not be tested" not in author.publish(*scripts).err
    assert (read_bundle("out/"), "total.txt" in read_bundle("in/")) == ({"total.txt": b"4"}, False)
    author.require_same_rerun()


def test_a_mere_test_for_a_program_does_not_excuse_a_failing_rule(author):
    write({"Makefile": "SED := $(shell command -v no-such-sed)\n" + RULES.format(command="false"), "eggs.txt": "4"})
    write({"total.txt": "99"})
    assert author.attempt("run --save make").code != 0


@pytest.mark.parametrize("step", ["make", "a.sh"])
def test_make_keeps_a_current_target_whose_rule_needs_a_missing_program(author, step):
    rules = "shown.txt: total.txt\n\tcp total.txt shown.txt\n" + RULES.format(command="no-such-tool")
    write({"Makefile": rules, "eggs.txt": "4", "a.sh": "make -s"})
    write({"total.txt": "99"})
    assert "make keeps the targets that are up to date" in author.run(f"run --save {step}").err
    assert Path("shown.txt").read_text() == "99"


@pytest.mark.parametrize(
    ("command", "words"),
    [
        ("--env MAKEFLAGS=-B a.py", "can make a shell or make run other code"),
        ("--withhold a.py a.py", "a.py is code"),
        ("--withhold . a.py", "a.py is code"),
        ("make SHELL=sh", "code that is not in the Makefile"),
    ],
)
def test_options_that_no_bundle_can_have_are_refused_before_any_run(author, starts, command, words):
    write({"a.py": "print(1)", "Makefile": "all:\n\techo 1\n"})
    author.refuse(command, words)
    assert starts == []


def write_sites(ending=""):
    """Write a script that adds up eight inputs, which is more than get a probe of their own at first."""
    sites = {f"site-{name}.txt": "1" for name in "abcdefgh"}
    write({"a.py": f'print(sum(int(open(f"site-{{name}}.txt").read()) for name in "abcdefgh"))\n{ending}', **sites})


def test_many_ordinary_inputs_get_no_mark(author):
    write_sites()
    done = author.publish("a.py")
    assert (done.out, "readers are told" in done.err) == ("8\n", False)
    assert "earlier" not in author.ask_reader("verify").out


def test_an_old_result_among_many_inputs_is_found(author):
    write_sites('try:\n    print(open("site-z.txt").read())\nexcept OSError:\n    open("site-z.txt", "w").write("8")')
    write({"site-z.txt": "99"})
    os.utime("site-z.txt", (10**9, 10**9))
    author.refuse("a.py", "a.py uses site-z.txt if it exists")


def test_inputs_that_get_no_probe_of_their_own_are_counted_and_readers_get_their_names(author, monkeypatch):
    monkeypatch.setattr(probes, "FURTHER_PROBES_MAX", 3)
    write({f"site_{number:02}.csv": "1" for number in range(20)})
    write({"a.py": 'print(sum(int(open(f"site_{number:02}.csv").read()) for number in range(20)))'})
    assert "the search for old results left out 11 inputs" in author.publish("a.py").err
    assert "not tested for being old results: site_" in author.ask_reader("verify").out


@pytest.mark.parametrize("agrees", [False, True])
def test_the_author_is_asked_once_and_before_the_confirmation(author, starts, monkeypatch, agrees):
    asked_after = []

    def ask(question):
        if "Publish them?" not in question:
            return False
        asked_after.append(len(starts))
        return agrees

    monkeypatch.setattr(terminal, "asker", lambda **_: ask)
    write({"a.py": 'print(open("eggs.txt").read())', "eggs.txt": "4", ".gitignore": "eggs.txt"})
    done = author.attempt(f"run --bundle {BUNDLE} a.py")
    assert (asked_after, done.code == 0, len(starts) > 2) == ([2], agrees, agrees)  # after a run and a probe


def test_without_a_terminal_only_the_doubtful_file_is_probed_before_the_refusal(author, starts):
    source = 'print(open("eggs.txt").read(), open("hens.txt").read())'
    write({"a.py": source, "eggs.txt": "4", "hens.txt": "2", ".gitignore": "eggs.txt"})
    author.refuse("a.py", "eggs.txt (git ignores it)")
    assert starts == [True, False]


@pytest.mark.parametrize("has_terminal", [False, True])
def test_an_ignored_cache_that_the_bundle_computes_needs_no_consent(author, monkeypatch, has_terminal):
    if has_terminal:
        monkeypatch.setattr(terminal, "asker", lambda **_: lambda question: False)
    source = 'import os\nif not os.path.exists("sum.txt"):\n    open("sum.txt", "w").write("4")\nopen("sum.txt").read()'
    write({"a.py": source, "sum.txt": "4", ".gitignore": "sum.txt"})
    author.publish("a.py")
    assert (list(read_bundle("in/")), read_bundle("out/")) == (["a.py"], {"sum.txt": b"4"})


def test_a_joined_table_that_its_own_pattern_matches_is_named_to_readers(author):
    source = 'import glob\nrows = [open(name).read() for name in sorted(glob.glob("r/*.csv"))]\n'
    write({"a.py": source + 'if rows:\n    open("r/all.csv", "w").write("".join(rows))'})
    write({"r/a.csv": "1\n", "r/b.csv": "2\n", "r/all.csv": "1\n2\n"})
    assert "r/all.csv may be a result of an earlier run" in " ".join(author.publish("a.py").err.split())
    assert "r/all.csv" in author.ask_reader("verify").out.partition("earlier")[2]


def test_a_variable_before_the_command_gets_the_option_that_sends_it(author):
    write({"a.py": "print(1)"})
    author.refuse("SEED=3 python a.py", "write --env SEED=3 before the program")


def test_an_ignored_cache_among_many_inputs_needs_no_consent(author):
    write_sites('try:\n    open("sum.txt").read()\nexcept OSError:\n    open("sum.txt", "w").write("8")')
    write({"sum.txt": "8", ".gitignore": "sum.txt"})
    os.utime("sum.txt", (10**9, 10**9))
    author.publish("a.py")
    assert read_bundle("out/") == {"sum.txt": b"8"}


def test_redirected_output_of_a_bundle_comes_only_from_the_run_that_counts(author, monkeypatch):
    monkeypatch.setattr(streamed_output, "HOLD_S", 0)
    source = 'import os\nname = open("name.txt").read()\nprint(os.path.exists(name) and open(name).read())'
    write({"a.py": source, "name.txt": "../eggs", "../eggs": "4"})
    done = author.publish("--send-needed --disclose ../eggs a.py")
    assert (done.out, bool(read_field(done, "again"))) == ("4\n", True)


def test_a_saved_command_prints_into_a_pipe_while_it_runs(author, monkeypatch):
    releases = []
    release = streamed_output.OutputStreamer.release
    monkeypatch.setattr(streamed_output, "HOLD_S", 0)
    monkeypatch.setattr(streamed_output.OutputStreamer, "release", lambda live: releases.append(release(live)))
    write({"a.py": 'print("begun", flush=True)\nsum(range(50_000_000))'})
    assert (author.run("run --save a.py").out, len(releases)) == ("begun\n", 1)
