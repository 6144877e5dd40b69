"""`@quorate.job` makes a Python function run as a job.

@quorate.job(files=["sales.csv"])
def top(region, n=3): ...

top("north")                    # the value on which the providers agree
top.map(["north", "south"])     # one job, one vote, one receipt
top.here("north")               # the same runtime on this machine
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence, Sized
from itertools import zip_longest
from typing import Any, Generic, ParamSpec, TypeVar, overload

from quorate.client.drafting.builder import Builder
from quorate.client.drafting.python.script import Script
from quorate.client.drafting.request_to_job import builder_of, python_runnable
from quorate.client.functions.argument_classes import OwnClasses, require_returnable
from quorate.client.functions.call_batch import FunctionCalls
from quorate.client.functions.call_drafts import PackedCalls
from quorate.client.functions.map_parts import FEW_CALLS
from quorate.client.functions.options import FunctionOptions
from quorate.client.functions.source_excerpt import excerpt_of, origin_of
from quorate.errors import InvalidField, TooLarge, WrongArguments
from quorate.guest.calling import FUNCTION, PLAIN_VALUES
from quorate.guest.values import NoPlainValue, pack
from quorate.model.workspace import PACKAGES, RunFile

P = ParamSpec("P")
R = TypeVar("R")

CALLS_MAX, ARGUMENT_BYTES_MAX = 1_000_000, 1 << 30
_MISSING = object()
_MARKS = {library: pack("type") + pack((library, ""))[: -len(pack(""))] for library in ("numpy", "pandas")}
"""How a packed value of each library begins. Only some runtimes can unpack it."""


@overload
def job(function: Callable[P, R], /, **options: Any) -> JobFunction[P, R]: ...
@overload
def job(**options: Any) -> Callable[[Callable[P, R]], JobFunction[P, R]]: ...
def job(function: Any = None, /, **options: Any) -> Any:
    """Makes each call of the function a job. `FunctionOptions` lists the options."""
    chosen = FunctionOptions().changed(options)
    return functools.partial(JobFunction, options=chosen) if function is None else JobFunction(function, chosen)


class JobFunction(Generic[P, R]):
    """A function whose calls are jobs. `__wrapped__` is the plain function."""

    def __init__(self, function: Callable[P, R], options: FunctionOptions) -> None:
        functools.update_wrapper(self, function)
        self._function = function
        self._options = options
        self._origin = origin_of(function)
        self._name = inspect.unwrap(function).__name__
        self._signature = inspect.signature(function, follow_wrapped=not inspect.isfunction(function))
        self._noted: set[str] = set()

    def __call__(self, /, *arguments: P.args, **keywords: P.kwargs) -> R:
        """Runs one job and waits for its value. Raises FunctionFailed if the function fails."""
        return self.submit(*arguments, **keywords).result()

    def here(self, /, *arguments: P.args, **keywords: P.kwargs) -> R:
        """Runs the function in the same runtime and jail on this machine. That needs no network and costs nothing."""
        return self.options(here=True)(*arguments, **keywords)

    def map(self, column: Iterable[Any], /, *columns: Iterable[Any], **shared: Any) -> list[R]:
        """Like `list(map(function, column, ...))`. Each call also gets the `shared` keywords."""
        return self._start_map(column, columns, shared, is_awaited=True).results()

    def submit(self, /, *arguments: P.args, **keywords: P.kwargs) -> FunctionCalls[R]:
        """Starts one call and does not wait for it."""
        classes = OwnClasses(self._function, self._origin.folder)
        return self._start([self._packed(classes, arguments, keywords)], classes, is_map=False)

    def submit_map(self, column: Iterable[Any], /, *columns: Iterable[Any], **shared: Any) -> FunctionCalls[R]:
        """Starts a `map` and does not wait for it. The later parts of a large one start while its results are read."""
        return self._start_map(column, columns, shared, is_awaited=False)

    def _start_map(
        self, column: Iterable[Any], columns: Sequence[Iterable[Any]], shared: Mapping[str, object], *, is_awaited: bool
    ) -> FunctionCalls[R]:
        classes = OwnClasses(self._function, self._origin.folder)
        inputs: list[bytes] = []
        size = 0
        with contextlib.suppress(OverflowError):  # the loop refuses a range that is too long for `len`
            _require_bounded(len(column) if isinstance(column, Sized) else 0, size)
        for place, row in enumerate(zip_longest(column, *columns, fillvalue=_MISSING)):
            if columns and any(item is _MISSING for item in row):
                raise WrongArguments(f"one list ends after {place:,} items", field="map", fix="give equally many")
            inputs.append(self._packed(classes, row, shared, place))
            size += len(inputs[-1])
            _require_bounded(len(inputs), size)
        return self._start(inputs, classes, is_map=True, is_awaited=is_awaited)

    def options(self, **options: Any) -> JobFunction[P, R]:
        """The same function with other options."""
        other: JobFunction[P, R] = object.__new__(JobFunction)
        vars(other).update(vars(self), _options=self._options.changed(options))
        return other

    def _packed(
        self, classes: OwnClasses, arguments: Sequence[object], keywords: Mapping[str, object], place: int | None = None
    ) -> bytes:
        """Random numbers follow from the input. With `place` in it, equal calls of a map draw different ones."""
        field = self._name if place is None else f"{self._name}, call {place}"
        try:
            if not place:  # all calls of a map have the same form
                self._signature.bind(*arguments, **keywords)
        except TypeError as fault:
            raise WrongArguments(str(fault), field=field, fix=f"call {self._name}{self._signature}") from None
        try:
            try:
                return pack((arguments, keywords, place or 0), "list", classes.name_of)
            except NoPlainValue:
                named = self._signature.bind(*arguments, **keywords).arguments
                for name, value in named.items():  # once more, to learn the name
                    pack(value, name, classes.name_of)
                raise
        except NoPlainValue as fault:
            raise WrongArguments(f"the argument {fault}", field=field, fix=PLAIN_VALUES) from None

    def _start(
        self, inputs: list[bytes], classes: OwnClasses, *, is_map: bool, is_awaited: bool = False
    ) -> FunctionCalls[R]:
        require_returnable(self._function)
        origin = self._origin
        text, values, settings = excerpt_of(self._function, origin, job, classes.sent)
        for line in settings:
            self._note(
                f"{origin.name}, line {line}: this setting does not reach the job; fix: move it into {self._name}"
            )
        package = inspect.unwrap(self._function).__globals__.get("__package__") or ""
        packed = pack((origin.name, text, self._name, {**values, "__package__": package}))
        needs = tuple(name for name, mark in _MARKS.items() if any(mark in each for each in (packed, *inputs)))
        script = Script(origin.name, text.encode(), origin.folder, self._name, package, origin.text.encode(), needs)

        def builder_for(some: Sequence[bytes], options: FunctionOptions) -> Builder:
            request = options.request("function.py", some, self._note)
            runnable = python_runnable(request, script)
            files = (*runnable.files, RunFile(PACKAGES + FUNCTION, packed))
            return options.applied(builder_of(request, runnable._replace(name=self._name, files=files)))

        calls = PackedCalls(self._name, inputs, builder_for, is_map, is_awaited)
        if len(inputs) > FEW_CALLS and not calls.may_use_chunks(self._options):
            self._note(f"{self._name}: submit_map starts a Python for each call; the option parts=1 is much faster")
        return FunctionCalls(calls, self._options, classes.class_named)

    def _note(self, line: str) -> None:
        if line not in self._noted:
            self._noted.add(line)
            print(f"quorate: {line}", file=sys.stderr)


def _require_bounded(calls: int, size: int) -> None:
    if calls > CALLS_MAX:
        fix = "let each call take a list of items, or make several maps"
        raise InvalidField(f"more than {CALLS_MAX:,} calls", field="map", limit=f"{CALLS_MAX:,}", fix=fix)
    if size > ARGUMENT_BYTES_MAX:
        said = f"the arguments of {calls:,} calls have {size:,} bytes"
        fix = "put what the calls share into files= or data=, or make several maps"
        raise TooLarge(said, field="map", limit=f"{ARGUMENT_BYTES_MAX:,} bytes", fix=fix)
