"""The features that only a public gateway needs: reloadable TLS certificates, and custom domains of services."""

from __future__ import annotations

import contextlib
import logging
import os
import ssl
from collections.abc import Mapping, Sequence
from pathlib import Path

from cryptography import x509

from quorate.errors import InvalidField
from quorate.products.services.api.gateway.relay import RelayedBackend

log = logging.getLogger("quorate.gateway")


class _Certificate:
    def __init__(self, chain: Path, key: Path) -> None:
        self._files = chain, key
        self._stamp = self._stat_files()
        self.context, self.names = _load_pair(chain, key)

    def reload(self) -> None:
        """Reload changed files. A renewal writes them one by one, so the old pair stays until the new pair loads."""
        if (stamp := self._stat_files()) != self._stamp:
            self._stamp = stamp
            try:
                self.context, self.names = _load_pair(*self._files)
            except InvalidField as error:
                log.warning("the new certificate could not be loaded, so the previous one stays in use: %s", error)

    def fits(self, host: str) -> bool:
        return host in self.names or f"*.{host.partition('.')[2]}" in self.names

    def _stat_files(self) -> list[tuple[int, int]]:
        with contextlib.suppress(OSError):
            return [(found.st_ino, found.st_ctime_ns) for found in map(os.stat, self._files)]
        return []


class Certificates:
    """Gives each TLS handshake the first certificate for its host name, reloading changed files first."""

    def __init__(self, pairs: Sequence[tuple[Path, Path]]) -> None:
        self._all = [_Certificate(chain, key) for chain, key in pairs]
        self.context = _load_pair(*pairs[0])[0]
        self.context.sni_callback = self._choose

    def require(self, host: str) -> None:
        if not any(one.fits(host) for one in self._all):
            raise InvalidField(
                f"none of the certificates covers {host}, so the gateway cannot serve it over TLS",
                field="cert",
                fix="add one with --cert and --key",
            )

    def _choose(self, connection: ssl.SSLObject | ssl.SSLSocket, host: str | None, first: ssl.SSLContext) -> None:
        for one in self._all:
            one.reload()
        connection.context = next((one for one in self._all if one.fits((host or "").lower())), self._all[0]).context


def _load_pair(chain: Path, key: Path) -> tuple[ssl.SSLContext, list[str]]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    try:
        if key.stat().st_mode & 0o007:
            raise InvalidField(
                "the private key file is accessible to every user of this machine",
                field="key",
                fix=f"run chmod 600 {key}",
            )
        named = x509.load_pem_x509_certificates(chain.read_bytes())[0].extensions
        names = named.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(x509.DNSName)
        context.load_cert_chain(chain, key, password=b"")
        return context, names
    except (OSError, ValueError, x509.ExtensionNotFound) as error:
        limit = "a certificate with subjectAltName, and its key without a password, both in PEM"
        raise InvalidField(
            f"the certificate or its key cannot be loaded: {str(error)[:160]}",
            field="cert",
            limit=limit,
            fix="check the files passed to --cert and --key",
        ) from None


class OwnDomains:
    """Resolves a custom domain, but only if both the gateway's operator and the service's record list it."""

    def __init__(self, backend: RelayedBackend, allowed: Mapping[str, str]) -> None:
        self._backend, self._allowed = backend, allowed

    async def __call__(self, host: str) -> str | None:
        name = self._allowed.get(host)
        return name if name and await self._backend.claims(name, host) else None
