"""Framing on Unix sockets between the node and its other processes: a four-byte length, then MessagePack."""

from __future__ import annotations

import asyncio

import msgspec

from quorate.errors import TooLarge
from quorate.model.units import MIB

MESSAGE_BYTES_MAX = 512 * MIB


async def write_message(writer: asyncio.StreamWriter, message: msgspec.Struct) -> None:
    data = msgspec.msgpack.encode(message)
    writer.write(len(data).to_bytes(4) + data)
    await writer.drain()


async def read_message(reader: asyncio.StreamReader) -> bytes:
    size = int.from_bytes(await reader.readexactly(4))
    if size > MESSAGE_BYTES_MAX:
        raise TooLarge(
            f"a message between the node and one of its processes is too large ({size} bytes)",
            field="message",
            limit=f"{MESSAGE_BYTES_MAX} bytes",
            fix="request less data",
        )
    return await reader.readexactly(size)
