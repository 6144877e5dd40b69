"""Describes the project's environment to a job, for commands such as `uv run` or `conda activate` in its scripts.

When such a command runs, `guest/starter/environment_tools.py` uses the description to decide whether the job already
has what the command requests.
"""

from __future__ import annotations

import json
import os
import re
import tomllib
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from quorate.environments.projects.local_pythons import environments, text_of
from quorate.environments.projects.project import folders_above, normalised
from quorate.files.operating_system import relative_path
from quorate.files.user_notes import ImportantNote
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.scripts.languages.shell.commands import environments_named_in, is_environment
from quorate.scripts.steps.job_packages import JobNeeds
from quorate.scripts.steps.step_imports import needs_python
from quorate.scripts.steps.step_projects import StepProjects

FACTS_FILE = PACKAGES + "environment.json"
_LISTS_PACKAGES = re.compile(r"(?m)^\[(project|tool\.poetry|packages)\b")
_ENTERS = re.compile(r"\b(uv|poetry|pipenv|pdm|(micro)?mamba|conda|pip3?|activate|venv|setup\.py)\b")


def describe_environment(
    shell_text: str, needs: JobNeeds, versions: Mapping[str, str], note: Callable[[str], None]
) -> tuple[RunFile, ...]:
    """Return the description file as a tuple, which is empty unless a shell script or Makefile seems to need it."""
    links = environments_named_in(shell_text)
    if not (needs.folder and (links or _ENTERS.search(shell_text))):
        return ()
    files = StepProjects(needs, has_python=needs_python(needs)).python
    locked = [*(files.project.files_read if files.project else ()), *filter(None, [files.python_source])]
    names = [each.name for each in environments(needs.folder) if each.name][:1]
    names += re.findall(r"(?m)^name: *[\"']?([\w.-]+)", text_of(files.python_source)) if files.python_source else ()
    for link in links:
        if is_environment(Path(os.path.expanduser(link))) and Path(link).name not in names:
            fix = "activate it before you start the job, or list them in requirements.txt"
            note(ImportantNote(f"the job's own packages stand in for those of {link}; if they differ, {fix}"))
    nearby = (folder / name for folder in folders_above(Path.cwd()) for name in ("pyproject.toml", "Pipfile"))
    projects = [path for path in nearby if _LISTS_PACKAGES.search(text_of(path))]
    facts: dict[str, object] = {
        "links": links,
        "locked": sorted(map(relative_path, locked)),
        "projects": list(map(relative_path, projects)),
        "names": [name for name in names if name in shell_text],
        "shortcuts": sorted({name for path in projects for name in _shortcuts_in(path)}),
        "has_dotenv": any(os.path.isfile(path.with_name(".env")) for path in projects if path.name == "Pipfile"),
        "versions": {normalised(name): versions[name] for name in sorted(versions)},
    }
    if package := needs.own_package:
        facts["builds"] = {relative_path(package.folder): package.backend}
    return (RunFile(FACTS_FILE, json.dumps(facts).encode()),)


def _shortcuts_in(path: Path) -> Iterator[str]:
    """Yield the names of the script aliases that `pipenv run` or `pdm run` would expand to another command."""
    with suppress(ValueError, LookupError, TypeError):
        table = tomllib.loads(text_of(path))
        yield from map(str, (table if path.name == "Pipfile" else table["tool"]["pdm"])["scripts"])
