"""What a bucket sends, and to whom, whatever the environment says."""

import asyncio
import os
import subprocess
import sys

import pytest
from tests.support.fakes.buckets import s3_server

from quorate.adapters.copies.s3 import Bucket
from quorate.errors import InvalidField
from quorate.node.deployment.external_services import KEY_VARIABLES, extras_of

pytestmark = pytest.mark.slow


HOSTS = ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT", "AWS_PROXY_URL", "HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy")
SETTINGS = {
    "AWS_SESSION_TOKEN": "of-the-shell",
    "AWS_Token": "of-the-shell",
    "AWS_SERVER_SIDE_ENCRYPTION": "AES256",
    "AWS_REQUEST_PAYER": "true",
    "AWS_SKIP_SIGNATURE": "true",
    "AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "true",
    "NO_PROXY": "",
    "no_proxy": "",
}


async def test_only_the_settings_of_the_node_count(monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("obstore", reason="obstore is not installed: sh scripts/setup guests")
    heads = []

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append((await reader.readuntil(b"\r\n\r\n")).decode().strip().splitlines())
        status = b"200 OK" if heads[-1][0].startswith("PUT") else b"404 Not Found"
        writer.write(b"HTTP/1.1 %s\r\nETag: 1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n" % status)
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        for name, value in (SETTINGS | dict.fromkeys(HOSTS, f"{url}/other")).items():
            monkeypatch.setenv(name, value)
        bucket = Bucket(f"{url}/some", "us-east-1", b"id\nsecret", "node")
        assert SETTINGS.items() <= os.environ.items()
        await bucket.put(bytes(32), b"")
        await bucket.remove(bytes(32))
    # A proxy would get the whole URL.
    assert [head[0] for head in heads] == [f"{verb} /some/node/{'0' * 64} HTTP/1.1" for verb in ("PUT", "DELETE")]
    names = {line.partition(":")[0] for head in heads for line in head if line.startswith(("x-amz", "auth"))}
    assert names == {"authorization", "x-amz-date", "x-amz-content-sha256"}


def test_a_temporary_key_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in (*KEY_VARIABLES, "AWS_SESSION_TOKEN"):
        monkeypatch.setenv(name, "dummy")
    with pytest.raises(InvalidField, match="does not expire"):
        extras_of("http://127.0.0.1/some")
    with pytest.raises(InvalidField, match="session token"):
        Bucket("http://127.0.0.1/some", "us-east-1", b"id\nsecret\ntoken", "node")


LATE_THREAD = """
import asyncio, sys, time
from quorate.adapters.copies.s3 import Bucket

class LateLoop(asyncio.SelectorEventLoop):
    def call_soon_threadsafe(self, *arguments, **options):
        super().call_soon_threadsafe(*arguments, **options)
        time.sleep(0.3)  # as on a busy machine

class SlowExit:
    def __del__(self, sleep=time.sleep):
        sleep(1)

sys.slow_exit = SlowExit()
LateLoop().run_until_complete(Bucket(sys.argv[1], "us-east-1", b"id secret", "node").put(bytes(32), b""))
sys.exit(7)
"""


def test_a_late_thread_of_the_library_does_not_abort_the_exit():
    with s3_server() as server:
        done = subprocess.run([sys.executable, "-c", LATE_THREAD, server.address], capture_output=True, timeout=120)
    assert (done.returncode, done.stderr) == (7, b"")
