"""`quorate run --bundle` accepts each option that a message of a project run suggests."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from tests.support.repository import SOURCE

from quorate.cli.options.modes import Mode
from quorate.cli.options.option_checks import list_honoured
from quorate.errors import Options

PLACES = ("environments/**/*.py", "scripts/**/*.py", "publishing/**/*.py", "guest/starter/step_failures.py")
ELSEWHERE = {
    "--container": ("environments/pure/package.py", "scripts/languages/python/unsupported_calls.py"),
    "--privacy": ("scripts/languages/python/preflight_checks.py",),
    "--explicit": ("environments/conda/solving.py",),
    "--format": ("environments/wheels/declared_packages.py",),
    "--away": ("publishing/projects/project_jobs.py",),
    "--allow": ("publishing/needed_limits.py", "publishing/reruns/rerunning.py"),
    "--network": ("publishing/needed_limits.py", "publishing/packages.py", "publishing/reruns/rerunning.py"),
    "--opening": ("publishing/reruns/rerun_inputs.py",),
    "--packages": ("publishing/packages.py",),
    "--save-packages": ("publishing/carried_sources.py", "publishing/packages.py", "publishing/reruns/rerunning.py"),
    "--sample": ("publishing/reruns/rerunning.py",),
    "--sign": ("publishing/reruns/rerunning.py", "publishing/ssh_signing.py"),
}
"""The files that suggest an option only for WebAssembly, for secret shares, conda, pip, providers or a rerun."""


def list_fixes(path: Path) -> Iterator[str]:
    """Yield the source of each value that is named or passed as a fix, of each obstacle, and of texts with `fix:`."""
    for node in ast.walk(ast.parse(path.read_text("utf-8"))):
        match node:
            case ast.keyword(arg=str(name), value=value) | ast.Assign(targets=[ast.Name(name)], value=value):
                yield from [ast.unparse(value)] if re.search("(?i)fix$|^(_skip|nearest)$", name) else ()
            case ast.Call(func=ast.Name("Options") | ast.Attribute(attr="Options"), keywords=keywords):
                yield Options(*(keyword.arg for keyword in keywords if keyword.arg)).for_command_line()
            case ast.Call(func=ast.Name("Obstacle")):
                yield ast.unparse(node)
            case ast.Constant(str(text)):
                yield text.partition("fix:")[2]


def test_a_bundle_accepts_each_suggested_option() -> None:
    suggested: dict[str, set[str]] = {}
    for path in (path for pattern in PLACES for path in SOURCE.glob(pattern)):
        for option in re.findall(r"(?<![\w-])--[a-z][a-z-]+", "\n".join(list_fixes(path))):
            suggested.setdefault(option, set()).add(path.relative_to(SOURCE).as_posix())
    assert {"--nearest-versions", "--skip-missing", "--disclose"} <= suggested.keys()
    accepted = {"--here", "--json", *list_honoured(Mode.BUNDLE), *list_honoured(Mode.SAVE)}
    refused = {option: tuple(sorted(files)) for option, files in suggested.items() if option not in accepted}
    assert {option: files for option, files in refused.items() if not {*files} <= {*ELSEWHERE.get(option, ())}} == {}
