"""Sites, the merger of a stream, and the load of a member."""

from __future__ import annotations

import gzip

import pytest

from quorate.errors import MalformedBytes
from quorate.hosting.merkle_dag import HeldPieces, put_folder
from quorate.model.services.service_reads import EventsShown, NumberedEvent
from quorate.model.services.web import WebHeader, WebRequest
from quorate.model.units import Digest, NodeId
from quorate.products.services.rules.read_load import ReadMeter
from quorate.products.services.rules.static_sites import site_served
from quorate.products.services.rules.stream_merger import StreamMerger

FILES = {"index.html": b"home", "a b/index.html": b"inner", "a b/x.JS": b"0123456789", "empty": b"", "ä/f": b"f"}
A, B, C = (NodeId(Digest(bytes([at]) * 32)) for at in range(3))


async def asked(line: str, files: dict[str, bytes] = FILES, **headers: str) -> tuple[int, dict[str, str], bytes]:
    pieces, (method, target) = HeldPieces(), line.split()
    said = tuple(WebHeader(name.replace("_", "-"), value) for name, value in headers.items())
    served = site_served(pieces, put_folder(pieces, files)[0], WebRequest(method, target, said, b""))
    body = b"".join([part async for part in served.rest]) if served.rest else served.reply.body
    return served.reply.status, {one.name: one.value for one in served.reply.headers}, body


async def test_a_site_finds_its_files() -> None:
    for target, body in {"/?a=b": b"home", "/a%20b/": b"inner", "/empty": b"", "/%C3%A4/f": b"f"}.items():
        assert (await asked(f"GET {target}"))[::2] == (200, body)
    for target in ("/none", "/empty/", "/empty/more", "/%C3%A4/", "/a%20b/../empty"):
        assert (await asked(f"GET {target}"))[0] == 404
    assert (await asked("GET /none", {"404.html": b"lost"}))[::2] == (404, b"lost")
    assert (await asked("GET //a%20b?q"))[1]["location"] == "/a%20b/?q"
    assert (await asked("OPTIONS /"))[0] == 405
    _, headers, body = await asked("HEAD /a%20b/x.JS")
    assert (headers["content-type"], headers["content-length"], body) == ("text/javascript; charset=utf-8", "10", b"")


async def test_a_page_is_found_without_its_ending() -> None:
    files = {name: name.encode() for name in ("faq.html", "news.html", "news/v1.2.html", "a.html", "a/index.html")}
    for target in ("faq", "news", "news/v1.2"):
        assert (await asked(f"GET /{target}", files))[::2] == (200, f"{target}.html".encode())
    for target, location in {"//faq/?q": "/faq?q", "/news/": "/news", "/a": "/a/"}.items():
        assert (await asked(f"GET {target}", files))[1]["location"] == location


async def test_a_deep_link_gets_the_single_page_and_a_missing_file_does_not() -> None:
    html = "text/html,*/*;q=0.8"
    for target, accept in (("/cart/7?x=a.js", "*/*"), ("/people/a.b", html), ("/%C3%A4", html), ("/cart/", html)):
        assert (await asked(f"GET {target}", accept=accept))[::2] == (200, b"home")
    for target, accept in (("/a.js", html), ("/a.tar", "*/*"), ("/api", "application/json"), ("/.git/HEAD", html)):
        assert (await asked(f"GET {target}", accept=accept))[0] == 404
    assert (await asked("GET /api", accept="*/*", sec_fetch_dest="empty"))[0] == 404
    files = FILES | {"404.html": b"lost"}
    assert (await asked("GET /cart", files, accept=html))[::2] == (404, b"lost")
    assert (await asked("GET /cart", files | {"200.html": b"app"}, accept=html))[::2] == (200, b"app")


@pytest.mark.parametrize("size", [512, 65_536, 65_537, 200_000])
async def test_text_is_compressed_for_who_accepts_it(size: int) -> None:
    text = str(list(range(40_000))).encode()[:size]
    files = {"a.js": text, "a.png": text}
    _, headers, body = await asked("GET /a.js", files, accept_encoding="br, GZIP; q=0.5")
    assert gzip.decompress(body) == text
    assert len(body) < 0.6 * size
    assert (headers["content-encoding"], headers["vary"], headers.get("content-length")) == (
        "gzip",
        "accept-encoding",
        None,
    )
    assert await asked("HEAD /a.js", files, accept_encoding="gzip") == (200, headers, b"")
    assert (await asked("GET /a.js", files, accept_encoding="gzip", if_none_match=headers["etag"]))[0] == 304
    assert (await asked("GET /a.js", files, range="bytes=9-", if_range=headers["etag"]))[::2] == (200, text)
    assert (await asked("GET /a.js", files, range="bytes=9-", accept_encoding="gzip"))[::2] == (206, text[9:])
    for name, accepted in (("a.js", "gzip;q=0.0"), ("a.js", "br"), ("a.png", "gzip")):
        assert (await asked(f"GET /{name}", files, accept_encoding=accepted))[2] == text


async def test_only_names_with_a_hash_are_kept_for_long() -> None:
    hashed = "assets/index-Dk3_x9Qa.js assets/a-B-qTzWmc.css js/7.0c1f9e2b.chunk.js main-5KQWZ2TB.js _astro/a.Xy.css"
    chosen = (
        "assets/Sans-SemiBold.woff2 assets/a-IMG_2041.jpg assets/app-settings.js assets/a-1280x720.png app.20240131.js "
        "assets/cut-V-necked.jpg static/plan-2025feb03.png "
        "assets/my-NavBarV2.js assets/a-Dk3_x9Qa.html people/a-0c1f9e2b.png _nuxt/builds/latest.json a-3.7.1.min.js"
    )
    for path in f"{hashed} {chosen}".split():
        caching = (await asked(f"GET /{path}", {path: b""}))[1]["cache-control"]
        assert caching.endswith("immutable" if path in hashed.split() else "no-cache"), path


async def test_a_hostile_site_cannot_make_a_gateway_read_folders_without_end() -> None:
    for depth, status in ((31, 200), (32, 404)):
        assert (await asked(f"GET /{'a/' * depth}", {"a/" * depth + "index.html": b""}))[0] == status
    wide = {f"{'a/' * depth}{number:0250}": b"" for depth in range(3) for number in range(5_000)}
    assert (await asked(f"GET /a/{0:0250}", wide))[0] == 200
    with pytest.raises(MalformedBytes, match="too many names"):
        await asked(f"GET /a/a/{0:0250}", wide)


async def test_an_etag_holds_while_the_file_is_the_same() -> None:
    tag = (await asked("GET /"))[1]["etag"]
    assert (await asked("GET /", {"index.html": b"home"}, if_none_match=f'"other", W/{tag}'))[::2] == (304, b"")
    assert (await asked("GET /", {"index.html": b"new"}, if_none_match=tag))[::2] == (200, b"new")
    assert (await asked("GET /", {"index.html": b"new"}, if_range=tag, range="bytes=1-"))[::2] == (200, b"new")


@pytest.mark.parametrize(
    ("wish", "status", "place", "body"),
    [
        ("2-4", 206, "bytes 2-4/10", b"234"),
        ("8-99", 206, "bytes 8-9/10", b"89"),
        ("-1", 206, "bytes 9-9/10", b"9"),
        ("10-", 416, "bytes */10", b"this file has 10 bytes\n"),
        ("4-2", 200, None, b"0123456789"),
        ("0-1,3-4", 200, None, b"0123456789"),
    ],
)
async def test_ranges(wish: str, status: int, place: str | None, body: bytes) -> None:
    got = await asked("GET /a%20b/x.JS", range=f"bytes={wish}")
    assert (got[0], got[1].get("content-range"), got[2]) == (status, place, body)


def shown(since: int, until: int, *numbers: int, is_cut: bool = False) -> EventsShown:
    return EventsShown(Digest(A), "all", since, until, is_cut, tuple(NumberedEvent(one, b"") for one in numbers))


def test_one_member_neither_adds_nor_hides_nor_skips_an_event() -> None:
    merger = StreamMerger(1)
    merger.take(A, shown(0, 9, 3, 5))
    merger.take(B, shown(0, 10**9, 2, 5))
    assert not list(merger.agreed())
    assert not merger.take(C, shown(4, 9, 5))
    merger.take(C, shown(0, 9, 3, 5))
    assert [event.number for event in merger.agreed()] == [3, 5]
    merger.take(B, shown(10**10, 10**10, is_cut=True))
    assert (merger.skip_lost(), merger.count) == (False, 9)


def test_a_member_that_repeats_an_event_is_no_second_witness_of_it() -> None:
    merger = StreamMerger(1)
    for _ in range(2):
        merger.take(A, shown(0, 9, 3, 3))
    assert not list(merger.agreed())
    merger.take(B, shown(0, 9, 3))
    assert [event.number for event in merger.agreed()] == [3]


def test_a_tally_goes_on_where_two_members_still_have_the_events() -> None:
    merger = StreamMerger(1)
    for member, since in ((A, 5), (B, 7), (C, 20)):
        merger.take(member, shown(since, 20, *range(since, 9), is_cut=True))
    assert merger.skip_lost()
    assert [event.number for event in merger.agreed()] == [7, 8]


def test_the_load_is_the_busy_part_of_the_last_ten_seconds() -> None:
    meter = ReadMeter()
    for running, now in ((1, 100_500), (1, 101_000), (-1, 102_000), (-1, 103_000)):
        meter.change(running, now)
    assert [meter.load(now) for now in (104_000, 112_000, 113_000)] == [250, 100, 0]
    meter.change(1, 120_000)
    assert meter.load(999_999) == 1000
