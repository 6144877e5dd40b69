"""Lets uv resolve for the platform of native jobs. Its answers are kept, so the same script gets the same wheels
tomorrow, without uv and without a network."""

from __future__ import annotations

import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import msgspec
from packaging.utils import parse_wheel_filename
from uv import find_uv_bin

from quorate.client.drafting.python.packages.uv_settings import VARIABLES, pip_options, uv_settings
from quorate.errors import MissingPackage, WorldError
from quorate.execute.native.rootfs import PYTHON_VERSION
from quorate.execute.native.wheel_tags import supported_tags
from quorate.execute.packages.pip import run_pip
from quorate.execute.wasm.code_cache import cache_folder
from quorate.model.wheel_lock import Wheel

UV_S, DOWNLOAD_S = 300, 1800
_COMPILE = (
    *("pip", "compile", "--only-binary=:all:", "--no-python-downloads", "--color=never", "--quiet"),
    *(f"--python-version={PYTHON_VERSION}", "--python-platform=x86_64-manylinux_2_34", f"--python={sys.executable}"),
)
_CHOOSES = re.compile(r"UV_.*(INDEX|LINKS|CONFIG|NEWER|TORCH|RESOLUTION|PRERELEASE)")
_INDEX_FIX = "try again, or check the index that pip or uv is set up for"


class UvQuestion(msgspec.Struct, frozen=True):
    """`preferred` versions give way if they have no wheel. Each of the `options` has the form --NAME=VALUE."""

    requirements: list[str]
    constraints: list[str]
    excludes: list[str]
    preferred: dict[str, str]
    options: list[str]
    overrides: list[str] = []
    own_indexes: dict[str, str] = {}
    follows_needs: bool = True


class FoundWheel(msgspec.Struct, frozen=True):
    """`path` is its file on this machine, if providers will not find it on their indexes."""

    wheel: Wheel
    path: str = ""
    changed_ns: int = 0


class UvAnswer(msgspec.Struct, frozen=True):
    """The wheels of each package that fit, the best first. Or else uv's `refusal`."""

    packages: dict[str, list[FoundWheel]] = {}
    refusal: str = ""


class Uv:
    """`folder` is where uv looks for the user's settings. Without `remembers`, earlier answers do not count."""

    def __init__(self, folder: Path | None, *, remembers: bool = True) -> None:
        self._folder = folder
        self._remembers = remembers
        self._kept = cache_folder() / "locks"
        self._pip_options = pip_options()
        self.new: dict[Path, UvAnswer] = {}
        self.has_remembered = False

    def answer(self, question: UvQuestion) -> UvAnswer:
        """Raises WorldError or MissingPackage."""
        if not question.requirements:
            return UvAnswer()
        path = self._kept / f"{self._key(question)}.json"
        with suppress(OSError, msgspec.MsgspecError):
            kept = msgspec.json.decode(path.read_bytes(), type=UvAnswer)
            files = [one for found in kept.packages.values() for one in found if one.path]
            if self._remembers and all(os.stat(one.path).st_mtime_ns == one.changed_ns for one in files):
                self.has_remembered = True
                return kept
        try:
            with tempfile.TemporaryDirectory(prefix="quorate-") as scratch:
                self.new[path] = self._ask(question, Path(scratch))
        except subprocess.TimeoutExpired:
            raise WorldError("the package index is too slow", field="dependencies", fix=_INDEX_FIX) from None
        except OSError as fault:
            raise WorldError(f"they were not locked: {fault}", field="dependencies", fix="mend that") from None
        return self.new[path]

    def keep(self) -> None:
        """Call it once a lock stands. Only the refusals on the way to one are worth keeping."""
        for path, answer in self.new.items():
            with suppress(OSError):  # without a cache, each run asks
                path.parent.mkdir(parents=True, exist_ok=True)
                with tempfile.NamedTemporaryFile(dir=path.parent, delete=False) as file:
                    file.write(msgspec.json.encode(answer))
                os.replace(file.name, path)

    def _key(self, question: UvQuestion) -> str:
        settings = [f"{name}={value}" for name, value in sorted(os.environ.items()) if _CHOOSES.match(name)]
        settings += [option for option in self._pip_options if re.match(r"[\w-]*(index|links)", option)]
        places = [option.partition("=")[2] for option in (*settings, *question.options)]
        places += [str(self._folder / "uv.toml")] if self._folder else []
        places.append(os.path.expanduser(f"{os.environ.get('XDG_CONFIG_HOME') or '~/.config'}/uv/uv.toml"))
        changes = sorted(os.stat(place).st_mtime_ns for place in places if os.path.exists(place))
        known = (PYTHON_VERSION, question, settings, changes)
        return hashlib.sha256(msgspec.json.encode(known, order="deterministic")).hexdigest()

    def _ask(self, question: UvQuestion, scratch: Path) -> UvAnswer:
        variables, lines = uv_settings([*self._pip_options, *question.options])
        (scratch / "requirements").write_text("\n".join([*lines, *question.requirements]))
        command = [find_uv_bin(), *_COMPILE, str(scratch / "requirements"), f"--output-file={scratch}/pylock.toml"]
        if question.own_indexes:
            (scratch / "pyproject.toml").write_text(_project_of(question))
            command.append(str(scratch / "pyproject.toml"))
        command += [] if question.follows_needs else ["--no-deps"]
        for name in ("constraints", "excludes", "overrides"):
            (scratch / name).write_text("\n".join(getattr(question, name)))
            command.append(f"--{name}={scratch / name}")
        # uv prefers the versions that its output file has already.
        pins = ", ".join(f'{{name = "{name}", version = "{version}"}}' for name, version in question.preferred.items())
        (scratch / "pylock.toml").write_text(f'lock-version = "1.0"\ncreated-by = "quorate"\npackages = [{pins}]')
        done = subprocess.run(
            command,
            cwd=self._folder or scratch,
            env={**os.environ, **variables},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=UV_S,
        )
        if done.returncode:
            return UvAnswer(refusal=_refusal(done.stderr.decode(errors="replace")))
        packages = tomllib.loads((scratch / "pylock.toml").read_text("utf-8")).get("packages", ())
        return UvAnswer({package["name"]: self._wheels_of(package, question, scratch) for package in packages})

    def _wheels_of(self, package: dict[str, Any], question: UvQuestion, scratch: Path) -> list[FoundWheel]:
        files = sorted(package.get("wheels") or [package.get("archive", {})], key=_rank)
        files = [file for file in files if _rank(file) < len(supported_tags())]
        if not files:
            what = f"{package['name']} has no wheel for Python {PYTHON_VERSION} on Linux x86-64"
            raise MissingPackage(what, field="dependencies", fix="name another version or file, or use --container")
        best = files[0]
        address = urlsplit(best.get("url", ""))
        if address.scheme in ("", "file"):
            return [_local(scratch / (best.get("path") or unquote(address.path)))]
        is_of_project = any(
            str(address.hostname) in text for text in (*question.options, *question.own_indexes.values())
        )
        if "archive" in package or is_of_project or "+" in package["version"]:
            return [self._downloaded(best, question)]
        if not _is_described(best):  # an index of plain HTML states no sizes
            return [FoundWheel(self._downloaded(best, question).wheel)]
        described = filter(_is_described, files)
        return [FoundWheel(Wheel(_name(one), bytes.fromhex(one["hashes"]["sha256"]), one["size"])) for one in described]

    def _downloaded(self, file: dict[str, Any], question: UvQuestion) -> FoundWheel:
        """uv cannot fetch a wheel without unpacking it."""
        sha256 = file.get("hashes", {}).get("sha256")
        address = file["url"].partition("#")[0] + (f"#sha256={sha256}" if sha256 else "")
        path = self._kept / hashlib.sha256(address.encode()).hexdigest() / _name(file)
        if sha256 and path.exists() and (found := _local(path)).wheel.sha256.hex() == sha256:
            return found
        tag = supported_tags()[_rank(file)]
        target = (f"--python-version={PYTHON_VERSION}", f"--platform={tag.platform}", f"--dest={path.parent}")
        settings = {**os.environ, **uv_settings(question.options)[0]}
        indexes = " ".join(settings.get(name, "") for name in VARIABLES.values() if "INDEX" in name)
        indexes = " ".join((indexes, *question.own_indexes.values()))
        with tempfile.NamedTemporaryFile("w") as wanted:  # pip takes a host's password from the address of its index
            lines = [f"--extra-index-url {index}" for index in re.findall(r"https?://\S+", indexes)]
            print(*lines, address, sep="\n", file=wanted, flush=True)
            done = run_pip("download", "--no-deps", *target, "-r", wanted.name, timeout_s=DOWNLOAD_S)
        if done.returncode:
            raise WorldError(f"{path.name} did not arrive, or arrived altered", field="dependencies", fix=_INDEX_FIX)
        return _local(path)


def _project_of(question: UvQuestion) -> str:
    """uv binds a package to an index only for a project that depends on it."""
    required = {re.split(r"[^\w-]", line)[0] for line in question.requirements}
    names = sorted(required & question.own_indexes.keys())
    lines = ["[project]", 'name = "quorate-job"', 'version = "0"', f"dependencies = {json.dumps(names)}"]
    for name in names:
        address = json.dumps(question.own_indexes[name])
        lines += [f"[tool.uv.sources.{name}]", f'index = "{name}"']
        lines += ["[[tool.uv.index]]", f'name = "{name}"', f"url = {address}", "explicit = true"]
    return "\n".join(lines)


def _refusal(said: str) -> str:
    """Raises an error, unless uv has found that there is no solution."""
    said = re.sub(r"//[^/\s]*@", "//", " ".join(said[max(0, said.find("error: ")) :].split()))
    causes = said.removeprefix("error: ").partition(" hint: ")[0].split(" cause: ")
    if re.search(r"Failed to fetch|Request failed|error sending request|network was disabled|40[13] [UF]", said):
        what = f"the package index does not answer, or refuses this machine: {causes[-1][:120]}"
        raise WorldError(what, field="dependencies", fix=_INDEX_FIX)
    if not causes[0].startswith("No solution found"):
        what = ": ".join(dict.fromkeys((causes[0][:200], causes[-1][:200])))
        raise MissingPackage(f"uv cannot lock them: {what}", field="dependencies", fix="correct that, and try again")
    return said.partition(" cause: ")[2] or said


def _name(file: dict[str, Any]) -> str:
    return os.path.basename(file.get("name") or file.get("path") or unquote(urlsplit(file.get("url", "")).path))


def _rank(file: dict[str, Any]) -> int:
    tags = parse_wheel_filename(_name(file))[3] if _name(file).endswith(".whl") else frozenset()
    return next((place for place, tag in enumerate(supported_tags()) if tag in tags), len(supported_tags()))


def _is_described(file: dict[str, Any]) -> bool:
    return "size" in file and bool(re.fullmatch(r"[0-9a-f]{64}", file.get("hashes", {}).get("sha256", "")))


def _local(path: Path) -> FoundWheel:
    with path.open("rb") as file:
        wheel = Wheel(path.name, hashlib.file_digest(file, "sha256").digest(), path.stat().st_size)
    return FoundWheel(wheel, os.path.realpath(path), path.stat().st_mtime_ns)
