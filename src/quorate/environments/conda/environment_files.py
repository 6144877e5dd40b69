"""Reads the files that describe a conda environment: environment.yml, and the lists that `conda list` writes."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from quorate.environments.conda.requirement import Requirement, parse_requirement
from quorate.environments.project_layout import is_conda_list
from quorate.errors import InvalidField
from quorate.files.saved_text import read_text
from quorate.model.locks.environment_lock import BIOCONDA, CONDA_FORGE
from quorate.model.text_encodings import plain_bytes
from quorate.model.units import MIB

FILE_BYTES_MAX = 16 * MIB
REPEATED_CHARACTERS_MAX = 100_000
ANACONDA = "defaults"
_PARTS_OF_ANACONDA = re.compile(r"defaults?|anaconda|main|free|r|msys2|pro")
_NO_CHANNELS = ("nodefaults", "pypi")
"""An export lists `pypi` among the channels if pip has installed something."""
_SUBDIR = re.compile(r"noarch|(linux|osx|win)-\w+")
_ADDRESS = re.compile(
    r"(?P<channel>\S+/(?P<subdir>[\w-]+))/(?P<name>[\w.-]+)-(?P<version>[\w.+!]+)-(?P<build>[\w.+]+)"
    r"\.(?:conda|tar\.bz2)(?:#(?:sha256:)?(?P<checksum>[0-9a-f]{32}|[0-9a-f]{64}))?"
)


class EnvironmentFile(NamedTuple):
    """The parsed contents of a conda environment file.

    `channels` has the short name of each channel that the file names. `is_explicit` means that it lists the exact
    package files for Linux on x86-64, which conda installs without solving. `variables` are set on activation. `bound`
    maps each package that is listed with a channel, as in `bioconda::samtools`, to that channel. `is_installed` means
    that the list describes the user's activated environment at `path`, which applies to all steps of the job.
    """

    path: Path
    requirements: tuple[Requirement, ...]
    channels: tuple[str, ...]
    pip_lines: tuple[str, ...] = ()
    is_explicit: bool = False
    variables: Mapping[str, str] = {}
    bound: Mapping[str, str] = {}
    is_installed: bool = False

    def names_any(self, patterns: Iterable[str]) -> bool:
        """Return whether the file lists a package whose whole name matches one of the patterns."""
        return any(re.fullmatch(pattern, one.name) for pattern in patterns for one in self.requirements)


def read_environment_file(path: Path) -> EnvironmentFile:
    """Parse an environment.yml or a conda package list. Raise a UserError if it is unreadable or malformed."""
    text = read_text(path, path.name, FILE_BYTES_MAX)
    is_yaml = path.suffix.lower() in (".yml", ".yaml") and not is_conda_list(text)
    return _read_yaml(path, text) if is_yaml else _read_list(path, text)


def _read_yaml(path: Path, text: str) -> EnvironmentFile:
    document = _parse_yaml(text, path.name)
    channels = _texts_of(document.get("channels"), "channels", path.name)
    entries = document.get("dependencies") or []
    if not isinstance(entries, list):
        raise InvalidField(
            "in the conda environment file, `dependencies` is not a list",
            field=path.name,
            fix="begin each package with `- `",
        )
    specs = list[str]()
    pip_lines = list[str]()
    for key, value in _flatten_entries(entries):
        if key == "pip":
            pip_lines += _texts_of(value, "pip", path.name)
        elif key in ("", "sel(linux)", "sel(unix)") and isinstance(value, str):
            specs += [value] if value else []
        elif not key.startswith("sel("):
            message = f"`dependencies` has an entry that is neither a package nor `pip:`: {key[:40] or 'a list'}"
            raise InvalidField(message, field=path.name, fix="write each package like `- pandas=1.5.3`")
    parsed = [parse_requirement(spec, path.name) for spec in specs]
    named = [*(channels or [ANACONDA]), *(channel for channel, _ in parsed if channel)]
    stated = variables.items() if isinstance(variables := document.get("variables"), dict) else ()
    return EnvironmentFile(
        path=path,
        requirements=tuple(requirement for _, requirement in parsed),
        channels=_short_names(named),
        pip_lines=tuple(pip_lines),
        variables={name: value for name, value in stated if isinstance(value, str)},
        bound=_bind_packages(parsed),
    )


def _parse_yaml(text: str, name: str) -> dict[str, object]:
    import yaml  # most jobs have no such file, and the import takes 20 ms

    try:
        document = yaml.load(text, yaml.BaseLoader)  # this loader builds only strings, lists and mappings
    except (yaml.YAMLError, RecursionError) as error:
        mark = getattr(error, "problem_mark", None)
        cause = f": line {mark.line + 1}: {getattr(error, 'problem', '')}" if mark else ""
        raise InvalidField(f"the file is not valid YAML{cause[:160]}", field=name, fix="correct the file") from None
    if not isinstance(document, dict) or "dependencies" not in document:
        fix = "list the packages under `dependencies:`, or choose another file with --packages-from"
        raise InvalidField("the file does not describe a conda environment", field=name, fix=fix)
    _require_few_repetitions(document, len(text), name)
    return document


def _require_few_repetitions(document: object, file_characters: int, name: str) -> None:
    """Raise InvalidField if YAML aliases expand the document too much. A small file can expand to millions of lines."""
    pending = [document]
    size = 0
    while pending:
        value = pending.pop()
        if isinstance(value, dict):
            pending += [*value, *value.values()]
        elif isinstance(value, list):
            pending += value
        size += len(value) if isinstance(value, str | list | dict) else 0
        if size > file_characters + REPEATED_CHARACTERS_MAX:
            message = f"the file's YAML aliases repeat more than {REPEATED_CHARACTERS_MAX:,} characters"
            raise InvalidField(message, field=name, fix="list each package once")


def _flatten_entries(entries: list[object]) -> Iterator[tuple[str, object]]:
    for entry in entries:
        yield from entry.items() if isinstance(entry, dict) else [("", entry)]


def _texts_of(value: object, key: str, name: str) -> list[str]:
    items = value if isinstance(value, list) else [value] if value else []
    texts = [item for item in items if isinstance(item, str)]
    if len(texts) < len(items):
        raise InvalidField(
            f"in the conda environment file, `{key}` is not a list of names",
            field=name,
            fix="begin each entry with `- `",
        )
    return [text for text in texts if text]


def _read_list(path: Path, text: str) -> EnvironmentFile:
    parsed = list[tuple[str, Requirement]]()
    pip_lines = list[str]()
    is_explicit = "@EXPLICIT" in text
    for line in map(str.strip, text.splitlines()):
        if line.startswith("# pip "):  # conda-lock writes the wheels of an explicit list in this form
            pip_lines.append(line.removeprefix("# pip "))
        if not line or line.startswith(("#", "@")):
            continue
        if found := _ADDRESS.fullmatch(line):
            version = f"=={found['version']}"
            checksum = found["checksum"] or ""
            requirement = Requirement(found["name"], version, found["build"], "declared", path.name)
            is_ours = _short_names([found["channel"]]) in ((CONDA_FORGE,), (BIOCONDA,))
            is_ours &= found["subdir"] in ("linux-64", "noarch")
            parsed.append((found["channel"], replace(requirement, checksum=checksum) if is_ours else requirement))
            is_explicit &= is_ours
            continue
        channel, requirement = parse_requirement(line.partition(" #")[0], path.name)
        if requirement.build == "pypi_0":
            pip_lines.append(requirement.name + requirement.version)
        else:
            parsed.append((channel, requirement))
    requirements = tuple(requirement for _, requirement in parsed)
    channels = _short_names([channel or ANACONDA for channel, _ in parsed])
    return EnvironmentFile(path, requirements, channels, tuple(pip_lines), is_explicit, bound=_bind_packages(parsed))


def _bind_packages(parsed: list[tuple[str, Requirement]]) -> dict[str, str]:
    """Map each package that names a channel to its short name, with conda-forge in place of Anaconda's channels."""
    bound = {one.name: name for channel, one in parsed if channel for name in _short_names([channel])}
    return {package: CONDA_FORGE if name == ANACONDA else name for package, name in bound.items()}


def _short_names(channels: list[str]) -> tuple[str, ...]:
    """Return the distinct short names of the channels. URLs are dropped, because they may contain a password."""
    names = []
    for channel in channels:
        parts = [part for part in channel.partition("/label/")[0].split("/") if part and not _SUBDIR.fullmatch(part)]
        name = parts[-1].rpartition("@")[2].lower() if parts else channel
        names.append(ANACONDA if _PARTS_OF_ANACONDA.fullmatch(name) else name)
    return tuple(name for name in dict.fromkeys(names) if name not in _NO_CHANNELS)


def read_start(path: Path, size_bytes: int = 4096) -> str:
    """Return the beginning of a text file, or an empty string if it cannot be read."""
    with suppress(OSError), path.open("rb") as file:
        return plain_bytes(file.read(size_bytes)).decode(errors="replace")
    return ""
