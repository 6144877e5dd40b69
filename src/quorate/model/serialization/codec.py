"""The only encoding of values: deterministic CBOR (RFC 8949 section 4.2.1), with exactly one encoding per value.

A value is a CBOR map with text keys: its fields, `type` (its type tag) and `v` (the version of the encoding). Floats,
tags, simple values other than true, false and null, indefinite lengths, duplicate keys and trailing bytes are not
allowed. `cbor2` sorts keys length first (RFC 7049); for text keys that equals the bytewise order of RFC 8949. A field
that a later protocol added must be omitted when it has its default value.

Decoding is strict. The size is checked first, then a generated reader accepts only the canonical form (`decoding.py`).
If it fails, `cbor2` decodes the bytes, and the result is converted, encoded again and compared, to find the error. Tags
and non-text map keys are refused while reading, because attackers could abuse them: shared references (tags 28 and 29)
can turn a megabyte into a gigabyte, and keys with equal hashes take quadratic time.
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
"""Above this size, the error does not say whether the encoding or the value is wrong, because finding out would cost
the receiver more than it cost the sender."""
ITEMS_MAX = 1 << 20
"""The maximum number of CBOR items in one value. Without it, 16 MB of empty lists would take over 1 GB of memory."""


_READ_AS = ContextVar("protocol", default=NEWEST)  # the newest protocol whose values `decode` accepts


class Value(
    msgspec.Struct,
    frozen=True,
    forbid_unknown_fields=True,
    omit_defaults=True,
    tag_field="type",
    gc=False,
    cache_hash=True,
):
    """Base of every value that is stored, sent or signed. `size_max` limits the size of its encoding. `first_protocol`
    is the protocol that introduced it. Only fields that were added later have defaults (`protocols.Since`). A value is
    immutable, so it needs no cycle collection and its hash can be cached."""

    size_max: ClassVar[int] = VALUE_BYTES_MAX
    first_protocol: ClassVar[int] = OLDEST


class Part(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True, gc=False, cache_hash=True):
    """Base of a group of fields inside a value: it has no type tag and no digest of its own."""


def type_tag(kind: type[Value] | Value) -> str:
    """Return the type tag of a value, which is also its domain separator in digests and signatures."""
    tag = (kind if isinstance(kind, type) else type(kind)).__struct_config__.tag
    assert isinstance(tag, str)
    return tag


V = TypeVar("V", bound=Value)


@cache
def _encoder(kind: type[Value]) -> Write:
    return map_encoder(kind, {"v": VERSION})


def prepare(kind: type[Value]) -> None:
    """Generate the encoder and the reader of `kind` now, instead of on first use."""
    _encoder(kind)
    map_reader(kind, VERSION)
    make_deferred()


def encode(value: Value) -> bytes:
    """Return the canonical bytes of `value`. Raise MalformedBytes if they exceed its size limit, and InvalidField for
    text that is not valid Unicode (such as a command-line argument with undecodable bytes)."""
    try:
        data = _encoder(type(value))(value)
    except UnicodeEncodeError as error:
        raise InvalidField(
            f"the value contains {error.object[:64]!r}, which is not valid Unicode",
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
    """Decode a value of type `kind`. Raise MalformedBytes unless `data` is its canonical encoding. The error's `field`
    is the path of the wrong field, `size`, `v` (another version) or `encoding` (a valid value, but not canonical)."""
    value = _decode_canonical(data, kind)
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
    """Within the block, make `decode` refuse values that need a newer protocol than `protocol`. This is not an argument
    of `decode`, because values are nested as bytes inside other values, and are decoded deep in the ledger's rules."""
    before = _READ_AS.set(protocol)
    try:
        yield
    finally:
        _READ_AS.reset(before)


def _decode_canonical(data: bytes, kind: type[V]) -> V:
    if len(data) > kind.size_max:
        raise MalformedBytes(
            f"the data has {len(data)} bytes, which is too large for an encoded {kind.__name__}",
            field="size",
            limit=f"{kind.size_max} bytes",
            evidence=data[:256],
        )
    if len(data) > ITEMS_MAX or type(data) is not bytes:  # only long data can have too many items
        return decode_slowly(data, kind)
    try:
        value, end = map_reader(kind, VERSION)(data, 0)
    except OTHERWISE:
        return decode_slowly(data, kind)
    return value if end == len(data) else decode_slowly(data, kind)


def decode_slowly(data: bytes, kind: type[V]) -> V:
    """Decode with `cbor2`. This slow path handles data that the fast reader did not accept, and reports the error."""
    plain = _load_cbor(data)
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
    except (msgspec.ValidationError, RecursionError, InvalidField) as error:
        _require_canonical(data)
        raise build_validation_error(error, kind.__name__, type_tag(kind), data) from None
    if _encoder(kind)(value) != data:
        _require_canonical(data)
        if len(data) > DIAGNOSED_BYTES_MAX:
            raise MalformedBytes(
                "the data is not the canonical form of its value", field="encoding", evidence=data[:256]
            )
        # The CBOR is canonical, but the value encodes differently. Either a default is written out or a type tag is
        # missing; msgspec detects neither.
        if name := _find_written_default(plain, msgspec.to_builtins(value, builtin_types=(bytes,))):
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


def _find_written_default(plain: Any, proper: Any) -> str:
    """Return the first key in `plain` that its canonical form `proper` omits, or an empty string."""
    if isinstance(plain, dict):
        found = (_find_written_default(item, proper[key]) if key in proper else key for key, item in plain.items())
        return next(filter(None, found), "")
    if isinstance(plain, (list, tuple)):
        return next(filter(None, map(_find_written_default, plain, proper)), "")
    return ""


def entry_in(data: bytes, key: str) -> object:
    """Return the entry `key` of an encoded map, or None. Raise MalformedBytes only for invalid CBOR."""
    plain = _load_cbor(data)
    return plain.get(key) if isinstance(plain, dict) else None


def type_tag_in(data: bytes) -> str:
    """Return the type tag of an encoded map, or an empty string. Raise MalformedBytes only for invalid CBOR."""
    found = entry_in(data, "type")
    return found if isinstance(found, str) else ""


class _NoTags(dict[int, Callable[..., NoReturn]]):
    """Refuses every CBOR tag. It is a dict, because cbor2 swallows Ctrl-C while it type-checks other mappings."""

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
    """Raise MalformedBytes if `data` has too many items. Only count them; the decoder detects invalid CBOR."""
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


def _load_cbor(data: bytes) -> Any:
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
    except (cbor2.CBORError, ValueError, TypeError, RecursionError, OverflowError) as error:
        raise MalformedBytes(f"the data is not CBOR: {error}", field="encoding", evidence=data[:256]) from None


def _require_canonical(data: bytes) -> None:
    """Raise MalformedBytes if `data` is not canonical CBOR. This runs only after an error, to find its cause."""
    if len(data) > DIAGNOSED_BYTES_MAX:
        return
    try:
        again = cbor2.dumps(_load_cbor(data), canonical=True)
    except (cbor2.CBORError, ValueError, TypeError, RecursionError, OverflowError) as error:
        raise MalformedBytes(
            f"the data is not encodable as canonical CBOR: {error}", field="encoding", evidence=data[:256]
        ) from None
    if again != data:
        more = f"the data has {len(data) - len(again)} more bytes after the value" if data.startswith(again) else ""
        raise MalformedBytes(
            more or "the data is not the canonical form of its value", field="encoding", evidence=data[:256]
        )


def build_validation_error(error: Exception, name: str, whole: str, data: bytes = b"") -> MalformedBytes:
    """Convert a validation error for the type `name` into MalformedBytes, naming the wrong field, or else `whole`."""
    if isinstance(error, InvalidField):
        message, field, limit = error.message, error.field, error.limit
    else:
        place = _PLACE.fullmatch(str(error))
        assert place is not None  # the pattern matches any text
        named = _NAMED.fullmatch(place["text"])
        message, limit = place["text"], ""
        field = ".".join(part for part in (place["path"], named and named[1]) if part)
    field = (field or whole)[:_FIELD_CHARS_MAX]
    return MalformedBytes(f"{name}: {message}"[:512], field=field, limit=limit, evidence=data[:256])
