"""What the compiler calls to make new bytes. Not imported by contracts.

New bytes are placed one after the other, and never changed. A loop gives back what its last pass has made, unless it
keeps bytes from pass to pass.
"""

from mhr import address, buffer, digest, i64, memory, nat, self_id, sender, set_i64, state, view

ROOM = buffer(0)  # the compiler gives it the size of `limits(heap=...)`
USED = buffer(8)
SENDER = buffer(16)
SELF = buffer(16)


def used() -> int:
    return i64(address(USED))


def release(mark: int) -> None:
    set_i64(address(USED), mark)


def allocate(size: nat) -> buffer:
    start = used()
    assert size <= len(ROOM) - start, "no room for new bytes; raise limits(heap=...)"
    set_i64(address(USED), start + size)
    return view(address(ROOM) + start, size)


def copied(data: bytes) -> bytes:
    made = allocate(len(data))
    memory.move(address(made), address(data), len(data))
    return made


def joined(left: bytes, right: bytes) -> bytes:
    """The newest bytes grow in place, so that `out += part` in a loop does not copy `out` again and again."""
    top = address(ROOM) + used()
    end = address(left) + len(left)
    if address(left) < address(ROOM) or end != address(right) or end + len(right) > top:
        if address(left) < address(ROOM) or end != top:
            left = copied(left)
        copied(right)
    return view(address(left), len(left) + len(right))


def repeated(data: bytes, count: int) -> bytes:
    made = allocate(len(data) * max(count, 0))
    at = 0
    while at < len(made):
        at += memory.copy(made[at:], data)
    return made


def zeros(count: nat) -> bytes:
    return b"\0" * count


def single(byte: int) -> bytes:
    made = allocate(1)
    made[0] = byte
    return made


def to_bytes(number: int, length: nat, little: bool, signed: bool) -> bytes:
    made = allocate(length)
    byte = 0
    for i in range(length):
        byte = number & 255
        made[i if little else length - 1 - i] = byte
        number >>= 8
    if number != (-1 if signed and byte > 127 else 0):
        raise OverflowError("the number does not fit these bytes")
    return made


def entry_or(key: bytes, default: bytes) -> bytes:
    size = state.read(key, view(0, 0))
    if size < 0:
        return default
    made = allocate(size)
    state.read(key, made)
    return made


def digest_value(data: bytes) -> bytes:
    made = allocate(32)
    digest(data, made)
    return made


def sender_value() -> bytes:
    sender(SENDER)
    return SENDER


def self_id_value() -> bytes:
    self_id(SELF)
    return SELF
