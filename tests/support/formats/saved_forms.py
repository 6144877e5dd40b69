"""The forms in which editors and shells save one text."""

from __future__ import annotations


def saved_forms(text: str) -> dict[str, bytes]:
    windows = text.replace("\n", "\r\n")
    return {
        "CRLF": windows.encode(),
        "CR": text.replace("\n", "\r").encode(),
        "mixed line ends": text.replace("\n", "\r\n", 1).encode(),
        "byte order mark": text.encode("utf-8-sig"),
        "byte order mark and CRLF": windows.encode("utf-8-sig"),
        "UTF-16 of PowerShell": windows.encode("utf-16"),
        "UTF-16 big-endian": f"\ufeff{text}".encode("utf-16-be"),
        "UTF-16 without a mark": text.encode("utf-16-le"),
        "UTF-32": text.encode("utf-32"),
    }
