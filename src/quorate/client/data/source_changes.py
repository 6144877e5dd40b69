"""Keeps a job from reading a data set whose files the user has changed since adding it."""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path, PurePosixPath

import msgspec

from quorate.client.data.data_files import NO_FINGERPRINT, DataSource, open_source
from quorate.client.keys.keyring import AUTOMATIC_NAME, DataKeys, Keyring
from quorate.errors import Fix, InvalidField, Options, UserError, quote_word
from quorate.files.file_formatting import printable
from quorate.model.demands import OLD_DATA
from quorate.model.job_parts.dataset import DataSet
from quorate.scripts.job_files import named_as


def find_current_set(keyring: Keyring, name: str, allow: Collection[str] = ()) -> DataSet:
    """Return the data set of this name. Raises InvalidField if its source exists and has other content by now."""
    keys = keyring.data(name)
    has_own_source = keys.fingerprint != NO_FINGERPRINT and not AUTOMATIC_NAME.fullmatch(name)
    if OLD_DATA in allow or not has_own_source or not os.path.exists(keys.source):
        return keys.data
    path = Path(keys.source)
    named = named_as(_find_job_path(keys.data, path), path)
    try:
        source = open_source(named)
        is_same = _has_same_content(keys, source)
    except UserError:  # the same files could be read when they were added
        is_same = False
    if not is_same:
        message = printable(f"{path} has changed since you added it as the data set {name}")
        way = f"to upload it again, type: quorate data add {quote_word(named)} --name {name}"
        fix = Fix("to use the earlier version, add ", Options(allow=[OLD_DATA]), f"; {way}")
        raise InvalidField(message, field="data", fix=fix)
    current = msgspec.structs.replace(keys, stamp=source.stamp, empty_folders=source.empty_folders)
    if current != keys:  # with the new stamp, the next job need not read the files
        keyring.restamp_data(name, keys, current)
    return keys.data


def _has_same_content(keys: DataKeys, source: DataSource) -> bool:
    """Compare names, sizes and dates first, because a set may have many gigabytes."""
    if source.files != keys.data.files:
        return False
    if source.stamp == keys.stamp:
        return True
    for number in range(source.chunks):
        source.note(number)
    return source.fingerprint() == keys.fingerprint


def _find_job_path(data: DataSet, source: Path) -> str:
    """Return the path under which jobs see the source. It depends on the directory in which the user added it."""
    paths = [PurePosixPath(file.path) for file in data.files]
    if not source.is_dir():
        return str(paths[0])
    tops = [top for top in reversed(paths[0].parents) if all(path.is_relative_to(top) for path in paths)]
    found = (top for top in tops if any(os.path.lexists(source / path.relative_to(top)) for path in paths))
    return "/".join(next(found, tops[-1]).parts)
