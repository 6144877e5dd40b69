"""Describes the project's environment to a job, for commands such as `uv run` or `conda activate` in its scripts.

When such a command runs, `guest/starter/environment_tools.py` uses the description to decide whether the job already
has what the command requests.
"""

from __future__ import annotations

import json
import os
import re
import tomllib
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from quorate.environments.conda.system_packages import SHELL_TOOLS, is_system_package
from quorate.environments.projects.activated_environment import ActivatedEnvironment
from quorate.environments.projects.local_pythons import environments, list_nearby_prefixes, text_of
from quorate.environments.projects.project import folders_above, normalised
from quorate.environments.version_options import Mismatch, refuse_mismatches
from quorate.execute.packages.user_pythons import list_activated_prefixes
from quorate.files.file_formatting import some
from quorate.files.operating_system import relative_path
from quorate.model.runs.workspace import PACKAGES, RunFile
from quorate.scripts.languages.shell.commands import environments_named_in, is_environment
from quorate.scripts.steps.installed_packages import DIFFERENCES_SHOWN, list_differences
from quorate.scripts.steps.job_packages import JobNeeds, LockedPackages
from quorate.scripts.steps.step_imports import needs_python
from quorate.scripts.steps.step_projects import StepProjects

FACTS_FILE = PACKAGES + "environment.json"
_OWN_TOOLS = (*SHELL_TOOLS, "pip", "setuptools", "wheel")
_LISTS_PACKAGES = re.compile(r"(?m)^\[(project|tool\.poetry|packages)\b")
_ENTERS = re.compile(r"\b(uv|poetry|pipenv|pdm|(micro)?mamba|conda|pip3?|activate|venv|setup\.py)\b")


def describe_environment(
    shell_text: str, needs: JobNeeds, locked: LockedPackages, note: Callable[[str], None]
) -> tuple[RunFile, ...]:
    """Return the description file as a tuple, which is empty unless a shell script or Makefile seems to need it.

    Raises UnmetPin if the script enters an environment whose versions differ from the job's.
    """
    links = environments_named_in(shell_text)
    if not (needs.folder and (links or _ENTERS.search(shell_text))):
        return ()
    files = StepProjects(needs, has_python=needs_python(needs)).python
    lists = [*(files.project.files_read if files.project else ()), *filter(None, [files.python_source])]
    names = [each.name for each in environments(needs.folder) if each.name][:1]
    names += re.findall(r"(?m)^name: *[\"']?([\w.-]+)", text_of(files.python_source)) if files.python_source else ()
    entered = [Path(os.path.expanduser(link)) for link in links]
    entered += [prefix for prefix in _find_conda_prefixes(shell_text) if prefix.name not in names]
    mismatches = list(_compare_entered(entered, needs.folder, locked))
    if not needs.accepts_mismatches:
        refuse_mismatches(mismatches)
    for line in mismatches:
        note(line)
    nearby = (folder / name for folder in folders_above(Path.cwd()) for name in ("pyproject.toml", "Pipfile"))
    projects = [path for path in nearby if _LISTS_PACKAGES.search(text_of(path))]
    facts: dict[str, object] = {
        "links": links,
        "locked": sorted(map(relative_path, lists)),
        "projects": list(map(relative_path, projects)),
        "names": [name for name in names if name in shell_text],
        "shortcuts": sorted({name for path in projects for name in _shortcuts_in(path)}),
        "has_dotenv": any(os.path.isfile(path.with_name(".env")) for path in projects if path.name == "Pipfile"),
        "versions": {normalised(name): version for name, version in sorted(locked.versions.items())},
    }
    if package := needs.own_package:
        facts["builds"] = {relative_path(package.folder): package.backend}
    return (RunFile(FACTS_FILE, json.dumps(facts).encode()),)


def _find_conda_prefixes(shell_text: str) -> list[Path]:
    """Return the user's conda environments that a script selects by name, directly or through a variable."""
    if not re.search("conda|mamba|source +activate", shell_text):
        return []
    names = set(re.findall(r"""(?:\bactivate +| -n +| --name +|=)["']?([\w.-]+)""", shell_text))
    known = list(map(Path, text_of(Path(os.path.expanduser("~/.conda/environments.txt"))).splitlines()))
    roots = (os.environ.get("MAMBA_ROOT_PREFIX"), os.environ.get("CONDA_EXE", "").rpartition("/bin/")[0])
    known += [prefix for root in roots if root for prefix in sorted(Path(root).glob("envs/*"))]
    return [prefix for prefix in known if prefix.name in names]


def _compare_entered(prefixes: list[Path], folder: Path, locked: LockedPackages) -> Iterator[Mismatch]:
    """Yield a mismatch for each of these environments that has other versions than the job, which stands in for it."""
    own = [*list_activated_prefixes(), *list_nearby_prefixes(folder)][:1]  # locking has dealt with this one
    seen = set(map(os.path.realpath, own))
    for prefix in filter(is_environment, prefixes):
        if os.path.realpath(prefix) in seen:
            continue
        seen.add(os.path.realpath(prefix))
        found = list_differences(
            ActivatedEnvironment(prefix), locked.versions, locked.python.minor if locked.python else ""
        )
        # Every job has its own shell tools, installers and system libraries.
        found = [one for one in found if not (is_system_package(one[0]) or one[0] in _OWN_TOOLS)]
        if listed := some([f"{name} {ours} (not {theirs})" for name, ours, theirs in found], DIFFERENCES_SHOWN):
            cause = f"the script enters the environment {prefix}, but the job has {listed}"
            yield Mismatch(cause, "activate that environment before you start the job")


def _shortcuts_in(path: Path) -> Iterator[str]:
    """Yield the names of the script aliases that `pipenv run` or `pdm run` would expand to another command."""
    with suppress(ValueError, LookupError, TypeError):
        table = tomllib.loads(text_of(path))
        yield from map(str, (table if path.name == "Pipfile" else table["tool"]["pdm"])["scripts"])
