"""A first run has more files and memory than a reader's. That neither prevents a bundle nor excuses a race."""

from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.programs.projects import BUNDLE, fix_clock, open_author, read_bundle, read_field
from tests.support.programs.scripts import write

from quorate.client.local import machine_limits
from quorate.errors import RerunDiffers
from quorate.execute.native.engine import NativeScripts
from quorate.publishing.making import BundleMaker, LocalRunner
from quorate.scripts.request import RunRequest

pytestmark = pytest.mark.slow

MEMORY = "os.sysconf('SC_PHYS_PAGES') >> 18"
UNREAD = {f"notes/{number}.txt": "" for number in range(20)}


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    monkeypatch.setattr(machine_limits, "machine_memory_bytes", lambda runs=1: 3 * 2**30)
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def vary_output(monkeypatch: pytest.MonkeyPatch, letters: str) -> None:
    """Let the runs that print `varies` print these letters in turn, as a race would."""
    outputs = iter(letters)
    run = NativeScripts.run

    async def run_with_race(engine, task):
        done = await run(engine, task)
        return replace(done, output=next(outputs).encode()) if done.output == b"varies\n" else done

    monkeypatch.setattr(NativeScripts, "run", run_with_race)


def test_files_that_no_step_reads_do_not_move_the_clock(author):
    write({"a.sh": "echo $EPOCHREALTIME", **UNREAD})
    done = author.publish("a.sh")
    assert float(done.out) > 0
    assert "differed" not in done.err
    author.require_same_rerun()


def test_a_result_with_less_memory_never_replaces_that_of_the_author(author):
    write({"a.py": f"import os\nprint('full model' if {MEMORY} > 1 else 'skipped')", **UNREAD})
    assert "--memory-mib 1024 or more" in " ".join(author.refuse("a.py", "'full model' and 'skipped'").err.split())
    assert author.publish("--memory-mib 2048 a.py").out == "full model\n"
    author.require_same_rerun()


def test_a_result_that_depends_on_unread_files_is_that_of_a_reader_and_the_author_is_told(author):
    value = "os.fstat(file.fileno()).st_ino, object()"
    source = f"import os\nwith open('seen.txt', 'w') as file:\n    print({value}, file=file)"
    write({"a.py": source, "b.sh": "cat seen.txt > copy.txt", **UNREAD})
    assert "the bundle holds a later run" in read_field(author.publish("a.py --then b.sh"), "note")
    assert not read_bundle("in/notes/")
    assert read_bundle("out/") == dict.fromkeys(("seen.txt", "copy.txt"), Path("seen.txt").read_bytes())
    author.require_same_rerun()
    assert "differed" not in author.publish("a.py --then b.sh").err
    assert "also saw the author's unpublished files" in " ".join(author.ask_reader("verify").out.split())


def test_a_time_of_fourteen_digits_is_not_taken_for_a_memory_address(author):
    source = 'import os\nprint(max(name[4:] for name in ["run-20200101000000", *os.listdir("runs")]))'
    write({"a.py": source, "runs/run-20240131120000": "log"})
    done = author.publish("a.py")
    assert (done.out, "later run" in done.err) == ("20240131120000\n", False)
    author.require_same_rerun()


def test_a_stored_result_with_another_memory_limit_does_not_prevent_a_bundle(author):
    write({"a.py": f"import os\nprint({MEMORY}, file=open('seen.txt', 'w'), flush=True)"})
    author.publish("--memory-mib 1024 a.py")
    author.publish("--memory-mib 2048 a.py")
    assert read_bundle("out/") == {"seen.txt": b"2\n"}


@pytest.mark.parametrize(("seed", "letters"), [("--seed 1", "abaa"), ("--seed 1", "abbc"), ("", "abaa"), ("", "abac")])
def test_a_race_is_refused_even_if_two_runs_agree_and_memory_is_not_blamed(author, monkeypatch, seed, letters):
    write({"a.py": "print('varies')"})
    fix_clock()
    vary_output(monkeypatch, letters)
    assert "memory" not in author.refuse(f"{seed} a.py", "in a second run").err.partition("error:")[2]


@pytest.mark.parametrize("value", [MEMORY, "'varies'"], ids=["memory", "race"])
def test_a_run_of_given_files_blames_memory_only_after_a_run_with_the_first_limit(author, monkeypatch, value):
    write({"a.py": f"import os\nprint({value})"})
    vary_output(monkeypatch, "abc")
    maker = BundleMaker(Path(BUNDLE), (), lambda label, line: None)
    first = maker.run_first(RunRequest(program="a.py", runtime="native"), LocalRunner(lambda *_: None))
    with pytest.raises(RerunDiffers) as raised:
        maker.publish(first)
    assert ("--memory-mib 1024" in str(raised.value)) == (value == MEMORY)
