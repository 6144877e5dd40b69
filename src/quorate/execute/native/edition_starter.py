"""Builds the starter (the code that runs before a job's script) from an edition's sources and the job's settings.

The starter has two files. A short script holds the settings and loads the *image*. The image is the same for all jobs,
and holds the sources and bytecode of the starter's modules. `StarterImages` builds and caches it.
"""

from __future__ import annotations

from collections.abc import Collection
from functools import cache, lru_cache
from pathlib import Path

import msgspec

from quorate.crypto.digests import digest
from quorate.errors import InvalidField
from quorate.execute.starter_packing import StarterSources, join_loader, plain_sources
from quorate.guest.starter import OWN_FILE
from quorate.model.runs.run_settings import SETTINGS_FILE, RunSettings, Step
from quorate.model.runs.workspace import RunFile, Workspace
from quorate.model.serialization.codec import decode

IMAGE = "/dev/job/starter"
COMPILED_MODULES = (
    *("working_folder", "lookups", "native", "interpreter", "journal", "missed_packages", "static_findings"),
    *("native_zone", "project", "data_links", "commands", "chunk", "chunk_template", "chunk_tree", "saved_files"),
    *("unseeded_random", "secret_libraries", "for_random", "for_numpy_random", "for_locale", "for_socket"),
    *("handover", "variables", "processor_count", "file_times", "package_lookups"),
)
"""The frequently used modules. Only these get bytecode, because every run copies the image several times."""
_IMAGE_WRITER = f"""
import marshal, sys
from _frozen_importlib_external import MAGIC_NUMBER
core, *words = sys.stdin.buffer.read().decode().split("\\0")
texts = dict(zip(words[::2], words[1::2]))
codes = {{"_starter": marshal.dumps(compile(core, {OWN_FILE!a}, "exec"))}}
for name in filter(texts.get, {COMPILED_MODULES!a}):
    codes["_starter." + name] = marshal.dumps(compile(texts[name], "{OWN_FILE}/_starter." + name, "exec"))
sys.stdout.buffer.write(marshal.dumps((MAGIC_NUMBER, codes, core, texts), 2))
"""
"""Writes the image, with the runtime's base Python. Every Python can read version 2 of the marshal format."""
_IMAGE_LOADER = f"""
def load():
    import marshal
    from _frozen_importlib_external import MAGIC_NUMBER
    with open({IMAGE!a}, "rb", 0) as file:
        magic, codes, core, texts = marshal.loads(file.read())
    codes = codes if magic == MAGIC_NUMBER else {{}}
    exec(marshal.loads(codes[__name__]) if codes else compile(core, {OWN_FILE!a}, "exec"), globals())
    sources.update(texts)
    compiled.update(codes)
load()
"""
"""The code that loads the image into the starter's core module. On another Python version it compiles the sources."""
_MAIN_MODULES = {"module": "_starter.project", "notebook": "_starter.ipython_notebook", "function": "quorate.calling"}


class Starter(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """All code of an edition that runs in a jail, except for the determinism shim. `make release` stores it as JSON."""

    sources: StarterSources
    image_writer: str
    image_loader: str

    def compute_digest(self) -> bytes:
        """Return the starter's digest for the edition's name, since different starters can give different results."""
        return digest("native starter", msgspec.msgpack.encode(msgspec.structs.astuple(self)))


@cache
def read_starter(frozen: Path | None) -> Starter:
    """Return the starter stored in the file `frozen`, or else the current one from `guest/starter/`."""
    if frozen:
        return msgspec.json.decode(frozen.read_bytes(), type=Starter)
    return Starter(plain_sources(True), _IMAGE_WRITER, _IMAGE_LOADER)


def settings_of(workspace: Workspace) -> RunSettings:
    """Return the job's settings. Raise InvalidField if they are missing, and MalformedBytes if they are invalid."""
    content = next((file.content for file in workspace.files if file.path == SETTINGS_FILE), None)
    if content is None or workspace.name != SETTINGS_FILE:
        raise InvalidField(
            "the job has no settings file, which tells the native runtime which scripts to run",
            field="workspace",
            fix=f"send them as {SETTINGS_FILE}",
        )
    return _decode_settings(content)


@lru_cache(maxsize=2)
def _decode_settings(content: bytes) -> RunSettings:
    """Decode the settings. This is cached, because they list every file and each step reads them many times."""
    return decode(content, RunSettings)


def edition_starter(starter: Starter, settings: RunSettings, variables: Collection[str]) -> RunFile:
    """Return the starter's short script. `variables` names the environment variables that the user has set."""
    adapted = starter.sources.adapted
    defaults = {"HOME": settings.home, "MPLCONFIGDIR": "/tmp/.matplotlib"}  # keep its cache out of the results
    return join_loader(
        ascii(starter.image_loader),
        {
            "folder": settings.folder,
            "home": settings.home,
            "empty": list(settings.empty_folders),
            "environment": {name: value for name, value in defaults.items() if name not in variables},
            "steps": [_step_settings(step) for step in settings.steps],
            "needs": settings.preloaded_modules,
            "parts": _parts(settings),
            "adapted": adapted,
            "mentioned": adapted,
            "sources": {},
            "patterns": list(settings.patterns),
            "seed": settings.seed.hex(),  # `chunk.py` seeds its calls from a hash of this script
            "skips_missing": settings.skips_missing,
        },
    )


def _step_settings(step: Step) -> dict[str, object]:
    main: tuple[str, ...] = ()
    if step.kind in _MAIN_MODULES:
        main = (_MAIN_MODULES[step.kind], step.module) if step.kind == "module" else (_MAIN_MODULES[step.kind],)
    return {
        "kind": step.kind,
        "script": step.path,
        "folders": step.import_folders,
        "main": main,
        "arguments": list(step.arguments),
    }


def _parts(settings: RunSettings) -> dict[str, object]:
    """Return the argument for each starter module's `begin` function, in the order in which they are called."""
    parts: dict[str, object] = {"static_findings": list(settings.findings)}
    if settings.root_names:
        parts["root_names"] = list(settings.root_names)
    if settings.zone:
        parts["native_zone"] = (settings.zone_name, settings.zone)
    if settings.file_times:
        parts["file_times"] = {item.path: item.modified_ns for item in settings.file_times}
    parts |= dict.fromkeys(settings.observers)
    if settings.import_folders:
        parts["project"] = (list(settings.import_folders), [])
    return parts | {"missed_packages": None, "lookups": None}
