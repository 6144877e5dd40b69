"""A person on Windows, who has only an invitation, uses a Linux network: `make test-wine`.

Windows is CPython for Windows under Wine. The file's name keeps it out of the other runs, which have no Wine.
"""

import http.client
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import threading
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import xlsxwriter
from scripts.wine import PREFIX, PYTHON, VARIABLES
from tests.portable.test_hostile_names import RUN_BY_WINDOWS, SAFE_NAMES
from tests.support.commands import quorate
from tests.support.networks.network import until
from tests.support.networks.sites import answer, homes
from tests.support.programs.runtimes import runtimes_visible
from tests.support.repository import ROOT

pytestmark = pytest.mark.slow

HUNG_S = 900
CERTIFICATE_VARIABLES = {"SSL_CERT_FILE", "PIP_CERT", "REQUESTS_CA_BUNDLE"}
DRIVE = PREFIX / "drive_c"
SMALL = ("--runtime", "python-small")
LISTS_ITS_FILES = """
import os, helpers.tool
for folder, _, names in sorted(os.walk(".")):
    for name in sorted(names) if ".packages" not in folder else ():
        print(folder, name, open(os.path.join(folder, name), "rb").read())
open("größe.txt", "w").write(open("data/sales.csv", newline="").read() + helpers.tool.WORD)
"""
FUNCTIONS = """
import quorate

@quorate.job(runtime="python-small")
def count(name, factor):
    return factor * len(open(name).read())

print(count("data/a.txt", 2), list(count.map(["data/a.txt"] * 3, [1, 2, 3])))
"""


class Laptop:
    """Starts Python for Windows with the home of one person."""

    def __init__(self, top):
        self.profile = top / "profile"
        self.home = self.profile / "quorate"
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("QUORATE_", "XDG_"))}
        own = {"XDG_DATA_HOME": spell(self.profile), "XDG_CACHE_HOME": spell(top / "cache")}
        # On drive C, a path of Linux names no file, and jobs would fall back to WebAssembly for want of an index.
        own |= {name: f"Z:{inherited[name]}" for name in inherited.keys() & CERTIFICATE_VARIABLES}
        self.variables = inherited | VARIABLES | own

    def start(self, *arguments, folder=None):
        command = ["wine", PYTHON / "python.exe", *arguments]
        pipe = subprocess.PIPE
        return subprocess.Popen(command, cwd=folder, env=self.variables, stdin=pipe, stdout=pipe, stderr=pipe)

    def python(self, *arguments, folder=None, stdin=b""):
        """Return the exit code and the output. A detached process may keep the pipes open, so their end is no sign."""
        process = self.start(*arguments, folder=folder)
        texts = [bytearray(), bytearray()]
        readers = [
            threading.Thread(target=copy_into, args=pair, daemon=True)
            for pair in zip((process.stdout, process.stderr), texts, strict=True)
        ]
        for reader in readers:
            reader.start()
        with suppress(BrokenPipeError), process.stdin:
            process.stdin.write(stdin)
        try:
            code = process.wait(HUNG_S)
        finally:
            process.kill()
        for reader in readers:
            reader.join(2)
        return subprocess.CompletedProcess(arguments, code, *(text.decode(errors="replace") for text in texts))

    def quorate(self, *words, code=0, **options):
        done = self.python("-P", "-m", "quorate", *words, **options)
        assert done.returncode == code, done.stdout + done.stderr
        return done

    def answer(self, *words):
        return json.loads(self.quorate(*words, "--json").stdout)


def copy_into(pipe, text):
    while data := os.read(pipe.fileno(), 2**16):
        text += data


def spell(path):
    return "C:\\" + str(path.relative_to(DRIVE)).replace("/", "\\")


def write_files(files):
    for name, content in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_bytes(content.encode())


@pytest.fixture(scope="module")
def top():
    with tempfile.TemporaryDirectory(dir=DRIVE, prefix="test ü ") as made:
        yield Path(made)


@pytest.fixture(scope="module")
def team():
    with runtimes_visible("python-small"), homes() as folder:
        answer(home := folder / "team", "localnet", "up", "--operators", "acme,north,uni", "--door", "127.0.0.1:0")
        answer(home, "tenant", "add", "research")
        yield home


@pytest.fixture(scope="module")
def laptop(top, team):
    own = Laptop(top)
    quiet = subprocess.DEVNULL
    subprocess.run(["wineserver", f"--persistent={HUNG_S}"], env=own.variables, stdout=quiet, stderr=quiet)
    subprocess.run(["wineboot"], env=own.variables, stdout=quiet, stderr=quiet, check=True)
    invitation = answer(team, "tenant", "invite", "research", "--role", "submitter")["invitation"]
    assert "joined research" in own.quorate("tenant", "join", invitation).stdout
    return own


@pytest.fixture(autouse=True)
def here(top, monkeypatch):
    (folder := Path(tempfile.mkdtemp(dir=top), "my work", "project")).mkdir(parents=True)
    monkeypatch.chdir(folder)
    return folder


def test_the_portable_tests_pass(laptop):
    done = laptop.python("-m", "pytest", "--noconftest", "-p", "no:cacheprovider", "tests/portable", folder=ROOT)
    assert done.returncode == 0, done.stdout


def test_doctor_checks_the_keys_and_the_node(laptop):
    found = laptop.answer("doctor", "--all")
    assert found["parts"]["team"]["state"] == "real"
    assert found["features"]
    key = laptop.home / "client" / "identity.key"
    mode = key.stat().st_mode
    assert not mode & 0o007  # Wine derives the mode from the access list, and back
    key.chmod(mode | 0o004)
    try:
        assert re.search("accessible to other users.*icacls", laptop.quorate("doctor", code=21).stderr)
    finally:
        key.chmod(mode)


def test_a_script_has_the_same_files_and_results_as_from_linux(laptop, team, here):
    files = {"main.py": LISTS_ITS_FILES, "helpers/tool.py": "WORD = 'süß'\r\n", "data/sales.csv": "a,b\r\n1,\x1a\r\n"}
    write_files(files | {"data/.env": "TOKEN=1", "data/.ssh/config": "Host x", "data/raw/b.txt": "b"})
    windows = laptop.quorate("run", *SMALL, "--send-needed", "--dir", ".\\data", "main.py")
    made = Path("größe.txt").read_bytes()
    Path("größe.txt").unlink()
    linux = quorate(team, "run", *SMALL, "--send-needed", "--dir", "data", "main.py")
    assert windows.stdout == linux.stdout
    assert "./data/raw b.txt" in windows.stdout
    assert re.search("left out.*data/.env.*data/.ssh/", windows.stderr)
    assert made == Path("größe.txt").read_bytes() == "a,b\r\n1,\x1a\r\nsüß".encode()
    laptop.quorate("receipt", "--out", "job.json")
    assert laptop.quorate("verify", "job.json").stdout.startswith("valid")


def test_a_script_may_open_files_by_paths_of_windows(laptop):
    hidden = "open(bytes.fromhex('646174615c622e747874').decode())"  # only the run shows that this is data\b.txt
    script = f"print(open('data\\\\a.txt').read(), {hidden}.read())"
    write_files({"main.py": script, "data/a.txt": "first", "data/b.txt": "second"})
    files = ("--file", "data\\a.txt", "--file", "data\\b.txt=data\\b.txt")
    assert laptop.quorate("run", *SMALL, *files, "main.py").stdout == "first second\n"


def test_a_listing_by_a_path_of_windows_is_refused(laptop):
    write_files({"main.py": "import glob\nprint(glob.glob('data\\\\raw/*.csv'))", "data/raw/a.csv": "a"})
    done = laptop.python("-m", "quorate", "run", *SMALL, "--send-needed", "main.py")
    assert done.returncode
    assert "write the path with /" in done.stderr


def test_a_script_that_misses_a_network_share_gives_no_result(laptop):
    write_files({"main.py": r"import os; print(os.path.exists(r'\\.\C:\data.csv'))"})
    done = laptop.python("-m", "quorate", "run", *SMALL, "main.py")
    assert done.returncode
    assert "no network shares or devices" in done.stderr


def test_standard_input_and_output_are_bytes(laptop):
    shutil.copy(ROOT / "examples" / "guests" / "reverse.wasm", ".")
    assert laptop.quorate("run", "reverse.wasm", stdin=b"a\r\n\x1ab\n").stdout == "\nb\x1a\n\ra"


def test_each_hostile_result_name_is_harmless(laptop, here):
    names = [name for name in SAFE_NAMES if "/" not in name] + [name for name in RUN_BY_WINDOWS if "/" not in name]
    write_files({"main.py": f"for name in {[*names, 'A.txt', 'a.txt']!r}:\n    open(name, 'w').write(name)"})
    done = laptop.quorate("run", *SMALL, "--skip-missing", "main.py")
    saved = {path.relative_to(here).as_posix(): path for path in here.parents[1].rglob("*") if path.is_file()}
    wanted = {SAFE_NAMES[name]: name for name in names if name in SAFE_NAMES} | {"A.txt": "A.txt", "a.1.txt": "a.txt"}
    assert {name: path.read_text() for name, path in saved.items() if name != "main.py"} == wanted
    assert "forbids some names" in done.stderr
    assert "left out git.EXE" in done.stderr


def test_functions_run_as_jobs(laptop):
    write_files({"main.py": FUNCTIONS.replace("runtime=", "files=['data\\\\a.txt'], runtime="), "data/a.txt": "abc"})
    done = laptop.python("main.py")
    assert done.stdout.strip() == "6 [3, 6, 9]", done.stderr


def list_feeders(laptop):
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            words = (process / "cmdline").read_bytes().decode(errors="replace")
            if "batch_feeder" in words and spell(laptop.home) in words:
                found.append(int(process.name))
    return found


def test_a_killed_batch_resumes_with_one_feeder_and_pays_each_run_once(laptop):
    script = "import sys\nsum(range(10**6))\nopen('copy.txt', 'w').write(open(sys.argv[1]).read())"
    write_files({"twin.py": script} | {f"in/{number}.txt": str(number) for number in range(40)})
    before = len(laptop.answer("list", "--limit", "1000")["jobs"])
    batch = laptop.answer("submit", *SMALL, "--each", "in\\*.txt", "twin.py")["batch"]
    until(lambda: any(Path().glob("elements/*/copy.txt")), HUNG_S, 0.02)
    (feeder,) = list_feeders(laptop)
    os.kill(feeder, signal.SIGKILL)
    assert len([*Path().glob("elements/*/copy.txt")]) < 40
    until(lambda: not list_feeders(laptop), HUNG_S, 0.1)
    counts, is_over = set(), threading.Event()

    def count_feeders():
        while not is_over.wait(0.2):
            counts.add(len(list_feeders(laptop)))

    threading.Thread(target=count_feeders, daemon=True).start()
    try:
        assert "resumed" in laptop.quorate("status", batch, "--watch").stderr
    finally:
        is_over.set()
    assert max(counts) == 1
    assert [Path(f"elements/{number}/copy.txt").read_text() for number in range(40)] == [*map(str, range(40))]
    assert len(laptop.answer("list", "--limit", "1000")["jobs"]) == before + 40


def test_an_owner_joins_a_study_with_a_workbook(laptop, team):
    for name in ("linked.py", "vaccinations.csv", "stays.csv"):
        shutil.copy(ROOT / "examples" / "owners" / name, name)
    with xlsxwriter.Workbook("stays.xlsx", {"strings_to_numbers": True}) as book:
        sheet = book.add_worksheet()
        for number, line in enumerate(Path("stays.csv").read_text().splitlines()):
            sheet.write_row(number, 0, line.split(","))
    answer(team, "key", "new", "hospital")
    results = []
    for owner in ("hospital", f"hospital={laptop.answer('key', 'show')['did']}"):
        answer(team, "shares", "propose", "linked.py", "--with", owner, "--out", folder := f"{len(results)}.proposal")
        join = ("shares", "join", folder, "stays.xlsx", "--yes")
        joining = threading.Thread(
            target=laptop.quorate if results else lambda *words: quorate(team, *words, "--as", "hospital"), args=join
        )
        joining.start()
        gathered = quorate(team, "shares", "gather", folder, "vaccinations.csv", timeout_s=HUNG_S)
        joining.join()
        assert gathered.returncode == 0, gathered.stderr
        results.append(re.findall(r"-?\d+\.\d\d", gathered.stdout))
    assert results[0] == results[1] != []


def test_proofs_and_bundles_are_verified(laptop):
    proof = ROOT / "tests/releases/0.2.0/verified/score.proof"
    assert laptop.quorate("verify", f"Z:{proof}", code=11).stdout.startswith("consistent")
    bundle = min((ROOT / "tests/releases/0.7.0/bundles").glob("*.zip"))
    assert laptop.quorate("verify", f"Z:{bundle}", code=11).stdout.startswith("consistent")


def test_the_dashboard_serves_its_page(laptop):
    with laptop.start("-m", "quorate", "dashboard", "--port", "0", "--json") as process:
        try:
            address = urlsplit(json.loads(process.stdout.readline())["url"])
            connection = http.client.HTTPConnection(address.netloc, timeout=HUNG_S)
            connection.request("GET", "/")
            assert b"Quorate" in connection.getresponse().read()
        finally:
            process.kill()


@pytest.mark.parametrize(
    "command",
    [
        "localnet up",
        "node start",
        "doctor --bundle report.json",
        "rerun study.zip",
        "run --here main.py",
        "run main.py --bundle study.zip",
        "run --on server main.py",
        "function add whisper-small",
    ],
)
def test_what_needs_linux_says_so_in_one_line(laptop, command):
    write_files({"main.py": "print(1)"})
    done = laptop.python("-m", "quorate", *command.split())
    assert done.returncode == 68
    assert re.fullmatch(r"quorate: error: .* needs Linux; fix: run it in WSL 2.*\n", done.stderr)
