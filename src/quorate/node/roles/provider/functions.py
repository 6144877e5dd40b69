"""The functions that an operator sells. `quorate function add` records each in a file in the home directory. Every
provider of that home test-loads the function in the jail, and offers the build that it loaded."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
from collections.abc import Callable
from pathlib import Path

import msgspec
from cachetools import TTLCache
from msgspec.structs import replace

from quorate.errors import AboveCap, InvalidField, QuorateError, cause_and_fix
from quorate.execute.functions.added.names import find_model
from quorate.execute.functions.catalogue import CatalogueModel, models_of
from quorate.execute.functions.installed import installed_functions
from quorate.execute.functions.model_install import is_outdated
from quorate.execute.functions.task import API, NAME, FunctionLoaded, function_program
from quorate.execute.functions.worker import probe_function
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.warm_workers.templates import Templates
from quorate.files.private import make_private_folder, replace_file, world_error
from quorate.model.nodes.node_problems import NodeProblem
from quorate.model.offer import FUNCTIONS_MAX, FunctionOffer, Offer, Prices
from quorate.model.units import AMOUNT_MAX, MIB, Digest
from quorate.node.roles.provider.available_memory import require_room
from quorate.node.roles.provider.model_converter import convert_in_child

log = logging.getLogger("quorate.node")

POLL_S = 0.5
POLLS_PER_SURVEY = 120
"""The polls between full rescans. Files and packages rarely change, and checking them costs far more than a poll."""
MODEL_RETRY_S = 600
"""A model that failed to load is retried after this long, or as soon as it is added again."""
CONVERSION_RETRY_S = 60
CONVERSION_RETRY_S_MAX = 86_400
"""The backoff limit. A network outage at boot ends soon, but each attempt may download gigabytes."""


def model_named(name: str) -> CatalogueModel | None:
    """Return the model with this name, or the default for this task. An installed function of that name gives None."""
    model = find_model(name) or next(iter(models_of(name)), None)
    return model if model and all(one.name != name for one in installed_functions()) else None


def needs_conversion(name: str) -> bool:
    """Return whether `name` is a model that a provider must convert before it can offer it."""
    model = find_model(name)
    return model is not None and is_outdated(model) and model_named(name) is not None


class FunctionStore:
    """The stored list of the functions that the providers under `home` should sell."""

    def __init__(self, home: Path) -> None:
        self._folder = home / "functions"

    def check(self, name: str, prices: Prices) -> None:
        """Validate the name, prices and count for `add`, without loading or downloading anything."""
        function_program(name)
        for field, amount in msgspec.structs.asdict(prices).items():
            if field != "prove_micro" and (type(amount) is not int or not 0 <= amount <= AMOUNT_MAX):
                raise InvalidField(
                    f"{amount!r} is not a valid price in micro-credits",
                    field=field,
                    limit=f"0 to {AMOUNT_MAX}",
                    fix="pass an integer",
                )
        if len(names := {name, *(one.name for one in self.listed())}) > FUNCTIONS_MAX:
            fix = "remove one with quorate function remove NAME"
            raise AboveCap(
                f"this would put {len(names)} functions on sale, which is too many",
                field="function",
                limit=str(FUNCTIONS_MAX),
                fix=fix,
            )

    def add(
        self, name: str, prices: Prices, note: Callable[[str], None] = lambda line: None, gpu: str = ""
    ) -> FunctionOffer:
        """Test the function, and then put it on sale or change its prices. Raise a UserError or WorldError."""
        self.check(name, prices)
        if not gpu and any(one.gpu for one in self.listed() if one.name == name):
            fix = f"pass --gpu again, or first run quorate function remove {name}"
            raise InvalidField(f"{name} is currently sold on a GPU, but --gpu was not given", field="gpu", fix=fix)
        loaded = probe_function(name, PoolSettings(niceness=0), None, gpu)
        if loaded.example is None:
            note(f"{name} loads, but no call was tried: its class needs `quorate_api = {API}` and an `example`")
        function = _offer(name, loaded, prices, gpu)
        make_private_folder(self._folder)
        replace_file(self._folder / name, msgspec.json.encode(function))
        return function

    def remove(self, name: str) -> bool:
        """Stop selling a function, and return whether it was for sale."""
        path = self._folder / function_program(name).entry
        try:
            path.unlink()
        except FileNotFoundError:
            return False
        except OSError as error:
            raise world_error(error, path, "removing") from None
        return True

    def touch(self, name: str) -> None:
        """Make the providers reload a function, if it is still for sale, without changing its prices."""
        with contextlib.suppress(OSError):
            os.utime(self._folder / name)

    def changed_ns(self) -> dict[str, int]:
        """Return when each function was last added. Adding one again makes the providers retry a failed load."""
        with contextlib.suppress(OSError):
            return {path.name: path.stat().st_mtime_ns for path in self._folder.iterdir()}
        return {}

    def listed(self) -> tuple[FunctionOffer, ...]:
        """Return the functions as they were when added. A corrupt file is skipped."""
        found = []
        for path in sorted(self._folder.glob("*")):
            with contextlib.suppress(OSError, msgspec.MsgspecError, UnicodeDecodeError):
                found += (
                    [msgspec.json.decode(path.read_bytes(), type=FunctionOffer)] if NAME.fullmatch(path.name) else []
                )
        return tuple(found[:FUNCTIONS_MAX])


class SoldFunctions:
    """The stored functions that load here. `templates` keeps each one loaded in a process after its test."""

    def __init__(self, store: FunctionStore, settings: PoolSettings, templates: Templates | None = None) -> None:
        self.offered: tuple[FunctionOffer, ...] = ()
        self.problems: dict[str, NodeProblem] = {}
        """The models whose conversion has failed, by name."""
        self._store = store
        self._settings = settings
        self._templates = templates
        self._tested: dict[str, FunctionOffer] = {}
        self._surveyed: dict[str, int] = {}
        self._added_ns: dict[str, int | None] = {}

    async def survey(self) -> tuple[FunctionOffer, ...]:
        """Test the functions and return the offers. Catalogue models may take a minute, so only `watch` loads them."""
        self._surveyed = self._store.changed_ns()
        for sale in self._store.listed():
            if not find_model(sale.name):
                await self._test(sale)
        return self._rebuild_offers()

    async def watch(self, sell: Callable[[tuple[FunctionOffer, ...]], None]) -> None:
        """Follow the operator's changes to the store, and call `sell` with the updated offers."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._watch_models(sell))
            group.create_task(self._convert_models())
            while True:
                await self._next_survey(self._surveyed)
                sell(await self.survey())

    async def _watch_models(self, sell: Callable[[tuple[FunctionOffer, ...]], None]) -> None:
        """Load and offer the models one at a time, so that each load sees how much memory the others have left."""
        failed: TTLCache[tuple[str, int | None], bool] = TTLCache(FUNCTIONS_MAX, MODEL_RETRY_S)
        while True:
            seen = self._store.changed_ns()
            models = [sale for sale in self._store.listed() if find_model(sale.name)]
            outdated = await self._list_outdated()
            self.problems = {name: problem for name, problem in self.problems.items() if name in outdated}
            for sale in models:
                addition = sale.name, seen.get(sale.name)
                if sale.name not in outdated and addition not in failed and not await self._test(sale):
                    failed[addition] = True
                sell(self._rebuild_offers())
            await self._next_survey(seen)

    async def _convert_models(self) -> None:
        """Convert the models of another release, in a separate task so that no other offer waits for this."""
        pause_s = CONVERSION_RETRY_S
        while True:
            for name in await self._list_outdated():
                await self._convert(name)
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, CONVERSION_RETRY_S_MAX)

    async def _list_outdated(self) -> list[str]:
        names = [sale.name for sale in self._store.listed()]
        return await asyncio.to_thread(lambda: list(filter(needs_conversion, names)))

    async def _convert(self, name: str) -> None:
        if name not in self.problems:
            log.warning("model %s is being converted for this release, and is offered after its self-test", name)
        failure = await convert_in_child(name)
        if not failure:
            self._store.touch(name)  # `_watch_models` then tests it, and offers it
        elif name in self._store.changed_ns():  # the operator may have removed it meanwhile
            reason, fix = cause_and_fix(failure)
            cause = f"the model {name} is not offered, because it could not be converted for this release: {reason}"
            self.problems[name] = NodeProblem("model", cause, fix or "check that enough memory is free")

    async def _next_survey(self, seen: dict[str, int]) -> None:
        for _ in range(POLLS_PER_SURVEY):
            await asyncio.sleep(POLL_S)
            if self._templates is not None:
                self._templates.sweep()
            if self._store.changed_ns() != seen:
                return

    async def _test(self, sale: FunctionOffer) -> bool:
        try:
            loaded = await asyncio.to_thread(self._load, sale.name, sale.gpu)
            self._tested[sale.name] = _offer(sale.name, loaded, sale.prices, sale.gpu)
        except (QuorateError, OSError) as error:
            self._tested.pop(sale.name, None)
            log.error("function %s is not offered: %s", sale.name, error)
        return sale.name in self._tested

    def _load(self, name: str, gpu: str) -> FunctionLoaded:
        model, added_ns = model_named(name), self._store.changed_ns().get(name)
        if model and name not in (self._templates or ()):
            require_room(model)
        if not model and self._templates is not None and self._added_ns.get(name, added_ns) != added_ns:
            self._templates.drop(name)  # libraries and undeclared files may have changed
        self._added_ns[name] = added_ns
        return probe_function(name, self._settings, self._templates, gpu)

    def _rebuild_offers(self) -> tuple[FunctionOffer, ...]:
        """Rebuild the offers from the tested functions. Price changes and removals apply without a reload."""
        prices = {sale.name: sale.prices for sale in self._store.listed()}
        for name in self._tested.keys() - prices.keys():
            del self._tested[name]
            if self._templates is not None:
                self._templates.drop(name)
        self.offered = tuple(replace(self._tested[name], prices=prices[name]) for name in sorted(self._tested))
        return self.offered


def warn_of_small_guests(offer: Offer, sold: tuple[FunctionOffer, ...]) -> None:
    """Log a warning for each new model whose calls may need more memory than `offer` has, and so go elsewhere."""
    for model in (find_model(function.name) for function in sold if function not in offer.functions):
        if model and model.call_memory_bytes > offer.memory_bytes_max:
            text = "a call of %s may need %d MiB, but a program gets only %d MiB here; fix: restart with fewer slots"
            log.warning(text, model.name, model.call_memory_bytes // MIB, offer.memory_bytes_max // MIB)


def _offer(name: str, loaded: FunctionLoaded, prices: Prices, gpu: str) -> FunctionOffer:
    return FunctionOffer(name, function_program(name).digest, Digest(loaded.build), loaded.exact, prices, gpu)
