"""All downloads wait for a busy server, join only parts of one version, and keep a password with its server."""

from __future__ import annotations

import asyncio
import ssl
import subprocess
from types import SimpleNamespace

import pytest
from tests.support.fakes.loopback_index import built, loopback_index
from tests.support.fakes.scripted_server import reply, scripted_server

from quorate.client.drafting.http_fetch import fetch
from quorate.environments.conda import channel
from quorate.environments.downloads import Downloads
from quorate.environments.wheels.uv import Uv, UvQuestion
from quorate.errors import QuorateError, WorldError
from quorate.execute.functions.catalogue import PublishedFile, hub
from quorate.execute.packages import conda, index, retries
from quorate.execute.packages.connections import find_login

pytestmark = pytest.mark.slow
WHEEL, CONTENT = built("one")
HALF = reply(200, b"abc", Content_Length=6, ETag='"1"')
REST = reply(206, b"def", Content_Range="bytes 3-5/6", ETag='"1"')


@pytest.fixture(autouse=True)
def pauses(monkeypatch, tmp_path):
    pauses = []
    monkeypatch.setattr(retries, "time", SimpleNamespace(sleep=pauses.append, time=lambda: 0))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    with loopback_index():
        yield pauses


def download(url: str) -> bytes:
    return Downloads({}, [], None).fetch_file(f"{url}/file", "file", "").read_bytes()


@pytest.fixture(params=["client", "provider", "mirror", "fetch", "hub-lookup", "hub-file"])
def count_bytes(request, tmp_path):
    def count(url: str, patch: pytest.MonkeyPatch) -> int:
        if request.param == "client":
            return len(download(url))
        if request.param == "fetch":
            return len(fetch(f"{url}/file", 1000, allows_private=True)[0].body)
        if request.param.startswith("hub"):
            constants = pytest.importorskip("huggingface_hub.constants")
            patch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", url + "/{repo_id}/resolve/{revision}/{filename}")
            patch.setattr(constants, "ENDPOINT", url)
            patch.setattr(constants, "HF_HUB_CACHE", str(tmp_path))
            patch.setattr(constants, "HF_HUB_OFFLINE", False)
            origin = ["lab/tiny", "1" * 40, "file"]
            if request.param == "hub-lookup":
                return hub.look_up(*origin).size_bytes
            return hub.download_from(origin, PublishedFile("file", len(CONTENT), ""), "model").stat().st_size
        patch.setenv("PIP_FIND_LINKS", f"{url}/{WHEEL.file_name}")
        target = tmp_path / WHEEL.file_name
        is_mirror = request.param == "mirror"
        if fault := asyncio.run(
            conda.download_address(url, target, 1000) if is_mirror else index.download(WHEEL, tmp_path)
        ):
            raise WorldError(fault)
        return target.stat().st_size

    with pytest.MonkeyPatch.context() as patch:
        yield lambda url: count(url, patch)


def test_a_busy_server_gets_the_pause_that_it_asks_for(count_bytes, pauses):
    whole = reply(200, CONTENT, ETag='"a"', X_Repo_Commit="1" * 40)
    with scripted_server(reply(502), reply(503), reply(429, Retry_After=7), whole) as server:
        assert count_bytes(server.url) == len(CONTENT)
    assert pauses[-1] == 7


def test_a_long_pause_is_reported_at_once(count_bytes, pauses):
    with scripted_server(reply(429, Retry_After=3600)) as server, pytest.raises(QuorateError, match="wait 3,600 s"):
        count_bytes(server.url)
    assert not pauses


@pytest.mark.parametrize(
    ("header", "seconds"),
    [("soon", [0, 1, 2, 4]), ("-1", [0, 1, 2, 4]), ("Thu, 01 Jan 1970 00:00:25 GMT", [25, 25]), (60, [60]), (61, [])],
)
def test_pauses_grow_and_are_bounded(header, seconds, pauses):
    with scripted_server(reply(429, Retry_After=header)) as server, pytest.raises(WorldError, match="status 429"):
        download(server.url)
    assert list(map(int, pauses)) == seconds


def test_the_list_of_a_busy_channel_is_read_after_the_pause(pauses):
    with scripted_server(reply(404)) as server, pytest.MonkeyPatch.context() as patch:
        patch.setattr(channel, "RETRIES", 0)
        patch.setenv(conda.MIRROR_VARIABLE, f"{server.url}/forge")
        server.replies["/forge/noarch/repodata_shards.msgpack.zst"] = [*[reply(429, Retry_After=7)] * 2, reply(404)]
        server.replies["/forge/noarch/repodata.json"] = [reply(200, b'{"packages": {}}')]
        assert channel.CondaForge(print).builds_of("one") == []
    assert pauses == [7]


def test_a_download_resumes_while_it_makes_progress():
    parts = [reply(206, b"b", Content_Range=f"bytes {start}-7/8", ETag='"1"') for start in range(1, 8)]
    with scripted_server(reply(200, b"a", Content_Length=8, ETag='"1"'), *parts) as server:
        assert download(server.url) == b"abbbbbbb"
    assert (server.seen[-1][1]["Range"], server.seen[-1][1]["If-Range"]) == ("bytes=7-", '"1"')


async def test_a_download_from_a_mirror_resumes(tmp_path):
    with scripted_server(HALF, HALF, REST) as server:
        assert await conda.download_address(server.url, tmp_path / "file", 6) == ""
    assert (tmp_path / "file").read_bytes() == b"abcdef"


@pytest.mark.parametrize(
    "second",
    [
        reply(200, b"ABCDEF"),
        reply(416),
        reply(206, b"DEF", Content_Range="bytes 3-5/6", ETag='"2"'),
        reply(206, b"cdef", Content_Range="bytes 2-5/6", ETag='"1"'),
    ],
)
def test_anything_but_the_rest_of_the_same_version_restarts_the_file(second):
    with scripted_server(HALF, second, reply(200, b"ABCDEF")) as server:
        assert download(server.url) == b"ABCDEF"


def test_half_a_page_is_not_taken_for_the_list_of_versions():
    with scripted_server(HALF) as server, pytest.raises(WorldError, match="cut off"):
        Downloads({}, [], None).fetch_page(server.url)


@pytest.mark.parametrize(
    ("netrc", "login", "sent"),
    [
        ("default login c password d", "", None),
        ("machine 127.0.0.1 login c password d", "", "Basic Yzpk"),
        ("", "c:d@", "Basic Yzpk"),
    ],
)
def test_each_server_of_a_redirect_gets_only_its_own_password(netrc, login, sent, tmp_path):
    (tmp_path / "netrc").write_text(netrc)
    with scripted_server(reply(200)) as storage:
        away = reply(302, Location=storage.url.replace("//", f"//{login}"))
        with scripted_server(reply(301, Location="/moved"), away) as server:
            download(server.url.replace("//", "//a:b@"))
    assert [headers["Authorization"] for _, headers in server.seen + storage.seen] == ["Basic YTpi", "Basic YTpi", sent]


def test_two_indexes_on_one_server_keep_their_passwords():
    assert find_login("http://127.0.0.1/12/x/", ["http://a:b@127.0.0.1/1", "http://c:d@127.0.0.1:80/12"]) == "c:d"


def test_a_range_in_no_proxy_is_reached_directly_and_without_the_password_of_the_proxy(monkeypatch):
    with scripted_server(reply(200, b"direct")) as server, scripted_server(reply(302, Location=server.url)) as proxy:
        monkeypatch.setenv("http_proxy", proxy.url.replace("//", "//a:b@"))
        monkeypatch.setenv("no_proxy", "127.0.0.0/8")
        assert download(f"http://localhost:{proxy.server_port}") == b"direct"
    assert [headers["Proxy-Authorization"] for _, headers in proxy.seen + server.seen] == ["Basic YTpi", None]


def test_a_channel_may_forbid_the_formats_that_it_lacks():
    with scripted_server(reply(403)) as server, pytest.MonkeyPatch.context() as patch:
        patch.setenv(conda.MIRROR_VARIABLE, f"{server.url}/forge")
        with pytest.raises(WorldError, match=r"403.*its password"):
            channel.CondaForge(print).builds_of("one")
        for subdir in ("noarch", "linux-64"):
            server.replies[f"/forge/{subdir}/repodata.json"] = [reply(200, b'{"packages": {}}')]
        assert channel.CondaForge(print).builds_of("one") == []
        assert channel.CondaForge(print).solve(["one"], [], []) is None


@pytest.mark.parametrize(
    ("count_bytes", "headers"),
    [("hub-lookup", {"Content_Length": 0}), ("hub-lookup", {"X_Repo_Commit": "1" * 40}), ("hub-file", {})],
    indirect=["count_bytes"],
)
def test_an_incompatible_mirror_of_the_hub_is_reported(count_bytes, headers):
    advice = r"compatible mirror.*add \./DIRECTORY" if headers else "compatible mirror.*--from"
    with scripted_server(reply(200)) as other:
        for response in ((200, b"", {"ETag": '"a"', **headers}), reply(308, Location=other.url)):
            with scripted_server(response) as server, pytest.raises(WorldError, match=advice):
                count_bytes(server.url)


@pytest.fixture
def company_url(tmp_path):
    """A server whose authority, in ca.pem, states no key usage. other.pem has an unrelated authority."""
    leaf = "-CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    for name, options in (("ca", ""), ("other", ""), ("leaf", leaf)):
        command = f"openssl req -x509 -newkey ed25519 -nodes -subj /CN={name} -keyout {name}.key -out {name}.pem"
        subprocess.run([*command.split(), *options.split()], cwd=tmp_path, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "leaf.pem", tmp_path / "leaf.key")
    with scripted_server(reply(200), tls=tls) as server:
        yield server.url


@pytest.mark.parametrize("variable", ["PIP_CERT", "REQUESTS_CA_BUNDLE", "SSL_CERT_FILE"])
def test_any_of_the_variables_may_name_the_authority(company_url, tmp_path, variable):
    question = UvQuestion(["one"], [], [], {}, [f"--default-index={company_url}"])
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("UV_HTTP_RETRIES", "0")
        for name in ("PIP_CERT", "SSL_CERT_FILE"):
            patch.setenv(name, str(tmp_path / "other.pem"))
        with pytest.raises(WorldError, match="set SSL_CERT_FILE"):
            Uv(None).answer(question)
        patch.setenv(variable, str(tmp_path / "ca.pem"))
        assert "one" in Uv(None).answer(question).refusal
        assert Uv(None).downloads([]).ask_status(company_url, "one") == 200


@pytest.mark.parametrize("count_bytes", ["hub-lookup"], indirect=True)
def test_an_unknown_authority_of_the_hub_gets_advice(company_url, count_bytes):
    with pytest.raises(WorldError, match="set SSL_CERT_FILE"):
        count_bytes(company_url)


def test_an_unknown_authority_of_a_channel_gets_advice(company_url):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(channel, "RETRIES", 0)
        patch.setenv(conda.MIRROR_VARIABLE, f"{company_url}/forge")
        with pytest.raises(WorldError, match="set SSL_CERT_FILE"):
            channel.CondaForge(print).builds_of("one")
