"""A run that has tried to use the network does not count, and its plain downloads can become files of the job."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest
from tests.support.commands import quorate as command
from tests.support.fakes.download_server import serving
from tests.support.programs.native import native_visible
from tests.support.programs.native_steps import record_of, run_steps
from tests.support.programs.runtimes import needs_runtime, runtimes_visible

import quorate
from quorate.errors import UnsentFiles

pytestmark = pytest.mark.slow

FALLS_BACK = """
import os, urllib.request
try:
    rate = float(urllib.request.urlopen("{url}/moved").read().split()[1])
except Exception:
    rate = 1.0
print(800 * rate, [name for name in os.listdir() if "download" in name])
"""
HARMLESS = """
import contextlib, multiprocessing, socket
for name in ("localhost", socket.gethostname(), "127.0.0.1"):
    with contextlib.suppress(OSError):
        socket.getaddrinfo(name, 80)
    with contextlib.suppress(OSError):
        socket.gethostbyname(name)
socket.getfqdn()
with contextlib.suppress(OSError):
    socket.socket(socket.AF_INET6).bind(("::1", 0))
with multiprocessing.Manager() as manager:
    print(manager.list([1]))
"""
NETWORK_KINDS = ("downloads", "hosts", "sockets")


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch):
    (tmp_path / "study").mkdir()
    monkeypatch.chdir(tmp_path / "study")
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    with runtimes_visible("python-small"), native_visible():
        yield


def typed(line: str):
    return command(Path("../home").resolve(), *line.split())


def network_record(done) -> dict[str, list[str]]:
    return {kind: texts for kind, texts in record_of(done).items() if kind in NETWORK_KINDS}


@pytest.mark.parametrize("runtime", ["native", "python-small"])
def test_a_download_inside_try_stops_until_it_is_fetched_and_a_bundle_keeps_it(runtime: str) -> None:
    run = f"run --here --runtime {runtime} a.py"
    with serving() as server:
        Path("a.py").write_text(FALLS_BACK.format(url=server.url))
        stopped = typed(f"{run} --bundle ../a.zip")
        assert (stopped.returncode, server.seen, Path("../a.zip").exists()) == (192, [], False)
        assert f"tried to reach {server.url}/moved" in stopped.stderr
        fetched = typed(f"{run} --fetch-private --bundle ../a.zip")
    assert (fetched.returncode, fetched.stdout) == (0, "1000.0 []\n"), fetched.stderr
    assert [path.name for path in Path().iterdir()] == ["a.py"]
    again = typed("rerun ../a.zip --from .")
    assert again.returncode == 0, again.stderr


def test_the_user_may_accept_the_result_and_gets_a_note() -> None:
    with serving() as server:
        Path("a.py").write_text(FALLS_BACK.format(url=server.url))
        done = typed("run --here --runtime native a.py --allow no-network")
    assert (done.returncode, done.stdout) == (0, "800.0 []\n")
    assert "but a job has no network" in done.stderr


@pytest.mark.parametrize(
    ("command", "word", "other"),
    [
        ("echo > /dev/tcp/127.0.0.1/{port}", "no-network", "missing-packages"),
        ("python3 -c 'import absent_gull'", "missing-packages", "no-network"),
    ],
)
def test_a_step_may_go_on_only_after_the_lack_that_the_user_has_named(command: str, word: str, other: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        Path("a.sh").write_text(command.format(port=server.getsockname()[1]) + "; echo 7")
        stopped = typed(f"run --here --skip-missing --allow {other} a.sh")
        assert (stopped.returncode, f"--allow {word}" in stopped.stderr) == (192, True), stopped.stderr
        assert typed(f"run --here --allow {word} a.sh").stdout == "7\n"


def test_a_runtime_that_has_imported_urllib_beforehand_records_a_download_that_no_text_shows() -> None:
    needs_runtime("python")
    with serving() as server:
        Path("a.py").write_text(f"import pandas\ntry: pandas.read_csv('{server.url}/a')\nexcept Exception: pass")
        assert f"tried to reach {server.url}/a" in typed("run --here --runtime python a.py").stderr


def test_a_function_that_hides_a_failed_connection_raises() -> None:
    def is_up(port: int) -> bool:
        import socket

        try:
            return bool(socket.create_connection(("127.0.0.1", port)))
        except Exception:
            return False

    with socket.create_server(("127.0.0.1", 0)) as server, pytest.raises(UnsentFiles, match="no-network"):
        quorate.job(runtime="python-small")(is_up).here(server.getsockname()[1])


def test_local_lookups_and_sockets_are_not_recorded() -> None:
    done = run_steps(["a.py"], {"a.py": HARMLESS})
    assert (done.output, network_record(done)) == (b"[1]\n", {})


def test_other_attempts_are_recorded_without_their_credentials() -> None:
    source = """
import contextlib, os, socket, urllib.request as web
with contextlib.suppress(OSError):
    web.urlopen(web.Request("http://127.0.0.1:{port}/", headers={{"Authorization": "secret"}}))
with contextlib.suppress(OSError):
    web.urlopen("http://127.0.0.1:{port}/", data=b"posted")
os.system("curl http://127.0.0.1:{port}/; bash -c ': < /dev/tcp/localhost/{port}'")
"""
    with socket.create_server(("127.0.0.1", 0)) as server:
        done = run_steps(["a.py"], {"a.py": source.format(port=server.getsockname()[1])})
    assert network_record(done) == {"hosts": ["127.0.0.1", "localhost"], "sockets": ["Python", "curl"]}
