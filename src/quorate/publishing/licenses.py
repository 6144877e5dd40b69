"""Decides from its metadata whether a source archive may be redistributed. An unknown licence counts as not free."""

from __future__ import annotations

import re
from collections.abc import Mapping
from email.parser import HeaderParser

from quorate.environments.conda.r_description import read_fields
from quorate.model.locks.source_lock import SourceArchive
from quorate.model.units import KIB

METADATA_BYTES_MAX = 256 * KIB
_NAME_CHARACTERS_MAX = 200
_FAMILIES = (
    "[al]?gpl|gnu (affero |lesser |library )?general public|mit|0?bsd|freebsd|apache|artistic|mpl|mozilla public|isc|"
    "epl|cpl|eupl|cecill( [bc])?|bsl|boost|zlib|psf|cc0|cc by( sa)?|unlicense|unlimited|public domain"
)
_FILLER = "the|gnu|new|modified|revised|simplified|software|licen[cs]e|version|clause|universal|only|or|later"
_FREE_NAME = re.compile(rf"(({_FILLER}) )*({_FAMILIES})(v?\d)?( (v?\d+|{_FILLER}))*")
_FREE_CLASSIFIERS = ("License :: OSI Approved", "License :: Public Domain", "License :: CC0")


def has_free_license(source: SourceArchive, members: Mapping[str, bytes]) -> bool:
    """Return whether the package states a free licence. `members` are its files, without their top directory."""
    path = "PKG-INFO" if source.is_python else f"{source.folder}/DESCRIPTION".lstrip("/")
    text = members.get(path, b"")[:METADATA_BYTES_MAX].decode(errors="replace")
    return _is_free_python(text) if source.is_python else _is_free_r(read_fields(text))


def _is_free_r(fields: Mapping[str, str]) -> bool:
    """Return whether any of the `|`-separated licences is free. `+ file LICENSE` only adds the year and the holder."""
    if fields.get("License_restricts_use") == "yes" or fields.get("License_is_FOSS") == "no":
        return False
    names = (re.sub(r"\+\s*file\s+LICEN[CS]E", "", one) for one in fields.get("License", "").split("|"))
    return fields.get("License_is_FOSS") == "yes" or any(map(_is_free_name, names))


def _is_free_python(metadata: str) -> bool:
    fields = HeaderParser().parsestr(metadata)
    classifiers = [str(one) for one in fields.get_all("Classifier", [])]
    if any(one.startswith(("Private ::", "License :: Other/Proprietary")) for one in classifiers):
        return False
    expression = fields["License-Expression"]
    if not expression and any(one.startswith(_FREE_CLASSIFIERS) for one in classifiers):
        return True
    # All names must be free, so the operators of an SPDX expression need no parser.
    return all(map(_is_free_name, re.split(r" (?:AND|OR) ", str(expression or fields["License"] or ""))))


def _is_free_name(name: str) -> bool:
    """Return whether the name has only a known licence, its version, and words that restrict nothing."""
    text = " ".join(re.findall(r"[^\W_]+", name.lower()))
    return len(name) <= _NAME_CHARACTERS_MAX and bool(_FREE_NAME.fullmatch(text))
