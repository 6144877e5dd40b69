"""Values changed as somebody would who knows their form: every field, list and text may become another that its type
allows, or one that was seen elsewhere, or one that is out of bounds."""

from __future__ import annotations

from collections import defaultdict
from enum import Enum
from random import Random
from typing import Any

import msgspec
from tests.support.value_types import value_types

from quorate.errors import QuorateError
from quorate.model.serialization.codec import Value, decode, encode, type_tag, type_tag_in

KINDS = {type_tag(kind): kind for kind in value_types()}
"""Every type of value by its type tag."""
SEEN_MAX = 200
INTEGERS = (0, 1, 2, 255, 1 << 32, (1 << 53) - 1, (1 << 63) - 1)
ODD = (
    b"",
    b"\0",
    b"\xff" * 4,
    b"\x30\x80",
    b"\x30\x84\xff\xff\xff\xff",
    b"\x81" * 3000,
    b"[" * 3000,
    b'"\\ud800"',
    b"\xd8\x1c",
)


def damaged(data: bytes, chance: Random) -> bytes:
    for _ in range(chance.choice((1, 1, 2, 6))):
        at = chance.randrange(min(len(data), chance.choice((12, 200, len(data)))) + 1)
        put = chance.choice((chance.choice(ODD), chance.randbytes(1), data[chance.randrange(at + 1) : at][:99]))
        data = data[:at] + put + data[at + chance.choice((0, len(put), len(put), 1, 50, len(data))) :]
    return data


class Mutator:
    """Remembers parts of what it has seen, by type, and puts them where they do not belong."""

    def __init__(self, dice: Random) -> None:
        self._dice = dice
        self._seen: defaultdict[object, list[Any]] = defaultdict(list)

    def see(self, item: Any) -> None:
        """Takes in `item` and everything inside it."""
        seen = self._seen[_sort(item)]
        if len(seen) < SEEN_MAX:
            seen.append(item)
        else:
            seen[self._dice.randrange(SEEN_MAX)] = item
        inner = (getattr(item, name) for name in item.__struct_fields__) if isinstance(item, msgspec.Struct) else ()
        for part in item if isinstance(item, tuple) else inner:
            self.see(part)

    def mutated(self, value: Value) -> Value:
        """`value` with one to three changes. Now and then it cannot be encoded: then the change is tried anew."""
        while True:
            changed = value
            try:
                for _ in range(self._dice.choice((1, 1, 2, 3))):
                    changed = self._inside(changed)
                encode(changed)
            except (QuorateError, msgspec.MsgspecError, OverflowError, TypeError, ValueError):
                continue
            return changed

    def _changed(self, item: Any) -> Any:
        if self._dice.random() < 0.2:
            return self._another(item)
        if isinstance(item, (msgspec.Struct, tuple)):
            return self._inside(item)
        if isinstance(item, bytes):
            return self._bytes(item)
        if isinstance(item, bool):
            return not item
        if isinstance(item, int):
            return self._dice.choice((item + 1, max(0, item - 1), *INTEGERS))
        return self._another(item)

    def _inside(self, item: Any) -> Any:
        if isinstance(item, tuple):
            return self._tuple(item)
        names = item.__struct_fields__
        if self._dice.random() < 0.95 and len(names) > 1:
            # What names another network is refused before anything else is looked at.
            names = tuple(name for name in names if name != "network")
        name = self._dice.choice(names)
        return msgspec.structs.replace(item, **{name: self._changed(getattr(item, name))})

    def _tuple(self, items: tuple[Any, ...]) -> tuple[Any, ...]:
        if not items:
            return self._another(items)
        at, way = self._dice.randrange(len(items)), self._dice.randrange(6)
        if way == 0:
            return ()
        if way == 1:
            return (*items[:at], *items[at + 1 :])
        if way == 2:
            return (*items, items[at])
        if way == 3:
            return tuple(reversed(items))
        return (*items[:at], self._changed(items[at]), *items[at + 1 :])

    def _bytes(self, data: bytes) -> bytes:
        kind = KINDS.get(type_tag_in(data)) if len(data) > 40 else None
        if kind is not None and self._dice.random() < 0.8:
            return encode(self._inside(decode(data, kind)))
        way = self._dice.randrange(5)
        if way == 0 or not data:
            return self._dice.randbytes(len(data))
        if way == 1:
            return data[: self._dice.randrange(len(data))]
        if way == 2:
            return bytes(len(data))
        at = self._dice.randrange(len(data))
        return data[:at] + bytes([data[at] ^ (1 << self._dice.randrange(8))]) + data[at + 1 :]

    def _another(self, item: Any) -> Any:
        """Something of the same sort that was seen elsewhere."""
        seen = self._seen.get(_sort(item))
        return self._dice.choice(seen) if seen else item


def _sort(item: Any) -> object:
    """What may stand in the place of what: bytes by their length, since that is mostly all that their type asks for."""
    if isinstance(item, bytes):
        return len(item) if len(item) <= 64 else bytes
    if isinstance(item, tuple):
        return tuple, type(item[0]) if item else None
    return Enum if isinstance(item, Enum) else type(item)
