"""Builds a job's program from a saved container image. An image that all providers would reject fails before upload. A
*pinned* run has a fixed clock and fixed random numbers. A *large* image is sent as a data set, and not inline."""

from __future__ import annotations

import contextlib
import io
import json
import os
import posixpath
import shutil
import stat
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from itertools import islice, starmap
from pathlib import Path
from typing import IO, Any, NamedTuple

import msgspec
from cachetools import LRUCache

from quorate import __version__
from quorate.client.drafting.input_sources import content_of
from quorate.crypto.digests import blob_digest, stream_digest
from quorate.errors import InvalidField, TooLarge, UnreadableFile, UserError, WorldError
from quorate.execute.containers.archive import (
    FIELD,
    PIECE_BYTES,
    PROCESSORS,
    SavedImage,
    entries,
    read_images,
    wrap_archive_errors,
)
from quorate.execute.containers.layers import PRELOAD, WORK, LayerFile, RootTree
from quorate.execute.containers.task import (
    IMAGE_PATH,
    INLINE_BYTES_MAX,
    INLINE_ENTRIES_MAX,
    INLINE_UNPACKED_BYTES_MAX,
    MEASURING_EDITION,
    PINNED_PROCESSOR,
    SHIM_EDITIONS,
    START_VARIABLE,
    LargeImage,
    container_entry,
    entry_version,
)
from quorate.execute.determinism.pinning import GLIBC_MIN, pins_digest
from quorate.execute.worker_jail import machine_name
from quorate.files.file_formatting import file_size
from quorate.files.private import lock_folder, replace_file
from quorate.files.user_cache import cache_folder
from quorate.files.user_notes import ImportantNote, ProgressNote
from quorate.model.program import CONTAINER, GIVEN, PINNED_CONTAINER, REPEATABLE, Program
from quorate.model.runs.large_files import LocalFile
from quorate.model.units import Digest
from quorate.scripts.request import RunRequest

USUAL_ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/tmp"}
UNPINNED_NOTE = "sees the real clock and real random numbers"
PIECES_MAX = 128
"""Only this many pieces of an executable are inspected, because they are held in memory."""
_PT_INTERP, _SEGMENT_BYTES = b"\3\0\0\0", 56

START_SETTINGS = ("environment", "entrypoint", "command", "working_dir")
HIDDEN_FILES_SHOWN = 5
IMAGES_KEPT = 32  # the most images that stay in the cache
SLOW_CHECK_S = 1.5
TICK_S = 0.02
"""An upper bound for the resolution of file timestamps."""
SAVE_TO_FILE = "save the image to a file, and pass that"
_loading = threading.Lock()


class ContainerStart(NamedTuple):
    """How to start a container. `request` has the complete command as its arguments, and the complete environment.
    `choices` lists the programs with their bytes, best first, and `named_choices` is for `Draft.named_choices`, as
    `named_variables` is for `Origin`. A large image is in `local_files`."""

    choices: tuple[tuple[Program, bytes], ...]
    named_choices: tuple[tuple[Program, bytes], ...]
    named_variables: dict[str, str]
    request: RunRequest
    local_files: tuple[LocalFile, ...]
    is_in_image: Callable[[str], bool]  # whether the image has this path in the directory where the command starts


def container_start(request: RunRequest) -> ContainerStart:
    """Check the image of a request, and decide how it starts. Raises a UserError."""
    image = check_image(Path(request.program), request.note)
    own = {name: value for name, _, value in (entry.partition("=") for entry in image.settings.environment)}
    environment = {**USUAL_ENVIRONMENT, **own, **request.environment}
    entrypoint = image.settings.entrypoint if request.entrypoint is None else tuple(filter(None, [request.entrypoint]))
    command = (*entrypoint, *request.arguments)
    if request.entrypoint is not None or (request.arguments and not entrypoint):
        folder = _image_folder(image.settings, image.tree, command)
    else:
        own_start = entrypoint if request.arguments else image.settings.command
        command = (*own_start, *request.arguments)
        folder = _image_folder(image.settings._replace(command=own_start), image.tree, ())
    if entrypoint:
        request = replace(request, files=(*request.files, *request.entrypoint_files))
    if not command:
        raise InvalidField(
            "the image does not specify a command to run",
            field="command",
            fix="pass the command after --, as in: -- tool in.svg",
        )
    environment.pop(START_VARIABLE, None)  # the sandbox always overwrites this variable
    named_folder, named_variables = folder, {}
    if not folder and image.tree.folder and not image.tree.list_folder(image.tree.folder):
        # An empty WORKDIR is where users of Docker mount their directory.
        folder, named_variables[START_VARIABLE] = image.tree.folder, ""
    elif not folder and image.settings.working_dir.strip("/") not in ("", WORK):
        request.note(f"the command starts in /{WORK}, not in the image's WORKDIR {image.settings.working_dir[:80]!r}")
    if folder:
        environment[START_VARIABLE] = folder
    if "HOME" not in {*own, *request.environment} and (home := _find_home(image, request.note)):
        environment["HOME"], named_variables["HOME"] = home, USUAL_ENVIRONMENT["HOME"]
    path = _program_path(image.tree, command[0], environment["PATH"], folder)
    is_pinned = request.repeatable and can_pin(image, path, request.note)
    build = partial(_build_program, image, repeatable=request.repeatable)
    choices = tuple(starmap(build, _list_entries(image, {3: MEASURING_EDITION}, folder, is_pinned=is_pinned)))
    named_shims = {version: SHIM_EDITIONS[version] for version in _list_named_versions(image, path)}
    entries_named = _list_entries(image, named_shims, named_folder, is_pinned=is_pinned)
    large = LocalFile(IMAGE_PATH, str(image.path), image.status.st_size, image.status.st_mtime_ns)
    on_chosen = cache(partial(_note_chosen_entry, image, request.note))  # cached, so that each note is printed once
    request = replace(request, arguments=command, environment=environment, on_chosen=on_chosen)
    return ContainerStart(
        choices,
        tuple(starmap(build, entries_named)),
        named_variables,
        request,
        (large,) if image.is_large else (),
        lambda name: image.tree.has(f"{folder or WORK}/{name}"),
    )


def _note_chosen_entry(image: CheckedImage, note: Callable[[str], None], entry: str) -> None:
    """Tell the user what follows from the entry with which the job runs."""
    if len(image.processors) > 1:
        used = entry.partition(" ")[0]
        note(ImportantNote(f"the archive has images for {' and '.join(image.processors)}; the job uses {used}"))
    if hidden := [path for path in image.tree.hidden_files if not path.startswith("/tmp/")]:
        note(ImportantNote(_describe_hidden_files(hidden)))


def _describe_hidden_files(paths: Sequence[str]) -> str:
    folders = sorted({"/" + path.split("/")[1] for path in paths})
    shown = ", ".join(repr(path[:80]) for path in paths[:HIDDEN_FILES_SHOWN])
    if len(paths) > HIDDEN_FILES_SHOWN:
        shown += f" and {len(paths) - HIDDEN_FILES_SHOWN:,} more"
    return (
        f"each run gets a new {' and '.join(folders)}, so the command does not see the image's {shown}; "
        "if it needs them, move them to another directory of the image, such as /opt"
    )


def _list_named_versions(image: CheckedImage, program: str) -> tuple[int, ...]:
    """Return the versions of the entry that can run `program`, all of which count in the job's fingerprint. Versions 1
    and 2 hide the image's /tmp, and version 1 has no large images."""
    if image.tree.needs_version_3 or program.startswith("/tmp/"):
        return (3,)
    return (3, 2) if image.is_large else (3, 2, 1)


def _list_entries(
    image: CheckedImage, shims: Mapping[int, int], folder: str, *, is_pinned: bool
) -> list[tuple[str, str]]:
    """Return the kinds and entries with which the image can start in `folder`, best first. `shims` has their versions,
    each with the edition of its shim."""
    has_workdir = bool(folder) and not folder.startswith("/tmp/")
    found = []
    for kind in (PINNED_CONTAINER, CONTAINER) if is_pinned else (CONTAINER,):
        for version, edition in shims.items():
            in_workdir = has_workdir and version == 1
            pins = pins_digest(edition) if kind == PINNED_CONTAINER else b""
            entry = container_entry(image.settings.processor, in_workdir=in_workdir, version=version, pins=pins)
            found.append((kind, entry))
    others = (name for name in image.disk_bytes if name != image.settings.processor)
    return found + [(CONTAINER, container_entry(name, version=3)) for name in others]


def _build_program(image: CheckedImage, kind: str, entry: str, *, repeatable: bool) -> tuple[Program, bytes]:
    """Return the program that runs the image with this entry, and its bytes."""
    module, digest = image.content, image.digest
    if image.is_large:
        disk_bytes = image.tree.older_disk_bytes
        if entry_version(entry) >= 3:
            disk_bytes = image.disk_bytes[entry.partition(" ")[0]]
        module = msgspec.json.encode(LargeImage(image.digest, disk_bytes))
        digest = blob_digest(module)
    program = Program(
        kind=kind,
        digest=digest,
        size_bytes=len(module),
        profile=REPEATABLE if repeatable else "command",
        entry=entry,
        wasm_tier="none",
        dependencies=(),
        given=GIVEN,
    )
    return program, module


def _image_folder(image: SavedImage, tree: RootTree, given: Sequence[str]) -> str:
    """Return the image's directory in which the command starts, or "" for the directory of the job's files. A user's
    command (`given`) that names nothing in the image's directory starts among the job's files."""
    words = [word for part in given or image.command for word in part.split() if word[0] != "/" and word.strip("./")]
    named = [word for word in words if tree.has(f"{tree.folder}/{word}") or tree.has(f"{tree.folder}/{word}.py")]
    if tree.folder and (named or not given or tree.folder == f"/{WORK}"):
        return tree.folder
    if not given and (lost := next(filter(tree.file, named), "")):
        fix = f"pass the command after --, with the full path {posixpath.normpath('/' + lost)[:80]!r}"
        raise InvalidField(
            "the image's own command expects to start in /, but a job cannot start there", field="command", fix=fix
        )
    return ""


def _find_home(image: CheckedImage, note: Callable[[str], None]) -> str:
    """Return the home of the image's USER, which Docker takes from /etc/passwd, or "" if that home is empty."""
    if not (file := image.tree.file("/etc/passwd")):
        return ""
    processor, user = image.settings.processor, image.settings.user.partition(":")[0] or "0"

    def find(stream: IO[bytes]) -> str:
        saved = read_images(stream)[processor]
        accounts = (line.split(":") for line in _read_file(saved, file).decode(errors="replace").splitlines())
        return next((fields[5] for fields in accounts if fields[6:] and user in (fields[0], fields[2])), "")

    home: str = image.recall(f"home {processor} {user}", find, note)
    is_path = home.startswith("/") and home.strip("/") and home.isprintable()
    return home if is_path and image.tree.list_folder(home) else ""


def _list_places(name: str, search_path: str, start: str) -> list[str]:
    """Return the paths at which the sandbox looks for a program."""
    places = [name] if "/" in name else [f"{folder or '.'}/{name}" for folder in search_path.split(":")]
    return [posixpath.join(start or f"/{WORK}", place) for place in places]


def _program_path(tree: RootTree, name: str, search_path: str, start: str) -> str:
    """Return the program's path in the image, or "" if it can only be one of the job's own files."""
    paths = _list_places(name, search_path, start)
    found = next(filter(tree.can_execute, paths), "")
    if not found and not any(path.startswith((f"/{WORK}/", f"{start or WORK}/")) for path in paths):
        fix = "pass its full path in the image, or ./NAME for a file that you send"
        raise InvalidField(f"the image has no program {name[:80]!r}", field="command", fix=fix)
    return found.replace("/./", "/")


def can_pin(image: CheckedImage, program: str, note: Callable[[str], None]) -> bool:
    """Return whether the image supports the determinism shim, which fixes the clock and random numbers. Notify the user
    if the shim cannot affect the image or `program`, the command's path in the image (which may be empty)."""
    processor = image.settings.processor

    def read(stream: IO[bytes]) -> SavedImage:
        return read_images(stream)[processor]

    if why := image.recall(f"pins {processor}", lambda stream: _find_image_obstacle(read(stream), image.tree), note):
        note(f"the image {why}, so it {UNPINNED_NOTE}")
        return False
    if file := image.tree.file(program):
        question = f"pins {processor} {file}"
        why = image.recall(question, lambda stream: _find_program_obstacle(_read_file(read(stream), file)), note)
    if why:
        note(f"{program[:80]!r} {why}, so it {UNPINNED_NOTE}")
    return True


def _find_image_obstacle(image: SavedImage, tree: RootTree) -> str:
    if image.processor != PINNED_PROCESSOR:
        return f"is for {image.processor}"
    if not tree.takes_preload():
        return f"has its own /{PRELOAD}"
    paths = [f"/{path}" for path, _ in tree.walk() if not path.startswith("tmp/")]
    if any("/ld-musl-" in path for path in paths) and not tree.file("/lib64/ld-linux-x86-64.so.2"):
        return "has musl instead of glibc"
    found = {file for path in paths if path.endswith("/libc.so.6") and (file := tree.file(path))}
    if not found:
        return "has no glibc, as is usual for static and Go programs"
    is_new = any(f"GLIBC_{GLIBC_MIN}\0".encode() in _read_file(image, file) for file in found)
    return "" if is_new else f"has a glibc older than {GLIBC_MIN}"


def _find_program_obstacle(content: bytes) -> str:
    """Return why the determinism shim cannot affect this executable, or "". See elf(5) for the header's layout."""
    if not content.startswith(b"\x7fELF"):
        return ""
    if b"\xff Go buildinf:" in content:
        return "is a Go program"
    first, count = int.from_bytes(content[32:40], "little"), int.from_bytes(content[56:58], "little")
    if not any(content.startswith(_PT_INTERP, first + number * _SEGMENT_BYTES) for number in range(count)):
        return "is linked statically"
    return "is linked with musl" if b"/ld-musl-" in content[:4096] else ""


@wrap_archive_errors()
def _read_file(image: SavedImage, file: LayerFile) -> bytes:
    header, tar = next(found for place, found in enumerate(entries(image.layers[file.layer])) if place == file.place)
    stream = tar.extractfile(header)
    assert stream is not None
    return b"".join(islice(iter(lambda: stream.read(PIECE_BYTES), b""), PIECES_MAX))


# An image is checked once. The results stay in the user's cache for as long as the file is unchanged.


class CheckedImage:
    """A saved image that providers accept. `stamp` changes with the file; a pipe has none, and must be small. `content`
    is empty if the file is too large to be sent inline. `settings` omits the layers.

    The archive has an image for each of the `processors`. `settings` and `tree` describe the preferred one. A job has
    one command and one environment, so it can use another image only if that starts in the same way. `disk_bytes` has
    the unpacked size of each image that it can use, by processor.
    """

    def __init__(self, path: Path, stamp: str, note: Callable[[str], None]) -> None:
        self.path = path
        self.status = path.stat()
        self.content = _read_inline(path) if not stamp or self.status.st_size <= INLINE_BYTES_MAX else b""
        self._stamp = stamp
        self._has_noted_check = False
        self._folder = cache_folder() / "images" / blob_digest(stamp.encode() or self.content).hex()
        digest, settings, tree, self.processors, sizes = self.recall(f"images for {machine_name()}", _check, note)
        self.digest = Digest(bytes.fromhex(digest))
        self.settings = SavedImage(*settings)
        self.tree = RootTree.restore(tree)
        unpacked_bytes = max(self.tree.layer_bytes, self.tree.disk_bytes)
        is_too_full = unpacked_bytes > INLINE_UNPACKED_BYTES_MAX or self.tree.entry_count > INLINE_ENTRIES_MAX
        self.is_large = is_too_full or not self.content
        self.disk_bytes: dict[str, int] = {
            name: size for name, size in sizes.items() if self.is_large or size <= INLINE_UNPACKED_BYTES_MAX
        }
        if self.is_large and not stamp:
            raise TooLarge("the image unpacks to too much to be read from a pipe", field=FIELD, fix=SAVE_TO_FILE)

    def recall(self, question: str, compute: Callable[[IO[bytes]], Any], note: Callable[[str], None]) -> Any:
        """Return the result of `compute` on the file, cached as JSON under `question`. One process computes it."""
        saved = self._folder / blob_digest(f"{__version__} {question}".encode(errors="replace")).hex()
        with lock_folder(self._folder, is_required=False):
            with contextlib.suppress(OSError, ValueError):
                return json.loads(saved.read_bytes())
            slow = threading.Timer(SLOW_CHECK_S, self._note_check, [note])
            slow.start()
            try:
                with self.path.open("rb") if self._stamp else io.BytesIO(self.content) as stream:
                    answer = json.dumps(compute(stream))
            finally:
                slow.cancel()
            if self._stamp and self._stamp != _stamp_file(self.path):
                fix = "wait until nothing writes to it, then try again"
                raise UnreadableFile(f"{self.path} changed while it was read", field=FIELD, fix=fix)
            with contextlib.suppress(OSError, WorldError):  # without a cache, the next command only takes longer
                replace_file(saved, answer.encode())
                for old in sorted(self._folder.parent.iterdir(), key=os.path.getmtime)[:-IMAGES_KEPT]:
                    shutil.rmtree(old)
        return json.loads(answer)

    def _note_check(self, note: Callable[[str], None]) -> None:
        if not self._has_noted_check:
            self._has_noted_check = True
            note(ProgressNote(f"checking the image ({file_size(self.status.st_size)}), once"))


_loaded: LRUCache[tuple[Path, str], CheckedImage] = LRUCache(2)


def check_image(path: Path, note: Callable[[str], None]) -> CheckedImage:
    """Return the checked image at `path`, which is cached for all drafts of this process. Raises a UserError."""
    try:
        key = (path.absolute(), _stamp_file(path))
        with _loading:
            if key not in _loaded or not key[1]:
                _loaded[key] = CheckedImage(*key, note)
            return _loaded[key]
    except OSError as error:
        raise UnreadableFile(f"{path}: {error.strerror}", field=FIELD, fix="pass a file that you can read") from None


def _stamp_file(path: Path) -> str:
    """Return a string that changes with each write to the file, or "" if it is not a regular file."""
    facts = path.stat()
    if not stat.S_ISREG(facts.st_mode):
        return ""
    if abs(time.time() - facts.st_ctime) < TICK_S:  # another write could still get the same timestamp
        time.sleep(TICK_S)
    return f"{facts.st_dev} {facts.st_ino} {facts.st_size} {facts.st_mtime_ns} {facts.st_ctime_ns}"


def _read_inline(path: Path) -> bytes:
    try:
        return content_of(path, FIELD, INLINE_BYTES_MAX)
    except TooLarge as error:
        raise TooLarge(f"{path}: {error.message}", field=FIELD, limit=error.limit, fix=SAVE_TO_FILE) from None


def _check(stream: IO[bytes]) -> tuple[str, SavedImage, dict[str, Any], list[str], dict[str, int]]:
    """Return the digest, settings, tree, processors and sizes that `CheckedImage` describes."""
    images = read_images(stream)
    # Prefer the image that earlier releases took, then the one that runs on this machine, then amd64.
    here = PROCESSORS.get(machine_name())
    image, *others = sorted(images.values(), key=lambda one: (one.needs_version_3, one.processor != here))
    tree = RootTree(image, 3)
    sizes = {image.processor: tree.disk_bytes}
    for other in others:
        is_alike = all(getattr(other, name) == getattr(image, name) for name in START_SETTINGS)
        with contextlib.suppress(UserError):  # an image that providers would refuse is no alternative
            if is_alike and (other_tree := RootTree(other, 3)).folder == tree.folder:
                sizes[other.processor] = other_tree.disk_bytes
    return stream_digest(stream).hex(), image._replace(layers=()), vars(tree), list(images), sizes
