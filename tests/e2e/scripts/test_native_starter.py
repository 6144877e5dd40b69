"""The starter in real CPython: with processes, any kind of end, and libraries that open files in C."""

import json
import os
import shutil
from pathlib import Path

import pytest
from tests.e2e.scripts.test_local_time import STANDARD, plain
from tests.e2e.scripts.test_lookups import HERE, recorded
from tests.e2e.scripts.test_notebooks import ran
from tests.e2e.scripts.test_pools import SCRIPTS, printed
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import output_of, run_request, run_script, write

import quorate
from quorate.client.drafting.request_to_job import RunRequest, python_runnable
from quorate.client.records.clock_and_seed_check import UNSEEDED_DRAWS, has_drawn_secrets
from quorate.client.records.run_record_check import RunRecord
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.scripts.settings.host_settings import world_parts, zone_of

pytestmark = pytest.mark.slow

IMPORTS = "import atexit, os, shutil, subprocess, sys, tempfile, threading, time\n"


def native(source, **request):
    """The element, the log, and the notes of the record."""
    write({"job.py": IMPORTS + source})
    element, log = run_script("job.py", "native", **request)
    return element, log, "\n".join(RunRecord(None, [element]).notes())


@pytest.mark.parametrize(
    ("end", "code"),
    [
        ("file = open('out', 'w'); file.write('1')", 0),
        ("save(); os._exit(3)", 3),
        ("save(); os.kill(os.getpid(), 9)", 137),
        ("save(); raise KeyboardInterrupt", 130),
        ("atexit.register(save)", 0),
        ("threading.Timer(0.05, save).start()", 0),
        ("os.fork() or time.sleep(0.1) or save()", 0),
        ("save(); os.execv(sys.executable, ['python', '-c', 'exit(4)'])", 4),
        ("save(); os.chmod('out', 0); os.chmod('.', 0o500)", 0),
    ],
)
def test_files_come_back_after_any_end(end, code):
    element, log, _ = native(f"def save(): open('out', 'w').write('1')\n{end}")
    assert (element.exit_code, element.files) == (code, {"out": b"1"}), log


def test_files_outside_the_working_folder_come_back_and_caches_do_not():
    write({"own.py": "", "in.txt": "1", "../far.txt": "2"})
    source = """import own
for name in ("../up", "/top", "/tmp/left"):
    open(name, "w").write(open("/in.txt").read() + open("../far.txt").read())
tempfile.mkstemp(prefix="x")"""
    element, log, notes = native(source, files=["in.txt", "../far.txt"])
    assert (element.files, log) == ({".outside/1/up": b"12", "top": b"12"}, "")
    assert "the script left /tmp/left in" in notes


def test_a_traceback_is_that_of_python():
    log = native("try: os.stat('x')\nfinally: 1 / 0")[1]
    frames = [line for line in log.splitlines() if line.startswith("  File")]
    assert frames == [f'  File "{os.getcwd()}/job.py", line {line}, in <module>' for line in (2, 3)]


@pytest.mark.parametrize("name", ["processes", "spawned"])
def test_pools_print_what_python_prints(name):
    assert output_of((SCRIPTS / f"{name}.py.txt").read_text(), "native") == printed(name)


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_what_a_worker_misses_and_draws_is_recorded(method, monkeypatch):
    write(HERE)
    source = f"""import multiprocessing as mp, os, random
def work(name): return os.path.exists(name), random.random()
if __name__ == "__main__":
    with mp.get_context({method!r}).Pool(mp.cpu_count() - 1) as pool: pool.map(work, [name])"""
    record, _, log = recorded(source, "in.txt", "native")
    assert (log, [each.source for each in record.unsent()]) == ("", ["in.txt"])
    monkeypatch.setattr("os.cpu_count", lambda: 2)
    assert (record.notes(), record.list_reader_notes()) == ([], [UNSEEDED_DRAWS])
    monkeypatch.setattr("os.cpu_count", lambda: 16)
    assert "got 2, but this machine has 16" in record.notes()[0]


def test_the_record_depends_on_no_order_and_no_temporary_name():
    source = """for name in sys.argv[1]:
    subprocess.run([sys.executable, "-c", f"import os; os.path.exists({name!r})"])
with tempfile.TemporaryDirectory(dir=".") as folder, tempfile.NamedTemporaryFile(suffix=".db"):
    os.path.exists(folder + "/x"), os.listdir(folder), os.mkdir(folder + "/" + name)"""
    first, second = (native(source, arguments=[order])[0].record for order in ("ab", "ba"))
    assert first == second
    assert b"missing\0a\0missing\0b\0" in first


@pytest.mark.parametrize(
    ("source", "said"),
    [
        ("os.system('cd . && git status 2> /dev/null')", "script tried to start the program git"),
        (f"subprocess.run('{shutil.which('git')} status', shell=True)", "/git, which the job did not have"),
        ("try: subprocess.run(['git'])\nexcept OSError: pass", "script tried to start the program git"),
        ("shutil.which('git')", "script tried to start the program git"),
        ("os.system('command -v git')", "script tried to start the program git"),
        ("os.system('hash git 2> /dev/null')", "script tried to start the program git"),
        ("import locale; locale.setlocale(locale.LC_ALL, 'de_DE')", "no locale de_DE"),
        ("began = time.time(); print(time.time() - began)", "the script measured a duration"),
        ("import webbrowser; webbrowser.open('a.html')", "open a browser"),
        ("os.getenv('PYTEST_CURRENT_TEST')", "variable PYTEST_CURRENT_TEST"),
    ],
)
def test_what_a_job_lacks_is_said(source, said):
    element, log, notes = native(source, allow=["unsent-variables"])
    assert (element.exit_code, said in notes) == (0, True), log + notes


@pytest.mark.parametrize(
    ("code", "said"),
    [
        (b"random.seed(os.getpid())", ["same in all its runs"]),
        (b"print(datetime.now(), datetime.now() - timedelta(1))", []),
        (b"subprocess.run(['du', '/usr/share'])", ["about the machine"]),
        (b"print(socket.gethostname())", ["about the machine"]),
        (b"subprocess.run(['/usr/bin/sort', 'names'])", []),
    ],
)
@pytest.mark.parametrize("is_native", [True, False])
def test_a_script_is_told_that_clock_and_machine_are_made_up(code, said, is_native):
    notes = []
    world_parts(RunRequest(program="job.py", note=notes.append), code, (), is_native=is_native)
    assert all(words in note for words, note in zip(said, notes, strict=True))


@pytest.mark.parametrize(("is_native", "has_real_clock"), [(True, False), (True, True), (False, False)])
def test_a_deadline_gets_a_note_only_where_computing_takes_no_time(is_native, has_real_clock):
    notes = []
    request = RunRequest(program="job.py", note=notes.append, has_real_clock=has_real_clock)
    world_parts(request, b"end = time.time() + 1\nwhile time.time() < end: work()", (), is_native=is_native)
    assert ("count rounds" in "".join(notes)) == (is_native and not has_real_clock)


def test_getrandom_is_a_secret_draw():
    write({"job.py": "import os; os.getrandom(8)"})
    assert has_drawn_secrets(run_script("job.py", "native")[0])


def test_a_script_that_goes_on_after_a_timeout_is_told_that_speed_matters():
    notes, code = [], b"try: work.result(5)\nexcept TimeoutError: print(done)"
    world_parts(RunRequest(program="job.py", note=notes.append), code, (), is_native=True)
    assert "timeouts run in real time" in notes[0]


@pytest.mark.parametrize(
    ("code", "found"),
    [(b"open('/dev/random')", ["random"]), (b"os.system('od /dev/urandom')", ["random"]), (b"# /dev/random", [])],
)
def test_reading_a_random_device_counts_as_a_draw(code, found):
    assert world_parts(RunRequest(program="job.py"), code, (), is_native=True)["static_findings"] == found


@pytest.mark.parametrize(
    ("code", "is_told"),
    [(b"print(glob.glob('*'))", True), (b"for p in Path().iterdir(): ...", True), (b"sorted(os.listdir())", False)],
)
def test_a_script_that_relies_on_the_order_of_a_folder_is_told(code, is_told):
    notes = []
    world_parts(RunRequest(program="job.py", note=notes.append), code, (), is_native=True)
    assert any("lists directories by name" in note for note in notes) == is_told


def test_a_script_that_lacks_nothing_gets_no_note():
    source = "import quorate; quorate.progress(0.5); os.system('echo | cat'); subprocess.run(['python', '-V'])"
    element, log, _ = native(source)
    assert (element.exit_code, log, RunRecord(None, [element]).notes()) == (0, "", [])


@pytest.mark.parametrize("zone", ["Europe/Berlin", "CET-1CEST,M3.5.0,M10.5.0/3", "{}/own"])
def test_libraries_in_c_follow_the_zone_too(zone, monkeypatch):
    write({"own": zone_of("America/New_York").tzif})
    zone = zone.format(os.getcwd())
    monkeypatch.setenv("TZ", zone)
    query = "select datetime(1700000000, 'unixepoch', 'localtime')"
    source = f"{STANDARD}import sqlite3; print(*sqlite3.connect('').execute({query!r}))"
    assert output_of(source, "native").splitlines() == plain(source, zone)


def test_a_zone_that_did_not_travel_is_recorded():
    assert b"zone\0" in native("time.localtime()", anonymous=True)[0].record


@quorate.job(runtime="native")
def squared(number, spawns=True):
    import multiprocessing

    if not spawns:
        return number**2
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        return pool.apply_async(squared, (number, False)).get(60)


def test_a_function_may_spawn_workers():
    with native_visible():
        assert squared.here(7) == 49


def test_a_file_keeps_its_time_of_change():
    write({"a": ""})
    os.utime("a", ns=(0, 10**18 + 1))
    assert output_of("import os; print(os.stat('a').st_mtime_ns)", "native", files=["a"]) == f"{10**18 + 1}\n"


def test_a_notebook_gets_its_outputs():
    outputs = ran("import asyncio; x = await asyncio.to_thread(abs, -6)", "x * 7", runtime="native")[2]
    assert '"text/plain": "42"' in json.dumps(outputs[1])


@pytest.mark.parametrize(
    ("call", "name", "unsent"),
    [
        ("c.fopen(path, b'r')", "in.txt", ["in.txt"]),
        ("c.access(path, 0)", "in.txt", ["in.txt"]),
        ("c.access(path, 0); c.fopen(path, b'w'); open(name)", "in.txt", []),
        ("c.opendir(path)", "sales", ["sales/a.csv", "sales/b.txt"]),
        ("c.opendir(path); pattern = 'sales/*.csv'", "sales", ["sales/a.csv", "sales/b.txt"]),
    ],
)
def test_what_a_library_in_c_misses_is_recorded(call, name, unsent):
    write(HERE)
    source = f"import importlib; c = importlib.import_module('sepytc'[::-1]).CDLL(None); path = name.encode()\n{call}"
    record, _, log = recorded(source, name, "native")
    assert (log, [each.source for each in record.unsent()]) == ("", unsent)


def test_the_figures_of_matplotlib_and_plotly_come_back_also_from_a_worker():
    source = """import matplotlib.pyplot as plt, multiprocessing, plotly.graph_objects as go
plt.rcParams["pdf.use14corefonts"] = True
plt.figure(figsize=(1, 1)).text(0, 0, "needs the whole AFM file", weight="medium")
plt.savefig("a.pdf"); plt.clf()
multiprocessing.Process(target=plt.show).start()
go.Figure(layout={"template": {}}).show()"""
    element, log, _ = native(source)
    assert (sorted(element.files), log) == (["a.pdf", "figure-1.html", "figure-2.png"], "")


def test_the_windows_of_opencv_come_back_and_an_endless_wait_stops():
    source = """import cv2, numpy as np
for width in range(1, 31):
    cv2.imshow("video", np.ones((1, width)))
    cv2.waitKey(1)
while cv2.waitKey(0) != ord("x"): pass"""
    element, log, _ = native(source)
    widths = {Path(name).stem: png[19] for name, png in element.files.items()}
    assert widths == {f"figure-{number}": width for number, width in enumerate([*range(1, 21), 30], 1)}
    assert (element.exit_code, "nobody can click or press a key" in log) == (1, True)


def test_the_pth_files_among_the_packages_run_in_each_python():
    child = "subprocess.run([sys.executable, '-c', 'import sys; print(sys.mark)'])"
    write({"job.py": f"import subprocess, sys\nprint(sys.mark)\n{child}"})
    request = RunRequest(program="job.py", runtime="native")
    with native_visible():
        runnable = python_runnable(request)
    files = (*runnable.files, RunFile(PACKAGES + "own.pth", b"import sys; sys.mark = 7\n"))
    element, log = run_request(request, runnable._replace(files=files))
    assert (element.written, log) == (b"7\n7\n", "")
