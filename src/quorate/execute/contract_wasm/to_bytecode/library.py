"""Translates a module's functions on demand. Untranslatable code becomes a *stop*: an endless loop with no proof."""

from __future__ import annotations

from typing import Final

from quorate.errors import NotProvable
from quorate.execute.contract_wasm.to_bytecode import memory
from quorate.execute.contract_wasm.to_bytecode.body import DecodedBody, body_span, decode_body, dispatcher_body
from quorate.execute.contract_wasm.to_bytecode.entry import ENTRY, ExportedFunction, entry_lines
from quorate.execute.contract_wasm.to_bytecode.function import ROOM_CELLS, function_lines
from quorate.execute.contract_wasm.to_bytecode.module import printable, too_large
from quorate.execute.contract_wasm.to_bytecode.operands import LINES_MAX, STOP
from quorate.execute.contract_wasm.to_bytecode.routines import ROUTINES

_WORK_MAX: Final = 4 * LINES_MAX
"""Bounds the bytes that are read and the lines that are written for a hostile module."""


class FunctionLibrary:
    """The assembly of functions by label: the entry, routines, `f<index>`, and `t<table>_<type>` for indirect calls.

    Attributes:
        missing: For each label without a translation, a description of the call for error messages.
        needs_growth: Whether a translated function has a `memory.grow` that this layout does not allow.
    """

    def __init__(self, export: ExportedFunction, *, grows: bool) -> None:
        self.module = export.module
        self.cycles_max = export.cycles_max
        self.layout = memory.place_state(self.module, grows=grows)
        self.arguments_at = self.layout.shift + export.arguments_at if export.sizes else 0
        self.image = memory.first_image(self.module, self.layout)
        self.missing: dict[str, str] = {}
        self.needs_growth = False
        self.work = 0
        self._tables = self.module.tables()
        self._lines = {**ROUTINES, ENTRY: list(entry_lines(export, (), (f"PUSH {ROOM_CELLS}",), self.layout.shift))}

    def name_of(self, label: str) -> str | None:
        """Return the module's name for a function, or None if the translation has added it."""
        return self.module.name_of(int(label[1:])) if label[0] == "f" and label[1:].isdigit() else None

    def lines(self, label: str) -> list[str] | None:
        """Return the assembly of a function, or None if it is `missing`."""
        if label not in self._lines and label not in self.missing:
            try:
                self._translate(label)
            except NotProvable as error:
                self.work += LINES_MAX // 8
                self.missing[label] = f"a call of {self.name_of(label) or 'a table'} ({error.message})"
        return self._lines.get(label)

    def _spend(self, work: int) -> None:
        self.work += work
        if self.work > _WORK_MAX:
            raise too_large("bytes of code", _WORK_MAX)

    def _body(self, label: str) -> DecodedBody | str:
        """Return the body of a function or, if it has none, a description of the call for error messages."""
        module = self.module
        if label[0] == "t":
            table, kind = map(int, label[1:].split("_"))
            if table not in self._tables:
                return "call_indirect with an imported table"
            self._spend(max(self._tables[table], default=0))
            return dispatcher_body(module, self._tables[table], module.types[kind])
        function = int(label[1:])
        if function < len(module.imported_functions):
            item = module.imported_functions[function]
            return f"a call of the import {printable(f'{item.module}.{item.name}')}"
        start, end = body_span(module, function)
        self._spend(end - start)
        return decode_body(module, function)

    def _translate(self, label: str) -> None:
        body = self._body(label)
        if isinstance(body, str):
            self.missing[label] = body
            return
        lines = function_lines(self.module, self.layout, label, body, counts_room=True)
        self.work += len(lines)
        self.needs_growth = self.needs_growth or f"{STOP}memory.grow" in lines
        self._lines[label] = lines
