"""Keeps a public package from replacing a private one whose index has refused the request.

uv skips 401 and 403 when it compares several indexes, which it does for pip's --extra-index-url. Some open indexes
respond with 403 to every name that they lack, so for an index of pip that status alone is no reason to stop.
"""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http import HTTPStatus

from quorate.environments.downloads import host_of, is_declared_open
from quorate.environments.projects.known_packages import WELL_KNOWN
from quorate.environments.projects.uv_settings import is_public_index
from quorate.environments.wheels.catalog import PAGES_AT_ONCE, Catalog
from quorate.environments.wheels.declared_packages import DeclaredPackages
from quorate.environments.wheels.uv import Uv
from quorate.files.file_formatting import some

_CLEAR_STATUSES = (HTTPStatus.OK, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND, HTTPStatus.GONE)


def check_skipped_by_uv(
    names: Sequence[str], is_solved: bool, declared: DeclaredPackages, uv: Uv, catalog: Catalog
) -> list[str]:
    """Raise WorldError if an index that uv has skipped may have one of these packages.

    Otherwise return the warnings. After a doubtful case uv's answers are not kept, as the next run may have a password.
    """
    names = [name for name in names if not declared.index_of(name) and name not in declared.addresses]
    downloads = catalog.downloads()
    indexes = catalog.list_indexes() if names else []
    options = declared.options
    warnings = []
    for index in indexes:
        if len(indexes) < 2 or not index.startswith("http"):
            continue
        with ThreadPoolExecutor(PAGES_AT_ONCE) as threads:
            statuses = dict(zip(names, threads.map(partial(downloads.ask_status, index), names), strict=True))
        ignored = downloads.list_ignored_statuses(index)
        if unclear := [name for name in names if statuses[name] not in (*_CLEAR_STATUSES, *ignored)]:
            uv.require_access(index, unclear, options)  # uv may have a keyring, or a SOCKS proxy
        forbidden = [name for name in names if statuses[name] == HTTPStatus.FORBIDDEN]
        is_of_uv = not uv.follows_pip(index, options)
        if not uv.compares_indexes(options):
            names = [name for name in names if statuses[name] != HTTPStatus.OK]
            if is_of_uv:  # uv has applied its own rules
                continue
        if not forbidden or HTTPStatus.FORBIDDEN in ignored or (is_solved and is_public_index(index)):
            continue
        rare = [name for name in forbidden if name not in WELL_KNOWN]
        is_absent = uv.treats_as_absent(index, forbidden[0], options)
        if not is_absent and not is_of_uv:
            downloads.require_skippable(index, forbidden)
            is_absent = is_declared_open(index)
        if is_absent:
            if rare and not is_of_uv:
                warnings.append(f"the index at {host_of(index)} is skipped for {some(rare)} after status 403")
            continue
        # A firewall may block the default index, while private ones serve all packages.
        is_open = is_solved and index == indexes[-1] and catalog.is_shared(index) and not downloads.has_password(index)
        is_open = is_open and not any(map(is_public_index, indexes))
        if is_of_uv:
            may_continue = uv.skips_all_refusals(options)
        else:
            is_open = is_open or HTTPStatus.OK in statuses.values() or downloads.is_open(index)
            may_continue = all(map(declared.pin, rare))
        error = downloads.describe_forbidden(index, rare or forbidden, is_of_uv=is_of_uv)
        if not is_open and not (is_solved and may_continue):
            raise error
        if rare or not is_open:
            warnings.append(f"{error.message}. The job uses another index; {error.fix}")
            uv.new.clear()
    return warnings
