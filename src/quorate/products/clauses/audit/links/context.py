"""The records of a case under verification, and the findings so far. The *office* is the agent's owner."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Any, Literal, NamedTuple

import msgspec

from quorate.credentials.dids import WEB, Documents
from quorate.credentials.verify import TrustFiles
from quorate.model.outcome import Receipt
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import Digest
from quorate.products.clauses.rules.clause import Clause
from quorate.products.clauses.rules.events import Event
from quorate.products.clauses.rules.log_entries import Entry, FileName, LogOpened, file_name
from quorate.products.clauses.rules.parser import steps_read_by
from quorate.receipt.parsed_receipt import require
from quorate.texts.cel import Expression
from quorate.texts.signed import Resolver

LinkStanding = Literal["shown", "stated by the office", "broken"]


class CaseRecords(NamedTuple):
    """The input of a check. `entries` maps log indexes, which the caller has proven, to at least these entries: entry
    0, all published and withdrawn texts, and those of the case and of any case that started it. `file` returns a stored
    file or None, and is untrusted. `trust` has the reader's own DID documents and status lists. `told` has the office's
    DID documents, which are used only where the reader has none."""

    entries: Mapping[int, bytes]
    file: Callable[[str], bytes | None]
    network: Digest
    trust: TrustFiles = TrustFiles()
    told: Documents = MappingProxyType({})


class CaseLink(msgspec.Struct, frozen=True):
    """One claim about the case. It is `shown` if the reader has verified it without trusting the office."""

    name: str
    standing: LinkStanding
    sentence: str


class VerifiedStep(NamedTuple):
    """A verified step. `content` is None if its output is undisclosed. `value` is the output as conditions read it."""

    job: str
    file: FileName
    content: bytes | None
    value: Any


class Story:
    """The state of a check. `link` names the `CaseLink` being checked, `files` describes each file that was read, and
    `resolved` has the DIDs that were looked up."""

    clause: Clause
    signers: tuple[str, ...]
    event: Event
    opened: LogOpened

    def __init__(self, records: CaseRecords, entries: Mapping[int, Entry]) -> None:
        self.records, self.entries = records, entries
        self.link = "log"
        self.links: list[CaseLink] = []
        self.files: dict[FileName, str] = {}
        self.resolved: set[str] = set()
        self.receipts: list[Receipt] = []
        self.results: dict[str, VerifiedStep] = {}

    def earlier(self) -> Story:
        """Return a `Story` for the case that started this one. It shares this one's files, DIDs and receipts."""
        other = Story(self.records, self.entries)
        other.opened = self.opened
        other.files = self.files
        other.resolved = self.resolved
        other.receipts = self.receipts
        return other

    def found(self, sentence: str, *, is_shown: bool = True) -> None:
        standing: LinkStanding = "shown" if is_shown else "stated by the office"
        self.links.append(CaseLink(self.link, standing, printable(sentence)))

    def disclosed(self, name: FileName | None, what: str) -> bytes | None:
        content = None if name is None else self.records.file(name)
        if name is not None and content is not None:
            require(file_name(content) == name, f"{what} is not the file {name}")
            self.files.setdefault(name, what)
        return content

    def file(self, name: FileName | None, what: str) -> bytes:
        content = self.disclosed(name, what)
        require(content is not None, f"{what} is missing" + (f" (file {name})" if name else ""))
        return content or b""

    @property
    def values(self) -> dict[str, Any]:
        return {name: result.value for name, result in self.results.items() if result.content is not None}

    def hidden(self, steps: Iterable[str]) -> str:
        """Return the names of those `steps` whose outputs are not disclosed, separated by commas."""
        return ", ".join(name for name in steps if self.results[name].content is None)

    def hidden_from(self, expression: Expression) -> str:
        return self.hidden(steps_read_by(expression))

    def resolver(self, at_ms: int) -> Resolver:
        keys_of = TrustFiles({**self.records.told, **self.records.trust.documents}).resolver(at_ms)

        def resolve(did: str) -> Sequence[bytes | KeyBundle]:
            self.resolved.add(did)
            return keys_of(did)

        return resolve

    def told_of(self, dids: Iterable[str]) -> str:
        """Return a remark for a link's sentence if the keys of any of these DIDs come only from the office."""
        told = sorted({did for did in dids if did.startswith(WEB) and did not in self.records.trust.documents})
        return f"; the keys of {', '.join(told)} come from the office" if told else ""


def printable(text: str) -> str:
    """Truncate untrusted text and replace its control characters, so that it cannot flood or control a terminal."""
    return "".join(character if character.isprintable() else "?" for character in text[:600])
