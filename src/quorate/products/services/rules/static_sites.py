"""Answers a request from a folder of pieces, as a server of static files does."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import AsyncGenerator, Sequence
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import quote, unquote_to_bytes

from quorate.errors import MalformedBytes
from quorate.hosting.merkle_dag import FOLDER, Branch, Pieces, content_of, item_branch, items_in, read_file
from quorate.model.service_release import FolderItem, FolderListing
from quorate.model.units import Digest
from quorate.model.web import LINE_CHARACTERS_MAX, WebHeader, WebReply, WebRequest, header_of, sentence
from quorate.model.workspace import PATH_DEPTH_MAX
from quorate.products.services.rules.backend import Served
from quorate.products.services.rules.slot_execution import NO_WRITES

INDEX, NOT_FOUND = "index.html", "404.html"
LISTINGS_BYTES_MAX = 2 * FolderListing.size_max
_RANGE = re.compile(r"bytes=([0-9]{0,18})-([0-9]{0,18})")
# The table of `mimetypes` depends on the machine. Every gateway must give a file the same type.
_ENDINGS = {
    "text/html; charset=utf-8": "html htm",
    "text/css; charset=utf-8": "css",
    "text/javascript; charset=utf-8": "js mjs",
    "text/plain; charset=utf-8": "txt md",
    "text/csv; charset=utf-8": "csv",
    "text/vtt; charset=utf-8": "vtt",
    "application/json": "json map",
    "application/manifest+json": "webmanifest",
    "application/xml": "xml rss atom",
    "image/jpeg": "jpg jpeg",
    "image/svg+xml": "svg",
    "image/x-icon": "ico",
    "audio/mpeg": "mp3",
}
_SAME_AS_ENDING = {
    "application": "wasm pdf zip",
    "image": "png gif webp avif",
    "font": "woff woff2 ttf otf",
    "audio": "ogg wav flac",
    "video": "mp4 webm",
}
MEDIA_TYPES = {
    **{ending: kind for kind, endings in _ENDINGS.items() for ending in endings.split()},
    **{ending: f"{kind}/{ending}" for kind, endings in _SAME_AS_ENDING.items() for ending in endings.split()},
}


class SitePage(NamedTuple):
    """With a `file`, the body is its bytes from `start` to before `end`."""

    reply: WebReply
    file: Branch | None = None
    start: int = 0
    end: int = 0


def site_served(pieces: Pieces, folder: Digest, request: WebRequest) -> Served:
    """The whole answer, for a store that has all pieces of the folder."""
    page = page_of(pieces, folder, request)

    async def body(file: Branch) -> AsyncGenerator[bytes, None]:
        for data in read_file(pieces, file, page.start, page.end):
            yield data

    return Served(page.reply, rest=body(page.file) if page.file else None)


def page_of(pieces: Pieces, folder: Digest, request: WebRequest) -> SitePage:
    """Reads only listings. Raises UnknownBlob if one is missing, and MalformedBytes."""
    if request.method not in ("GET", "HEAD"):
        return SitePage(_with(NO_WRITES, "allow", "GET, HEAD"))
    path, mark, query = request.target.partition("?")
    names = [name for name in unquote_to_bytes(path.encode("latin-1")).decode(errors="replace").split("/") if name]
    item = _found(pieces, folder, [*names, INDEX] if path.endswith("/") else names)
    if item and item.is_folder and not path.endswith("/"):
        # Made from the names, because a browser takes `//name/` for another host.
        place = f"/{quote('/'.join(names))}/{mark}{query}"[:LINE_CHARACTERS_MAX]
        return SitePage(_with(sentence(308, "this is a folder"), "location", place))
    if item and not item.is_folder:
        return _asked_part(item, request)
    if (item := _found(pieces, folder, [NOT_FOUND])) and not item.is_folder:
        return _page(404, item, request, range(item.size_bytes))
    return SitePage(sentence(404, "this site has no such file"))


_items = lru_cache(maxsize=32)(items_in)


def _found(pieces: Pieces, folder: Digest, names: Sequence[str]) -> FolderItem | None:
    """The owner of a site chooses its folders, and the gateway reads them for nothing. So their sum has a limit."""
    item, read_bytes = FolderItem("/", True, 0, folder), 0
    for depth, name in enumerate(names):
        if not item.is_folder or depth >= PATH_DEPTH_MAX:
            return None
        listing = content_of(pieces, item.piece, FOLDER)
        if (read_bytes := read_bytes + len(listing)) > LISTINGS_BYTES_MAX:
            raise MalformedBytes("too many names on this path", field="site", limit=f"{LISTINGS_BYTES_MAX:,} bytes")
        items = _items(listing)
        at = bisect_left(items, name, key=lambda one: one.name)
        if at == len(items) or items[at].name != name:
            return None
        item = items[at]
    return item


def _asked_part(item: FolderItem, request: WebRequest) -> SitePage:
    size, tag = item.size_bytes, f'"{item.piece.hex()}"'
    known = (WebHeader("etag", tag), WebHeader("accept-ranges", "bytes"))
    if {tag, "*"} & {one.strip().removeprefix("W/") for one in header_of(request, "if-none-match").split(",")}:
        return SitePage(WebReply(304, (*known, WebHeader("cache-control", "no-cache")), b""))
    part = _range_in(header_of(request, "range"), size) if header_of(request, "if-range") in ("", tag) else None
    if part is None:
        return _page(200, item, request, range(size), known)
    if not part:
        return SitePage(_with(sentence(416, f"this file has {size} bytes"), "content-range", f"bytes */{size}"))
    return _page(206, item, request, part, (*known, WebHeader("content-range", f"bytes {part[0]}-{part[-1]}/{size}")))


def _range_in(header: str, size: int) -> range | None:
    """HTTP lets a server give the whole file for a wish that it does not understand, such as several ranges."""
    first, last = found.groups() if (found := _RANGE.fullmatch(header)) else ("", "")
    if not first:
        return range(max(0, size - int(last)), size) if last else None
    if last and int(last) < int(first):
        return None
    return range(int(first), min(size, int(last) + 1) if last else size)


def _page(status: int, item: FolderItem, request: WebRequest, part: range, more: Sequence[WebHeader] = ()) -> SitePage:
    headers = (
        WebHeader("content-type", MEDIA_TYPES.get(item.name.rpartition(".")[2].lower(), "application/octet-stream")),
        WebHeader("content-length", str(len(part))),
        # A browser asks again each time, so it never mixes the files of two versions from its cache.
        WebHeader("cache-control", "no-cache"),
        WebHeader("x-content-type-options", "nosniff"),
    )
    file = item_branch(item) if part and request.method == "GET" else None
    return SitePage(WebReply(status, (*headers, *more), b""), file, part.start, part.stop)


def _with(reply: WebReply, name: str, value: str) -> WebReply:
    return WebReply(reply.status, (*reply.headers, WebHeader(name, value)), reply.body)
