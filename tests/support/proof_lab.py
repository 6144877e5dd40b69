"""The inside of the proof system, for tests that attack it: tables, honest cells, and proofs of any cells.

    case = Case.of(program, Call("f", (3, 4)))
    traces = case.traces()                       # one flat array for each table, row by row
    traces["cpu"][case.tables["cpu"].place(row, "column")] += 1
    assert case.broken(traces) and not case.holds(case.prove(traces))

`case.claiming(results=(8,))` is the same run under a false statement. `without` names one rule as "table/rule", or one
cure: "least height", "masks" or "public salts". `proofs/src/door/lab.rs` is the other side.
"""

from __future__ import annotations

import os
from array import array
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, NamedTuple

import msgspec

from quorate.crypto.digests import digest, value_digest
from quorate.language.host import Argument, Call
from quorate.model.contracts.stark import StarkProof, StarkStatement
from quorate.verify.stark import wire
from quorate.verify.stark.system import VERIFY_FUEL, VERIFY_MEMORY_BYTES, Hidden, ProofTerms, shipped

P = 2**31 - 2**24 + 1
"""Cells are numbers below this prime."""
PURPOSE, NONCE, SALT = digest("test", b"purpose"), bytes(range(32)), bytes(range(32, 64))
TERMS = ProofTerms(PURPOSE, NONCE)
_FIXED_SALTS = bytes([7]) * 32
Traces = Mapping[str, Any]
"""For each table, anything with `tobytes()` that has cells of 4 bytes: an `array("I")`, or one of numpy."""


def ask(*fields: wire.WireField) -> list[bytes]:
    """Any request, past all checks of the Python side. Raises `wire.WireRefusal`."""
    return wire.decode_response(
        shipped().sandbox.run_metered(wire.encode_request(fields), VERIFY_FUEL, VERIFY_MEMORY_BYTES)[0]
    )


def _ask_prover(*fields: wire.WireField) -> list[bytes]:
    return wire.decode_response(shipped().run_prover(wire.encode_request(fields)))


class LabTable(NamedTuple):
    """What the verifier knows of a table. `text` is in the format of docs/spec/stark-tables.txt."""

    text: str
    height: int
    fixed: array[int]
    publics: array[int]

    def names(self, word: str) -> list[str]:
        """The names after `table`, `columns`, `fixed` or `publics`."""
        return next((line.split()[1:] for line in self.text.splitlines() if line.startswith(f"{word} ")), [])

    def rules(self) -> list[str]:
        """Constraints and lookups, as `without` takes them."""
        heads = (line.partition(":")[0] for line in self.text.splitlines() if ":" in line)
        return [f"{self.names('table')[0]}/{head.split(maxsplit=2)[2]}" for head in heads]

    def place(self, row: int, column: str) -> int:
        columns = self.names("columns")
        return row * len(columns) + columns.index(column)


@dataclass(frozen=True)
class Case:
    """A statement, true or false, with its program and secrets."""

    program: bytes
    statement: StarkStatement
    secrets: Mapping[str, Argument]
    salt: bytes = SALT

    @classmethod
    def of(cls, program: bytes, call: Call, hidden: tuple[str, ...] = (), rows: int | None = None) -> Case:
        statement = shipped().statement(program, call, ProofTerms(PURPOSE, NONCE, Hidden(hidden, SALT), rows))
        pairs = zip(statement.arguments, call.arguments, strict=True)
        return cls(program, statement, {argument.name: value for argument, value in pairs if argument.value is None})

    def claiming(self, **changes: Any) -> Case:
        return replace(self, statement=msgspec.structs.replace(self.statement, **changes))

    @property
    def _stated(self) -> list[wire.WireField]:
        return wire.statement_fields(self.program, self.statement)

    @cached_property
    def tables(self) -> dict[str, LabTable]:
        """In the order of the proof. Raises `wire.WireRefusal` if the statement is refused without a proof."""
        found = ask("lab", "setup", *self._stated)
        fours = zip(found[::4], found[1::4], found[2::4], found[3::4], strict=True)
        made = (LabTable(a.decode(), wire.decode_cells(b)[0], array("I", c), array("I", d)) for a, b, c, d in fours)
        return {table.names("table")[0]: table for table in made}

    def traces(self) -> dict[str, array[int]]:
        """The cells of the honest run. Raises `wire.WireRefusal` if the statement is false."""
        found = ask("lab", "trace", *self._stated, *wire.secret_fields(self.secrets, self.salt))
        return {name: array("I", cells) for name, cells in zip(self.tables, found, strict=True)}

    def broken(self, traces: Traces) -> list[str]:
        """What the cells break: "table/constraint ROW" and "bus NAME". This proves nothing, and is much faster."""
        return ask("lab", "broken", *self._stated, *self._cells(traces))[0].decode().splitlines()

    def prove(self, traces: Traces, without: str = "", seed: bytes = b"") -> StarkProof:
        """Nothing checks the cells. Without `seed`, a hidden proof has fresh randomness."""
        rest = (*self._cells(traces), seed or os.urandom(32), *_without(without))
        return StarkProof(self.statement, _ask_prover("lab", "prove", *self._stated, self._context, *rest)[0])

    def holds(self, proof: StarkProof, without: str = "") -> bool:
        """Without `without`, this is the request that `ProofSystem.verify` sends."""
        asked = (*self._stated, self._context, proof.proof)
        try:
            ask("lab", "verify", *asked, *_without(without)) if without else ask("verify", *asked)
        except wire.WireRefusal as refusal:
            if refusal.name == "request" or "there is no rule" in refusal.detail:
                raise  # a mistake of the test must not look like a refused forgery
            return False
        return True

    @property
    def _context(self) -> bytes:
        return value_digest(self.statement)

    def _cells(self, traces: Traces) -> list[wire.WireField]:
        return [len(self.tables), *(traces[name].tobytes() for name in self.tables)]


def _without(name: str) -> list[wire.WireField]:
    return [name, _FIXED_SALTS] if name == "public salts" else [name]
