"""Renews the TLS certificate of a process. The identity key signs the request, so renewal also works after expiry."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import NamedTuple

from quorate.crypto.tls_certificates import (
    CERTIFICATE_MS,
    TlsKey,
    check_own_certificate,
    expiry_of,
    fingerprint_of,
    is_usual_certificate,
    issuer_among,
)
from quorate.errors import BadSignature, NoNetwork, QuorateError, WrongNetwork
from quorate.model.networks.admission import Renewed, RenewRequest
from quorate.model.units import DAY_MS
from quorate.node.admission.client import first_answer
from quorate.node.admission.requests import read_answer, signed_request
from quorate.node.admission.trusted_authorities import TrustedAuthorities
from quorate.node.loop.timers import wait_for_event
from quorate.node.node import Node

log = logging.getLogger("quorate.node")

LEFT_MS_MIN = 2 * CERTIFICATE_MS // 3
"""Renewal begins with 20 days left, so all admission endpoints can be down for that long."""
LOOK_S = 60
"""How often the expiry is checked. One long sleep would not count the time in which the machine is suspended."""
SETTLE_S = 5
"""How long peers get to trust a new authority, before this node presents a certificate from it."""
START_WAIT_MS = 40_000
START_PAUSE_S = 0.25


class Certificates(NamedTuple):
    """The TLS certificate and key of a process. `keep` saves a new certificate where the transport reads it.
    `certificate_pem` is empty if the certificate was lost."""

    certificate_pem: bytes
    key: TlsKey
    keep: Callable[[bytes], None]


class Renewal:
    def __init__(self, node: Node, certificates: Certificates, trusted: TrustedAuthorities) -> None:
        self._node = node
        self._certificates = certificates
        self._trusted = trusted
        self._now = node.ports.clock.now_ms

    async def before_start(self) -> None:
        """Get a new certificate if the current one is unusable. Retry a while: the authority may be starting too."""
        trusted, until = self._trusted, self._node.now() + START_WAIT_MS
        trusted.follow()
        if self._certificates.certificate_pem:
            trusted.own_issuer = issuer_among(self._certificates.certificate_pem, trusted.roots)
            if not trusted.own_issuer:
                fix = "remove this file; a member gets a new one at its next start"
                raise WrongNetwork("this node's TLS certificate belongs to another network", field="tls.pem", fix=fix)
        while not self._is_valid():
            try:
                return await self._renew_after_absence()
            except NoNetwork as error:
                if self._node.now() >= until:
                    message = f"this node's TLS certificate must be renewed, but the renewal failed: {error.message}"
                    raise NoNetwork(message, field="certificate", fix=error.fix) from None
            await asyncio.sleep(START_PAUSE_S)
        return None

    async def _renew_after_absence(self) -> None:
        try:
            await self._renew()
        except QuorateError:
            before = self._trusted.issuers
            await self._trusted.request_endpoints()
            self._trusted.follow()
            if self._trusted.issuers == before:
                raise
            await self._renew()

    async def keep_up(self) -> None:
        """Renew the certificate when needed, while the node is a member. Failures are logged and retried."""
        trusted, pause_s = self._trusted, 1  # short at first, because the authority may be starting too
        self._node.spawn(trusted.keep_following())
        self._node.spawn(trusted.poll_while_cut_off())
        self._node.spawn(trusted.catch_up())
        while not self._node.members.is_removed:
            trusted.changed.clear()
            left_ms = expiry_of(self._certificates.certificate_pem) - self._now()
            is_orphan = all(one.authority_pem != trusted.own_issuer for one in trusted.issuers)
            if is_orphan or not self._is_valid() or not LEFT_MS_MIN <= left_ms <= CERTIFICATE_MS + DAY_MS:
                try:
                    await self._renew()
                    self._node.ports.transport.reload_credentials()
                except QuorateError as error:
                    log.warning(
                        "the TLS certificate expires in %d days and could not be renewed: %s", left_ms // DAY_MS, error
                    )
                except Exception as error:
                    self._node.fault_log.note(self._node.node_id, error)
            await wait_for_event(trusted.changed, 1000 * pause_s)
            pause_s = min(2 * pause_s, LOOK_S)
            if trusted.changed.is_set():
                await asyncio.sleep(SETTLE_S)
                pause_s = 1

    def _is_valid(self) -> bool:
        try:
            self._check(self._certificates.certificate_pem, self._trusted.own_issuer)
        except BadSignature:
            return False
        return True

    def _check(self, certificate_pem: bytes, authority_pem: bytes) -> None:
        check_own_certificate(certificate_pem, authority_pem, self._node.node_id, self._certificates.key, self._now())

    async def _renew(self) -> None:
        identity, key, trusted = self._node.identity, self._certificates.key.public_pem, self._trusted
        request = RenewRequest(network=self._node.network, bundle=identity.bundle, tls_key=key, now_ms=self._now())
        signed = signed_request(request, [identity])
        endpoints = [(address, one.authority_pem) for one in trusted.issuers for address in trusted.addresses_of(one)]
        renewed, issuer = await first_answer([self._ask(address, pem, signed) for address, pem in endpoints])
        self._certificates.keep(renewed)
        self._certificates, trusted.own_issuer = self._certificates._replace(certificate_pem=renewed), issuer
        log.info("the TLS certificate was renewed")

    async def _ask(self, address: str, issuer: bytes, request: bytes) -> tuple[bytes, bytes]:
        response = await self._trusted.call(address, fingerprint_of(issuer), request)
        renewed = read_answer(response, Renewed).certificate_pem
        until_ms = min(expiry_of(renewed), expiry_of(issuer))
        if not is_usual_certificate(renewed, issuer) or until_ms < self._now() + CERTIFICATE_MS - DAY_MS:
            raise BadSignature(
                f"{address} issued a certificate with an unexpected format or validity period", field="certificate"
            )
        self._check(renewed, issuer)
        return renewed, issuer
