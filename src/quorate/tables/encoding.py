"""Converts the bytes of a table to UTF-8. A wrongly guessed encoding garbles names, but never digits."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import islice

from quorate.errors import BadTable
from quorate.model.text_encodings import as_utf8

USUAL = (
    *("cp1252", "cp1250", "cp1251", "cp932", "gb18030", "cp949", "cp950", "cp1253", "cp1254", "cp1257", "cp1255"),
    *("cp1256", "cp874", "iso8859_2", "euc_jp", "koi8_r", "cp866", "cp850", "mac_roman"),
)
"""The legacy encodings that spreadsheets and office software write, most frequent first."""
LATIN = ("cp1252", "cp1250", "cp1254", "cp1257", "iso8859_2", "cp850", "mac_roman")
DAMAGED = "damaged UTF-8"
SAMPLE_LINES = 200


def utf8_of(data: bytes, name: str, encoding: str) -> tuple[bytes, str]:
    """Return the data as UTF-8, and the stated or guessed encoding, which is '' if Unicode was detected."""
    if not encoding:
        data = as_utf8(data)
        encoding = "" if b"\0" in data or data.isascii() or _decodes(data, "utf-8") else _guess(data)
    if encoding == DAMAGED:
        data = data.decode(errors="replace").encode()
    elif encoding:
        try:
            data = data.decode(encoding).encode().removeprefix(codecs.BOM_UTF8)
        except UnicodeError as error:
            line = data.count(b"\n", 0, getattr(error, "start", 0)) + 1
            raise BadTable(f"line {line} is not valid {encoding}", field=name, fix="pass another --encoding") from None
    if b"\0" in data:
        raise BadTable(
            "the file is not a CSV, workbook or Parquet file", field=name, fix="unpack it, or save it as CSV"
        )
    return data, encoding


def other_readings(text: str, encoding: str) -> Iterator[tuple[str, str]]:
    """Yield each usual encoding, with the result of re-decoding a text that was decoded as `encoding`."""
    for other in ("utf-8", *USUAL):
        with suppress(UnicodeError):
            yield other, text.encode("utf-8" if encoding == DAMAGED else encoding).decode(other)


def _decodes(data: bytes, encoding: str) -> bool:
    try:
        data.decode(encoding)
    except UnicodeDecodeError:
        return False
    return True


def _sample(data: bytes) -> Iterator[bytes]:
    """Yield short pieces of the first non-ASCII lines, cut so that no multi-byte character is split."""
    for found in islice(re.finditer(rb"([\x80-\xff][^\r\n]{0,200}[0-\xff]{0,2000})[^\r\n]*", data), SAMPLE_LINES):
        yield data[max(0, found.start() - 20) : found.end(1)].splitlines()[-1]


def _is_mostly_utf8(sample: bytes) -> bool:
    """Return whether the sample is UTF-8 except for a few broken characters, as left by truncation."""
    text = sample.decode(errors="ignore")
    return len(text) - len(text.encode("ascii", "ignore")) > 3 * (len(sample) - len(text.encode()))


def _guess(data: bytes) -> str:
    sample = b"\n".join(_sample(data))
    if _is_mostly_utf8(sample):
        return DAMAGED
    accents = re.findall(rb"(?<=[A-Za-z]{2})[\x80-\xff]|[\x80-\xff](?=[a-z]{2})", sample)
    likely: tuple[str, ...] = LATIN if 2 * len(accents) > len(re.findall(rb"[\x80-\xff]", sample)) else USUAL
    # Run the statistical detector only for text that looks non-Western, because a few accents would mislead it.
    foreign = rb"[\x80-\x9f\xa1-\xff]{3}|[\x81-\x83\x86-\x90\x98\x9a-\x9f\xa5\xaf\xb3\xb9\xbe\xec][a-z]"
    ranked: list[str] = []
    words = re.findall(rb"[\xc0-\xff][A-Za-z\xc0-\xff]*", sample)
    if 10 * len(re.findall(foreign, sample)) > len(words):
        from charset_normalizer import from_bytes

        for match in from_bytes(sample, cp_isolation=list(likely), preemptive_behaviour=False):
            ranked += [encoding for encoding in likely if encoding in match.could_be_from_charset]
    return next(encoding for encoding in (*ranked, *likely) if _decodes(data, encoding))
