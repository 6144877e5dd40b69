"""Collects the outputs of a notebook's cells, as Jupyter does from the messages of a kernel."""

import binascii
import itertools
import json
import numbers
import re
import sys
from typing import Any

_ADDRESS = re.compile(r" at 0x[0-9a-f]+(?=>)")
"""Providers need not agree on it."""
_ELEMENT_ID = re.compile(r"""(?<![\w-])id=["'][^"'<>]*?(?<!\d)(\d{14})(?!\d)""")
_LONG_NUMBER = re.compile(r"(?<![\d.])\d{14}(?!\d)")
_OBJECT_ADDRESSES = range(0x180000000000, 0x400000000000)
"""The shim keeps the heap and all mappings there; see its `memory.c`."""
_STORED_AS_LINES = ("text/", "image/svg+xml", "application/javascript")


class _Area:
    """The outputs of a cell, or of an `Output` widget."""

    def __init__(self) -> None:
        self.outputs: list[Any] = []
        self.clears_at_next_output = False


_areas = [_Area()]
"""The last one gets the outputs."""
displays: "dict[str, list[Any]]" = {}
"""The outputs that a later call may update, by their display id."""
_serial_numbers = itertools.count(1)
_renumbered: "dict[str, str]" = {}
"""The number that replaces each address which an HTML element has had in its id."""


class CellStream:
    """Text goes into the cell, and also to the job's own stream."""

    writes_to_job = True

    def __init__(self, name: str) -> None:
        self._name = name
        self._stream = getattr(sys, name)

    def write(self, text: str) -> int:
        self.write_each(to_job=text, to_cell=text)
        return len(text)

    def write_each(self, to_job: str, to_cell: str) -> None:
        self._stream.write(to_job if self.writes_to_job else "")
        if to_cell:
            add({"output_type": "stream", "name": self._name, "text": [to_cell]})

    def writelines(self, lines: "list[str]") -> None:
        self.write("".join(lines))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


def print_each(to_job: str, to_cell: str) -> None:
    """`%%capture` replaces the stream, and gets what the cell would get."""
    if isinstance(sys.stdout, CellStream):
        sys.stdout.write_each(to_job, to_cell)
    else:
        sys.stdout.write(to_cell)


def begin_cell() -> "list[Any]":
    """Return the list that gets the outputs from now on."""
    _areas[:] = [_Area()]
    return _areas[0].outputs


def add(output: "dict[str, Any]") -> None:
    area = _areas[-1]
    if area.clears_at_next_output:
        clear()
    if area.outputs and "name" in output and area.outputs[-1].get("name") == output["name"]:
        area.outputs[-1]["text"] += output["text"]
    else:
        area.outputs.append(output)


def clear(wait: bool = False) -> None:
    _areas[-1].clears_at_next_output = wait
    if not wait:
        _areas[-1].outputs.clear()


def display(data: Any, metadata: Any, display_id: "str | None" = None, is_update: bool = False) -> None:
    content = content_of(data, metadata)
    for earlier in displays.get(display_id or "", ()):
        earlier.update(content)
    if not is_update:
        output = {"output_type": "display_data", **content}
        add(output)
        if display_id:
            displays.setdefault(display_id, []).append(output)


def content_of(data: Any, metadata: Any) -> "dict[str, Any]":
    forms = as_json(data)
    if isinstance(forms.get("text/plain"), str):
        forms["text/plain"] = _ADDRESS.sub("", forms["text/plain"])
    for media in ("text/html", "application/javascript"):
        if isinstance(forms.get(media), str):
            forms[media] = _renumber_elements(forms[media])
    return {"data": forms, "metadata": as_json(metadata or {})}


def _renumber_elements(text: str) -> str:
    """Replace each `id()` that names an HTML element by a serial number, also in the styles and scripts that use it.

    Addresses move with each file that a run sees, even an unread one. A reader has fewer files than the author.
    """
    for address in dict.fromkeys(_ELEMENT_ID.findall(text)):
        if int(address) in _OBJECT_ADDRESSES:
            _renumbered[address] = f"{next(_serial_numbers):014}"
    return _LONG_NUMBER.sub(lambda found: _renumbered.get(found[0], found[0]), text) if _renumbered else text


def as_json(value: Any) -> Any:
    """Return a copy that has only the types of JSON."""
    return json.loads(json.dumps(value, default=_plain_value))


def _plain_value(value: Any) -> Any:
    if isinstance(value, (bytes, memoryview)):
        return binascii.b2a_base64(value, newline=False).decode()
    if isinstance(value, numbers.Real):
        return int(value) if isinstance(value, numbers.Integral) else float(value)
    if hasattr(value, "isoformat"):
        return value.isoformat()
    return list(value) if hasattr(value, "__iter__") else str(value)


def stored_form(outputs: "list[Any]") -> "list[Any]":
    """Return the outputs with each text as a list of lines, as Jupyter saves them."""
    stored = [dict(output) for output in outputs]
    for output in stored:
        if "text" in output:
            output["text"] = "".join(output["text"]).splitlines(keepends=True)
        if "data" in output:
            output["data"] = {media: _stored_data(media, form) for media, form in output["data"].items()}
    return stored


def _stored_data(media: str, form: Any) -> Any:
    return form.splitlines(keepends=True) if isinstance(form, str) and media.startswith(_STORED_AS_LINES) else form


def follow_output_widgets(module: Any) -> None:
    """Within `with widget:`, outputs belong to the widget, and `clear_output` must leave the cell as it is."""
    enter, leave = module.Output.__enter__, module.Output.__exit__

    def enter_widget(widget: Any) -> Any:
        _areas.append(vars(widget).setdefault("_job_area", _Area()))
        return enter(widget)

    def leave_widget(widget: Any, *fault: Any) -> Any:
        try:
            return leave(widget, *fault)
        finally:
            if len(_areas) > 1:
                outputs = _areas.pop().outputs
                widget.outputs = tuple(
                    {**one, "text": "".join(one["text"])} if "text" in one else one for one in outputs
                )

    module.Output.__enter__ = enter_widget
    module.Output.__exit__ = leave_widget
