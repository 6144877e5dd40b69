"""Makes one record of what all processes of a native run have appended to the journal.

Providers vote on the record. So it is sorted, and has no name of a temporary file.
"""

import os

from . import FOLDER, JOURNAL, lookups, part, record, working_folder

_OF_SHIM = {"R": "read", "S": "stat", "W": "write", "M": "mkdir"}
"""The shim appends these kinds, and D, F, G and L, with absolute paths. Its `journal.c` explains them."""
LACKS = ("X", "N", "K", "python_package", "r_package", "kernel", "kernel_option", "refusal", "environment")
"""A program, a host, the network, a package, a kernel or its option, or an environment that a process has missed."""
DOWNLOADERS = ("curl", "wget")
"""A run that wanted to start one of these has tried to use the network."""
_WAIT_MS_MIN = 64
"""A shorter duration may consist of the clock's ticks alone."""
_MARKERS = (".git", ".svn")
"""Such a folder marks the root of a project, so the job needs only its name."""


def entries(offset: int = 0) -> "list[tuple[str, str]]":
    """Return the kinds and texts that the journal has from this byte on."""
    with open(JOURNAL, "rb") as file:
        file.seek(offset)
        words = os.fsdecode(file.read()).split("\0")[:-1]
    found = list(zip(words[::2], words[1::2], strict=False))
    served = {text for name, text in found if name == "A"}  # `journal.c` explains A and U
    attempts = [text.split(" ", 2) for name, text in found if name == "U"]
    unserved = [(name, text) for port, name, text in attempts if port not in served]
    return [entry for entry in found if entry[0] not in ("A", "U")] + unserved


def replay(patterns: "list[str]", has_python_2: bool) -> None:
    for name, text in part("python2").without_searches(entries()) if has_python_2 else entries():
        if name in lookups.STEPS:
            lookups.STEPS[name](text)
        elif name in _OF_SHIM or name in ("D", "F", "L"):
            _replay_shim(name, lookups.placed(text), patterns)
        elif name == "G":  # bash can be told to match hidden files too
            _add_pattern("listed", part("listed_patterns").from_shell(text))
        elif name == "E":
            _replay_listing_of_r(*text.split("\n", 2))
        elif name == "H":
            _add("input", "")
        elif name == "T":
            _add("clock", "")
        elif name == "O":  # `own_time.c` explains this kind and the last
            _add("overwritten", lookups.placed(text))
        elif name == "I":  # see `durations.c`
            _add("durations", text)
        elif name == "B":  # see `children.c`
            _add("crashes", text)
        elif name == "X":
            _add("programs", text)
            if os.path.basename(text) in DOWNLOADERS:
                _add("sockets", os.path.basename(text))
        elif name == "Q":
            if part("programs").is_lacking(text):
                _add("program_probes", text)
        elif name in ("r_package", "python_package"):
            _add(f"{name}s", text)
        elif name == "N":
            _add("hosts", text)
        elif name == "C":
            _add("sockets", text)
        elif name not in (*LACKS, "environment_link"):
            _add(name, text)
    _tidy()


def _add(name: str, text: str) -> None:
    record.setdefault(name, {})[text] = True


def _add_pattern(name: str, pattern: str) -> None:
    place = lookups.placed(pattern)
    if place and not lookups.is_of_system(place):
        _add(name, place)


def _replay_listing_of_r(flags: str, regex: str, folder: str) -> None:
    """The flags are `a` for all files, `r` for recursive, and `i` for ignoring case."""
    start = lookups.escaped(folder) + ("/**/" if "r" in flags else "/")
    for pattern in part("listed_patterns").from_regex(regex, "i" in flags):
        _add_pattern("listed" if "a" in flags else "globbed", start + pattern)


def _replay_shim(kind: str, place: str, patterns: "list[str]") -> None:
    if not place or lookups.is_of_system(place) or "/__pycache__" in place:  # Python 3.6 and 3.7 look there
        return
    if kind == "D" or (kind in "RS" and os.path.basename(place) in _MARKERS):
        _add("folders", place)
    elif kind == "F":
        _add_pattern("files", lookups.escaped(_whole(place)) + "/*")
    elif kind == "L":
        everything = lookups.escaped(_whole(place)) + "/*"
        _add("scanned", lookups.placed(everything))
        for pattern in _patterns_in(_whole(place), patterns) or [everything]:
            _add("listed", lookups.placed(pattern))
    elif kind in "RS" and "*" in place:  # a library tries a pattern as a name first
        _add("listed", place)
    else:
        lookups.STEPS[_OF_SHIM[kind]](place)


def _patterns_in(folder: str, patterns: "list[str]") -> "list[str]":
    """A library lists a whole folder to match a pattern. The script may have others that no text shows, so all
    files there with the same suffix count as needed. The client asks for the rest."""
    found = []
    for pattern in patterns:
        whole = os.path.normpath(os.path.join(FOLDER, pattern))
        top = os.path.dirname(whole.partition("*")[0])
        is_deep = top != os.path.dirname(whole)
        if folder == top or (is_deep and folder.startswith(top + "/")):
            found += [whole, f"{lookups.escaped(folder)}/*{os.path.splitext(whole)[1]}"]
    return found


def _tidy() -> None:
    temporary = working_folder.temporary
    temporary.update(map(_whole, record.pop("temporary", ())))
    for name in ("missing", "listed", "scanned", "globbed", "modules", "passed_modules", "folders", "files"):
        record[name] = sorted(filter(_may_be_input, record.get(name, ())))
    record["listed"] += {lookups.beside(place) for place in record["missing"][lookups.PATHS_MAX :]}
    record["folders"] = [place for place in record["folders"] if not os.path.isdir(_whole(place))]
    record["removed"] = _removed_files()
    for place in record["removed"]:
        _mark_if_replaced(_whole(place))
    record["copied"] = [place for place in record.get("copied", ()) if os.path.exists(_whole(place))]
    is_explained = record.pop("Y", None)  # `durations.c` explains J and Y
    if record.pop("J", None) and not is_explained:
        _add("durations", "0")
    if "durations" in record:  # threads may change them a little, so only the magnitude of the shortest is kept
        shortest_ms = min(map(int, record["durations"]))
        record["durations"] = [str(1 << shortest_ms.bit_length() if shortest_ms >= _WAIT_MS_MIN else 0)]
    for name in sorted(record):
        record[name] = sorted(record.pop(name))[: lookups.PATHS_MAX]


def _may_be_input(place: str) -> bool:
    is_of_tool = "/." in f"/{place}" and not set(part("tool_state").FOLDERS).isdisjoint(place.split("/"))
    return not (is_of_tool or working_folder.is_temporary(_whole(place)))


def _removed_files() -> "list[str]":
    """Python tells what it removes or renames. Of other programs it is only known which sent files are gone."""
    arrived = working_folder.arrived
    told = [place for place in record.get("removed", ()) if _whole(place) in arrived]
    others = arrived - set(map(_whole, told)) - set(map(os.path.dirname, arrived))
    gone = (os.path.relpath(path, FOLDER) for path in others if not os.path.lexists(path))
    return told + [place for place in gone if not lookups.is_of_system(place)]


def _mark_if_replaced(path: str) -> None:
    """The sandbox knows a result with its old content only by its time, which Snakemake and `copy2` overwrite."""
    try:
        status = os.lstat(path)
        if os.path.isfile(path) and not os.path.islink(path) and status.st_ctime_ns > os.stat("/usr").st_ctime_ns:
            with open(path, "r+b") as file:
                file.truncate(status.st_size)
    except OSError:  # it is gone, or read-only
        pass


def _whole(place: str) -> str:
    return os.path.normpath(os.path.join(FOLDER, place.lstrip("/")))
