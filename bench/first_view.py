"""The first view of each page of the dashboard: the gzipped bytes of the page and of all files that it names."""

from __future__ import annotations

import gzip
import json
import re
import subprocess
import sys
from typing import Any
from urllib.request import HTTPCookieProcessor, ProxyHandler, Request, build_opener

from _machine import facts
from _network import network, processor_s, quorum_drafts

import quorate
from quorate.dashboard.jinja_pages import MENU

GOAL_KB = 40
JOBS = 30
VIEWS = 5


def measured(address: str, paths: dict[str, str], pid: int) -> dict[str, Any]:
    url, code = address.split("/#")
    browser = build_opener(ProxyHandler({}), HTTPCookieProcessor())
    with browser.open(Request(f"{url}/enter", b"", {"quorate-code": code})) as entered:
        key = {"quorate-form": entered.read().decode()}

    def sent(path: str, headers: dict[str, str] = key) -> bytes:
        with browser.open(Request(url + path, headers={"accept-encoding": "gzip", **headers})) as answer:
            return bytes(answer.read())

    sizes, elsewhere = {}, 0
    for name, path in paths.items():
        page = sent(path)
        named = set(re.findall(r'(?:<link [^>]*href|src)="([^"]*)"', gzip.decompress(page).decode()))
        own = [file for file in named if re.match(r"/\w", file)]
        frame = sent(path, {}) if path.startswith("/jobs/") else b""  # a browser gets this first
        sizes[f"{name}_kb"] = round((len(frame + page) + sum(len(sent(file)) for file in own)) / 1000, 1)
        elsewhere += len(named) - len(own)
    before_s = processor_s(pid)
    for path in [*paths.values()] * VIEWS:
        sent(path)
    return sizes | {
        "largest_kb": max(sizes.values()),
        "largest_goal_max_kb": GOAL_KB,
        "requests_elsewhere": elsewhere,
        "dashboard_cpu_ms_a_view": round(1000 * (processor_s(pid) - before_s) / (VIEWS * len(paths)), 1),
    }


def main() -> None:
    with network(4) as net, quorate.connect(net.home) as client:
        job = client.wait_all(client.submit_many(quorum_drafts(JOBS)))[0].job
        paths = {name: f"/{name}" for name in MENU} | {"job": f"/jobs/{job}", "verify": f"/verify?job={job}"}
        command = [sys.executable, "-m", "quorate", "--home", str(net.home), "dashboard", "--port", "0", "--json"]
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as process:
            try:
                assert process.stdout
                figures = measured(json.loads(process.stdout.readline())["url"], paths, process.pid)
            finally:
                process.terminate()
        print(json.dumps({"figures": figures, "machine": facts(net.home), "peers": {}}))


if __name__ == "__main__":
    main()
