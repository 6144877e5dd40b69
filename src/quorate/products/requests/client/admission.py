"""Decides whether a data owner may run an analyst's request, without executing any of the request's code."""

from __future__ import annotations

import re
import zipfile
from collections.abc import Collection, Sequence
from pathlib import Path

from quorate.bundle.code_files import is_serialized
from quorate.bundle.format import NativeRuntime, Recipe
from quorate.bundle.job_values import build_lock
from quorate.bundle.large_folder import StampedFile, stamp_file
from quorate.environments.projects.known_packages import LESS_USED, WELL_KNOWN
from quorate.environments.projects.project import normalised
from quorate.environments.pure.package import described, name_of
from quorate.environments.wheels.declared_packages import evaluate_marker
from quorate.errors import PolicyRefused, StaleText, UnknownData, WrongKey
from quorate.execute.native.store import NativeStore
from quorate.files.file_formatting import printable, some
from quorate.guest.starter import SENT_DOWNLOADS
from quorate.model.runs.workspace import PACKAGES
from quorate.products.requests.client.published import OwnDescription, digest_salted, list_published
from quorate.products.requests.client.request_files import OpenedRequest, name_description_file
from quorate.products.requests.rules.description import Description, open_description
from quorate.publishing.reruns.checkouts import find_job_path
from quorate.scripts.steps.entered_environments import FACTS_FILE
from quorate.texts.strict_parsers import time_text

_NEW_REQUEST = "ask the analyst for a new request on your published directory"
_PYTHON = re.compile(r"python-(\d+\.\d+\.\d+)")


def read_descriptions(request: OpenedRequest) -> dict[str, Description]:
    """Return the data descriptions that a request targets, by digest. Raise unless it ran on their mock data."""
    names = {sha256: name_description_file(sha256) for sha256 in request.request.descriptions}
    descriptions = {sha256: open_description(request.files[name], name)[0] for sha256, name in names.items()}
    require_equal_tables(list(descriptions.values()))
    require_only_mocks(request.bundle.recipe, descriptions[request.request.descriptions[0]])
    return descriptions


def require_equal_tables(descriptions: Sequence[Description]) -> None:
    """Raise PolicyRefused unless one script can read the tables of all these owners."""
    forms = {
        frozenset((table.name, table.path, *(column.name for column in table.columns)) for table in description.tables)
        for description in descriptions
    }
    if len(forms) > 1:
        message = "the descriptions differ in the names, paths or columns of their tables"
        raise PolicyRefused(message, field="description", fix="make one request for each owner")


def require_only_mocks(recipe: Recipe, description: Description) -> None:
    """Raise PolicyRefused if a file replaces a mock (invented) table, or the recipe has code that cannot be
    reviewed."""
    inputs = {file.path: file.sha256 for file in recipe.inputs}
    for table in description.tables:
        if inputs.pop(find_job_path(recipe, table.path), None) != table.mock_sha256:
            message = printable(f"the file {table.path} of the request is not the mock that its owner published")
            raise PolicyRefused(message, field="request", fix="no other file may take the path of a table")
    if any(path.startswith(SENT_DOWNLOADS) for path in inputs):
        raise PolicyRefused("a request cannot bring downloads along", field="request", fix="send the data as a file")
    own = {path.split("/")[1] for path in inputs if path.startswith(PACKAGES) and path != FACTS_FILE}
    if own := own | {wheel.file_name for wheel in recipe.carried_wheels}:
        message = printable(f"a request cannot bring packages of its own, but this one has {some(sorted(own))}")
        fix = "take them from the index with --packages-from requirements.txt, or put the modules in the project"
        raise PolicyRefused(message, field="request", fix=fix)
    if built := [build.package for build in recipe.builds]:
        message = f"a request cannot have packages that are built from source, but this one has {some(built)}"
        fix = "take them from conda-forge, if necessary with --nearest-versions, or put their code in the project"
        raise PolicyRefused(message, field="request", fix=fix)
    # The owner is not asked to approve conda packages, on the promise that all of them come from conda-forge.
    if isinstance(recipe.runtime, NativeRuntime) and any(one.is_bioconda for one in recipe.runtime.conda):
        fix = "take the packages from conda-forge or from the index"
        raise PolicyRefused("a request cannot have packages of bioconda", field="request", fix=fix)
    if serialized := sorted(filter(is_serialized, inputs)):
        message = printable(
            f"a request cannot have {some(serialized)}, because loading such a file can run unseen code"
        )
        raise PolicyRefused(message, field="request", fix="send the data as CSV or JSON")


def admit_request(request: OpenedRequest, now_ms: int) -> OwnDescription:
    """Return the user's own description that the request targets. Raise a UserError if it may not run here."""
    descriptions = read_descriptions(request)
    found = [own for own in list_published() if own.signed.digest in descriptions]
    if not found:
        names = some([description.name for description in descriptions.values()])
        raise UnknownData(f"the request is for another owner's description: {names}", field="request", fix=_NEW_REQUEST)
    if found[1:]:
        raise PolicyRefused("the request is for several of your descriptions", field="request", fix=_NEW_REQUEST)
    description = found[0].description
    if (newest := found[0].find_newest_version()) > description.version:
        message = f"the request is for version {description.version} of {description.name}, but the newest is {newest}"
        raise StaleText(message, field="request", fix=_NEW_REQUEST)
    if now_ms > request.request.expires_ms:
        message = f"the request expired at {time_text(request.request.expires_ms // 1000 * 1000)}"
        raise StaleText(message, field="request", fix=_NEW_REQUEST)
    return found[0]


def stamp_real_tables(own: OwnDescription) -> dict[str, StampedFile]:
    """Return the real files by the paths of their tables. Raises WrongKey if one no longer has its signed digest."""
    files = {table.path: stamp_file(Path(own.files[table.path])) for table in own.description.tables}
    for table in own.description.tables:
        if digest_salted(own.salts[table.path], files[table.path]) != table.real_sha256:
            message = f"{own.files[table.path]} has changed since its description was published"
            raise WrongKey(message, field="table", fix="restore the file, or publish again and ask for a new request")
    return files


def list_unknown_wheels(recipe: Recipe, allowed: Collection[str] = ()) -> list[str]:
    """Return the wheels that are neither well-known nor `allowed`, and that no such wheel needs.

    The wheels must be in the cache. Only those that are already accepted are opened.
    """
    assert isinstance(recipe.runtime, NativeRuntime)
    wheels = {normalised(wheel.package): wheel for wheel in build_lock(recipe.runtime).wheels}
    known = {*WELL_KNOWN, *LESS_USED.values(), *map(normalised, allowed)}
    waiting = [(normalised(name), "") for name in known]
    accepted: set[tuple[str, str]] = set()
    files = NativeStore().files
    python = next((found[1] for file in recipe.runtime.conda if (found := _PYTHON.match(file.file_name))), "")
    while waiting:
        name, extra = need = waiting.pop()
        if name in wheels and need not in accepted:
            accepted.add(need)
            waiting += _list_needs(files.path(wheels[name].sha256), python, extra)
    return sorted(wheels.keys() - {name for name, _ in accepted})


def _list_needs(wheel: Path, python: str, extra: str) -> list[tuple[str, str]]:
    """Return each package that a wheel needs for this extra, once by itself and once with each of its own extras."""
    with zipfile.ZipFile(wheel) as archive:
        names = [name for name in archive.namelist() if re.fullmatch(r"[^/]+\.dist-info/METADATA", name)]
        needs = described(archive.read(names[0]).decode(errors="replace") if names else "").needs
    applying = (need for need in needs if not need.marker or evaluate_marker(str(need.marker), python, extra))
    return [(name_of(need), normalised(one)) for need in applying for one in ("", *need.extras)]
