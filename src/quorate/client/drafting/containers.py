"""Makes a program of a saved container image. What every provider would refuse is refused here, before anything is
sent."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.client.drafting.sources import content_of
from quorate.crypto.digests import blob_digest
from quorate.errors import InvalidField, PolicyRefused, TooLarge
from quorate.execute.containers.archive import FIELD, read_image
from quorate.execute.containers.tree import WORK, RootTree
from quorate.execute.wasm.guard import DEFAULT as GUARD
from quorate.model.program import CONTAINER, GIVEN, REPEATABLE, Program

USUAL_ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/tmp"}
REGISTRY_NAME = re.compile(r"[a-z0-9][\w./:@-]*")
ARCHIVE_SUFFIXES = (".tar", ".gz", ".tgz", ".oci")


class ContainerStart(NamedTuple):
    """`command` and `environment` are complete, so a provider needs nothing from the settings of the image."""

    program: Program
    archive: bytes
    command: Sequence[str]
    environment: Mapping[str, str]


def container_start(
    image: str | os.PathLike[str], command: Sequence[str], environment: Mapping[str, str], *, repeatable: bool
) -> ContainerStart:
    """Without a `command`, the image's own runs. Raises a UserError."""
    archive = _archive(os.fspath(image))
    saved = read_image(archive)
    tree = RootTree(saved)
    own = {name: value for name, _, value in (entry.partition("=") for entry in saved.environment)}
    environment = {**USUAL_ENVIRONMENT, **own, **environment}
    command = command or saved.command
    if not command:
        raise InvalidField("the image names none", field="command", fix="give it after --, as in: -- tool in.svg")
    _require_command(tree, command[0], environment["PATH"])
    program = Program(
        kind=CONTAINER,
        digest=blob_digest(archive),
        size_bytes=len(archive),
        profile=REPEATABLE if repeatable else "command",
        entry=saved.processor,
        wasm_tier="none",
        dependencies=(),
        given=GIVEN,
    )
    return ContainerStart(program, archive, command, environment)


def _archive(name: str) -> bytes:
    if not os.path.lexists(name) and REGISTRY_NAME.fullmatch(name) and not name.endswith(ARCHIVE_SUFFIXES):
        raise PolicyRefused(
            f"{name} is no file, and nothing is pulled from a registry",
            field=FIELD,
            fix=f"docker save {name} -o tool.tar, then --container tool.tar",
        )
    try:
        return content_of(Path(name), FIELD, GUARD.module_bytes)
    except TooLarge as fault:
        fix = "compress it with gzip, or use a smaller base image"
        raise TooLarge(f"{name}: {fault.message}", field=FIELD, limit=fault.limit, fix=fix) from None


def _require_command(tree: RootTree, name: str, search_path: str) -> None:
    places = [name] if "/" in name else [f"{folder or '.'}/{name}" for folder in search_path.split(":")]
    may_be_sent = any(not place.startswith("/") or place.startswith(f"/{WORK}/") for place in places)
    if not may_be_sent and not any(map(tree.can_execute, places)):
        fix = "give its whole path in the image, or ./NAME for a file that you send"
        raise InvalidField(f"the image has no program {name[:80]!r}", field="command", fix=fix)
