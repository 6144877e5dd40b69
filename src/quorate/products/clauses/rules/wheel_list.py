"""Reads and writes the readable list of a native step's wheels. Each line has a wheel's file name, size and SHA-256."""

from __future__ import annotations

import re

from quorate.errors import BadText, InvalidField
from quorate.model.locks.wheel_lock import Wheel, WheelLock

_LINE = re.compile(rb"([!-~]{1,255}) ([1-9][0-9]{0,11}) ([0-9a-f]{64})")
WRITE_AGAIN = "delete the file; `quorate clause sign --pin` regenerates it"


def wheel_list(lock: WheelLock) -> bytes:
    return "".join(f"{wheel.file_name} {wheel.size_bytes} {wheel.sha256.hex()}\n" for wheel in lock.wheels).encode()


def read_wheel_list(text: bytes, path: str) -> WheelLock:
    try:
        return WheelLock(wheels=tuple(map(_wheel, text.splitlines())))
    except InvalidField as error:
        raise BadText(error.message, field=path, limit=error.limit, fix=WRITE_AGAIN) from None


def _wheel(line: bytes) -> Wheel:
    found = _LINE.fullmatch(line)
    if found is None:
        raise InvalidField(
            f"the list of wheels has the invalid line {line[:60].decode(errors='replace')!a}", limit="NAME SIZE SHA-256"
        )
    return Wheel(file_name=found[1].decode(), size_bytes=int(found[2]), sha256=bytes.fromhex(found[3].decode()))
