"""The only encoding of values: deterministic CBOR (RFC 8949 section 4.2.1), one byte form per value.

A value is a CBOR map with text keys: its fields, `type` (its type tag) and `v` (the version of the encoding). Floats,
tags, simple values other than true, false and null, indefinite lengths, duplicate keys and trailing bytes are not
allowed. `cbor2` sorts keys length first (RFC 7049); for text keys that order and the bytewise order of RFC 8949 are the
same. A field that came with a later protocol is left out at its default, and refused if it is written out with it.

Decoding is strict: the size is checked first, then the bytes are read as the one form that their type has
(`model/serialization/decoding.py`). If that fails, `cbor2` decodes the bytes, and they are converted to the value's
types, encoded again and compared, to name the fault. Tags and map keys that are not text are refused while reading,
because attackers could use them: shared references (tags 28 and 29) can turn a megabyte into a gigabyte, and keys with
equal hashes take quadratic time.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache
from typing import Any, ClassVar, NoReturn, TypeVar

import cbor2
import msgspec

from quorate.errors import InvalidField, MalformedBytes
from quorate.model.protocols import NEWEST, OLDEST
from quorate.model.serialization.cbor_layout import make_deferred
from quorate.model.serialization.decoding import OTHERWISE, map_reader
from quorate.model.serialization.encoding import Write, map_encoder
from quorate.model.serialization.minimum_protocol import protocol_of
from quorate.model.units import KIB, MIB

VERSION = 1
DEPTH_MAX = 24
VALUE_BYTES_MAX = 4 * MIB
DIAGNOSED_BYTES_MAX = 64 * KIB
"""For more bytes than this, the error does not say whether the encoding or the value is wrong. Finding out would cost
more than the sender has spent."""
ITEMS_MAX = 1 << 20
"""The most CBOR items in one value. Without this limit, sixteen megabytes of empty lists would take more than a
gigabyte of memory."""


_READ_AS = ContextVar("protocol", default=NEWEST)


class Value(
    msgspec.Struct,
    frozen=True,
    forbid_unknown_fields=True,
    omit_defaults=True,
    tag_field="type",
    gc=False,
    cache_hash=True,
):
    """Base of every value that is stored, sent or signed. `size_max` is the largest size of its encoding.
    `first_protocol` has brought it. Only later fields have defaults (`protocols.Since`). A value never changes, so it
    is in no cycle of garbage, and its hash can be kept."""

    size_max: ClassVar[int] = VALUE_BYTES_MAX
    first_protocol: ClassVar[int] = OLDEST


class Part(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, gc=False, cache_hash=True):
    """Base of a group of fields inside a value: it has no type tag and no digest of its own."""


def type_tag(kind: type[Value] | Value) -> str:
    """The type tag of a value. It is also its domain in digests and signatures."""
    tag = (kind if isinstance(kind, type) else type(kind)).__struct_config__.tag
    assert isinstance(tag, str)
    return tag


V = TypeVar("V", bound=Value)


@cache
def _encoder(kind: type[Value]) -> Write:
    return map_encoder(kind, {"v": VERSION})


def prepare(kind: type[Value]) -> None:
    """Makes the encoder and the reader of `kind` now. Otherwise they are made at their first use."""
    _encoder(kind)
    map_reader(kind, VERSION)
    make_deferred()


def encode(value: Value) -> bytes:
    """The canonical bytes of `value`. Raises MalformedBytes when they exceed the value's own size limit, InvalidField
    for text that is not Unicode (such as a command line argument of stray bytes)."""
    try:
        data = _encoder(type(value))(value)
    except UnicodeEncodeError as fault:
        raise InvalidField(
            f"the value contains {fault.object[:64]!r}, which is not valid Unicode",
            field=type_tag(value),
            limit="Unicode text",
        ) from None
    if len(data) > value.size_max:
        raise MalformedBytes(
            f"the encoded {type(value).__name__} takes {len(data)} bytes, which is too large",
            field="size",
            limit=f"{value.size_max} bytes",
        )
    return data


def decode(data: bytes, kind: type[V]) -> V:
    """The value of type `kind` in `data`. Raises MalformedBytes for anything except its one byte form. The `field` of
    the error is the path of the wrong field, `size`, `v` (another version) or `encoding` (the right value in another
    form)."""
    value = _decoded(data, kind)
    if (protocol := _READ_AS.get()) < NEWEST and (needed := protocol_of(value)) > protocol:
        raise MalformedBytes(
            f"this {type_tag(kind)} needs protocol {needed}, which is newer than the protocol version that the "
            "network uses",
            field="protocol",
            limit=f"protocol {protocol}, which is in force",
            fix="upgrade the network's protocol with quorate network upgrade",
        )
    return value


@contextmanager
def reading_as(protocol: int) -> Iterator[None]:
    """Meanwhile, `decode` refuses what a release that speaks only `protocol` could not read. This is no argument,
    because values lie as bytes inside others, and are decoded deep in the rules of the ledger."""
    before = _READ_AS.set(protocol)
    try:
        yield
    finally:
        _READ_AS.reset(before)


def _decoded(data: bytes, kind: type[V]) -> V:
    if len(data) > kind.size_max:
        raise MalformedBytes(
            f"the data has {len(data)} bytes, which is too large for an encoded {kind.__name__}",
            field="size",
            limit=f"{kind.size_max} bytes",
            evidence=data[:256],
        )
    if len(data) > ITEMS_MAX or type(data) is not bytes:  # an item takes a byte, so in fewer there is nothing to count
        return judged(data, kind)
    try:
        value, end = map_reader(kind, VERSION)(data, 0)
    except OTHERWISE:
        return judged(data, kind)
    return value if end == len(data) else judged(data, kind)


def judged(data: bytes, kind: type[V]) -> V:
    """The slow way to decode, for bytes that the fast reader refused. It names the fault."""
    plain = _loaded(data)
    version = plain.pop("v", None) if isinstance(plain, dict) else None
    if type(version) is not int or version != VERSION:
        raise MalformedBytes(
            "the data is not a map of this version of the encoding",
            field="v",
            limit=f"version {VERSION}",
            evidence=data[:256],
        )
    try:
        value = msgspec.convert(plain, kind, strict=True, builtin_types=(bytes,))
    except (msgspec.ValidationError, RecursionError, InvalidField) as fault:
        _require_canonical(data)
        raise misfit(fault, kind.__name__, type_tag(kind), data) from None
    if _encoder(kind)(value) != data:
        _require_canonical(data)
        if len(data) > DIAGNOSED_BYTES_MAX:
            raise MalformedBytes(
                "the data is not the canonical form of its value", field="encoding", evidence=data[:256]
            )
        # The bytes are canonical, but the value encodes to others. msgspec checks neither of these two faults.
        if name := _written_default(plain, msgspec.to_builtins(value, builtin_types=(bytes,))):
            raise MalformedBytes(
                f"{kind.__name__}: a default is written out, but the canonical encoding omits it",
                field=name,
                evidence=data[:256],
            )
        raise MalformedBytes(
            f"{kind.__name__}: a type tag is missing from the encoded data, so it is not in the canonical encoding",
            field="type",
            evidence=data[:256],
        )
    return value


def _written_default(plain: Any, proper: Any) -> str:
    """The first key in `plain` that the proper form of its value leaves out, or an empty text."""
    if isinstance(plain, dict):
        found = (_written_default(item, proper[key]) if key in proper else key for key, item in plain.items())
        return next(filter(None, found), "")
    if isinstance(plain, (list, tuple)):
        return next(filter(None, map(_written_default, plain, proper)), "")
    return ""


def entry_in(data: bytes, key: str) -> object:
    """The entry `key` of a map, or None. Nothing else in the map is checked. Raises MalformedBytes."""
    plain = _loaded(data)
    return plain.get(key) if isinstance(plain, dict) else None


def type_tag_in(data: bytes) -> str:
    """The type tag of a map, or an empty text. Nothing else in the map is checked. Raises MalformedBytes."""
    found = entry_in(data, "type")
    return found if isinstance(found, str) else ""


class _NoTags(dict[int, Callable[..., NoReturn]]):
    """Refuses every tag. It is a dict, because cbor2 swallows a Ctrl-C while it checks the type of another mapping."""

    def __getitem__(self, tag: int) -> Callable[..., NoReturn]:
        return _refuse_tag

    def __len__(self) -> int:
        return 1


def _refuse_tag(*_: object) -> NoReturn:
    raise ValueError("a tag")


NO_TAGS = _NoTags()
_PLACE = re.compile(r"(?P<text>.*?)(?: - at `\$\.?(?P<path>[\w.\[\]]*)`)?", re.DOTALL)
_NAMED = re.compile(r"Object (?:missing required|contains unknown) field `(.*)`", re.DOTALL)
_FIELD_CHARS_MAX = 64


def _require_few_items(data: bytes) -> None:
    """Counts the items without decoding them. The decoder refuses bytes that are not CBOR."""
    at = items = 0
    while at < len(data) and items <= ITEMS_MAX:
        items += 1
        major, number = data[at] >> 5, data[at] & 31
        at += 1
        if number >= 24:
            width = 1 << number - 24
            number = int.from_bytes(data[at : at + width], "big")
            at += width
        if major in (2, 3):
            at += number
    if items > ITEMS_MAX:
        raise MalformedBytes(
            "the data has too many items to be decoded as a Quorate value",
            field="encoding",
            limit=f"{ITEMS_MAX} items",
            evidence=data[:256],
        )


def _loaded(data: bytes) -> Any:
    if len(data) > DIAGNOSED_BYTES_MAX:
        _require_few_items(data)
    try:
        return cbor2.loads(
            data,
            semantic_decoders=NO_TAGS,
            max_depth=DEPTH_MAX,
            allow_indefinite=False,
            allow_duplicate_keys=False,
            strict_hashable_types=True,
        )
    except (cbor2.CBORError, ValueError, TypeError, RecursionError, OverflowError) as fault:
        raise MalformedBytes(f"the data is not CBOR: {fault}", field="encoding", evidence=data[:256]) from None


def _require_canonical(data: bytes) -> None:
    """Raises MalformedBytes if the encoding is wrong, not the value. Called only after an error, to find its cause."""
    if len(data) > DIAGNOSED_BYTES_MAX:
        return
    try:
        again = cbor2.dumps(_loaded(data), canonical=True)
    except (cbor2.CBORError, ValueError, TypeError, RecursionError, OverflowError) as fault:
        raise MalformedBytes(
            f"the data is not encodable as canonical CBOR: {fault}", field="encoding", evidence=data[:256]
        ) from None
    if again != data:
        more = f"the data has {len(data) - len(again)} more bytes after the value" if data.startswith(again) else ""
        raise MalformedBytes(
            more or "the data is not the canonical form of its value", field="encoding", evidence=data[:256]
        )


def misfit(fault: Exception, name: str, whole: str, data: bytes = b"") -> MalformedBytes:
    """The error for bytes that are not of the type `name`. It names the wrong field, or else `whole`."""
    if isinstance(fault, InvalidField):
        said, field, limit = fault.message, fault.field, fault.limit
    else:
        place = _PLACE.fullmatch(str(fault))
        assert place is not None  # the first part takes anything
        named = _NAMED.fullmatch(place["text"])
        said, limit = place["text"], ""
        field = ".".join(part for part in (place["path"], named and named[1]) if part)
    field = (field or whole)[:_FIELD_CHARS_MAX]
    return MalformedBytes(f"{name}: {said}"[:512], field=field, limit=limit, evidence=data[:256])
