"""The directory `credentials` under QUORATE_HOME. All nodes, agents and commands of one machine read it.

    <digest>.did.json    the DID document of one did:web
    <digest>.list        a status list of revoked credentials; older lists are kept, for checks as of an earlier time
    <id>.held            a credential, with all the claims (statements) that this machine was given
    <id>.shown           a presentation (a credential with chosen claims) that a node here includes in its offers

Storing a file here does not make its issuer trusted: policies and clauses name the trusted issuers.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

from quorate.credentials.dids import DidDocument, document_bytes, read_document, require_no_step_back
from quorate.credentials.token_parser import (
    LIST_BYTES_MAX,
    TYPE_PREFIX,
    ListText,
    presented,
    read_credential,
    read_list,
)
from quorate.credentials.verify import (
    IssuersClaims,
    TrustFiles,
    claims_of,
    holding,
    proved,
    signed_content,
    statuses_of,
)
from quorate.errors import BadCredential, InvalidField
from quorate.files.private import make_private_folder, replace_file, world_error

SHOWN_MAX = 4  # presentations in one node's offer
_T = TypeVar("_T")


def _decode_text(data: bytes) -> str:
    return data.decode(errors="replace").strip()


def _parse_credential(data: bytes) -> str:
    read_credential(text := _decode_text(data))
    return text


def _parse_list(data: bytes) -> ListText:
    return read_list(_decode_text(data))


def _hash_name(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:32]


class TrustStore:
    """Reads and writes the files of that directory. DID documents and status lists are cached until they change."""

    def __init__(self, home: Path) -> None:
        self.path = home / "credentials"
        self._seen: tuple[tuple[str, int, int], ...] = ()
        self._trust = TrustFiles()

    def _entries(self, *endings: str) -> tuple[tuple[str, int, int], ...]:
        found = []
        with suppress(FileNotFoundError), os.scandir(self.path) as entries:
            for entry in entries:
                with suppress(FileNotFoundError):
                    if entry.name.endswith(endings):
                        found.append((entry.name, entry.inode(), entry.stat().st_mtime_ns))
        return tuple(sorted(found))

    def _read(self, ending: str, read: Callable[[bytes], _T]) -> list[_T]:
        """Parse all files with this ending. A damaged file is an error, because it may hold a revocation."""
        found = []
        for name, _, _ in self._entries(ending):
            try:
                with suppress(FileNotFoundError), (self.path / name).open("rb") as file:
                    found.append(read(data := file.read(LIST_BYTES_MAX + 2)))
                    if ending == ".list" and name != f"{_hash_name(_decode_text(data))}.list":
                        raise BadCredential(
                            "a stored status list, which records revoked credentials, does not match the digest in "
                            "its file name"
                        )
            except (OSError, BadCredential):
                fix = "delete the file, and get it again"
                raise BadCredential(f"{self.path / name} is damaged", field="credentials", fix=fix) from None
        return found

    def trust(self) -> TrustFiles:
        """Return the DID documents and status lists. The same object is returned until one of their files changes."""
        if (seen := self._entries(".did.json", ".list")) != self._seen:
            documents = {one.id: one for one in self._read(".did.json", read_document)}
            self._trust = TrustFiles(documents, tuple(self._read(".list", _parse_list)))
            self._seen = seen
        return self._trust

    def held(self, subject: str = "") -> list[str]:
        return [
            one for one in self._read(".held", _parse_credential) if subject in ("", read_credential(one).fields.sub)
        ]

    def shown(self, subject: str = "") -> list[str]:
        return [
            one for one in self._read(".shown", _parse_credential) if subject in ("", read_credential(one).fields.sub)
        ]

    def of_person(self, person: str, issuers: Collection[str], now_ms: int) -> IssuersClaims:
        """Return the claims of `issuers` about `person`. If a stored file is damaged, return no claims."""
        with suppress(BadCredential):
            return claims_of(holding(self.held(person), person, self.trust(), issuers, now_ms).values(), "person")
        return {}

    # Writing

    def _write(self, name: str, data: bytes) -> None:
        try:
            make_private_folder(self.path)
        except OSError as error:
            raise world_error(error, self.path, "making") from None
        replace_file(self.path / name, data)

    def add(self, data: bytes, now_ms: int) -> str:
        """Store a DID document, a status list or a credential, and return a description of what was stored."""
        text = _decode_text(data)
        if text.startswith("{"):
            self.add_document(document := read_document(data))
            return f"DID document of {document.id}"
        if "~" in text:
            return f"credential {self.hold(text, now_ms)}"
        statuses_of(found := read_list(text), self.trust().documents, now_ms)
        self._write(f"{_hash_name(text)}.list", text.encode())
        return f"status list of {found.fields.iss}"

    def add_document(self, document: DidDocument) -> None:
        if old := self.trust().documents.get(document.id):
            require_no_step_back(old, document)
        self._write(f"{_hash_name(document.id)}.did.json", document_bytes(document))

    def hold(self, credential: str, now_ms: int) -> str:
        """Verify and store a credential, and return its id. A stored copy with more claims is not overwritten."""
        name = signed_content(credential, self.trust().documents, now_ms).id
        if not any(read_credential(one).id == name and len(one) > len(credential) for one in self.held()):
            self._write(f"{name}.held", credential.encode())
        return name

    def show(self, credential: str, claims: Collection[str], now_ms: int) -> str:
        """Return a verified presentation of `claims`. A presentation about a node is also stored, for its offers."""
        name, _, fields = read_credential(presentation := presented(credential, claims))
        proved(presentation, self.trust(), [fields.iss], now_ms)
        if fields.vct == f"{TYPE_PREFIX}node":
            if len([one for one in self.shown(fields.sub) if read_credential(one).id != name]) >= SHOWN_MAX:
                limit, fix = f"{SHOWN_MAX} in an offer", "remove one with quorate credential drop ID"
                raise InvalidField(
                    "this node presents too many credentials to add another", field="credential", limit=limit, fix=fix
                )
            self._write(f"{name}.shown", presentation.encode())
        return presentation

    def drop(self, name: str) -> None:
        for ending in (".shown", ".held"):
            (self.path / f"{name}{ending}").unlink(missing_ok=True)
