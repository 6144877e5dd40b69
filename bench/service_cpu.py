"""The processor time that one member spends on a request to Flask or Django, beside that of gunicorn."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import NamedTuple

from _measure import QUORATE, REST_S, ROOT, Figure, alternating, report, run, sized, workplace
from _network import Network, descendants, network
from _peers import installed

MEMBERS = 4
ROUNDS = sized(3)
TOKEN, PASSWORD = "a" * 32, "only-for-this-benchmark"
SUPERUSER = {"DJANGO_SUPERUSER_USERNAME": "admin", "DJANGO_SUPERUSER_PASSWORD": PASSWORD}
SERVER_OPTIONS = {
    "gunicorn": ("--no-control-socket", "--bind", "127.0.0.1:0"),
    "uvicorn": ("--no-access-log", "--host", "127.0.0.1", "--port", "0"),
}
METHOD = (
    "`examples/services/book`, and the admin login of a new Django project. A member is a provider's node with its "
    "workers: it also orders, signs and saves. A write counts as the mean of four "
    f"members, a read as their sum. The peer has one sync worker. One client; medians of {ROUNDS} alternating rounds."
)


class Load(NamedTuple):
    """`times` equal requests. One without a `body` is a read."""

    name: str
    path: str
    body: str | None
    status: int
    times: int
    at_most: float
    content_type: str = "application/x-www-form-urlencoded"


WRITE = Load("a write to Flask with SQLite", "/sign", "line=hello", 200, sized(100, 2), 3)
READ = Load("a read from Flask with SQLite", "/", None, 200, sized(200, 2), 3)
FORM = f"username=admin&password={PASSWORD}&csrfmiddlewaretoken={TOKEN}"
LOGIN = Load("a Django login", "/admin/login/", FORM, 302, sized(2), 2)


def processor_ms(pids: list[int], parents: Sequence[int] = ()) -> float:
    """Return the time of these processes, and of the children that they and the `parents` have reaped.

    The ticks in `stat` are longer than a request, so they serve only for the children, which have no other record.
    """
    total_s = sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)  # the clock that clock_getcpuclockid(3) gives
    for pid in (*pids, *parents):
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        total_s += sum(map(int, fields[13:15])) / os.sysconf("SC_CLK_TCK")
    return 1000 * total_s


def cost_ms(host: str, load: Load, pids: Callable[[], list[int]], parents: Sequence[int] = ()) -> float:
    headers = {"Host": host, "Content-Type": load.content_type, "Cookie": f"csrftoken={TOKEN}"}
    before = processor_ms(pids(), parents)
    with contextlib.closing(HTTPConnection("127.0.0.1", int(host.partition(":")[2]), timeout=60)) as connection:
        for _ in range(load.times):
            connection.request("POST" if load.body else "GET", load.path, load.body, headers)
            response = connection.getresponse()
            answer = response.read()
            if response.status != load.status:
                raise SystemExit(f"{host}{load.path}: {response.status} {answer!r:.200}")
    time.sleep(REST_S)  # a reply does not wait for the fourth member
    return (processor_ms(pids(), parents) - before) / load.times


@contextlib.contextmanager
def run_server(python: Path, folder: str, program: str, entry: str) -> Iterator[tuple[str, int]]:
    """Run gunicorn or uvicorn with one worker, and yield its address and its process."""
    command = [str(python), "-m", program, *SERVER_OPTIONS[program], entry]
    log = Path(f"{program}.log")
    with log.open("w") as file, subprocess.Popen(command, cwd=folder, stdout=file, stderr=file) as server:
        try:
            while not (found := re.search(r"127\.0\.0\.1:\d+", log.read_text())):
                if server.poll() is not None:
                    raise SystemExit(log.read_text())
                time.sleep(0.1)
            yield found[0], server.pid
        finally:
            server.terminate()


def figures(net: Network, python: Path, folder: str, entry: str, *loads: Load) -> Iterator[Figure]:
    variables = [f"--env={name}={value}" for name, value in SUPERUSER.items()]
    output, _ = run(QUORATE, "serve", folder, "--name", folder, "--edition=2", *variables, QUORATE_HOME=str(net.home))
    our_host = re.findall(rf"{folder}\.localhost:\d+", output.decode())[0]
    nodes = [pid for name, pid in net.pids.items() if name.startswith("provider")]
    peer = "gunicorn " + re.findall(r"[\d.]+(?=\))", run(python, "-m", "gunicorn", "--version")[0].decode())[0]

    def workers() -> list[int]:
        return [pid for node in nodes for pid in descendants(node)]

    with run_server(python, folder, "gunicorn", entry) as (their_host, master):
        for load in loads:
            member, worker, theirs = alternating(
                ROUNDS,
                partial(cost_ms, our_host, load, lambda: nodes + workers()),
                partial(cost_ms, our_host, load, workers, nodes),  # an idle worker may end meanwhile
                partial(cost_ms, their_host, load, lambda: [master, *descendants(master)]),
            )
            copies = MEMBERS if load.body else 1
            yield Figure(f"A member's CPU for {load.name}", "ms", member / copies, peer, theirs, load.at_most)
            yield Figure(f"Its worker for {load.name}", "ms", worker / copies, peer, theirs)


def make_django_project(python: Path) -> None:
    run(python, "-m", "django", "startproject", "shop")
    run(python, "shop/manage.py", "migrate")
    run(python, "shop/manage.py", "createsuperuser", "--noinput", "--email", "admin@example.org", **SUPERUSER)
    Path("shop/requirements.txt").write_bytes(b"django==" + run(python, "-m", "django", "--version")[0])


def main() -> None:
    python = installed()
    run(QUORATE, "runtime", "add", "python")
    with workplace(), network(MEMBERS) as net:
        shutil.copytree(ROOT / "examples" / "services" / "book", "book")
        make_django_project(python)
        flask = list(figures(net, python, "book", "app:app", WRITE, READ))
        report(METHOD, [*flask, *figures(net, python, "shop", "shop.wsgi", LOGIN)])


if __name__ == "__main__":
    main()
