"""Packs a script for a job: with the modules beside it that it imports, its packages, and the runtimes that can run
it."""

from __future__ import annotations

import ast
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from quorate import guest
from quorate.client.drafting.files import Named, placed
from quorate.client.drafting.python.checks import ImportedModule, ScriptFault, problems_in
from quorate.client.drafting.python.packages.choice import Importer, packages_for
from quorate.client.drafting.python.reading import PythonFile, Reach, parsed
from quorate.client.drafting.sources import content_of
from quorate.errors import BadScript
from quorate.execute.runtimes.published import PublishedRuntime, published, runtime_named
from quorate.model.job import INPUT_BYTES_MAX
from quorate.model.workspace import PACKAGES, path_fault

WARNINGS_MAX = 3


class Script(NamedTuple):
    """`path` is its place in the job. Its imports start from `folder` on this machine. The rest is for a function: its
    name, the `package` and the `whole` source of its module, and the modules that its arguments need. A script that
    `is_alone` gets no package from its project or from this machine."""

    path: str
    source: bytes
    folder: Path
    function: str = ""
    package: str = ""
    whole: bytes = b""
    needs: tuple[str, ...] = ()
    is_alone: bool = False


class PackedScript(NamedTuple):
    """The files to send, and the runtimes that can run them, the richest first."""

    files: dict[str, bytes]
    runtimes: list[PublishedRuntime]


def script_at(named: Named) -> Script:
    path, source = placed(named)
    content = content_of(source, "program", INPUT_BYTES_MAX)
    return Script(source.name if path_fault(path) else path, content, source.resolve().parent)


def packed_script(script: Script, runtime: str, sent: Sequence[str], note: Callable[[str], None]) -> PackedScript:
    """`runtime` is a name, or empty for any. `sent` has the paths of the job's other files. Raises BadScript or
    MissingPackage."""
    runtimes = [runtime_named(runtime)] if runtime else list(published())
    whole = script.whole or script.source
    importer = Importer(script.path, whole, None if script.is_alone else script.folder, bool(script.function))
    sources = ScriptSources(script, sent, is_newer=importer.has_block and b"requires-python" in whole)
    own = {name for path in sent if path.endswith(".py") for name in path[:-3].split("/")}
    foreign = [module for module in sources.imported if module.name not in own]
    packages, runtimes, refused = packages_for(importer, foreign, runtimes, note)
    if script.function or any(module.name == "quorate" for module in sources.imported):
        names = "*.py" if script.function else "__init__.py"
        packages |= {f"quorate/{path.name}": path.read_bytes() for path in Path(guest.__file__).parent.glob(names)}
    brought = {path.partition("/")[0].removesuffix(".py") for path in packages}
    # The lists of the runtimes have only public modules.
    needed = [module for module in foreign if module.name not in brought and not module.name.startswith("_")]
    lacks = {each.name: [module for module in needed if module.name not in each.modules] for each in runtimes}
    worst = {name: sorted((each.reach for each in found if each.reach), reverse=True) for name, found in lacks.items()}
    best = [each for each in reversed(runtimes) if worst[each.name] == min(worst.values())]
    missing = [refused.get(module.name) or module.missing(best[0].name) for module in lacks[best[0].name]]
    report_faults([*missing, *sources.problems], note)
    return PackedScript(sources.files | {PACKAGES + path: content for path, content in packages.items()}, best)


def report_faults(problems: list[ScriptFault], note: Callable[[str], None]) -> None:
    for problem in problems:
        if problem.reach is Reach.SURELY:
            raise problem.error
    lines = list(dict.fromkeys(str(problem.error) for problem in problems if problem.reach is Reach.PERHAPS))
    for line in lines[:WARNINGS_MAX]:
        note(line)
    if rest := lines[WARNINGS_MAX:]:
        note(f"{len(rest)} more warnings, the next at {rest[0].partition(': ')[0]}")


class ScriptSources:
    """The script and the user's modules that it imports. If it `is_newer` than this Python, its syntax may be too."""

    def __init__(self, script: Script, sent: Sequence[str], is_newer: bool) -> None:
        self._script, self._sent, self._is_newer = script, sent, is_newer
        self._reached = {script.path: Reach.SURELY}
        self.files = {} if script.function else {script.path: script.source}
        self.imported = [ImportedModule(name, script.function, Reach.SURELY) for name in script.needs]
        self.problems: list[ScriptFault] = []
        self._read(script.path, script.source, script.package, Reach.SURELY)

    def _read(self, path: str, source: bytes, package: str, reach: Reach) -> None:
        try:
            tree = parsed(path, source)
        except BadScript as fault:
            self.problems.append(ScriptFault(min(reach, Reach.PERHAPS) if self._is_newer else reach, fault))
            return
        is_main = path == self._script.path
        file = PythonFile(path, tree, is_main=is_main, called=self._script.function if is_main else "")
        self.problems += problems_in(file, reach, self._sent)
        searches = any(isinstance(node, ast.Attribute) and file.dotted(node) == "sys.path" for node in file.reach)
        for name, node in file.imports(package):
            surely, top = min(reach, file.reach[node]), name.partition(".")[0]
            own = [] if top == "quorate" else list(self._beside(name))
            for module in own:
                self._follow(module, surely)
            if not own:
                surely = min(surely, Reach.PERHAPS) if searches else surely
                self.imported.append(ImportedModule(top, f"{path}, line {node.lineno}", surely))

    def _beside(self, name: str) -> Iterator[PurePosixPath]:
        """The files in the script's folder that an import of `name` runs."""
        names = name.split(".")
        for stem in ("/".join(names[: end + 1]) for end in range(len(names))):
            found = [path for path in (f"{stem}/__init__.py", f"{stem}.py") if (self._script.folder / path).is_file()]
            yield from map(PurePosixPath, found[:1])

    def _follow(self, module: PurePosixPath, reach: Reach) -> None:
        path = str(PurePosixPath(self._script.path).parent / module)
        if self._reached.get(path, -1) < reach:
            self._reached[path] = reach
            self.files[path] = content_of(self._script.folder / module, "program", INPUT_BYTES_MAX)
            self._read(path, self.files[path], ".".join(module.parts[:-1]), reach)
