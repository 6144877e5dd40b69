"""Reads of a site through the gateway, beside Starlette's `StaticFiles` and nginx. Needs `apt install nginx wrk`.

Starlette runs in uvicorn and compresses each answer with `GZipMiddleware`; nginx has the compressed file ready
(`gzip_static`).
"""

from __future__ import annotations

import contextlib
import gzip
import re
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

from _measure import QUORATE, ROOT, Figure, alternating, report, require_equal, run, sized, versioned, workplace
from _network import network

ROUNDS, SECONDS, CONNECTIONS = sized(3), sized(2), 16
HEADERS = {"Host": "site.localhost"}
CASES = (
    ("Reads of a page of 4 kB", "page.html", 4_000, "identity"),
    ("Reads of a script of 250 kB, with gzip", "app.js", 250_000, "gzip"),
)
METHOD = (
    f"wrk with {CONNECTIONS} connections, and one process for each server. "
    f"Medians of {ROUNDS} alternating rounds of {SECONDS} s."
)
STARLETTE = """import sys, uvicorn
from starlette.middleware.gzip import GZipMiddleware
from starlette.staticfiles import StaticFiles
app = GZipMiddleware(StaticFiles(directory="site"), compresslevel=6)
uvicorn.run(app, host="127.0.0.1", port=int(sys.argv[1]), lifespan="off", log_level="error")
"""
NGINX = """daemon off; master_process off; pid nginx.pid; events {}
http {
    access_log off; sendfile on; gzip_static on;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    server { listen 127.0.0.1:%d; root site; }
}
"""


def program(name: str) -> str:
    if found := shutil.which(name) or shutil.which(name, path="/usr/sbin"):
        return found
    raise SystemExit(f"{name} is not installed: apt install nginx wrk")


def write_site() -> None:
    text = b"".join(path.read_bytes() for path in sorted((ROOT / "src" / "quorate" / "model").glob("*.py")))
    Path("site").mkdir()
    for _, name, size, _ in CASES:
        require_equal(Path("site", name).write_bytes(text[:size]), size)
        Path("site", f"{name}.gz").write_bytes(gzip.compress(text[:size], 6))


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


@contextlib.contextmanager
def server(port: int, *command: str) -> Iterator[int]:
    with subprocess.Popen(command) as process:
        try:
            while process.poll() is None:
                with contextlib.suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)):
                    break
                time.sleep(0.1)
            else:
                raise SystemExit(f"{command[0]} did not start")
            yield port
        finally:
            process.terminate()


def starlette() -> contextlib.AbstractContextManager[int]:
    port = free_port()
    return server(port, sys.executable, "-c", STARLETTE, str(port))


def nginx() -> contextlib.AbstractContextManager[int]:
    port = free_port()
    Path("nginx.conf").write_text(NGINX % port)
    return server(port, program("nginx"), "-p", str(Path.cwd()), "-c", "nginx.conf", "-e", "stderr")


def reads_per_s(port: int, name: str, encoding: str) -> float:
    headers = HEADERS | {"Accept-Encoding": encoding}
    with contextlib.closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("GET", f"/{name}", headers=headers)
        body = connection.getresponse().read()
    require_equal(gzip.decompress(body) if encoding == "gzip" else body, Path("site", name).read_bytes())
    options = ["-t1", f"-c{CONNECTIONS}", f"-d{SECONDS}", *(f"-H{key}: {value}" for key, value in headers.items())]
    output = run(program("wrk"), *options, f"http://127.0.0.1:{port}/{name}")[0].decode()
    if "Non-2xx" in output or "Socket errors" in output:
        raise SystemExit(output)
    return float(re.findall(r"Requests/sec: +([0-9.]+)", output)[0])


def figures(*ports: int) -> Iterator[Figure]:
    version = subprocess.run([program("nginx"), "-v"], capture_output=True, text=True).stderr.split("/")[-1].strip()
    for title, name, _, encoding in CASES:
        sides = [partial(reads_per_s, port, name, encoding) for port in ports]
        ours, of_starlette, of_nginx = alternating(ROUNDS, *sides, warm_ups=0)
        yield Figure(title, "reads/s", ours, f"`StaticFiles`, {versioned('starlette')}", of_starlette, at_least=1)
        yield Figure(title, "reads/s", ours, f"nginx {version}", of_nginx)


def main() -> None:
    with workplace():
        write_site()
        with nginx() as nginx_port, starlette() as starlette_port, network(4) as net:
            output, _ = run(QUORATE, "serve", "site", "--name", "site", QUORATE_HOME=str(net.home))
            our_port = int(re.findall(rb"site\.localhost:(\d+)", output)[0])
            report(METHOD, figures(our_port, starlette_port, nginx_port))


if __name__ == "__main__":
    main()
