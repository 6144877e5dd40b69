"""`@quorate.job` makes a Python function run as a job.

@quorate.job(files=["sales.csv"])
def top(region, n=3): ...

top("north")                    # the value on which the providers agree
top.map(["north", "south"])     # one job, one vote, one receipt
top.here("north")               # the same runtime on this machine
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import inspect
import sys
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Sized
from itertools import zip_longest
from typing import Any, Generic, Never, ParamSpec, TypeVar, Unpack, overload

from quorate.client.drafting.builder import Builder
from quorate.client.drafting.request_to_job import builder_of, python_runnable
from quorate.client.functions.argument_classes import OwnClasses, require_returnable
from quorate.client.functions.call_batch import FirstDraws, FunctionCalls
from quorate.client.functions.call_drafts import PackedCalls
from quorate.client.functions.caller_state.state_changes import ModuleSnapshot, StateChanges, list_sent_modules
from quorate.client.functions.excerpt import Excerpt
from quorate.client.functions.map_parts import FEW_CALLS
from quorate.client.functions.options import FunctionOptions, JobOptions, PathName
from quorate.client.functions.source_excerpt import excerpt_of, origin_of
from quorate.errors import InvalidField, TooLarge, WrongArguments
from quorate.guest.calling import CALLER_STATE, FUNCTION, PLAIN_VALUES
from quorate.guest.values import NoPlainValue, pack
from quorate.model.demands import UNSENT_STATE, ProofMethod
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.scripts.languages.python.script import Script

P = ParamSpec("P")
R = TypeVar("R")

CALLS_MAX, ARGUMENT_BYTES_MAX = 1_000_000, 1 << 30
_MISSING = object()
_MARKS = {library: pack("type") + pack((library, ""))[: -len(pack(""))] for library in ("numpy", "pandas")}
"""The prefix of a packed value of each library. Only a runtime that has the library can unpack such a value."""


@overload
def job(function: Callable[P, R], /, **options: Unpack[JobOptions]) -> JobFunction[P, R]: ...
@overload
def job(**options: Unpack[JobOptions]) -> Callable[[Callable[P, R]], JobFunction[P, R]]: ...
def job(
    function: Callable[..., Any] | None = None,
    /,
    *,
    files: Sequence[PathName] = (),
    dirs: Sequence[PathName] = (),
    data: Sequence[str] = (),
    env: Mapping[str, str] = {},
    send_needed: bool = False,
    skip_missing: bool = False,
    out: PathName | None = None,
    name: str = "",
    runtime: str = "",
    cores: int | None = None,
    same_processor: bool = False,
    seed: int | None = None,
    as_of: str = "",
    nearest_versions: bool = False,
    packages_from: PathName | None = None,
    memory_mib: int | None = None,
    fuel: int | None = None,
    hours: float | None = None,
    public: bool = False,
    privacy: str = "",
    allow: Sequence[str] = (),
    measurements: Sequence[str] = (),
    proof: ProofMethod | None = None,
    replication: int | None = None,
    operators: Sequence[str] = (),
    budget: int | None = None,
    bond: int | None = None,
    buy: str = "now",
    price: int | None = None,
    home: PathName | None = None,
    here: bool = False,
    away: bool = False,
    parts: int | None = None,
    shared_interpreter: bool = False,
    receipts: PathName | None = None,
    **unknown: Never,
) -> Any:
    """Decorate a function so that each call of it runs as a job on the network.

    By default, the arguments and files are encrypted for the providers that run the job, and three operators must agree
    on the result. Limits apply to each call. Amounts are in micro-credits (1,000,000 are one credit).

    Args:
        function: The function to decorate. Omit it to pass options: `@quorate.job(...)`.
        files: Files to upload into the job's working directory. `NAME=PATH` gives a file another name there.
        dirs: Directories to upload with all their files.
        data: Names of data sets (see `Client.add_data`) whose files appear in the working directory.
        env: Environment variables for the job.
        send_needed: Upload the files of this directory that the function needs, without asking. Default: False.
        skip_missing: Run without the files that you did not list, even if the function looks for them. Default: False.
        out: The directory in which to save the files that the calls write. Default: the current directory.
        name: A name for lists of jobs. Your node can read it; providers cannot.
        runtime: `native`, or `python` or `python-small` in WebAssembly. Default: chosen from the function's imports and
            from what providers offer.
        cores: The number of processor cores for a native job. With more than one, providers may disagree. Default: 1.
        same_processor: Use only providers whose processors have the same vendor, for native code whose last digits
            depend on that. Default: False.
        seed: An integer that makes the function draw the same random numbers in every run. Default: no fixed seed.
        as_of: A date such as `2019-03-01`, or `commit` for the date of the last git commit. Packages that the project
            has not pinned get the newest version of that day.
        nearest_versions: Replace a pinned package version that a job cannot run by the nearest one that it can. Results
            may change. Default: False.
        packages_from: The only environment file to read, such as `environment.yml`. Default: the project's files.
        memory_mib: The memory limit, in MiB. Default: what the providers offer; at most 1,024 in WebAssembly.
        fuel: The limit on computation, in units of about one instruction. Default: 10**13 for all calls of a job
            together, or less if the budget or the offers do not cover that.
        hours: The time limit, in hours. The default fuel and budget grow with it. Default: 1 on a network.
        public: Do not encrypt: everyone on the network can read the arguments, files and results. Default: False.
        privacy: `enclave` runs the job in an enclave, which its operator cannot inspect. Default: the providers that
            run the job can read its data.
        allow: Weaker or simulated components that you accept, such as `sim-enclave`. With `unsent-state`, the function
            runs although its job lacks a setting, the command line or the state of a generator of your program.
        measurements: With `privacy="enclave"`, the launch measurements (in hexadecimal) of the enclave images that you
            trust. Requires `allow=["untested-enclave"]`.
        proof: How the result is checked; see `Builder.proof`.
            Default: your own node runs the job if it can;
            otherwise `confirm`, the check by other operators.
        replication: How many runs must agree at least. Default: 3.
        operators: The names of the only operators that may run the job. Default: any operator.
        budget: The maximum that may be held in escrow for a job, in micro-credits. Default: 100,000,000 (100 credits).
        bond: What each provider loses if a jury refutes its result, in micro-credits. You pay each drawn provider a
            thousandth of it. Default: the network's bond.
        buy: How to buy the job: `now` (the default, at the standing prices), `negotiate`, `auction` or `friend`.
        price: With `buy`, the maximum that one provider may charge for its run, in micro-credits.
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        here: Run on this machine, without a network and free of charge. Default: False.
        away: Always buy the job from providers, even if your own node could run it. Default: False.
        parts: The minimum number of jobs into which a `map` is split. Default: chosen automatically.
        shared_interpreter: Let the calls of a `map` share an interpreter instead of starting from a clean state. That
            is faster, but a call can then see what earlier ones changed. Default: False.
        receipts: A directory in which to save the receipt of each job. Default: receipts are not saved.
        **unknown: Not accepted. Any other keyword raises InvalidField.

    Returns:
        A `JobFunction`, or a decorator that creates one if `function` is omitted.

    Raises:
        InvalidField: An option does not exist, or has the wrong type.

    Example:
        @quorate.job(files=["sales.csv"], memory_mib=512)
        def top(region, n=3): ...

        top("north")                 # the value on which the providers agree
        top.map(["north", "south"])  # one job, one vote, one receipt
        top.here("north")            # the same runtime on this machine
    """
    passed = locals()
    chosen = FunctionOptions().changed({name: passed[name] for name in FunctionOptions.__struct_fields__} | unknown)
    return functools.partial(JobFunction, options=chosen) if function is None else JobFunction(function, chosen)


class JobFunction(Generic[P, R]):
    """A function whose calls run as jobs. `quorate.job` creates it, and `__wrapped__` is the original function."""

    def __init__(self, function: Callable[P, R], options: FunctionOptions) -> None:
        functools.update_wrapper(self, function)
        self._function = function
        self._options = options
        self._origin = origin_of(function)
        self._snapshot = ModuleSnapshot(function, self._origin.text)
        self._name = inspect.unwrap(function).__name__
        self._signature = inspect.signature(function, follow_wrapped=not inspect.isfunction(function))
        self._noted: set[str] = set()
        self._first_draws: dict[bool, FirstDraws] = {False: {}, True: {}}
        """What the single calls have drawn, by the option `here`, because a trial here may precede the same job."""

    def __call__(self, /, *arguments: P.args, **keywords: P.kwargs) -> R:
        """Run the function as one job, and wait for its return value.

        Args:
            *arguments: The positional arguments of the decorated function.
            **keywords: The keyword arguments of the decorated function.

        Raises:
            FunctionFailed: The function raised an exception or reached a limit.
        """
        return self.submit(*arguments, **keywords).result()

    def here(self, /, *arguments: P.args, **keywords: P.kwargs) -> R:
        """Run the function on this machine, in the same runtime and sandbox as on a provider.

        This needs no network and costs nothing.

        Args:
            *arguments: The positional arguments of the decorated function.
            **keywords: The keyword arguments of the decorated function.

        Returns:
            The function's return value.

        Raises:
            FunctionFailed: The function raised an exception or reached a limit.
        """
        return self.options(here=True)(*arguments, **keywords)

    def map(self, column: Iterable[Any], /, *columns: Iterable[Any], **shared: Any) -> list[R]:
        """Call the function once for each item, like `list(map(function, column, ...))`, and wait for all values.

        Args:
            column: The first argument of each call.
            *columns: The further positional arguments, one iterable for each. All must have the same length.
            **shared: Keyword arguments that every call receives.

        Returns:
            The return values, in the order of the items.

        Raises:
            FunctionFailed: A call failed. The error's `calls` attribute has the values of the other calls.
            WrongArguments: The iterables differ in length, or an argument cannot be sent to a job.
        """
        return self._start_map(column, columns, shared, is_awaited=True).results()

    def submit(self, /, *arguments: P.args, **keywords: P.kwargs) -> FunctionCalls[R]:
        """Start one call as a job, without waiting for it.

        Args:
            *arguments: The positional arguments of the decorated function.
            **keywords: The keyword arguments of the decorated function.

        Returns:
            A handle whose `result()` waits for the return value.
        """
        classes = OwnClasses(self._function, self._origin.folder)
        return self._start([self._pack_call(classes, arguments, keywords)], classes, is_map=False)

    def submit_map(self, column: Iterable[Any], /, *columns: Iterable[Any], **shared: Any) -> FunctionCalls[R]:
        """Start a `map` without waiting for it.

        A large map is split into several jobs. The later ones start while you read the results, so they do not run if
        the program ends first. `spawn_map` starts a map that outlives the program.

        Args:
            column: The first argument of each call.
            *columns: The further positional arguments, one iterable for each. All must have the same length.
            **shared: Keyword arguments that every call receives.

        Returns:
            A handle whose `results()` waits for the return values.
        """
        return self._start_map(column, columns, shared, is_awaited=False)

    def spawn_map(self, column: Iterable[Any], /, *columns: Iterable[Any], **shared: Any) -> FunctionCalls[R]:
        """Start a detached map, which goes on after this program has ended.

        A background process runs up to 100,000 calls as a batch, and stores their results on this machine. The highest
        price of the whole map is printed, and the option `budget` sets it. Starting the same map again returns the same
        batch, and pays only for calls that have no result.

        Args:
            column: The first argument of each call.
            *columns: The further positional arguments, one iterable for each. All must have the same length.
            **shared: Keyword arguments that every call receives.

        Returns:
            A handle whose `id` any program can pass to `from_id`, and whose `results()` waits for the
            return values.

        Raises:
            ContradictoryOptions: The option `here`, `parts` or `shared_interpreter` is set.
            InvalidField: There are no items, or too many.
        """
        return self._start_map(column, columns, shared, is_awaited=False, is_detached=True)

    def from_id(self, id: str, /) -> FunctionCalls[R]:  # noqa: A002
        """Return a handle for a detached map or a single call of this function, which another program may have started.

        Reading its values costs nothing. The function's code may have changed since, but not its name.

        Args:
            id: The `id` of the handle that `spawn_map` or `submit` has returned on this machine.

        Raises:
            UnknownJob: You have no batch or job with this id.
            InvalidField: The id belongs to another function or program, or to a part of a map.

        Example:
            values = top.from_id("4f1c09aa").results()
        """
        classes = OwnClasses(self._function, self._origin.folder)
        return FunctionCalls.reopen(self._name, id, self._options, classes.class_named)

    def _start_map(
        self,
        column: Iterable[Any],
        columns: Sequence[Iterable[Any]],
        shared: Mapping[str, object],
        *,
        is_awaited: bool,
        is_detached: bool = False,
    ) -> FunctionCalls[R]:
        classes = OwnClasses(self._function, self._origin.folder)
        inputs: list[bytes] = []
        size = 0
        with contextlib.suppress(OverflowError):  # the loop below rejects a range too long for `len`
            _require_bounded(len(column) if isinstance(column, Sized) else 0, size)
        for place, row in enumerate(zip_longest(column, *columns, fillvalue=_MISSING)):
            if columns and any(item is _MISSING for item in row):
                raise WrongArguments(
                    f"the argument lists have different lengths: one list ends after {place:,} items",
                    field="map",
                    fix="pass lists of equal length",
                )
            inputs.append(self._pack_call(classes, row, shared, place))
            size += len(inputs[-1])
            _require_bounded(len(inputs), size)
        if is_detached and not inputs:
            raise InvalidField("a detached map needs at least one call", field="map", fix="pass at least one item")
        return self._start(inputs, classes, is_map=True, is_awaited=is_awaited, is_detached=is_detached)

    def options(self, **options: Unpack[JobOptions]) -> JobFunction[P, R]:
        """Return a copy of this function with some options changed.

        Args:
            **options: Any keyword parameters of `quorate.job`. The others keep their current values.

        Raises:
            InvalidField: An option does not exist, or has the wrong type.

        Example:
            top.options(hours=2)("north")
        """
        other: JobFunction[P, R] = object.__new__(JobFunction)
        vars(other).update(vars(self), _options=self._options.changed(options))
        return other

    def _pack_call(
        self, classes: OwnClasses, arguments: Sequence[object], keywords: Mapping[str, object], place: int | None = None
    ) -> bytes:
        """Serialize a call. As the input seeds the random numbers, the index `place` makes equal calls differ."""
        field = self._name if place is None else f"{self._name}, call {place}"
        try:
            if not place:  # all calls of a map have the same form
                self._signature.bind(*arguments, **keywords)
        except TypeError as error:
            raise WrongArguments(
                f"the arguments do not match the function: {error}",
                field=field,
                fix=f"call {self._name}{self._signature}",
            ) from None
        try:
            try:
                return pack((arguments, keywords, place or 0), "list", classes.name_of)
            except NoPlainValue:
                named = self._signature.bind(*arguments, **keywords).arguments
                for name, value in named.items():  # pack each again, so that the error names the argument
                    pack(value, name, classes.name_of)
                raise
        except NoPlainValue as error:
            raise WrongArguments(f"the argument {error}", field=field, fix=PLAIN_VALUES) from None

    def _start(
        self,
        inputs: list[bytes],
        classes: OwnClasses,
        *,
        is_map: bool,
        is_awaited: bool = False,
        is_detached: bool = False,
    ) -> FunctionCalls[R]:
        require_returnable(self._function)
        excerpt, state = self._cut_with_state(classes)
        origin = self._origin
        text = excerpt.text
        unsent_seeds = self._check_settings(excerpt)
        package = inspect.unwrap(self._function).__globals__.get("__package__") or ""
        values = {**excerpt.values, "__package__": package}
        if state:
            values[CALLER_STATE] = state
        packed = pack((origin.name, text, self._name, values))
        needs = tuple(name for name, mark in _MARKS.items() if any(mark in each for each in (packed, *inputs)))
        script = Script(origin.name, text.encode(), origin.folder, self._name, package, origin.text.encode(), needs)

        def builder_for(some: Sequence[bytes], options: FunctionOptions) -> Builder:
            request = dataclasses.replace(options.request("function.py", some, self._note), unsent_seeds=unsent_seeds)
            runnable = python_runnable(request, script)
            files = (*runnable.files, RunFile(PACKAGES + FUNCTION, packed))
            return options.applied(builder_of(request, runnable._replace(name=self._name, files=files)))

        calls = PackedCalls(self._name, inputs, builder_for, is_map, is_awaited, is_detached)
        if len(inputs) > FEW_CALLS and not (is_detached or calls.may_use_chunks(self._options)):
            self._note(f"{self._name}: submit_map starts a Python for each call; the option parts=1 is much faster")
        draws = None if is_map else self._first_draws[self._options.here]
        return FunctionCalls(calls, self._options, classes.class_named, draws)

    def _check_settings(self, excerpt: Excerpt) -> dict[str, str]:
        """Refuse the settings of libraries that the job would lack, and return `RunRequest.unsent_seeds`."""
        unsent_seeds = {}
        for line, generator in excerpt.settings:
            place = f"line {line} of {self._origin.name}"
            if generator:
                unsent_seeds[generator] = place
            else:
                message = f"the setting in {place} does not reach the job"
                self._require_allowance(message, f"repeat that line inside {self._name}")
        return unsent_seeds

    def _cut_with_state(self, classes: OwnClasses) -> tuple[Excerpt, bytes]:
        """Return the function's source, and the changes that the program has made to the modules that are sent with it.

        This iterates, because a changed value may be a function that the source still lacks and that uses more modules.
        """
        package = inspect.unwrap(self._function).__globals__.get("__package__") or ""
        further: list[object] = []

        def cut(*more: object) -> Excerpt:
            return excerpt_of(self._function, self._origin, job, classes.sent, [*further, *more])

        excerpt = cut()
        if self._read_later_cells(excerpt.objects.values()):
            excerpt = cut()
        tried: set[int] = set()
        while True:
            origin = self._origin
            script = Script(
                origin.name, excerpt.text.encode(), origin.folder, self._name, package, origin.text.encode()
            )
            sent, is_allowed = list_sent_modules(script), UNSENT_STATE in self._options.allow
            changes = StateChanges(self._snapshot, excerpt, sent, origin.folder, tried, allows_unsent=is_allowed)
            state = changes.pack()
            if not changes.missing:
                break
            for value in changes.missing:
                tried.add(id(value))
                with contextlib.suppress(InvalidField):  # the job fails only if it uses that value
                    self._read_later_cells([value])
                    excerpt = cut(value)
                    further.append(value)
        for message, fix in changes.differences:
            self._require_allowance(message, fix)
        for note in changes.notes:
            self._note(f"{self._name}: {note}")
        return excerpt, state

    def _require_allowance(self, message: str, fix: str) -> None:
        """Raise InvalidField for a known difference between the job and its caller, unless the user accepts that."""
        if UNSENT_STATE not in self._options.allow:
            raise InvalidField(message, field=self._name, fix=f"{fix}, or pass allow=[{UNSENT_STATE!r}]")

    def _read_later_cells(self, values: Collection[object]) -> bool:
        """Read a notebook again if the job would otherwise get an outdated definition, and return whether it did."""
        if not self._snapshot.lacks_cell_of(values):
            return False
        function = inspect.unwrap(self._function)
        current = function.__globals__.get(self._name)
        if callable(current) and inspect.unwrap(current) is not function:
            message = "later cells have defined this function again, and also something that it uses"
            raise InvalidField(message, field=self._name, fix="call its newest definition")
        self._origin = origin_of(self._function)
        return True

    def _note(self, line: str) -> None:
        if line not in self._noted:
            self._noted.add(line)
            print(f"quorate: {line}", file=sys.stderr)


def _require_bounded(calls: int, size: int) -> None:
    if calls > CALLS_MAX:
        fix = "let each call take a list of items, or use several maps"
        raise InvalidField(f"the map has more than {CALLS_MAX:,} calls", field="map", limit=f"{CALLS_MAX:,}", fix=fix)
    if size > ARGUMENT_BYTES_MAX:
        message = f"the arguments of {calls:,} calls have {size:,} bytes, which is too large for one map"
        fix = "put what the calls share into files= or data=, or use several maps"
        raise TooLarge(message, field="map", limit=f"{ARGUMENT_BYTES_MAX:,} bytes", fix=fix)
