"""The credentials of this machine, for Python, the command line and the agent. Nothing here needs a network."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from quorate.client.credentials.issuer import CredentialIssuer
from quorate.client.keys.keyring import USER, keyring_of
from quorate.client.wall_clock import now_ms
from quorate.credentials import sd_jwt_library
from quorate.credentials.issue import IssuerWord, require_sound
from quorate.credentials.token_parser import TYPE_PREFIX, presented, read_credential, subject_of_file
from quorate.credentials.verify import TrustFiles, proved, signed_content
from quorate.errors import BadCredential, InvalidField, RevokedCredential
from quorate.home.config import home_folder
from quorate.home.trust_store import TrustStore
from quorate.model.responses.credential_views import (
    CREDENTIAL_DAYS,
    CREDENTIAL_DAYS_MAX,
    CredentialKind,
    CredentialStatus,
    CredentialView,
    IssuerPapers,
)
from quorate.model.units import DAY_MS

ID_CHARS_MIN = 4


class CredentialStore:
    """Issues, stores, presents and verifies credentials on this machine. It is also exported as `Cabinet`.

    Args:
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        user: The subdirectory of `home` with the keys that issue credentials. Default: `client`.
        now_ms: A function that returns the current time in milliseconds since 1970. Default: the system clock.
    """

    def __init__(self, home: str | Path = "", user: str = USER, now_ms: Callable[[], int] = now_ms) -> None:
        site = home_folder(str(home))
        self.folder = TrustStore(site)
        self._issuer = CredentialIssuer(keyring_of(site, user), self.folder)
        self._now_ms = now_ms

    def issuer(self, *, web: str = "", rotate: bool = False, revoke_key: str = "") -> IssuerPapers:
        """Return your name as an issuer, and the documents that other machines need to verify your credentials.

        Args:
            web: A did:web to use as your name from now on.
            rotate: Create a new signing key. Default: False.
            revoke_key: The id of one of your signing keys to revoke.
        """
        return self._issuer.papers(self._now_ms(), web, rotate, revoke_key)

    def issue(
        self, kind: CredentialKind, subject: str | bytes, claims: Mapping[str, str], days: int = CREDENTIAL_DAYS
    ) -> CredentialView:
        """Issue a credential. This machine keeps a copy.

        Args:
            kind: The kind of credential, such as `consent`.
            subject: What it is about: a did:quorate, or the content of a file.
            claims: The statements, by name.
            days: How long it is valid, in days. Default: 365.
        """
        if not 1 <= days <= CREDENTIAL_DAYS_MAX:
            raise InvalidField(
                f"a credential cannot be valid for {days} days", field="days", limit=f"1 to {CREDENTIAL_DAYS_MAX:,}"
            )
        now_ms = self._now_ms()
        named = subject if isinstance(subject, str) else subject_of_file(hashlib.sha256(subject).hexdigest())
        require_sound(content := IssuerWord(kind, named, claims, now_ms, now_ms + days * DAY_MS))
        self.folder.hold(text := self._issuer.issue(content), now_ms)
        return self._view(text, self.folder.trust(), now_ms)

    def issued(self) -> list[CredentialView]:
        """Return the credentials that you have issued, without their claims."""
        return self._views(self._issuer.issued())

    def set_status(self, credential: str, status: CredentialStatus) -> IssuerPapers:
        """Suspend, reinstate or revoke a credential that you have issued.

        Args:
            credential: The id of the credential, or a unique prefix of it.
            status: `suspended`, `valid` to lift a suspension, or `revoked`, which is permanent.

        Returns:
            Your issuer documents with the new status list, which other machines need.
        """
        text = _find_by_id(credential, self._issuer.issued(), "you have issued")
        return self._issuer.set_status(text, status, self._now_ms())

    def revoke(self, credential: str) -> IssuerPapers:
        """Permanently revoke a credential that you have issued, and return your documents with the new status list.

        Args:
            credential: The id of the credential, or a unique prefix of it.
        """
        return self.set_status(credential, "revoked")

    def export_w3c(self, credential: str, claims: Collection[str] = ()) -> str:
        """Return a valid credential that you have issued as a W3C Verifiable Credential, in JSON.

        Args:
            credential: The id of the credential, a prefix of it, or the whole SD-JWT.
            claims: The names of the claims to include. Its holder cannot hide them. Default: none.

        Raises:
            BadCredential: It is altered or expired, or lacks one of these claims.
            RevokedCredential: You have revoked or suspended it.
        """
        text = presented(self.text(credential), claims)
        name, _, fields = read_credential(text)
        # Check our own records too: a credential backdated with a stolen old key must not be signed with the new key.
        _find_by_id(name, self._issuer.issued(), "you have issued")
        now_ms = self._now_ms()
        content = proved(text, self.folder.trust(), [fields.iss], now_ms)
        return self._issuer.export_credential(content, fields.status.status_list.idx, now_ms)

    def export_w3c_status_lists(self) -> dict[str, str]:
        """Return the status lists to which your exported credentials refer, as JSON by file name."""
        return self._issuer.export_status_lists(self._now_ms())

    def add(self, content: bytes) -> str:
        """Store a credential, a status list or a DID document on this machine.

        Args:
            content: The content of the file.

        Returns:
            A description of what was stored.
        """
        return self.folder.add(content, self._now_ms())

    def held(self) -> list[CredentialView]:
        """Return the credentials that are stored on this machine."""
        return self._views(self.folder.held())

    def text(self, credential: str) -> str:
        """Return a credential as an SD-JWT string.

        Args:
            credential: The id of the credential or a prefix of it. A whole SD-JWT is returned unchanged.
        """
        if "~" in credential:
            return credential.strip()
        return _find_by_id(credential, [*self._issuer.issued(), *self.folder.held()], "this machine has")

    def present(self, credential: str, claims: Collection[str]) -> CredentialView:
        """Create a presentation of a credential that discloses only some of its claims.

        If the subject is a provider on this machine, its offers then refer to the presentation.

        Args:
            credential: The id of the credential, or a unique prefix of it.
            claims: The names of the claims to disclose.
        """
        now_ms = self._now_ms()
        return self._view(self.folder.show(self.text(credential), claims, now_ms), self.folder.trust(), now_ms)

    def drop(self, credential: str) -> str:
        """Delete this machine's copy of a credential and stop presenting it, without revoking it. Return its id.

        Args:
            credential: The id of the credential, or a unique prefix of it.
        """
        name = read_credential(
            _find_by_id(credential, [*self.folder.shown(), *self.folder.held()], "this machine has")
        ).id
        self.folder.drop(name)
        return name

    def check(self, credential: str, issuers: Collection[str], at_ms: int | None = None) -> CredentialView:
        """Verify a credential, and return its claims.

        Args:
            credential: The id of the credential, a prefix of it, or the whole SD-JWT.
            issuers: The DIDs of the issuers that you trust.
            at_ms: The time at which it must be valid, in milliseconds since 1970. Default: now.

        Raises:
            BadCredential: It is altered, expired, or not from one of these issuers.
            RevokedCredential: Its issuer has revoked or suspended it.
        """
        text, trust = self.text(credential), self.folder.trust()
        trust, at_ms = (trust, self._now_ms()) if at_ms is None else (trust.as_of(at_ms), at_ms)
        proved(text, trust, issuers, at_ms)
        return self._view(text, trust, at_ms)

    def _views(self, texts: Iterable[str]) -> list[CredentialView]:
        sd_jwt_library.require_library()
        trust, now_ms = self.folder.trust(), self._now_ms()
        return sorted((self._view(text, trust, now_ms) for text in texts), key=lambda view: view.issued_ms)

    def _view(self, text: str, trust: TrustFiles, at_ms: int) -> CredentialView:
        (name, _, fields) = read_credential(text)
        claims = dict[str, str]()
        problem = ""
        try:
            claims = proved(text, trust, [fields.iss], at_ms).claims
        except (BadCredential, RevokedCredential) as refusal:
            problem = refusal.message.removeprefix("the credential ")
            with suppress(BadCredential, RevokedCredential):
                claims = signed_content(text, trust.documents, at_ms).claims
        kind = fields.vct.removeprefix(TYPE_PREFIX)
        return CredentialView(
            name, kind, fields.sub, fields.iss, claims, 1000 * fields.iat, 1000 * fields.exp, problem, text
        )


def _find_by_id(name: str, texts: Iterable[str], among: str) -> str:
    """Return the only credential whose id starts with `name`. If two texts have the same id, the later one wins."""
    by_id = {read_credential(text).id: text for text in texts}
    found = [text for whole, text in by_id.items() if len(name) >= ID_CHARS_MIN and whole.startswith(name)]
    if len(found) != 1:
        message = f"{among} {len(found) or 'no'} credentials whose id begins with {name[:40]!a}"
        limit = f"at least {ID_CHARS_MIN} characters" if len(name) < ID_CHARS_MIN else ""
        fix = "list them with quorate credential show; add --as NAME if a pseudonym has issued it"
        raise InvalidField(message, field="credential", limit=limit, fix=fix)
    return found[0]
