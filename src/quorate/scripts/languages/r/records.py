"""Turns the origin that a lock or an installed R package records into a `SourceRequest`, a request for its source."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping

import msgspec
from msgspec.structs import replace

from quorate.environments.conda.r_description import GIT_HOSTS, SourceRequest, parse_remote
from quorate.environments.projects.logins import hide_logins, without_login
from quorate.environments.projects.public_packages import is_declared_public
from quorate.environments.projects.uv_settings import is_same_index

VERSION = re.compile(r"\d+([.-]\d+){0,7}", re.ASCII)
CRAN_LABELS = ("CRAN", "RSPM")
"""CRAN and Posit's server write these into each package that they publish, whichever mirror then serves it."""
_BIOCONDUCTOR_LABEL = re.compile(r"(?i)bioc(onductor.*|soft|ann|exp|workflows|books|containers|extra|)")
_REPOSITORY_SOURCES = ("repository", "cran", "rspm", "standard", "bioconductor")


class PackageRecord(msgspec.Struct, rename="pascal"):
    """An entry of renv.lock. The DESCRIPTION of an installed package has the same fields, except for `Source`."""

    version: str
    source: str = "Repository"
    repository: str | None = None
    remote_host: str | None = None
    remote_username: str | None = None
    remote_repo: str | None = None
    remote_repos: object = None
    remote_url: str | None = None
    remote_ref: str | None = None
    remote_sha: str | None = None
    remote_subdir: str | None = None
    git_branch: str | None = msgspec.field(name="git_branch", default=None)


def read_record(fields: Mapping[str, str], source: str) -> PackageRecord:
    """Return the record in the fields of packrat.lock or of a DESCRIPTION."""
    # Old installers wrote GithubRepo for RemoteRepo, and so on.
    renamed = {key.replace("Github", "Remote").replace("SHA1", "Sha").removesuffix("1"): fields[key] for key in fields}
    return msgspec.convert({"Version": "", **renamed, "Source": source}, PackageRecord)


def locate_record(name: str, record: PackageRecord, release: str, repositories: Mapping[str, object]) -> SourceRequest:
    """Return where the package is. A lock may state its `release` of Bioconductor, and its `repositories` by name."""
    source = record.source.lower()
    label = record.repository or ""
    stated = re.search(r"(\d+)[._](\d+)", f"{record.git_branch} {'' if '/' in label else label} {release}")
    origin = SourceRequest(name, version=record.version, release=".".join(stated.groups()) if stated else "")
    if source == "url" and (record.remote_url or "").endswith(".tar.gz"):
        address = str(record.remote_url)
        title = _show_address(address)
        return replace(origin, addresses={address: title}, recorded=title, is_binding=True)
    # renv long wrote this source for every package with `biocViews`, also for those of CRAN.
    if _BIOCONDUCTOR_LABEL.fullmatch(label) or (source == "bioconductor" and label not in CRAN_LABELS):
        origin = replace(origin, origin="bioconductor", is_binding=True)
    elif source in _REPOSITORY_SOURCES:
        origin = _add_addresses(origin, record, repositories)
    else:
        origin = replace(origin, is_binding=True)
    if commit := _find_commit(record):
        return replace(origin, origin=commit.origin, reference=commit.reference, folder=commit.folder)
    if source in _REPOSITORY_SOURCES or origin.origin == "bioconductor":
        return origin
    return SourceRequest(
        name, is_binding=True, obstacle=f"its source is {record.source[:40]!a}, without a public commit"
    )


def _find_commit(record: PackageRecord) -> SourceRequest | None:
    """Return the commit or branch of a package, if it is on a public host."""
    source = record.source.lower()
    # R-universe is a repository too, and its packages record their commits. pak records the version in their place.
    commit = record.remote_sha if re.fullmatch("[0-9a-f]{7,40}", record.remote_sha or "") else None
    if source not in _REPOSITORY_SOURCES:
        commit = commit or record.remote_ref
    is_own_host = record.remote_host and not any(host in record.remote_host for host in GIT_HOSTS)
    place = f"{record.remote_username}/{record.remote_repo}" if record.remote_repo else record.remote_url
    if is_own_host or not (commit and place):
        return None
    folder = f":{record.remote_subdir}" if record.remote_subdir else ""
    origin = parse_remote(f"{place}{folder}@{commit}", source)
    return None if origin.obstacle else origin


def _add_addresses(origin: SourceRequest, record: PackageRecord, repositories: Mapping[str, object]) -> SourceRequest:
    """Add the addresses that the `Repository` of the record may stand for, unless the user has declared them public."""
    label = record.repository or ""
    named = (label, record.remote_repos, repositories.get(label))
    addresses = [one for one in named if isinstance(one, str) and "/" in one][:1]
    is_doubtful = label != "CRAN"
    if not addresses and label in ("", "RSPM"):
        # Posit's server writes this label whatever the repository is called, and renv then tries each repository.
        addresses = [str(one) for name, one in repositories.items() if "/" in str(one) and not name.startswith("BioC")]
        is_doubtful = False
    mirror = os.environ.get("QUORATE_CRAN_MIRROR", "")
    if any(is_declared_public(one) or is_same_index(one, mirror) for one in addresses[:1]):
        return origin
    recorded = _show_address(addresses[0] if addresses else label) if is_doubtful else ""
    return replace(origin, addresses={one: _show_address(one) for one in addresses}, recorded=recorded)


def _show_address(address: str) -> str:
    return ascii(hide_logins(without_login(address))[:200])[1:-1]
