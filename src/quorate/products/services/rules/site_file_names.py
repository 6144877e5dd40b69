"""Infers from a file's name its media type, whether it is compressible, and whether it is immutable."""

from __future__ import annotations

import re

# The table of `mimetypes` depends on the machine. Every gateway must give a file the same type.
_ENDINGS = {
    "text/html; charset=utf-8": "html htm",
    "text/css; charset=utf-8": "css",
    "text/javascript; charset=utf-8": "js mjs cjs",
    "text/plain; charset=utf-8": "txt md",
    "text/csv; charset=utf-8": "csv",
    "text/vtt; charset=utf-8": "vtt",
    "application/json": "json map",
    "application/manifest+json": "webmanifest",
    "application/xml": "xml rss atom xsl",
    "application/xhtml+xml": "xhtml",
    "application/geo+json": "geojson",
    "text/calendar; charset=utf-8": "ics",
    "image/jpeg": "jpg jpeg jfif",
    "image/svg+xml": "svg",
    "image/x-icon": "ico",
    "audio/mpeg": "mp3",
    "audio/mp4": "m4a",
    "video/quicktime": "mov",
}
_SAME_AS_ENDING = {
    "application": "wasm pdf zip",
    "image": "png gif webp avif apng bmp",
    "font": "woff woff2 ttf otf",
    "audio": "ogg wav flac aac",
    "video": "mp4 webm",
}
MEDIA_TYPES = {
    **{ending: kind for kind, endings in _ENDINGS.items() for ending in endings.split()},
    **{ending: f"{kind}/{ending}" for kind, endings in _SAME_AS_ENDING.items() for ending in endings.split()},
}
_COMPRESSIBLE = re.compile(r"text/.*|.*[/+](json|xml|wasm|ttf|otf|x-icon|bmp)")
_ASSET = r"\.(m?js|css|wasm|woff2?|ttf|otf|eot|svg|png|jpe?g|gif|webp|avif)"
_CODE = r"\.(m?js|css|wasm)"
"""The extensions for which a hash is guessed. Images are excluded: shop-T-shirts.jpg would look like a hashed name."""
_HEX = r"[.-](?=[0-9a-f]*[a-f])(?=[0-9a-f]*[0-9])(?![0-9]{8}[a-f]\.)[0-9a-f]{8,32}(\.(chunk|bundle|min))?"
_HASHED = re.compile(
    rf"(_next/static|_app/immutable|_astro|_nuxt)/.*{_ASSET}"
    rf"|.*{_HEX}{_CODE}|static/media/.*\.[0-9a-f]{{20}}{_ASSET}"  # webpack, Parcel
    r"|(main|chunk|polyfills|styles)-[A-Z2-7]{8}\.(js|css)"  # Angular
)
_VITE_ASSET = re.compile(rf"(?:[^/]+/)?assets/[^/]+-([A-Za-z0-9_-]{{8}}){_CODE}")
_WORDS = re.compile(r"([A-Z]?[a-z]{2,}|[Vvx]?[0-9]|[_-])+[A-Z]{0,2}[0-9]*|[A-Z]{2,4}[a-z]{4,}|[^a-z]+|[^A-Z]+")
"""Eight characters that a person may have chosen, such as SemiBold or IMG_2041."""


def media_type(name: str) -> str | None:
    _, dot, ending = name.rpartition(".")
    return MEDIA_TYPES.get(ending.lower()) if dot else None


def is_compressible(name: str) -> bool:
    return bool(_COMPRESSIBLE.fullmatch(media_type(name) or ""))


def has_content_hash(path: str) -> bool:
    """Return whether a bundler has put a content hash into the name. If in doubt, return False: that costs a browser
    one request, whereas a wrong True would leave it with a stale file."""
    found = _VITE_ASSET.fullmatch(path)
    return bool((found and not _WORDS.fullmatch(found[1])) or _HASHED.fullmatch(path))
