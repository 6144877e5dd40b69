"""Formats times, sizes, amounts, probabilities and ids for display."""

from __future__ import annotations

from quorate.files.file_formatting import file_size as file_size
from quorate.files.file_formatting import plural as plural
from quorate.files.file_formatting import printable as printable
from quorate.market.amount_formatting import in_credits

SHORT_ID = 12  # the number of characters in an abbreviated id
PARTS = 10**9  # a probability of 1, in parts per billion


def age(milliseconds: int) -> str:
    """Format a time in its largest unit: 40 s, 5 min, 3 h, 12 d."""
    seconds = max(0, milliseconds // 1000)
    units = (("d", 86_400), ("h", 3_600), ("min", 60))
    return next((f"{seconds // factor} {unit}" for unit, factor in units if seconds >= factor), f"{seconds} s")


def duration(milliseconds: float) -> str:
    """Format a duration: 850 ms, 1.4 s, 2 min 5 s, 3 h 20 min."""
    seconds = milliseconds / 1000
    if seconds < 0.9995:
        return f"{milliseconds:.0f} ms"
    if seconds < 99.95:
        return f"{seconds:.1f} s"
    minutes, rest = divmod(round(seconds), 60)
    if minutes < 60:
        return f"{minutes} min {rest} s"
    return f"{minutes // 60} h {minutes % 60} min"


def money(micro: int) -> str:
    return in_credits(micro)


def short(text: str) -> str:
    """Return a prefix of an id, which commands accept in place of the whole id."""
    return text[:SHORT_ID]


def size(count: int) -> str:
    """Format a number of bytes: 99 bytes, 3.8 KiB, 64 MiB."""
    if count < 1024:
        return f"{count} bytes" if count != 1 else "1 byte"
    for unit, factor in (("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30)):
        if count < factor << 10 or unit == "GiB":
            return f"{count / factor:.1f}".removesuffix(".0") + f" {unit}"
    raise AssertionError


def odds(parts_per_billion: int) -> str:
    """Format a probability: never, 1 in 1,250, 3.5 %, always."""
    if parts_per_billion <= 0:
        return "never"
    if parts_per_billion >= PARTS:
        return "always"
    if parts_per_billion >= PARTS // 100:
        return f"{parts_per_billion * 100 / PARTS:.3g} %"
    return f"1 in {PARTS // parts_per_billion:,}"


def readable(data: bytes) -> str:
    """Format bytes as text if all are printable ASCII, or else as hexadecimal with the prefix 0x."""
    if data and all(32 <= byte < 127 for byte in data):
        return data.decode()
    return "0x" + data.hex()
