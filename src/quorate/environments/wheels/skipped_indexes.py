"""Keeps a public package from replacing a private one whose index has refused the request.

uv skips 401 and 403 when it compares several indexes. But some open indexes,
such as PyTorch's, respond with 403 to every name that they lack, so that status alone cannot be a reason to stop.
"""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http import HTTPStatus

from quorate.environments.downloads import describe_forbidden
from quorate.environments.projects.known_packages import WELL_KNOWN
from quorate.environments.wheels.catalog import PAGES_AT_ONCE, Catalog
from quorate.environments.wheels.declared_packages import DeclaredPackages
from quorate.environments.wheels.uv import Uv
from quorate.files.file_formatting import some

_CLEAR_STATUSES = (HTTPStatus.OK, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND, HTTPStatus.GONE)


def check_skipped_by_uv(
    names: Sequence[str], is_solved: bool, declared: DeclaredPackages, uv: Uv, catalog: Catalog
) -> list[str]:
    """Raise WorldError if an index that uv has skipped may have one of these packages.

    An index that refuses everything, and never asks for a password, may be empty or private. Pinned and well-known
    packages then come from another index, and the result has a warning about that.
    """
    names = [name for name in names if not declared.index_of(name) and name not in declared.addresses]
    downloads = catalog.downloads()
    indexes = catalog.list_indexes() if names else []
    warnings = []
    for index in indexes:
        if len(indexes) < 2 or not index.startswith("http"):
            continue
        with ThreadPoolExecutor(PAGES_AT_ONCE) as threads:
            statuses = dict(zip(names, threads.map(partial(downloads.ask_status, index), names), strict=True))
        if unclear := [name for name in names if statuses[name] not in _CLEAR_STATUSES]:
            uv.require_access(index, unclear, declared.options)  # uv may have a keyring, or a SOCKS proxy
        forbidden = [name for name in names if statuses[name] == HTTPStatus.FORBIDDEN]
        if forbidden and not downloads.forbids_unknown_names(index, has_served=HTTPStatus.OK in statuses.values()):
            rare = [name for name in forbidden if name not in WELL_KNOWN]
            error = describe_forbidden(index, some(rare or forbidden))
            if downloads.has_password(index) or not is_solved or not all(map(declared.pin, rare)):
                raise error
            warnings.append(f"{error.message}. The job uses another index; {error.fix}")
        if not uv.compares_indexes(declared.options):
            names = [name for name in names if statuses[name] != HTTPStatus.OK]
    return warnings
