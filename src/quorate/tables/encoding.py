"""Turns the bytes of a table into UTF-8. A wrong guess garbles names, but no digits."""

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
"""What spreadsheets and offices write, the most frequent first."""
LATIN = ("cp1252", "cp1250", "cp1254", "cp1257", "iso8859_2", "cp850", "mac_roman")
DAMAGED = "damaged UTF-8"
SAMPLE_LINES = 200


def utf8_of(data: bytes, name: str, encoding: str) -> tuple[bytes, str]:
    """Return the data as UTF-8, and the encoding that was stated or guessed. That is '' for detected Unicode."""
    if not encoding:
        data = as_utf8(data)
        encoding = "" if b"\0" in data or data.isascii() or _decodes(data, "utf-8") else _guess(data)
    if encoding == DAMAGED:
        data = data.decode(errors="replace").encode()
    elif encoding:
        try:
            data = data.decode(encoding).encode().removeprefix(codecs.BOM_UTF8)
        except UnicodeError as fault:
            line = data.count(b"\n", 0, getattr(fault, "start", 0)) + 1
            raise BadTable(f"line {line} is not valid {encoding}", field=name, fix="pass another --encoding") from None
    if b"\0" in data:
        raise BadTable(
            "the file is not a CSV, workbook or Parquet file", field=name, fix="unpack it, or save it as CSV"
        )
    return data, encoding


def other_readings(text: str, encoding: str) -> Iterator[tuple[str, str]]:
    """Yield each usual encoding, with what it makes of a text that was read as `encoding`."""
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
    """Yield short pieces of the first lines that are not ASCII.

    They end at a byte that is no part of a longer letter.
    """
    for found in islice(re.finditer(rb"([\x80-\xff][^\r\n]{0,200}[0-\xff]{0,2000})[^\r\n]*", data), SAMPLE_LINES):
        yield data[max(0, found.start() - 20) : found.end(1)].splitlines()[-1]


def _is_mostly_utf8(sample: bytes) -> bool:
    """Return whether the sample is UTF-8 but for a few broken letters, as left by cutting text at a byte count."""
    text = sample.decode(errors="ignore")
    return len(text) - len(text.encode("ascii", "ignore")) > 3 * (len(sample) - len(text.encode()))


def _guess(data: bytes) -> str:
    sample = b"\n".join(_sample(data))
    if _is_mostly_utf8(sample):
        return DAMAGED
    accents = re.findall(rb"(?<=[A-Za-z]{2})[\x80-\xff]|[\x80-\xff](?=[a-z]{2})", sample)
    likely: tuple[str, ...] = LATIN if 2 * len(accents) > len(re.findall(rb"[\x80-\xff]", sample)) else USUAL
    # A few accents are too little for statistics. Other scripts show as runs of them, or as signs inside a word.
    foreign = rb"[\x80-\x9f\xa1-\xff]{3}|[\x81-\x83\x86-\x90\x98\x9a-\x9f\xa5\xaf\xb3\xb9\xbe\xec][a-z]"
    ranked: list[str] = []
    words = re.findall(rb"[\xc0-\xff][A-Za-z\xc0-\xff]*", sample)
    if 10 * len(re.findall(foreign, sample)) > len(words):
        from charset_normalizer import from_bytes

        for match in from_bytes(sample, cp_isolation=list(likely), preemptive_behaviour=False):
            ranked += [encoding for encoding in likely if encoding in match.could_be_from_charset]
    return next(encoding for encoding in (*ranked, *likely) if _decodes(data, encoding))
