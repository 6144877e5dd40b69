"""A second codec, as somebody would write it from docs/spec/values.md. It knows values only from values.json, and
imports neither Quorate nor a CBOR library. Bytes are hexadecimal in its values, as in the vectors."""

from __future__ import annotations

from io import BytesIO
from typing import Any

Form = dict[str, Any]
UNSIGNED, NEGATIVE, BYTES, TEXT, LIST, MAP = range(6)
FALSE, TRUE, NULL = b"\xf4", b"\xf5", b"\xf6"


def need(holds: bool) -> None:
    if not holds:
        raise ValueError("refused")


def head(major: int, number: int) -> bytes:
    if number < 24:
        return bytes([major << 5 | number])
    power = next(power for power in range(4) if number < 256 ** (1 << power))
    return bytes([major << 5 | 24 + power]) + number.to_bytes(1 << power)


def text(word: str) -> bytes:
    return head(TEXT, len(word.encode())) + word.encode()


class Source(BytesIO):
    def take(self, size: int) -> bytes:
        data = self.read(min(size, 1 << 32))
        need(len(data) == size)
        return data

    def expect(self, data: bytes) -> None:
        need(self.take(len(data)) == data)

    def number(self, *majors: int) -> int:
        first = self.take(1)
        major, short = divmod(first[0], 32)
        need(major in majors and short < 28)
        rest = self.take(1 << short - 24) if short > 23 else b""
        number = int.from_bytes(rest) if rest else short
        need(head(major, number) == first + rest)
        return -1 - number if major == NEGATIVE else number


def bounded(length: int, form: Form) -> int:
    need(form["length_min"] <= length and (form["length_max"] is None or length <= form["length_max"]))
    return length


class Codec:
    """`decode` raises ValueError for bytes that are no value of this type tag."""

    def __init__(self, description: dict[str, Any]) -> None:
        self._version = description["version"]
        self._types = description["types"]
        self._nouns = {entry["noun"]: entry for entry in self._types.values() if "noun" in entry}
        self._outermost = {"form": "integer", "least": self._version, "most": self._version}

    def decode(self, noun: str, data: bytes) -> Any:
        need(len(data) <= self._nouns[noun]["size_max"])
        source = Source(data)
        value = self._read_map(source, entries(self._nouns[noun], v=self._outermost))
        need(not source.read(1))
        del value["v"]
        return value

    def encode(self, value: Any) -> bytes:
        return self._write_map(value | {"v": self._version}, entries(self._nouns[value["type"]], v=self._outermost))

    def _read_map(self, source: Source, fields: dict[str, Form]) -> Any:
        later = source.number(MAP) - sum("since" not in form for form in fields.values())
        value = {}
        for name, form in fields.items():
            if "since" in form and not (later > 0 and source.getvalue().startswith(text(name), source.tell())):
                continue
            source.expect(text(name))
            value[name] = self._read(source, form)
            if "since" in form:
                need(str(value[name]) != str(form["default"]))
                later -= 1
        need(later == 0)
        return value

    def _read(self, source: Source, form: Form) -> Any:
        match form["form"]:
            case "map":
                return self._read_map(source, entries(self._types[form["type"]]))
            case "boolean":
                return bool([FALSE, TRUE].index(source.take(1)))
            case "integer":
                number = source.number(UNSIGNED, NEGATIVE)
                need(int(form["least"]) <= number <= int(form["most"]))
                return number
            case "bytes":
                return source.take(bounded(source.number(BYTES), form)).hex()
            case "text":
                found = source.take(source.number(TEXT)).decode()
                bounded(len(found), form)
                return found
            case "word":
                found = source.take(source.number(TEXT)).decode()
                need(found in form["words"])
                return found
            case "list":
                return [self._read(source, form["of"]) for _ in range(bounded(source.number(LIST), form))]
            case "tuple":
                source.expect(head(LIST, len(form["items"])))
                return [self._read(source, item) for item in form["items"]]
        assert form["form"] == "optional"
        if source.take(1) == NULL:
            return None
        source.seek(-1, 1)
        return self._read(source, form["of"])

    def _write_map(self, value: Any, fields: dict[str, Form]) -> bytes:
        keys = [key for key, form in fields.items() if key in value or "since" not in form]
        return head(MAP, len(keys)) + b"".join(text(key) + self._write(value[key], fields[key]) for key in keys)

    def _write(self, item: Any, form: Form) -> bytes:
        match form["form"]:
            case "map":
                return self._write_map(item, entries(self._types[form["type"]]))
            case "boolean":
                return TRUE if item else FALSE
            case "integer":
                return head(UNSIGNED, item) if item >= 0 else head(NEGATIVE, -1 - item)
            case "bytes":
                return head(BYTES, len(item) // 2) + bytes.fromhex(item)
            case "text" | "word":
                return text(item)
            case "list":
                return head(LIST, len(item)) + b"".join(self._write(each, form["of"]) for each in item)
            case "tuple":
                return head(LIST, len(item)) + b"".join(map(self._write, item, form["items"]))
        return NULL if item is None else self._write(item, form["of"])


def entries(entry: dict[str, Any], **more: Form) -> dict[str, Form]:
    """The entries of a map, in the order of their encoded keys."""
    fields = entry["fields"] | more | ({"type": {"form": "word", "words": [entry["noun"]]}} if "noun" in entry else {})
    return {key: fields[key] for key in sorted(fields, key=text)}
