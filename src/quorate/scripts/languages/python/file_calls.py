"""Models how calls to Python libraries build file names, and which files they use.

A name is a string that may contain marker characters: `ANY` for a part that is unknown before the run, and
`SCRIPT_FOLDER` or `WORKING_FOLDER` for the directory at which the path starts.
"""

from __future__ import annotations

import ast
import posixpath
import re
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Literal, NamedTuple

from quorate.files.script_source import syntax_of

ANY = "\1"
SCRIPT_FOLDER = "\2"
WORKING_FOLDER = "\3"
UP = "\4"
"""A step to the parent directory that Python resolves on the string. Unlike `..`, it never reaches the file system."""
UNKNOWN: Any = type("Unknown", (), {})()
UseKind = Literal["read", "change", "check", "list", "write", "mkdir", "chdir"]
RESOURCE_CALL = re.compile(r"importlib[._]resources\.(files|path|(read|open)_(text|binary))|pkgutil\.get_data")


class PathText(str):
    """A string that represents a `pathlib.Path`."""


class PathUse(NamedTuple):
    """One use of a file or directory by a script.

    The kind `change` needs the old content, and `write` does not. For `list`, `pattern` selects entries of the
    directory `name`, including hidden ones if `sees_hidden` is set. If `is_optional`, the file may be missing.
    """

    kind: UseKind
    name: str
    pattern: str = ""
    sees_hidden: bool = True
    is_sure: bool = True
    is_optional: bool = False


_READS = (
    r"read(_\w+|file)?|load(_\w+|txt|mat|arff)?|genfromtxt|from_?(\w+_)?(file|csv|json|yaml|pretrained)|[im]mread"
    r"|imread|ExcelFile|(open|scan)_\w+|getlines?|truetype|run_path|(iter)?parse|Pdf\w*Reader"
    r"|from_parquet|Parquet(File|Dataset)|VideoCapture|CascadeClassifier|readNet\w*|imreadmulti|DMatrix|Booster"
    r"|InferenceSession"
)
_WRITES = (
    r"to_(?!datetime|numeric|timedelta|period|sql)\w+|save\w*|(write|sink)_\w+|im(write|save)|dump|tofile"
    r"|(Excel|Parquet|Video)Writer"
)
_OPENS = r"open|(Zip|Gzip|BZ2|LZMA|Tar)?File|FileIO|memmap"
_CHECKS = r"l?exists|is_?(file|dir)|get(size|[acm]time)|l?stat|access"
_NAME_KEYWORDS = (
    r"(model_)?file|\w*(path|name|dir)|\w+_or_buf\w*|io|fp|src|source|database|top|url|excel_writer|filenames"
)
_TAKES_PATTERNS = r"(polars|duckdb|dask[\w.]*)?\.(read|scan|from)_(csv|parquet|ipc|(nd)?json)|xarray\.open_mfdataset"
_TAKES_FOLDERS = r".*\.((read|scan)_parquet|parquet\.read_table|ParquetDataset|dataset\.dataset|open_zarr)"
_SQL_NAMES = r"""(?i)(?:\b(from|join|to|attach)\s+|\b(?:read_\w+|\w+_scan)\(\s*)(\[[^\]]*\]|'[^']+'|"[^"]+")"""
_PATHS = ("pathlib.Path", "pathlib.PurePath", "pathlib.PosixPath", "pathlib.PurePosixPath")
_TEXT_METHODS = ("lower", "upper", "strip", "lstrip", "rstrip", "replace", "removesuffix", "removeprefix", "zfill")
_TEXT_METHODS_WHOLE = (*_TEXT_METHODS, "split", "rsplit", "startswith", "endswith")


def tree_of(source: bytes) -> ast.Module:
    """Parse the source, allowing top-level `await`. Raises BadScript."""
    try:
        with warnings.catch_warnings(action="ignore"):
            return ast.parse(source)
    except SyntaxError:
        return syntax_of("", source, ast.PyCF_ALLOW_TOP_LEVEL_AWAIT).tree


def is_known(value: object, depth: int = 2) -> bool:
    if isinstance(value, list):
        return depth > 0 and all(is_known(each, depth - 1) for each in value)
    return ANY not in value if isinstance(value, str) else value is None or isinstance(value, int | float)


def text_of(value: object, form: object = "") -> str:
    try:
        is_plain = isinstance(value, str | int | float) and isinstance(form, str) and not re.search(r"\d{3}", form)
        return format(value, str(form)) if is_plain else ANY
    except ValueError:
        return ANY


def joined(*parts: object) -> str:
    """Join the parts into a path, as `os.path.join` does. A part that begins with a directory marker is absolute."""
    whole = ""
    for part in map(text_of, parts):
        whole = part if part.startswith((SCRIPT_FOLDER, WORKING_FOLDER)) else posixpath.join(whole, part)
    return whole


def _absolute(name: str) -> str:
    return name if name.startswith(("/", "~", ANY)) else _normal(joined(WORKING_FOLDER, name))


def _normal(name: str) -> str:
    is_whole = name.startswith((SCRIPT_FOLDER, WORKING_FOLDER))
    return "/".join(UP if part == ".." and is_whole else part for part in name.split("/") if part != ".")


def _parent(name: str) -> str:
    folder, last = posixpath.split(name.rstrip("/") or name)
    return f"{name}/{UP}" if last in (UP, "~", SCRIPT_FOLDER, WORKING_FOLDER) else ANY if name == ANY else folder


def path_attribute(path: PathText, name: str) -> Any:
    last = posixpath.basename(path)
    last = ANY if last in (SCRIPT_FOLDER, WORKING_FOLDER, UP) else last
    if name == "parents":
        parents = [path]
        for _ in range(6):
            parents.append(PathText(_parent(parents[-1])))
        return parents[1:]
    stem, suffix = posixpath.splitext(last)
    return {"parent": PathText(_parent(path)), "name": last, "stem": stem, "suffix": suffix or ANY}.get(name, UNKNOWN)


_BUILDERS: Mapping[str, Callable[..., object]] = {
    "os.path.join": joined,
    "os.path.dirname": _parent,
    "os.path.basename": lambda name: path_attribute(PathText(name), "name"),
    "os.path.split": lambda name: [_parent(name), posixpath.basename(name)],
    "os.path.splitext": lambda name: list(posixpath.splitext(name)),
    "os.getcwd": lambda: WORKING_FOLDER,
    "pathlib.Path.cwd": lambda: PathText(WORKING_FOLDER),
    "pathlib.Path.home": lambda: PathText("~"),
    **dict.fromkeys(("os.path.abspath", "os.path.realpath"), _absolute),
    "os.path.normpath": _normal,
    **dict.fromkeys(("str", "os.fspath", "os.path.expanduser"), text_of),
    **dict.fromkeys(_PATHS, lambda *parts: PathText(joined(*parts))),
}
_PATH_METHODS: Mapping[str, Callable[..., str]] = {
    "joinpath": joined,
    "resolve": _absolute,
    "absolute": _absolute,
    "expanduser": text_of,
    "as_posix": text_of,
    "with_name": lambda path, name: joined(_parent(path), name),
    "with_suffix": lambda path, suffix: posixpath.splitext(path)[0] + suffix,
}


def built_name(called: str, given: list[Any]) -> Any:
    """Return the result of a path function of the standard library for these arguments, or UNKNOWN."""
    try:
        return _BUILDERS[called](*map(text_of, given)) if called in _BUILDERS else UNKNOWN
    except TypeError:
        return UNKNOWN


def text_method(text: str, name: str, given: list[Any], named: dict[str, Any]) -> Any:
    try:
        if isinstance(text, PathText):
            return PathText(_PATH_METHODS[name](text, *map(text_of, given)))
        if name == "format":
            places = iter(range(len(given)))
            values = {str(place): value for place, value in enumerate(given)} | named
            field = r"\{(\w*)(?::([^{}]*))?\}"
            return re.sub(field, lambda at: text_of(values[at[1] or str(next(places))], at[2] or ""), text)
        if name == "join" and isinstance(given[0], list):
            return text.join(map(text_of, given[0]))
        if name in _TEXT_METHODS_WHOLE and is_known([text, *given]) and not named and len(text) < 1000:
            return getattr(text, name)(*(tuple(each) if isinstance(each, list) else each for each in given))
    except (TypeError, ValueError, LookupError, StopIteration):
        pass
    return UNKNOWN


def percent_format(text: str, values: list[Any]) -> str:
    rest = iter(values)
    return re.sub(
        r"%(\d{0,2})[sdi]|%[^%]", lambda at: text_of(next(rest, UNKNOWN), "?" if at[1] is None else at[1]), text
    )


def uses_of(called: str, given: list[Any], named: dict[str, Any]) -> list[PathUse]:
    """Return the file uses of a call. For a method of a path, the path is the first item of `given`."""
    last = called.rpartition(".")[2]
    by_keyword = [value for key, value in named.items() if re.fullmatch(_NAME_KEYWORDS, key)]
    names = [*given, *by_keyword]
    first, second = (text_of(each) for each in (*names, UNKNOWN, UNKNOWN)[:2])
    if found := _listing_use(called, first if names else ".", second, named):
        return [found]
    if last in ("load_dotenv", "dotenv_values", "find_dotenv"):
        places = [first] if names and first != ANY else [".env", f"{SCRIPT_FOLDER}/.env"]
        return [PathUse("read", place, is_optional=True) for place in places]
    if last in ("extractall", "extract", "unpack_archive") and ".str." not in called:
        archive = [PathUse("read", first)] if last == "unpack_archive" else []
        return [*archive, PathUse("write", ANY, is_optional=True)]
    if not names or called.startswith(("webbrowser.", "dateutil.", "ast.", "urllib.")):
        return []
    if last in ("sql", "execute", "query"):
        return list(_sql_uses(first))
    if called in (".open", ".read", ".parse") and not re.search(r"\.(ini|cfg|conf)", str(names[0])):
        return [PathUse("read", first, is_sure=False)]  # it may be a member of an archive
    if called.startswith("shutil.") and last.startswith(("copy", "move")):
        return [PathUse("read", first), PathUse("write", second)]
    if called in ("shelve.open", "dbm.open", "dbm.dumb.open"):
        return [PathUse("change", first + end) for end in ("", ".db", ".dat", ".dir")]
    if called in ("sqlite3.connect", "duckdb.connect", "sqlalchemy.create_engine"):
        return [PathUse("change", re.sub(r"^(file:|sqlite:///)([^?]*).*", r"\2", first), pattern="database")]
    if re.fullmatch(_CHECKS, last):
        return [PathUse("check", first, is_optional=True)]
    if last in ("mkdir", "makedirs", "chdir"):
        return [PathUse("chdir" if last == "chdir" else "mkdir", first)]
    return _table_uses(called, first) or _open_uses(called, names, named)


def _table_uses(called: str, name: str) -> list[PathUse]:
    """Return the file uses of a table library's call that accepts a pattern or a directory instead of a file."""
    if "*" in name and re.fullmatch(_TAKES_PATTERNS, called):
        return [_glob_use(name)]
    if ANY not in name and re.fullmatch(_TAKES_FOLDERS, called):
        return [PathUse("read", name), PathUse("list", name, "**/*", sees_hidden=False, is_optional=True)]
    return []


def _sql_uses(text: str) -> Iterator[PathUse]:
    """Yield the files that an SQL statement names. DuckDB accepts a file instead of a table."""
    for word, quoted in re.findall(_SQL_NAMES, text):
        kind: UseKind = "write" if word.lower() == "to" else "change" if word.lower() == "attach" else "read"
        for name in re.findall(r"""["']([^"',]*[.*][^"',]*)["']""", quoted):
            yield _glob_use(name) if "*" in name else PathUse(kind, name, is_optional=True)


def _glob_use(pattern: str) -> PathUse:
    start = re.match(r"([^*?[]*/)?", pattern)[0]  # type: ignore[index]
    return PathUse("list", start, pattern[len(start) :], sees_hidden=False)


def _open_uses(called: str, names: list[Any], named: dict[str, Any]) -> list[PathUse]:
    last = called.rpartition(".")[2]
    first = text_of(names[0])
    mode = named.get("mode", named.get("filemode"))
    if last.endswith("FileHandler") or called == "logging.basicConfig" or re.fullmatch(_OPENS, last):
        usual = "r" if re.fullmatch(_OPENS, last) else "a"
        mode = text_of(mode or (names[1] if names[1:] and last != "memmap" else usual))[:2]
        kind: UseKind = "write" if {*mode} & {*"wx"} else "change" if {*mode} & {*"a+"} else "read"
        return [PathUse(kind, first, is_sure=ANY not in mode, is_optional="a" in mode)]
    if re.fullmatch(_WRITES, last) or called in (
        "os.remove",
        "os.unlink",
        "Path.unlink",
        "shutil.rmtree",
        "Path.touch",
    ):
        target = (
            text_of((*names, UNKNOWN)[1])
            if last == "dump" or (called.startswith("pyarrow.") and last.islower())
            else first
        )
        is_file = target != ANY or re.fullmatch(r"save(txt|z)?|to_(csv|json|pickle|excel)|write_(text|bytes)", last)
        return [PathUse("change" if mode == "a" else "write", target, is_optional=True)] if is_file else []
    if re.fullmatch(_READS, last) or called in ("fileinput.input", "fileinput.FileInput"):
        # Non-string arguments are skipped: in json.load(file), the use was recorded when the file was opened.
        several = names[0] if isinstance(names[0], list) else [names[0]]
        is_plain = called.startswith(("pandas.read_", "numpy.", "Path.")) and last not in ("read_html", "read_json")
        return [PathUse("read", each, is_optional=not is_plain) for each in several if isinstance(each, str)] or (
            [PathUse("read", ANY)] if is_plain else []
        )
    return []


def _listing_use(called: str, folder: str, second: str, named: dict[str, Any]) -> PathUse | None:
    if called in ("glob.glob", "glob.iglob"):
        use = _glob_use(folder if named.get("recursive") else folder.replace("**", "*"))
        top = joined(named.get("root_dir") or "", use.name)
        return use._replace(name=top, sees_hidden=named.get("include_hidden") is True)
    patterns = {
        **dict.fromkeys(("os.listdir", "os.scandir", "Path.iterdir"), "*"),
        **dict.fromkeys(("os.walk", "Path.walk"), "**/*"),
        "Path.glob": second,
        "Path.rglob": f"**/{second}",
    }
    return PathUse("list", folder, patterns[called]) if called in patterns else None


def entry_of(called: str, use: PathUse) -> Any:
    """Return the abstract value that represents each item of a directory listing."""
    if called == "os.listdir":
        return ANY
    if "**" in use.pattern or not called.startswith(("glob.", "Path.")):
        return UNKNOWN
    entry = joined(use.name, re.sub(r"[*?]|\[.*?\]", ANY, use.pattern))
    return PathText(entry) if called.startswith("Path.") else entry


def resource_of(given: list[object], sources: Iterable[str], file_of: Callable[[str], str]) -> PathText | None:
    """Return the data file in the user's own package that `importlib.resources` or `pkgutil.get_data` names.

    `given` holds a module or its name, followed by path components. `sources` holds the paths of the user's modules.
    """
    anchor = getattr(given[0], "path", given[0]) if given else None
    if not isinstance(anchor, str):
        return None
    names = anchor.removesuffix(".py").removesuffix("/__init__").replace(".", "/").split("/")
    for count in range(len(names), 0, -1):  # a data directory needs no __init__.py
        stem = "/".join(names[:count])
        if found := [path for path in sources if f"/{path}".endswith((f"/{stem}/__init__.py", f"/{stem}.py"))]:
            return PathText(joined(posixpath.dirname(file_of(min(found, key=len))), *names[count:], *given[1:]))
    return None
