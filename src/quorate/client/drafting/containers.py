"""Makes a program of a saved container image. What every provider would refuse is refused here, before anything is
sent."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from quorate.client.drafting.container_pins import can_pin
from quorate.client.drafting.input_sources import content_of
from quorate.crypto.digests import blob_digest
from quorate.errors import InvalidField, PolicyRefused, TooLarge
from quorate.execute.containers.archive import FIELD, SavedImage, read_image
from quorate.execute.containers.layers import WORK, RootTree
from quorate.execute.containers.task import container_entry
from quorate.execute.determinism.pinning import pins_digest
from quorate.execute.wasm.compile_limits import DEFAULT as GUARD
from quorate.model.program import CONTAINER, GIVEN, PINNED_CONTAINER, REPEATABLE, Program

USUAL_ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/tmp"}
REGISTRY_NAME = re.compile(r"[a-z0-9][\w./:@-]*")
ARCHIVE_SUFFIXES = (".tar", ".gz", ".tgz", ".zst", ".oci")


class ContainerStart(NamedTuple):
    """`command` and `environment` are complete. `choices` has the programs with their bytes, the best first."""

    choices: tuple[tuple[Program, bytes], ...]
    command: Sequence[str]
    environment: Mapping[str, str]


def container_start(
    image: str | os.PathLike[str],
    command: Sequence[str],
    environment: Mapping[str, str],
    *,
    repeatable: bool,
    note: Callable[[str], None],
) -> ContainerStart:
    """Without a `command`, the image's own runs. Raises a UserError."""
    archive = _archive(os.fspath(image))
    saved = read_image(archive)
    tree = RootTree(saved)
    own = {name: value for name, _, value in (entry.partition("=") for entry in saved.environment)}
    environment = {**USUAL_ENVIRONMENT, **own, **environment}
    folder = _image_folder(saved, tree, command, note)
    command = command or saved.command
    if not command:
        raise InvalidField(
            "the image does not specify a command to run",
            field="command",
            fix="pass the command after --, as in: -- tool in.svg",
        )
    path = _program_path(tree, command[0], environment["PATH"], folder)
    program = Program(
        kind=CONTAINER,
        digest=blob_digest(archive),
        size_bytes=len(archive),
        profile=REPEATABLE if repeatable else "command",
        entry=container_entry(saved.processor, in_workdir=bool(folder)),
        wasm_tier="none",
        dependencies=(),
        given=GIVEN,
    )
    choices = [(program, archive)]
    if repeatable and can_pin(saved, tree, path, note):
        entry = container_entry(saved.processor, in_workdir=bool(folder), pins=pins_digest())
        choices.insert(0, (msgspec.structs.replace(program, kind=PINNED_CONTAINER, entry=entry), archive))
    return ContainerStart(tuple(choices), command, environment)


def _image_folder(image: SavedImage, tree: RootTree, given: Sequence[str], note: Callable[[str], None]) -> str:
    """The folder of the image in which the command starts. A `given` command that names nothing there starts among the
    job's files alone, as it does at providers of release 0.2.0."""
    words = [word for part in given or image.command for word in part.split() if word[0] != "/" and word.strip("./")]
    named = [word for word in words if tree.has(f"{tree.folder}/{word}") or tree.has(f"{tree.folder}/{word}.py")]
    if tree.folder and (named or not given or tree.folder == f"/{WORK}"):
        return tree.folder
    if not given and (lost := next(filter(tree.file, named), "")):
        fix = f"pass the command after --, with the full path {os.path.normpath('/' + lost)[:80]!r}"
        raise InvalidField(
            "the image's own command expects to start in /, but a job cannot start there", field="command", fix=fix
        )
    if image.working_dir.strip("/") not in ("", WORK):
        note(f"the command starts in /{WORK}, not in the image's WORKDIR {image.working_dir[:80]!r}")
    return ""


def _archive(name: str) -> bytes:
    if not os.path.lexists(name) and REGISTRY_NAME.fullmatch(name) and not name.endswith(ARCHIVE_SUFFIXES):
        raise PolicyRefused(
            f"{name} is not a file, and Quorate does not pull images from a registry",
            field=FIELD,
            fix=f"run docker save {name} -o tool.tar, then pass --container tool.tar",
        )
    try:
        return content_of(Path(name), FIELD, GUARD.module_bytes, "build it on a smaller base image")
    except TooLarge as fault:
        fix = "compress it with gzip or zstd, or use a smaller base image"
        raise TooLarge(f"{name}: {fault.message}", field=FIELD, limit=fault.limit, fix=fix) from None


def _program_path(tree: RootTree, name: str, search_path: str, start: str) -> str:
    """Empty if the program can only be among the files that are sent."""
    places = [name] if "/" in name else [f"{folder or '.'}/{name}" for folder in search_path.split(":")]
    paths = [os.path.join(start or f"/{WORK}", place) for place in places]
    found = next(filter(tree.can_execute, paths), "")
    if not found and not any(path.startswith((f"/{WORK}/", f"{start or WORK}/")) for path in paths):
        fix = "pass its full path in the image, or ./NAME for a file that you send"
        raise InvalidField(f"the image has no program {name[:80]!r}", field="command", fix=fix)
    return found.replace("/./", "/")
