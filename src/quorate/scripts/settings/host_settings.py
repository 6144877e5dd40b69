"""Collects the settings that a script takes from the user's machine: the time zone, modification times and a seed.

The starter, Quorate's startup code inside a job, applies each setting in an optional module called a part. A job that
carries its own starter, as in WebAssembly, gets a part only if the code seems to need it. For a native script,
`client/drafting/native_packing.py` always adds the parts that set file times and observe the run.
"""

from __future__ import annotations

import io
import os
import re
import struct
import time
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, NamedTuple

from quorate.errors import BadScript, Fix, InvalidField, Options, UnsentFiles
from quorate.files.file_formatting import some
from quorate.files.job_paths import JobFolders
from quorate.files.user_notes import ReaderNote
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.scripts.request import RunRequest
from quorate.scripts.working_folder import root_names

_READS_TIMES = (
    rb"(get|st_|ST_)[mcaMCA](time|TIME)|\bl?stat\([^()]*\)(?!\.st_size)|filecmp|tarfile|make_archive"
    rb"""|ZipFile\(.*["'][wax]["']"""
)
_MAY_DRAW = rb"urandom|uuid|secrets|networkx|statistics"
"""Modules that draw random numbers even if the script mentions neither `random` nor a numpy-based library."""
_MAY_FORMAT_TIMES = rb"strftime|date|pandas|logging"
_COUNTS_CORES = rb"cpu_count|sched_getaffinity"
_READS_VARIABLES = rb"environ|getenv|expandvars"
_MEASURES = r"perf_counter|(process|thread)_time|timeit|c?[pP]rofile\.|getrusage|os\.times|monotonic"
_READS_CLOCK = r"\b(?:time(?:_ns)?|monotonic|(?:utc)?now)\("
_HAS_DEADLINE = (
    r"(?m)^\s*(while|if) (?=[^#\n]*[<>])[^#\n]*\b(time|monotonic|perf_counter|process_time)(_ns)?\(\)"
    r"|^\s*while [^#\n]*\bnow\(|\.autorange\("
)
_MEETS_TIMEOUTS = rb"except .*Timeout|signal\.(alarm|setitimer)\(|\.(join|wait)\((timeout ?= ?)?\d"
_SEEDS_FROM_MACHINE = rb"(?m)^[^#\n]*\b(seed|Random(State)?|default_rng)\([^#\n]*\b(time|now|getpid)\(\)"
_FOLLOWS_LINKS = rb"(?<!__file__\))\.resolve\(|realpath\((?!__file__)|samefile|is_symlink|islink|readlink"
_SUBTRACTS = r"[\w)\]] ?- ?(?!(\w+\.)?timedelta)[a-zA-Z_]"  # a subtraction, except of a timedelta
_ASKS_THE_MACHINE = (
    rb"platform\.(node|uname|platform|processor|release)\(|os\.(uname|getlogin)|getuser\(|gethostname|psutil\."
    rb"|(print\(.*|\{)sys\.(executable|prefix|version)"
    rb"|os\.sysconf|getrlimit|mimetypes\.guess|disk_usage|(print\(.*|\{[\w.]*)cpu_count"
    rb"""|(system|[pP]open|run|call|output)\([^)]*(["'](df|id|uname|who|whoami)\b|[ ,]["']?/(usr|etc|proc|bin)\b)"""
)
_DRAWS_IN_C = (rb"polars|duckdb|sqlite3|numba|torch", rb"(?i)\b(rand[\w.]*|sample|shuffle|uuid)\(|using sample")
_LISTING = re.compile(rb"(?m)^([^#\n]*?)\b(listdir|scandir|iterdir|[ir]?glob|os\.walk)\(")
_IGNORES_ORDER = rb"sorted\(|\bsort\(|\b(len|set)\((list\()?[\w.]*$|\bsum\(1 for | not [\w.]*$"
"""Matches the start of a line whose directory listing is sorted, counted or only tested."""
_RANDOM_DEVICE = rb"(?m)^[^#\n]*/dev/u?random"
_MAY_BE_LOCAL = (
    rb"(?i)now\(\)|today|local_?time|fromtimestamp|astimezone|mktime|ctime|time\.(strftime|tzname|timezone)"
    rb"|\.timestamp\(|current_(date|time)|timestamptz"
)
_ZONE_OF_C = {
    "SQLite's 'localtime'": rb"""(?i)^[^#\n]*\b(date|\w*time|julianday|unixepoch)\(.*,\s*\\?["']localtime\\?["']""",
    "SQLite's 'utc'": (
        rb"(?i)^[^#\n]*(?<![.\w])(date|(date|strf)?time|julianday|unixepoch)"
        rb"""\(([^()\n]|\([^()\n]*\))*,\s*\\?["']utc\\?["']"""
    ),
    "numpy's 'today'": rb"""^[^#\n]*datetime64\(\s*["']today["']""",
    "numpy's timezone='local'": rb"""^[^#\n]*datetime_as_string\(.*["']local["']""",
}
"""Features that get the time zone from the C library, which supports only UTC in WebAssembly."""
LOCAL_FILE = "/etc/localtime"
TZIF_BYTES_MAX = 1 << 16
_UTC_NAMES = ("", "UTC", "UTC0", "Etc/UTC")
_YEAR_S = 31_557_600


class JobSurroundings(NamedTuple):
    """A job's directories, variables and settings. `parts` maps each needed part of the starter to its value."""

    folders: JobFolders
    empty_folders: list[str]
    variables: dict[str, str]
    parts: dict[str, Any]
    seed_of_calls: int | None = None
    """A function's secret seed. It is kept out of `parts`, because those must be the same when a `map` is resumed."""
    large_file_times: tuple[tuple[str, int], ...] = ()
    """The modification times of large inputs. They are not in `parts`, as the first native edition cannot set them."""

    @property
    def place(self) -> dict[str, object]:
        """The working directory settings for a job that carries its own starter."""
        folder, home = self.folders
        seed = {} if self.seed_of_calls is None else {"seed": self.seed_of_calls}
        return {"folder": folder, "home": home, "empty": self.empty_folders, "environment": self.variables, **seed}


def own_code(script: str, files: Iterable[RunFile]) -> bytes:
    """Join the user's own Python code among the job's `files` into one text. `script` is the path of one of them."""
    return b"\n".join(file.content for file in files if file.path == script or _is_own_code(file.path))


def world_parts(
    request: RunRequest, code: bytes, files: Iterable[RunFile], *, is_native: bool = False, has_commands: bool = False
) -> dict[str, object]:
    """Return the values of the starter's parts that the code needs, and warn about simulated features that it uses.

    `has_commands` is set if the job runs R, a shell or make, which may compare file times. Raises a UserError.
    """
    contents = {file.path: file.content for file in files}
    is_secret = request.public or request.anonymous
    _warn_of_simulation(request, code, is_native=is_native)
    _require_links(request, code)
    parts = _native_parts(request, code, is_secret) if is_native else _zone_part(request, code, is_secret)
    if not is_native and re.search(_MAY_FORMAT_TIMES, code):
        parts["time_patterns"] = None  # it must follow the zone part, whose strftime it wraps
    if re.search(_COUNTS_CORES, code):
        parts["processor_count"] = None
    if has_commands and not is_secret and not request.is_uploaded:
        parts["file_times"] = read_file_times(request, contents)
    elif re.search(_READS_TIMES, code):
        if is_secret:
            request.note(
                "a public or anonymous job gets no modification times: each file has the time of the job there"
            )
        else:
            parts["file_times"] = read_file_times(request, contents)
            if request.is_uploaded:
                request.note(
                    "an upload includes no modification times: each new or replaced file has the time of the job there"
                )
    # A job's random bytes are derived from its whole input, so including the seed in the input is enough.
    if request.seed is not None or re.search(_MAY_DRAW, code):
        parts["unseeded_random"] = request.seed
    if re.search(_READS_VARIABLES, code):
        parts["variables"] = None
    return parts


def _require_links(request: RunRequest, code: bytes) -> None:
    """Raise UnsentFiles if the code may ask where an input leads, and would get a copy of a link that can be sent.

    A link that leads out of the working directory describes this machine, so a copy is as right.
    """
    if request.needed == "skip" or request.is_of_old_batch or not re.search(_FOLLOWS_LINKS, code):
        return
    for path, source in request.sources.items():
        is_copied = os.path.islink(source) and path not in request.symlinks and not os.path.isabs(os.readlink(source))
        if request.has_tree and is_copied and source.resolve().is_relative_to(Path.cwd()):
            target = os.path.relpath(source.resolve())
            message = f"the script may ask where the link {some([path])} leads, but the job would have a copy"
            fix = Fix("add ", Options(file=[target]), ", or accept the copy with ", Options("skip_missing"))
            raise UnsentFiles(message, fix=fix)


def with_seed_part(parts: Mapping[str, object], seed: int) -> dict[str, object]:
    """Return the parts with this seed added, in the order that `world_parts` uses."""
    last = {name: value for name, value in parts.items() if name == "variables"}
    return {name: value for name, value in parts.items() if name not in last} | {"unseeded_random": seed} | last


def _is_own_code(path: str) -> bool:
    return path.lower().endswith(".value" if path.startswith(PACKAGES) else (".py", ".ipynb"))


def runs_until_deadline(code: str) -> bool:
    """Return whether the code seems to compute until a deadline. Only in WebAssembly does that advance the clock."""
    return bool(re.search(_HAS_DEADLINE, code)) and "sleep(" not in code


def may_measure_time(code: str) -> bool:
    """Return whether the code seems to measure a duration."""
    return bool(re.search(_MEASURES, code) or (re.findall(_READS_CLOCK, code)[1:] and re.search(_SUBTRACTS, code)))


def _warn_of_simulation(request: RunRequest, code: bytes, *, is_native: bool) -> None:
    if is_native and not request.has_real_clock and runs_until_deadline(code.decode(errors="replace")):
        request.note(
            "the job's clock is simulated: a loop that runs until a deadline may take far longer or shorter; count "
            "rounds"
        )
    if (seeding := re.search(_SEEDS_FROM_MACHINE, code)) and (seeding[3] == b"getpid" or not is_native):
        request.note("a seed from a job's clock or process id may be the same in all its runs; omit the seed")
    for note in list_code_differences(request, code):
        request.note(str(note))


def list_code_differences(request: RunRequest, code: bytes) -> Iterator[ReaderNote]:
    """Yield the warnings that the job may see another machine, or another order of things, than the user's own run."""
    if re.search(_ASKS_THE_MACHINE, code):
        yield ReaderNote(
            "the script asks about the machine, and gets the job's simulated one: not your user, programs or hardware",
            "the script asked about the machine, and got the job's simulated one",
        )
    if any(_keeps_order(listing[1], code) for listing in _LISTING.finditer(code)):
        yield ReaderNote(
            "a job lists directories by name, and your disk in an order of its own; sorted() makes both alike",
            "the job lists directories by name, and the author's disk in an order of its own",
        )
    has_own_hash_seed = os.environ.get("PYTHONHASHSEED", "") not in ("", "0", "random") and not request.is_uploaded
    if has_own_hash_seed and "PYTHONHASHSEED" not in request.environment:
        yield ReaderNote(
            "your PYTHONHASHSEED was not sent, so sets may have another order; --env PYTHONHASHSEED sends it",
            "the job lacked the author's PYTHONHASHSEED, so sets may have another order",
        )


def _keeps_order(line_start: bytes, code: bytes) -> bool:
    """Return whether the listing after `line_start` seems to be used in the order in which the directory gives it."""
    if re.search(_IGNORES_ORDER, line_start):
        return False
    assigned = re.match(rb"""[\s"]*([\w.]+) ?=""", line_start)
    return not (assigned and re.search(rb"\b%b\.sort\(|sorted\(%b\b" % ((re.escape(assigned[1]),) * 2), code))


def _native_parts(request: RunRequest, code: bytes, is_secret: bool) -> dict[str, object]:
    if re.search(_MEETS_TIMEOUTS, code):
        request.note("the script's timeouts run in real time, so slow or busy providers get less done before them")
    draws = all(re.search(words, code) for words in _DRAWS_IN_C) and not re.search(rb"(?i)seed|random_state", code)
    foreseen = ["random"] if draws or re.search(_RANDOM_DEVICE, code) else []
    parts: dict[str, object] = {"static_findings": foreseen}
    if names := root_names(code):
        parts["root_names"] = names
    found = _zone_part(request, b"", is_secret)  # pass no code, because _ZONE_OF_C concerns only WebAssembly
    if isinstance(zone := found.get("zone"), tuple):
        parts["native_zone"] = (name_zone(request.environment.get("TZ", request.time_zone)), zone[0])
    elif found and re.search(_MAY_BE_LOCAL, code):
        foreseen.append("zone")
    return parts


def _zone_part(request: RunRequest, code: bytes, is_secret: bool) -> dict[str, object]:
    given = request.environment.get("TZ", request.time_zone)
    if given is None and is_secret:
        return {"zone": None}  # hide the zone even if it is UTC, because that would reveal it too
    try:
        zone = zone_of(given)
    except InvalidField:
        if given is None:
            return {"zone": None}
        raise
    if zone is None:
        return {"zone": tuple(utc_zone())} if b"tzset" in code else {}
    for what, pattern in _ZONE_OF_C.items():
        if re.search(pattern, code, re.MULTILINE):
            fix = "take local time from the module datetime, or run in UTC with --env TZ=UTC"
            raise BadScript(f"{what} would be UTC in the job, not your time zone", field="program", fix=fix)
    return {"zone": tuple(zone)}


def read_file_times(request: RunRequest, contents: Mapping[str, bytes]) -> dict[str, int]:
    """Return the modification time in nanoseconds of each job path. For an upload, return only the stated times."""
    return dict(request.file_times_ns if request.is_uploaded else sorted(_list_mtimes(request, contents)))


def _list_mtimes(request: RunRequest, contents: Mapping[str, bytes]) -> Iterator[tuple[str, int]]:
    """Yield the job path and the modification time in nanoseconds of the user's files and their directories."""
    sources = dict(request.sources)
    beside = Path(request.program).parent
    for path in contents.keys() - sources.keys():  # the script, and the files that were added for it
        for source in () if path.startswith(PACKAGES) else (beside / path, Path(path)):
            if source.is_file() and source.stat().st_size == len(contents[path]):
                sources[path] = source
    folders: dict[str, Path] = {}
    # One file is enough to map each directory in the job to its local directory.
    last = {(os.path.dirname(path), os.path.dirname(sources[path])): path for path in sorted(sources)}
    for path in sorted(last.values()):
        folders.update(zip(map(str, Path(path).parents[:-1]), sources[path].absolute().parents, strict=False))
    for path, source in (sources | folders).items():
        if path in contents or path in folders:
            yield path, max(0, os.stat(source).st_mtime_ns)


class Zone(NamedTuple):
    """A time zone as a TZif file. `constants` holds the values of time.timezone, altzone, daylight and tzname."""

    tzif: bytes
    constants: dict[str, object]


def name_zone(given: str | None = None) -> str:
    """Return the zone name for a TZ value, by default this process's, or "" for a file outside `zoneinfo/`."""
    name = (os.environ.get("TZ", LOCAL_FILE) if given is None else given).removeprefix(":")
    return os.path.realpath(name).partition("/zoneinfo/")[2] if name.startswith("/") else name


def name_own_zone() -> str:
    """Return a name by which other machines can look up this process's time zone, or "" if there is none."""
    try:
        return name_zone() if zone_of() else "UTC"
    except InvalidField:
        return ""


def zone_of(given: str | None = None) -> Zone | None:
    """Return the zone for a TZ value, by default this process's, or None for UTC. Raises InvalidField."""
    name = os.environ.get("TZ", LOCAL_FILE) if given is None else given
    path = name.removeprefix(":")
    if path == LOCAL_FILE and (not os.path.exists(path) or os.path.realpath(path).endswith("/UTC")):
        return None
    if path in _UTC_NAMES:
        return None
    from zoneinfo import ZoneInfo  # imported lazily, because UTC does not need it

    try:
        tzif = _read_tzif(path) or _build_tzif(path)
        if not tzif.endswith(b"\n"):  # zoneinfo would loop forever on a truncated file
            raise ValueError(path)
        zone = ZoneInfo.from_file(io.BytesIO(tzif))
    except (ValueError, AssertionError, struct.error):
        fix = "pass a known zone, such as --env TZ=Europe/Berlin"
        raise InvalidField(f"TZ={name[:60]} is not a time zone that this machine knows", field="env", fix=fix) from None
    january_s = time.time() // _YEAR_S * _YEAR_S
    seasons = [datetime.fromtimestamp(january_s + half * _YEAR_S / 2, zone) for half in (0, 1)]
    winter, summer = sorted(seasons, key=_west_s, reverse=True)
    names = (winter.tzname(), summer.tzname())
    if names == ("UTC", "UTC"):
        return None
    west_s = _west_s(winter)
    summer_west_s = _west_s(summer)
    daylight = int(west_s != summer_west_s)
    return Zone(tzif, {"timezone": west_s, "altzone": summer_west_s, "daylight": daylight, "tzname": names})


def utc_zone() -> Zone:
    return Zone(_build_tzif("UTC0"), {})


def _west_s(moment: datetime) -> int:
    return -int((moment.utcoffset() or timedelta()).total_seconds())


def _read_tzif(name: str) -> bytes:
    from importlib.util import find_spec
    from zoneinfo import TZPATH

    package = find_spec("tzdata")
    packaged = os.path.join(os.path.dirname(package.origin), "zoneinfo") if package and package.origin else None
    for folder in filter(None, (os.environ.get("TZDIR"), *TZPATH, packaged)):
        path = os.path.join(folder, name)
        if os.path.isfile(path) and os.access(path, os.R_OK):
            with open(path, "rb") as file:
                return file.read(TZIF_BYTES_MAX)
    return b""


def _build_tzif(rule: str) -> bytes:
    """Build a TZif file without transitions for a POSIX rule such as CET-1CEST,M3.5.0,M10.5.0/3."""
    if not any(map(str.isdigit, rule)):
        raise ValueError(rule)
    block = b"TZif2" + bytes(15) + struct.pack(">6l", 0, 0, 0, 0, 1, 1) + bytes(7)
    return block * 2 + f"\n{rule}\n".encode()
