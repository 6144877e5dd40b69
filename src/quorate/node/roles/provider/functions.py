"""The functions that an operator sells. `quorate function add` notes each in a file of the home. Every provider of that
home loads it once in the jail, and offers what it has seen there."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from pathlib import Path

import msgspec

from quorate.errors import AboveCap, InvalidField, QuorateError
from quorate.execute.functions.installed import InstalledFunction, installed_functions
from quorate.execute.functions.task import NAME, function_program
from quorate.execute.functions.worker import probed
from quorate.execute.pool.placement import PoolSettings
from quorate.files.private import make_private_folder, replace_file, world_error
from quorate.model.offer import FUNCTIONS_MAX, FunctionOffer, Prices
from quorate.model.units import AMOUNT_MAX, Digest

log = logging.getLogger("quorate.node")

LOOK_S = 0.5
LOOKS_PER_SURVEY = 120
"""Packages are upgraded seldom, and to list them takes much longer than to read the store."""


def tested_function(name: str, prices: Prices, settings: PoolSettings) -> FunctionOffer:
    """It blocks. Raises NoSuchFunction, BrokenFunction or UnsupportedMachine."""
    program = function_program(name)
    loaded = probed(name, settings)
    return FunctionOffer(name, program.digest, Digest(loaded.build), loaded.exact, prices)


class FunctionStore:
    """What the providers under `home` are to sell."""

    def __init__(self, home: Path) -> None:
        self._folder = home / "functions"

    def add(self, name: str, prices: Prices) -> FunctionOffer:
        """Tests the function, and then sells it or changes its prices. Raises a UserError or WorldError."""
        for field, amount in msgspec.structs.asdict(prices).items():
            if field != "prove_micro" and (type(amount) is not int or not 0 <= amount <= AMOUNT_MAX):
                raise InvalidField(repr(amount), field=field, limit=f"0 to {AMOUNT_MAX}", fix="give a whole number")
        if len(names := {name, *(one.name for one in self.listed())}) > FUNCTIONS_MAX:
            fix = "quorate function remove NAME"
            raise AboveCap(f"{len(names)} for sale", field="function", limit=str(FUNCTIONS_MAX), fix=fix)
        function = tested_function(name, prices, PoolSettings(niceness=0))
        make_private_folder(self._folder)
        replace_file(self._folder / name, msgspec.json.encode(function))
        return function

    def remove(self, name: str) -> bool:
        """Whether it was for sale."""
        path = self._folder / function_program(name).entry
        try:
            path.unlink()
        except FileNotFoundError:
            return False
        except OSError as fault:
            raise world_error(fault, path, "removing") from None
        return True

    def listed(self) -> tuple[FunctionOffer, ...]:
        """As they were when they were added. A damaged file sells nothing."""
        found = []
        for path in sorted(self._folder.glob("*")):
            with contextlib.suppress(OSError, msgspec.MsgspecError, UnicodeDecodeError):
                found += (
                    [msgspec.json.decode(path.read_bytes(), type=FunctionOffer)] if NAME.fullmatch(path.name) else []
                )
        return tuple(found[:FUNCTIONS_MAX])


class SoldFunctions:
    """Those of the store that load on this machine now."""

    def __init__(self, store: FunctionStore, settings: PoolSettings) -> None:
        self.offered: tuple[FunctionOffer, ...] = ()
        self._store = store
        self._settings = settings
        self._listed: tuple[FunctionOffer, ...] = ()
        self._tested: dict[tuple[FunctionOffer, tuple[InstalledFunction, ...]], FunctionOffer] = {}

    async def survey(self) -> tuple[FunctionOffer, ...]:
        """Tests each that is new, has failed before, or whose package has another version."""
        self._listed = self._store.listed()
        installed = await asyncio.to_thread(installed_functions) if self._listed else []
        before, self._tested = self._tested, {}
        for sale in self._listed:
            key = sale, tuple(one for one in installed if one.name == sale.name)
            try:
                if key not in before:
                    before[key] = await asyncio.to_thread(tested_function, sale.name, sale.prices, self._settings)
                self._tested[key] = before[key]
            except (QuorateError, OSError) as fault:
                log.error("function %s is not offered: %s", sale.name, fault)
        self.offered = tuple(self._tested.values())
        return self.offered

    async def watch(self, sell: Callable[[tuple[FunctionOffer, ...]], None]) -> None:
        """The operator adds and removes functions while the provider runs."""
        while True:
            for _ in range(LOOKS_PER_SURVEY):
                await asyncio.sleep(LOOK_S)
                if self._store.listed() != self._listed:
                    break
            sell(await self.survey())
