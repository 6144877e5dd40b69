"""A team's member uploads at 2 Mbit/s through a real proxy, which dies once. QUORATE_LONG=1 sends 60 MB."""

from __future__ import annotations

import json
import os
import re
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.support.long_mode import LARGE
from tests.support.machines.hosts import Host, Lan, bridged
from tests.support.machines.proxies import lacking_proxy, put_behind_proxy, start_proxy
from tests.support.networks.network import until

from quorate.execute.wasm.wasmtime_engine import wat_to_wasm

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(bool(lacking_proxy()), reason=lacking_proxy()),
    pytest.mark.skipif(not shutil.which("openssl"), reason="needs the package openssl"),
]

INPUT_BYTES = 60_000_000 if LARGE else 2_000_000
PATIENCE_S = 900
DOOR = "server.test:8443"
ENDING = b"all of it has arrived"
TAIL = f"""(module (memory (export "memory") {INPUT_BYTES // 65_536 + 1})
  (func (export "alloc") (param i32) (result i32) (i32.const 0))
  (func (export "run") (param i32) (param $size i32) (result i64)
    (i64.or
      (i64.shl (i64.extend_i32_u (i32.sub (local.get $size) (i32.const {len(ENDING)}))) (i64.const 32))
      (i64.const {len(ENDING)}))))"""
"""Returns the end of its input."""
ON_TERMINAL = "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))"


@pytest.fixture
def lan() -> Iterator[Lan]:
    with bridged() as made:
        yield made
        print(made.logs())


@pytest.fixture
def server(lan: Lan) -> Host:
    return lan.host("server")


def count_sent_bytes(host: Host) -> int:
    (link,) = json.loads(host.run("ip", "-json", "-stats", "link", "show", "eth0").stdout)
    return int(link["stats64"]["tx"]["bytes"])


def test_an_upload_arrives_through_a_slow_proxy_although_it_is_cut(lan: Lan, server: Host) -> None:
    laptop = lan.host("laptop")
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout door.key"
    names = "-subj /CN=server.test -addext subjectAltName=DNS:server.test"
    server.run("sh", "-c", f"openssl req -x509 {key} {names} -out door.pem").check_returncode()
    tls = ("--door-certificate", "door.pem", "--door-key", "door.key")
    server.quorate("localnet", "up", "--nodes", "1", "--door", DOOR, *tls)
    server.quorate("tenant", "add", "lab")
    proxy = put_behind_proxy(lan, laptop, [DOOR], login="ann:sesame")
    laptop.run("sh", "-c", "tc qdisc add dev eth0 root tbf rate 2mbit burst 70k latency 100ms").check_returncode()
    laptop.environment["TERM"] = "xterm"
    laptop.quorate("tenant", "join", server.asks("tenant", "invite", "lab", "--role", "submitter")["invitation"])
    (lan.folder / "tail.wasm").write_bytes(wat_to_wasm(TAIL))
    (lan.folder / "input").write_bytes(os.urandom(INPUT_BYTES - len(ENDING)) + ENDING)
    command = (laptop.python, "-m", "quorate", "run", "--proof", "trust", "tail.wasm", "--input", "input")

    began_s, before = time.monotonic(), count_sent_bytes(laptop)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(laptop.run, laptop.python, "-c", ON_TERMINAL, *command, timeout_s=PATIENCE_S)
        until(lambda: running.done() or count_sent_bytes(laptop) - before > INPUT_BYTES // 3, PATIENCE_S, 0.2)
        proxy.kill()
        start_proxy(proxy)
        done = running.result()
    sent_bytes = count_sent_bytes(laptop) - before
    print(f"the laptop sent {sent_bytes:,} bytes in {time.monotonic() - began_s:.0f} s")

    assert done.returncode == 0, done.stdout[-2_000:]
    assert ENDING.decode() in done.stdout
    assert re.search(r"sending .* of .*/s, about .* left", done.stdout)
    assert sent_bytes > INPUT_BYTES * 4 // 3, "the upload was not cut"
    assert len(laptop.asks("list")["jobs"]) == 1
