"""Removes the starter from a WebAssembly job for storage in a bundle, and rebuilds it for a rerun.

The starter is Quorate's startup script, which launches the user's script. A job includes it, but a bundle stores only
the id of a released starter and its settings. The settings become part of the starter's code, so only a plain literal
of known values is accepted.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Callable
from typing import Any, TypeAlias

import msgspec

from quorate.bundle.format import RECIPE, WasmRuntime
from quorate.errors import BadBundle, OtherVersion
from quorate.execute.runtimes.known_starters import KnownStarter, load_starters
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.model.units import MIB

STARTER = PACKAGES + "start.py"
SETTINGS_LENGTH_MAX = 8 * MIB
SETTINGS_VALUES_MAX = 100_000
SETTINGS_DEPTH_MAX = 5
_END = "'sources': {}, 'patterns': []}}"
"""The end of every starter's settings. `{}` stands for the embedded source code, or for None in a bundle."""
_TOKEN = re.compile(
    r"""(?P<value>None|-?[0-9]{1,100}"""
    r"""|'(?:[^'\\]++|\\[\\'nrtxuU])*+'|"(?:[^"\\]++|\\[\\nrtxuU])*+\""""
    r"""|b'(?:[^'\\]++|\\[\\'nrtx])*+'|b"(?:[^"\\]++|\\[\\nrtx])*+")"""
    r"|(?P<open>[(\[{])|(?P<close>,?[)\]}])|(?P<separator>[,:] )"
)
_Check: TypeAlias = Callable[[Any], bool]


def split_starter(starter: bytes) -> tuple[str, str]:
    """Return the id of a job's starter, and its settings as a Python literal without the embedded source code.

    Raises OtherVersion if this release does not know the starter.
    """
    text = starter.decode("latin-1")
    for known in load_starters().values():
        end = _END.format(known.sources) + ")"
        if text.startswith(known.head) and text.endswith(end):
            return known.id, text[len(known.head) : -len(end)] + _END.format(None)
    fix = "run the script again with this release, or make the bundle with the release that has sent the job"
    raise OtherVersion(
        "the job has a starter that this release cannot put into a bundle; the starter is Quorate's own code that "
        "launches the script",
        field="job",
        fix=fix,
    )


def build_starter(runtime: WasmRuntime) -> RunFile:
    """Rebuild the startup script of a WebAssembly job from the id and the settings that a bundle stores.

    Raises OtherVersion for an unknown script, and BadBundle for invalid settings.
    """
    read_settings(runtime)
    known = _find_starter(runtime)
    settings = runtime.settings.removesuffix(_END.format(None)) + _END.format(known.sources)
    return RunFile(STARTER, f"{known.head}{settings})".encode())


def read_settings(runtime: WasmRuntime) -> dict[str, Any]:
    """Parse, validate and return the settings of the startup script in a WebAssembly bundle.

    Raises OtherVersion for an unknown script, and BadBundle for settings that no client would write.
    """
    known = _find_starter(runtime)
    settings = _parse_literal(runtime.settings)
    checks = _list_checks(known)
    if type(settings) is not dict or list(settings) != list(checks):
        raise _build_settings_error(f"do not have exactly the keys {', '.join(checks)}")
    _require_runnable_main(settings["main"])
    for name, check in checks.items():
        if not check(settings[name]):
            raise _build_settings_error(f"have an invalid value for {name!r}")
    defaults = {"HOME": settings["home"], "MPLCONFIGDIR": "/tmp/.matplotlib"}
    if any(name not in defaults or value != defaults[name] for name, value in settings["environment"].items()):
        raise _build_settings_error("have an invalid value for 'environment'")
    return settings


def with_seed(runtime: WasmRuntime, seed: int) -> WasmRuntime:
    """Return a copy of a bundle's WebAssembly runtime settings with this random seed, as `--seed` would have set it.

    Raises OtherVersion or BadBundle.
    """
    settings = read_settings(runtime)
    parts = settings["parts"] | {"unseeded_random": seed}
    settings["parts"] = {name: parts[name] for name in _PARTS if name in parts}
    return msgspec.structs.replace(runtime, settings=ascii(settings))


def _find_starter(runtime: WasmRuntime) -> KnownStarter:
    """Return the released startup script that a WebAssembly bundle names. Raises OtherVersion if it is unknown here."""
    if known := load_starters().get(runtime.starter):
        return known
    message = (
        f"the bundle needs the starter {runtime.starter[:16]}, which this release does not have; the starter is "
        "Quorate's own code that launches the script"
    )
    raise OtherVersion(message, field=RECIPE, fix="upgrade Quorate")


def _build_settings_error(problem: str) -> BadBundle:
    """Return the error for invalid settings of a bundle's startup script. `problem` ends the message."""
    return BadBundle(f"the settings of the starter {problem}", field=RECIPE)


def _parse_literal(text: str) -> object:
    """Parse the settings of a bundle's startup script. Raises BadBundle unless they are a small Python literal."""
    if len(text) > SETTINGS_LENGTH_MAX:
        raise _build_settings_error(f"are longer than {SETTINGS_LENGTH_MAX} characters")
    _require_small_literal(text)
    try:
        value = ast.literal_eval(text)
    except (SyntaxError, ValueError, TypeError):
        raise _build_settings_error("are not a plain literal") from None
    if ascii(value) != text:
        raise _build_settings_error("are not in their canonical form")
    return value


def _require_small_literal(text: str) -> None:
    """Raise BadBundle unless `text` is a Python literal of limited depth and size. This runs before Python parses it.

    Python's parser needs much memory for each value, and recurses into brackets and chains of operators.
    """
    position = depth = count = 0
    expects_value = True
    while position < len(text):
        token = _TOKEN.match(text, position)
        if token is None or (token.lastgroup != "close" and (token.lastgroup != "separator") != expects_value):
            raise _build_settings_error("are not a plain literal")
        position = token.end()
        expects_value = token.lastgroup in ("open", "separator")
        depth += (token.lastgroup == "open") - (token.lastgroup == "close")
        count += token.lastgroup in ("value", "open")
        if not 0 <= depth <= SETTINGS_DEPTH_MAX or count > SETTINGS_VALUES_MAX:
            raise _build_settings_error(f"have more than {SETTINGS_DEPTH_MAX} levels or {SETTINGS_VALUES_MAX} values")


def _require_runnable_main(main: object) -> None:
    """Raise BadBundle if the `main` setting runs a notebook or pickled function, which readers cannot check."""
    module = main[0] if type(main) is tuple and main else None
    if module == "_starter.notebook":
        message = "a notebook in WebAssembly runs a translated copy of its cells, which a reader cannot check"
        raise BadBundle(message, field=RECIPE, fix="run it with --runtime native")
    if module == "quorate.calling":
        message = "the job calls a pickled function, which a reader cannot read, so it cannot be put into a bundle"
        raise BadBundle(message, field=RECIPE, fix="call the function in a script, and bundle that")


def _is_none(value: object) -> bool:
    return value is None


def _is_text(value: object) -> bool:
    return type(value) is str


def _is_integer(value: object) -> bool:
    return type(value) is int


def _sequence_of(kind: type[list[Any] | tuple[Any, ...]], check: _Check) -> _Check:
    return lambda value: isinstance(value, kind) and all(map(check, value))


def _tuple_of(*checks: _Check) -> _Check:

    def is_valid(value: object) -> bool:
        if type(value) is not tuple or len(value) != len(checks):
            return False
        return all(check(item) for check, item in zip(checks, value, strict=True))

    return is_valid


def _mapping_of(check: _Check) -> _Check:
    return lambda value: type(value) is dict and all(map(_is_text, value)) and all(map(check, value.values()))


def _some_of(checks: dict[str, _Check]) -> _Check:
    """Return a predicate for a dictionary with only keys of `checks`, in order, and values that pass them."""

    def is_valid(value: object) -> bool:
        if type(value) is not dict or list(value) != [name for name in checks if name in value]:
            return False
        return all(checks[name](item) for name, item in value.items())

    return is_valid


_is_text_list = _sequence_of(list, _is_text)
_is_zone = _tuple_of(
    lambda tzif: type(tzif) is bytes,
    _some_of(
        {
            "timezone": _is_integer,
            "altzone": _is_integer,
            "daylight": _is_integer,
            "tzname": _tuple_of(_is_text, _is_text),
        }
    ),
)
_PARTS: dict[str, _Check] = {
    "zone": lambda zone: zone is None or _is_zone(zone),
    "time_patterns": _is_none,
    "processor_count": _is_none,
    "file_times": _mapping_of(_is_integer),
    "unseeded_random": lambda seed: seed is None or _is_integer(seed),
    "variables": _is_none,
    "project": _tuple_of(_is_text_list, _is_text_list),
    "lookups": _is_none,
}
"""The validator for the settings of each part of the starter, in the order in which the parts are started."""


def _list_checks(known: KnownStarter) -> dict[str, _Check]:
    """Return a validation function for each setting of a bundle's startup script `known`, in the required order.
    `empty` has directories to create, `needs` required modules that no source imports, and `adapted` patched
    modules."""
    return {
        "folder": _is_text,
        "home": _is_text,
        "empty": _is_text_list,
        "environment": _mapping_of(_is_text),
        "script": _is_text,
        "folders": _sequence_of(tuple, _is_text),
        "main": lambda main: main == () or _tuple_of(lambda name: name == "_starter.project", _is_text)(main),
        "needs": _sequence_of(tuple, _is_text),
        "parts": _some_of(_PARTS),
        "adapted": lambda names: names == known.adapted,
        "mentioned": _sequence_of(list, lambda name: name in known.adapted),
        "sources": _is_none,
        "patterns": lambda patterns: patterns == [],
    }
