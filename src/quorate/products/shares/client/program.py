"""`@qs.program` makes a function run on shares, at three operators. Any two of them together could read the data.

@qs.program
def older(patients, limit): return qs.sum(patients["age"] > limit)

older.preview(patients, 65)    # on this machine
older.run(patients, 65)        # the same number from three operators
"""

from __future__ import annotations

import asyncio
import functools
import inspect
import sys
from collections.abc import Callable, Sequence
from typing import Any, overload

from quorate.client.blocking import connect
from quorate.client.client import aconnect
from quorate.client.draft import Draft
from quorate.client.job_hook import ATTEMPTS
from quorate.errors import InvalidField, WrongArguments
from quorate.model.mpc_session import TWO_CAN_READ
from quorate.model.views import Quote
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.reference import evaluate
from quorate.products.shares.client.drafts import PlanOptions, draft_of
from quorate.products.shares.client.functions import whole_number
from quorate.products.shares.client.sessions.postprocessing import finished
from quorate.products.shares.client.tables.fixed_point import PLACES_MAX
from quorate.products.shares.client.tracing.secret import TRACING
from quorate.products.shares.client.tracing.tracer import Traced, trace

OPTIONS = PlanOptions.__optional_keys__ | {"places", "home", "attempts", "submitted"}


@overload
def program(function: Callable[..., Any], /, **options: Any) -> SharesProgram: ...
@overload
def program(**options: Any) -> Callable[[Callable[..., Any]], SharesProgram]: ...
def program(function: Any = None, /, **options: Any) -> Any:
    """Makes a function run on shares. Tables, numpy arrays and `qs.secret(...)` among its arguments are secret.
    Numbers, lists and `qs.public(...)` are public, and so are the arrays that the function takes from elsewhere.
    More than 16 public values at once need `qs.public(...)`.

    Options: `operators` names who may get a share. `places` is the least precision of each rounding, if exact numbers
    have no room (default 4). `submitted(job, operators)` is called for each of the `attempts`; by default it prints a
    line. Also `budget_micro`, `run_ms`, `regions`, `allow`, `name`, and `home`, the folder of the network.
    """
    return functools.partial(SharesProgram, options=options) if function is None else SharesProgram(function, options)


def _say_who(job: str, operators: Sequence[str]) -> None:
    if operators:
        who = f"{len(operators)} operators compute job {job[:12]}: {', '.join(operators)}."
        print(who, TWO_CAN_READ, file=sys.stderr)


class SharesProgram:
    """A function on secret arrays. Each method takes its arguments, and the options of `program` as further keywords.
    The function itself runs only on this machine, without the data, and maybe several times.
    `stated` has the options of the decorator."""

    def __init__(self, function: Callable[..., Any], options: dict[str, Any]) -> None:
        if not callable(function) or inspect.iscoroutinefunction(function):
            raise InvalidField("not a plain function", field="program", fix="write @qs.program above a def")
        if unknown := options.keys() - OPTIONS:
            raise InvalidField("no such option", field=min(unknown), limit=", ".join(sorted(OPTIONS)), fix="use one")
        if options.get("places") is not None:
            whole_number(options["places"], "places", PLACES_MAX)
        functools.update_wrapper(self, function)
        self._function = function
        self.stated = options
        self._name = getattr(function, "__name__", "program")

    def __call__(self, /, *arguments: Any, **keywords: Any) -> Any:
        """One program may call another."""
        if TRACING.get() is None:
            fix = f"call {self._name}.run(...) for three operators, or {self._name}.preview(...) for this machine"
            raise WrongArguments("the call does not say where to compute", field=self._name, fix=fix)
        return self._function(*arguments, **keywords)

    def options(self, **options: Any) -> SharesProgram:
        """The same function with other options. Use it if a parameter has the name of an option."""
        return SharesProgram(self._function, self.stated | options)

    def trace(self, /, *arguments: Any, **keywords: Any) -> Traced:
        """Its `plan` is all that the operators see of the function and of the data."""
        options, own = self._split(keywords)
        return trace(self._function, arguments, own, options.get("places"))

    def preview(self, /, *arguments: Any, **keywords: Any) -> Any:
        """Computes the plan with plain numpy on this machine. That needs no network and costs nothing."""
        traced = self.trace(*arguments, **keywords)
        return finished(traced.finish, evaluate(check(traced.plan), traced.arrays))

    def draft(self, /, *arguments: Any, **keywords: Any) -> Draft:
        """The job, for `submit` and the other endpoints of a client. Its result has a `value()`."""
        traced, options = self.trace(*arguments, **keywords), {"name": self._name} | self._split(keywords)[0]
        of_job: Any = {name: options[name] for name in options.keys() & PlanOptions.__optional_keys__}
        return draft_of(traced.plan, traced.arrays, traced.finish, **of_job)

    def run(self, /, *arguments: Any, **keywords: Any) -> Any:
        """Has three operators compute, and waits for the value. After a failed session it deals fresh shares."""
        draft = self.draft(*arguments, **keywords)
        with connect(self._home(keywords)) as compute:
            return compute.run(draft, *self._attempts(keywords)).value()

    async def arun(self, /, *arguments: Any, **keywords: Any) -> Any:
        """`run` for asyncio."""
        draft = await asyncio.to_thread(self.draft, *arguments, **keywords)
        async with await aconnect(self._home(keywords)) as compute:
            result = await compute.run(draft, *self._attempts(keywords))
        return await asyncio.to_thread(result.value)

    def quote(self, /, *arguments: Any, **keywords: Any) -> Quote:
        """The price, and in `session` the bytes, the rounds and who could read. No share is sent."""
        draft = self.draft(*arguments, **keywords)
        with connect(self._home(keywords)) as compute:
            return compute.quote(draft)

    async def aquote(self, /, *arguments: Any, **keywords: Any) -> Quote:
        """`quote` for asyncio."""
        draft = await asyncio.to_thread(self.draft, *arguments, **keywords)
        async with await aconnect(self._home(keywords)) as compute:
            return await compute.quote(draft)

    def _split(self, keywords: dict[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
        """All options, and the keywords that are the function's own."""
        names = (keywords.keys() & OPTIONS) - inspect.signature(self._function).parameters.keys()
        options = self.options(**{name: keywords[name] for name in names}).stated
        return options, {name: value for name, value in keywords.items() if name not in names}

    def _home(self, keywords: dict[str, Any]) -> Any:
        return self._split(keywords)[0].get("home")

    def _attempts(self, keywords: dict[str, Any]) -> tuple[int, Any]:
        options = self._split(keywords)[0]
        return options.get("attempts", ATTEMPTS), options.get("submitted", _say_who)
