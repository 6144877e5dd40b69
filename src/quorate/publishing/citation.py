"""Reads the title, the authors, the licence and the DOI of a project from its `CITATION.cff`."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from pathlib import Path

import msgspec

from quorate.bundle.format import AUTHORS_MAX, CITATION_CHARACTERS_MAX, DOI_PATTERN, ORCID_PATTERN, Author, Citation
from quorate.errors import InvalidField, UserError, quote_word
from quorate.files.saved_text import read_text
from quorate.files.user_notes import ImportantNote
from quorate.model.units import MIB
from quorate.publishing.private_data.disclosure import find_ignored
from quorate.publishing.progress import Progress

CITATION_FILE = "CITATION.cff"
_NAME_PARTS = ("given-names", "name-particle", "family-names", "name-suffix")


def find_citation_file() -> Path | None:
    """Return the `CITATION.cff` in the working directory, or the nearest one above it in the same git repository."""
    folders = [Path.cwd(), *Path.cwd().parents]
    top = next((place for place, folder in enumerate(folders) if os.path.lexists(folder / ".git")), 0)
    return next((one / CITATION_FILE for one in folders[: top + 1] if os.path.isfile(one / CITATION_FILE)), None)


def read_citation(withheld: Sequence[str], progress: Progress) -> Citation | None:
    """Return the project's citation, or None if it is missing, withheld or git-ignored, or the user has a pseudonym.

    An invalid file only causes a note, because earlier releases made bundles of such a project.
    """
    from quorate.client.keys.keyring import AS_VARIABLE

    path = find_citation_file()
    if path is None or os.environ.get(AS_VARIABLE):
        return None
    name = os.path.relpath(path)
    if any(path.resolve().is_relative_to(os.path.realpath(one)) for one in withheld):
        progress(
            "note", f"the bundle names no authors, because {name} is withheld; --disclose {quote_word(name)} adds them"
        )
        return None
    if ignored := find_ignored({path}, path.parent):
        progress("note", f"the bundle does not take its authors from {name}: {ignored[path]}")
        return None
    try:
        citation = parse_citation(read_text(path, name, MIB))
    except UserError as error:
        progress("note", ImportantNote(f"the bundle has no title and no authors: {name}: {error.message}"))
        return None
    progress(
        "public", f"the title and the authors of {name}; for an anonymous review, add --withhold {quote_word(name)}"
    )
    return citation


def parse_citation(text: str) -> Citation:
    """Return the citation of the work itself, and not the `preferred-citation` of a paper. Raises InvalidField."""
    import yaml  # Most projects have no such file, and the import takes 20 ms.

    try:
        fields = yaml.load(text, yaml.BaseLoader)  # BaseLoader keeps a version such as 1.10 as text.
    except (yaml.YAMLError, RecursionError) as error:
        mark = getattr(error, "problem_mark", None)
        raise InvalidField("the file is not valid YAML" + (f" in line {mark.line + 1}" if mark else "")) from None
    if not isinstance(fields, dict):
        raise InvalidField("the file has no fields such as `title:`")
    identifiers = (one for one in _read_list(fields, "identifiers") if _read_field(one, "type") == "doi")
    doi = _read_field(fields, "doi") or _read_field(next(identifiers, {}), "value")
    licenses = _read_list(fields, "license") or _read_list(fields, "license-url")
    citation = Citation(
        title=_read_field(fields, "title"),
        authors=tuple(map(_read_author, _read_list(fields, "authors"))),
        licenses=tuple(_read_field({"license": one}, "license") for one in licenses),
        doi=_read_identifier(doi, DOI_PATTERN, "a DOI"),
        version=_read_field(fields, "version"),
    )
    if not (citation.title and citation.authors and all(author.name for author in citation.authors)):
        raise InvalidField("the file needs a title, and authors with names")
    try:
        return msgspec.json.decode(msgspec.json.encode(citation), type=Citation)
    except (msgspec.ValidationError, UnicodeError) as error:
        raise InvalidField(f"a field is too long, or is not text: {error}") from None


def _read_author(fields: object) -> Author:
    person = " ".join(filter(None, (_read_field(fields, part) for part in _NAME_PARTS)))
    name = person or _read_field(fields, "name") or _read_field(fields, "alias")
    return Author(name, _read_identifier(_read_field(fields, "orcid"), ORCID_PATTERN, "an ORCID iD"))


def _read_identifier(text: str, pattern: str, what: str) -> str:
    bare = re.sub(r"(?i)^(doi: ?|(https?://)?(dx\.|www\.)?(doi|orcid)\.org/)", "", text)
    if bare and not re.fullmatch(pattern, bare):
        raise InvalidField(f"{text[:80]!a} is not {what}")
    return bare


def _read_field(fields: object, key: str) -> str:
    value = fields.get(key, "") if isinstance(fields, dict) else None
    if not isinstance(value, str) or len(value) > CITATION_CHARACTERS_MAX:
        raise InvalidField(f"`{key}` is missing, or is not a text of at most {CITATION_CHARACTERS_MAX:,} characters")
    return "" if value in ("~", "null") else " ".join(value.split())


def _read_list(fields: object, key: str) -> list[object]:
    value = fields.get(key) if isinstance(fields, dict) else None
    if isinstance(value, list) and value[AUTHORS_MAX:]:
        raise InvalidField(f"`{key}` has more than {AUTHORS_MAX:,} entries")
    return value if isinstance(value, list) else [] if value in (None, "", "~", "null") else [value]
