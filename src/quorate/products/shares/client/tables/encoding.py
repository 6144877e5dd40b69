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
SAMPLE_PIECES = 200


def utf8_of(data: bytes, name: str, encoding: str) -> tuple[bytes, str]:
    """The text, and the encoding that it had if that is no Unicode."""
    if not encoding:
        data = as_utf8(data)
        encoding = "" if b"\0" in data or data.isascii() or _decodes(data, "utf-8") else _guess(data)
    if encoding:
        try:
            data = data.decode(encoding).encode().removeprefix(codecs.BOM_UTF8)
        except UnicodeError as fault:
            line = data.count(b"\n", 0, getattr(fault, "start", 0)) + 1
            raise BadTable(f"line {line} is not {encoding}", field=name, fix="give another --encoding") from None
    if b"\0" in data:
        raise BadTable("is no CSV, workbook or Parquet file", field=name, fix="unpack it, or save it as CSV")
    return data, encoding


def other_readings(text: str, encoding: str) -> Iterator[tuple[str, str]]:
    """Each usual encoding, with what it makes of a text that was read as `encoding`."""
    for other in ("utf-8", *USUAL):
        with suppress(UnicodeError):
            yield other, text.encode(encoding).decode(other)


def _decodes(data: bytes, encoding: str) -> bool:
    try:
        data.decode(encoding)
    except UnicodeDecodeError:
        return False
    return True


def _guess(data: bytes) -> str:
    pieces = islice(re.finditer(rb"[\x80-\xff][^\r\n]*", data), SAMPLE_PIECES)
    sample = b"\n".join(re.sub(rb"(?s).*[\r\n]", b"", data[max(0, one.start() - 20) : one.end()]) for one in pieces)
    # A few accents are too little for statistics. Other scripts show as runs of them, or as signs inside a word.
    foreign = rb"[\x80-\x9f\xa1-\xff]{3}|[\x81-\x83\x86-\x90\x98\x9a-\x9f\xa5\xaf\xb3\xb9\xbe\xec][a-z]"
    ranked = []
    words = re.findall(rb"[A-Za-z]*[\xc0-\xff][A-Za-z\xc0-\xff]*", sample)
    if 10 * len(re.findall(foreign, sample)) > len(words):
        from charset_normalizer import from_bytes

        for match in from_bytes(sample, cp_isolation=list(USUAL), preemptive_behaviour=False):
            ranked += [encoding for encoding in USUAL if encoding in match.could_be_from_charset]
    return next(encoding for encoding in (*ranked, *USUAL) if _decodes(data, encoding))
