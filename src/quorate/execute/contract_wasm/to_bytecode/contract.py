"""Builds a bytecode contract from one function of a module, and chooses what to omit if the module is too large.

Omitted code becomes a *stop*: an endless loop, which cannot be proved. A proof names the contract by its address, and
the verifier translates the module again. So the same module, function and public arguments must give the same bytes in
every version, or all existing proofs of modules become invalid. The bytes never depend on a hidden argument.
"""

from __future__ import annotations

import heapq
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain, count, islice
from typing import Final, NamedTuple

from quorate.errors import NotProvable, ProofTooLong
from quorate.execute.contract_wasm.to_bytecode import memory
from quorate.execute.contract_wasm.to_bytecode.entry import ENTRY, find_exported, pass_bytes
from quorate.execute.contract_wasm.to_bytecode.library import FunctionLibrary
from quorate.execute.contract_wasm.to_bytecode.linking import CYCLES_MAX, code_bytes, link, without_dead_code
from quorate.execute.contract_wasm.to_bytecode.mark import TRANSLATION_MARK
from quorate.execute.contract_wasm.to_bytecode.module import ValidModule
from quorate.execute.contract_wasm.to_bytecode.operands import CODE_BYTES_MAX, LINES_MAX, STOP
from quorate.execute.contract_wasm.to_bytecode.plain import translate_plain
from quorate.execute.contract_wasm.to_bytecode.routines import ROUTINES
from quorate.execute.contract_wasm.to_bytecode.tracing import NO_CONTEXT, TracedCall
from quorate.language import reference
from quorate.language.binary import FUNCTIONS_MAX
from quorate.language.host import Argument, Call
from quorate.language.opcodes import Trap
from quorate.language.proof_advice import JobAdvice
from quorate.language.verify import load

_MARK: Final = (f"PUSH {TRANSLATION_MARK}", "POP")  # identifies the code as a translation
_AS_COMMAND: Final = "build a WASI command and run that"
_FIX: Final = JobAdvice("avoid that for these arguments", _AS_COMMAND)
_NO_ROOM: Final = "for which a proof with hidden arguments has no room"
_LIKELY, _DIRECT, _INDIRECT, _FAILING = range(4)
"""Priorities for including functions, highest first. A function that never returns, such as a panic handler, is the
least likely to run. Unless a function is known to be likely, its priority is at most that of its caller."""
_TRIAL_VALUE: Final = 1
"""The trial run, which finds the likely functions, uses this value for each integer and byte that the proof hides."""


class _Selection(NamedTuple):
    """A contract for any arguments, and its assembly by label. `is_whole` means that no code was omitted to fit."""

    binary: bytes
    library: FunctionLibrary
    functions: dict[str, list[str]]
    is_whole: bool


def _callees(lines: list[str]) -> list[str]:
    return [line.removeprefix("CALL ") for line in lines if line.startswith("CALL ")]


def _choose_functions(
    library: FunctionLibrary, free_bytes: int, likely: Collection[str]
) -> tuple[dict[str, list[str]], bool]:
    """Return the functions that fit in `free_bytes`, by label, and whether they include every reachable one."""
    chosen: dict[str, list[str]] = {}
    order = count()
    waiting = [(_LIKELY, next(order), ENTRY)]
    done = set()
    is_whole = True
    while waiting and library.work < LINES_MAX // 2 and len(chosen) < FUNCTIONS_MAX:
        rank, _, label = heapq.heappop(waiting)
        lines = library.lines(label)
        if lines is None or label in done:
            continue
        if _LIKELY < rank < _FAILING and "RET" not in lines:
            heapq.heappush(waiting, (_FAILING, next(order), label))
            continue
        done.add(label)
        callees = _callees(lines)
        size_bytes = sum(map(code_bytes, lines)) + len(callees)  # a call that becomes a stop takes one more byte
        if size_bytes > free_bytes:
            is_whole = False
            continue
        free_bytes -= size_bytes
        chosen[label] = lines
        rank = max(rank, _INDIRECT if label.startswith("t") else _DIRECT)
        for callee in dict.fromkeys(callees):
            heapq.heappush(waiting, (_LIKELY if callee in likely or callee in ROUTINES else rank, next(order), callee))
    return chosen, is_whole and not waiting


def _stop_other_calls(library: FunctionLibrary, chosen: dict[str, list[str]], lines: list[str]) -> Iterator[str]:
    """Yield the lines of a function, with a stop for each call of a function that is not `chosen`."""
    for line in lines:
        label = line.removeprefix("CALL ")
        if label == line or label in chosen:
            yield line
        else:
            yield STOP + library.missing.get(label, f"a call of {library.name_of(label) or label} ({_NO_ROOM})")


class ModuleTranslation:
    """Translates one exported function to a contract. A call of the contract either ends exactly like that call on a
    fresh instance of the module, or never ends. Raises NotProvable, UnknownFunction, TooLarge, NotWasm or
    MalformedModule. For a call with bytes, `sizes` has the size of those arguments by name.

    Attributes:
        binary: The contract for any arguments. Unless `is_whole`, proofs use the result of `for_statement` instead.
        is_whole: Whether `binary` contains all code that the function can reach.
        parameter_types: The module's type for each parameter of the contract.
        lengths: The length of the bytes before it, for each parameter that follows bytes and is an integer.
    """

    def __init__(self, module: bytes, function: str, sizes: Mapping[str, int] | None = None) -> None:
        self._export = export = pass_bytes(find_exported(ValidModule(module), function), sizes or {})
        self.parameter_types = export.signature.params
        self._sizes = [export.sizes.get(place) for place in range(len(self.parameter_types))]
        followers = zip(export.parameter_names[1:], self._sizes, self._sizes[1:], strict=False)
        self.lengths = {name: size for name, size, own in followers if size is not None and own is None}
        self._selection: _Selection | None = None
        binary = None if export.sizes else translate_plain(export)
        if binary is None:
            self._selection = self._select(likely=())
            binary = self._selection.binary
        self.binary = binary
        self.is_whole = self._selection is None or self._selection.is_whole

    def for_statement(self, shown: Sequence[Argument | None]) -> bytes:
        """Return the contract for these arguments, where None is a hidden one. Raise NotProvable or ProofTooLong."""
        if self.is_whole:
            return self.binary
        numbers = [value for value in shown if isinstance(value, int)]
        return self.narrow(numbers) if len(numbers) == len(shown) else self._select_by_trial(shown).binary

    def for_run(self, arguments: Sequence[Argument], shown: Sequence[Argument | None]) -> bytes:
        """Return the same contract as `for_statement`, after checking it with a run on all `arguments`.

        Raise NotProvable if that run reaches a stop or a limit that WebAssembly lacks. May raise ProofTooLong.
        """
        if self._selection is None:
            name = self._export.name
            end = reference.run(load(self.binary), Call(name, tuple(arguments)), None, NO_CONTEXT)
            if end.trap in (Trap.CALL_DEPTH, Trap.STACK_OVERFLOW):
                _require_no_stop(f"a call that is nested too deeply in {name}")
            return self.binary
        if not self.is_whole and all(isinstance(value, int) for value in shown):
            return self.for_statement(shown)
        selection = self._selection if self.is_whole else self._select_by_trial(shown)
        _require_no_stop(TracedCall(selection.library, selection.functions.get, arguments).stop)
        return selection.binary

    def _trace(self, arguments: Sequence[Argument], *, grows: bool = False) -> tuple[FunctionLibrary, TracedCall]:
        library = FunctionLibrary(self._export, grows=grows)
        run = TracedCall(library, library.lines, arguments)
        if run.stop and library.needs_growth:
            return self._trace(arguments, grows=True)
        return library, run

    def _select_by_trial(self, shown: Sequence[Argument | None]) -> _Selection:
        trials = (_TRIAL_VALUE if size is None else bytes([_TRIAL_VALUE]) * size for size in self._sizes)
        _, trial = self._trace([own if value is None else value for value, own in zip(shown, trials, strict=True)])
        return self._select(likely=trial.executed_functions())

    def _select(self, likely: Collection[str], *, grows: bool = False) -> _Selection:
        """Return a contract with all data and with as many whole functions as fit, the `likely` ones first."""
        library = FunctionLibrary(self._export, grows=grows)
        words = islice(memory.used_words(library.image), CODE_BYTES_MAX)
        stores = list(memory.first_stores(library.image, words))
        free_bytes = CODE_BYTES_MAX - sum(map(code_bytes, (*_MARK, *stores)))
        chosen, is_whole = _choose_functions(library, free_bytes, likely)
        if library.needs_growth:  # growth checks make proofs longer, so they are added only when needed
            return self._select(likely, grows=True)
        if not chosen:
            stores = []
            header = (library.lines(ENTRY) or [])[0]
            chosen = {ENTRY: [header, f"{STOP}the module's data ({_NO_ROOM})"]}
        functions = {
            label: list(without_dead_code(_stop_other_calls(library, chosen, lines))) for label, lines in chosen.items()
        }
        return _Selection(self._link(library, stores, functions.values()), library, functions, is_whole)

    def _link(self, library: FunctionLibrary, setup: Iterable[str], functions: Iterable[Iterable[str]]) -> bytes:
        """Link the functions. The first one is the entry point, and the lines `setup` are inserted at its start."""
        lines = chain.from_iterable(functions)
        code = chain([next(lines)], _MARK, setup, lines)
        return link(code, self._export.name, library.layout.total_bytes, library.arguments_at, library.cycles_max)

    def narrow(self, arguments: Sequence[int]) -> bytes:
        """Return a contract with only the code and data that the run with these public `arguments` uses.

        Raises NotProvable or ProofTooLong.
        """
        library, run = self._trace(arguments)
        _require_no_stop(run.stop)
        if run.is_endless:
            fix = JobAdvice("prove a shorter run", _AS_COMMAND)
            raise ProofTooLong("the run is too long to prove", field="rows", limit=f"{CYCLES_MAX:,} cycles", fix=fix)
        # Reject other arguments, with which a run could read omitted data and would wrongly find zeros.
        setup = []
        for place, value in enumerate(arguments):
            setup += [f"LOAD local {place}", f"PUSH {value}", "EQ", f"JNZ same{place}"]
            setup += [f"{STOP}another argument", f"same{place}:"]
        words = sorted(at for at in run.words if at >= 0 and any(library.image[at : at + memory.WORD_BYTES]))
        setup += memory.first_stores(library.image, words)
        return self._link(library, setup, map(without_dead_code, run.executed_functions().values()))


def _require_no_stop(stop: str | None) -> None:
    if stop is not None:
        raise NotProvable(f"the run is not provable, because it reaches {stop}", field="module", fix=_FIX)
