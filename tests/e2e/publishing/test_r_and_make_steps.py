"""R and make inside the jail, with conda-forge's r-base and no further R package."""

from __future__ import annotations

import os
import socket
from functools import cache

import pytest
from tests.support.programs.emulated import emulated
from tests.support.programs.large_inputs import with_data_set
from tests.support.programs.native_steps import files_of, record_of, run_steps, run_task, steps_task

from quorate.environments.conda.locking import CondaNeeds, lock_conda
from quorate.environments.conda.project import CondaProject
from quorate.environments.version_options import VersionOptions
from quorate.execute.engine import Execution
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.runs.run_settings import FileTime
from quorate.scripts.languages.r.needs import RNeeds

pytestmark = pytest.mark.slow

DRAWS = """
forks <- function() unlist(parallel::mclapply(1:2, function(i) runif(1), mc.cores = 2))
drawn <- c(runif(1), forks())
set.seed(1)
drawn <- c(drawn, forks(), system("Rscript --vanilla -e 'cat(runif(1))'", intern = TRUE))
plot(1:3, main = tempfile())
png("a.png"); hist(1:9, main = "Größe"); invisible(dev.off())
writeLines(drawn)
"""
FAILING_TASKS = """
task <- function(i) if (i == 2) stop("failed") else if (i == 3) tools::pskill(Sys.getpid(), 9L) else i
cat(sapply(parallel::mclapply(1:3, task, mc.cores = 2, mc.preschedule = FALSE), class))
"""
LOOKS = """
list.files("raw", pattern = "[.]csv$"); Sys.glob("*.txt"); dir.exists(".git"); unlink("*.log")
if (!file.exists("cache.rds")) saveRDS(1, "cache.rds")
try(read.csv("in.csv")); try(write.csv(1, "out/a.csv"))
connection <- file("new.md"); writeLines("a", connection); close(connection)
"""
HABITS = """
install.packages(c("stats", "tools"))
probe <- function() requireNamespace("optional", quietly = TRUE)
environment(probe) <- asNamespace("tools")
cat(probe(), from_profile, Sys.timezone(), format(as.POSIXct("2020-07-01", "UTC"), "%H", tz = ""), "")
source("helper.R")
"""
ASKS_FOR_MACHINE = """
cat(Sys.getenv(c("LIMIT", "HOME"), "5")[1], parallel::detectCores())
others <- c(Sys.getenv(), Sys.info())
"""
MAKEFILE = "all:\n\t@$(MAKE) -s last\nlast: middle\n\t@cp middle last\nmiddle: first\n\t@cp first middle\n"
STALE = {"Makefile": MAKEFILE, "first": "new", "middle": "old", "last": "old"}
FUTURE_NS = 4 * 10**18


@cache
def lock() -> EnvironmentLock:
    needs = CondaNeeds(interpreters=[RNeeds({"a.R": b""}, CondaProject(), VersionOptions())], programs=())
    return EnvironmentLock(conda=lock_conda(CondaProject(), needs, VersionOptions(), print).packages, wheels=())


def run_r(source: str, files=None, **settings) -> Execution:
    return run_steps(["a.R"], {"a.R": source, **(files or {})}, lock(), **settings)


def last_line(done: Execution) -> str:
    return done.log.decode().splitlines()[-1]


def test_numbers_and_figures_repeat_and_follow_the_seed() -> None:
    first = run_r(DRAWS)
    assert (first.exit_code, first.log, list(files_of(first))) == (0, b"", ["Rplots.pdf", "a.png"])
    assert "random" in record_of(first)
    if os.environ.get("QUORATE_LONG"):
        with emulated():
            again = run_r(DRAWS)
    else:
        again = run_r(DRAWS)
    assert (again.output, again.files) == (first.output, first.files)
    drawn = first.output.split() + run_r(DRAWS, seed=bytes([1]) * 32).output.split()
    assert len(set(drawn)) == 12


def test_an_error_in_a_parallel_task_reaches_the_script() -> None:
    done = run_r(FAILING_TASKS)
    assert (done.exit_code, done.output) == (0, b"integer try-error NULL"), done.log


def test_waiting_for_parallel_tasks_does_not_move_the_clock() -> None:
    work = "for (k in 1:12) parallel::mclapply(1:8, function(i) sum(sort(runif(1e5))), mc.cores = 4)"
    done = run_r(f"start <- Sys.time(); {work}; cat(as.numeric(Sys.time() - start))")
    assert float(done.output) == pytest.approx(0.0011, abs=1e-5)  # the step between two readings


def test_the_record_names_what_matters_and_no_more() -> None:
    record = record_of(run_r(LOOKS))
    record["missing"] = [path for path in record["missing"] if not path.startswith((".Rprofile", ".Renviron"))]
    assert record == {
        "missing": ["cache.rds", "in.csv"],
        "folders": [".git", "out"],
        "globbed": ["raw/*.csv"],
        "listed": ["*.txt"],
    }


def test_the_habits_of_projects_need_no_change() -> None:
    files = {
        ".Rprofile": 'source("renv/activate.R")\nsource("profile.R")\n',
        "renv/activate.R": 'stop("it bootstraps")',
        "profile.R": "from_profile <- 7",
        "helper.R": "cat(sys.frame(1)$ofile)",
    }
    done = run_r(HABITS, files, zone_name="Europe/Berlin", zone=b"TZif")
    assert (done.exit_code, done.log, done.output) == (0, b"", b"FALSE 7 Europe/Berlin 02 helper.R")


@pytest.mark.parametrize(
    "source",
    [
        'invisible(lapply("absent", require, character.only = TRUE))',
        "f <- function() try(absent::f()); f()",
        'install.packages("absent")',
    ],
)
def test_a_script_that_goes_on_without_its_package_fails(source: str) -> None:
    done = run_r(source)
    assert done.exit_code == 1
    assert last_line(done).startswith("quorate: a.R needs the R package absent, which the job lacks; fix: ")
    assert record_of(done)["r_packages"] == ["absent"]


@pytest.mark.parametrize("call", ["socketConnection(port = {port})", "readLines('http://127.0.0.1:{port}/a.csv')"])
def test_a_driver_that_ignores_an_r_that_died_without_the_network_fails(call: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        files = {"a.py": "import os; os.system('Rscript a.R')", "a.R": call.format(port=server.getsockname()[1])}
        done = run_steps(["a.py"], files, lock())
    assert done.exit_code == 1
    assert last_line(done).startswith("quorate: a.py needs the network in R, but a job has none")


def test_a_worker_that_needs_ssh_is_refused_and_recorded() -> None:
    done = run_r("parallel::makeCluster('127.0.0.1')")
    assert (done.exit_code, record_of(done)["hosts"]) == (1, ["127.0.0.1"])
    assert b"cannot start a worker on 127.0.0.1; fix: give makeCluster a number" in done.log


def test_a_script_may_handle_a_refused_connection() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        assert run_r(f"try(socketConnection(port = {server.getsockname()[1]}))").exit_code == 0


@pytest.mark.parametrize(
    ("times_ns", "remade"),
    [
        ({}, ["last", "middle"]),
        ({"middle": 1, "last": 2, "first": 3}, ["last", "middle"]),
        ({"first": 1, "middle": 2, "last": 3}, []),
        ({"middle": FUTURE_NS, "last": FUTURE_NS + 1, "first": FUTURE_NS + 2}, ["last", "middle"]),
    ],
)
def test_make_keeps_a_target_only_if_it_is_known_to_be_fresh(times_ns: dict[str, int], remade: list[str]) -> None:
    done = run_steps(["make"], STALE, lock(), file_times=tuple(FileTime(*pair) for pair in times_ns.items()))
    assert (done.exit_code, done.log, files_of(done)) == (0, b"", dict.fromkeys(remade, b"new"))


def test_make_and_r_take_large_inputs_for_plain_files() -> None:
    script = """
    cat(list.files(pattern = "^(first|last)$"), Sys.readlink("first") == "", basename(dirname(normalizePath("first"))))
    cat("+", file = "first", append = TRUE)
    """
    times = (FileTime("middle", 1), FileTime("last", 2), FileTime("first", 3))
    task = steps_task(["make -s", "a.R"], {"Makefile": STALE["Makefile"], "a.R": script}, lock(), file_times=times)
    done = run_task(with_data_set(task, {"first": b"new", "last": b"old", "middle": b"old"}))
    assert (done.log, done.output) == (b"", b"first last TRUE study")
    assert files_of(done) == {"first": b"new+", "last": b"new", "middle": b"new"}


def test_make_sees_what_an_earlier_step_wrote() -> None:
    times = (FileTime("first", 1), FileTime("middle", 2), FileTime("last", 3))
    done = run_steps(["a.sh", "make"], {**STALE, "a.sh": "echo -n step > first"}, lock(), file_times=times)
    assert files_of(done)["last"] == b"step"


def test_make_records_its_patterns_and_fails_without_a_program() -> None:
    done = run_steps(["make"], {"Makefile": "all: $(wildcard */raw/*.csv)\n\t@echo $(shell absent)\n"}, lock())
    assert (done.exit_code, record_of(done)["listed"], record_of(done)["files"]) == (1, ["*/raw/*.csv"], ["*"])
    assert last_line(done).startswith("quorate: make needs the program absent")


def test_r_keeps_names_and_seeds_by_the_second_apart_and_records_names_by_the_minute() -> None:
    source = """
Sys.setenv(TZ = "Asia/Kolkata")
while (as.POSIXlt(Sys.time())$sec > 40) file.exists("/dev/job/second")
for (size in 3:5) writeLines("a", format(Sys.time(), "second_%H%M%S.txt"))
for (size in 3:5) writeLines("a", format(Sys.time(), "minute_%H%M.txt"))
for (size in 3:5) writeLines("a", format(Sys.time(), "utc_%H%M.txt", tz = "UTC"))
for (size in 3:5) writeLines("a", paste0("second_", gsub("[ :]", "_", date())))
cat(length(Sys.glob("second_*")), length(unique(replicate(3, { set.seed(Sys.time()); runif(1) }))))
"""
    done = run_r(source)
    assert done.output == b"6 3", done.log
    assert [name.partition("_")[0] for name in record_of(done)["overwritten"]] == ["minute", "utc"]
    assert "clock" in record_of(done)


def test_r_reads_the_responses_that_the_job_has_and_records_the_other_attempts() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        url = f"http://127.0.0.1:{port}"
        files = {".quorate-downloads/index": f"1\t1\t{url}/a\n", ".quorate-downloads/1.body": "n\n7\n"}
        reads = f"download.file('{url}/a', 'a'); cat(read.csv('{url}/a')$n, readLines(url('{url}/a')), readLines('a'))"
        fetched = run_r(f"{reads}; server <- serverSocket(0)", files)
        missed = run_r(f"try(read.csv('{url}/b')); try(socketConnection('localhost', {port}))")
    assert fetched.output == b"7 n 7 n 7"
    kinds = ("downloads", "hosts", "sockets")
    assert not record_of(fetched).keys() & set(kinds)
    assert [record_of(missed)[kind] for kind in kinds] == [[f"{url}/b"], ["localhost"], ["R"]]


def test_r_records_the_variables_and_cores_that_its_own_code_asks_for() -> None:
    done = run_r(
        'cat(Sys.getenv(c("LIMIT", "HOME"), "5")[1], parallel::detectCores()); x <- c(Sys.getenv(), Sys.info())'
    )
    record, (limit, cores) = record_of(done), done.output.decode().split()
    assert (limit, record["variables"], record["cores"], record["all_variables"]) == ("5", ["LIMIT"], [cores], [""])
    assert "machine" in record
