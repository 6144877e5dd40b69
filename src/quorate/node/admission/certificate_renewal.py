"""Keeps the certificate of a process in date. The identity signs the request, so it works after the expiry too."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import NamedTuple

from quorate.crypto.tls_certificates import CERTIFICATE_MS, TlsKey, check_own_certificate, expiry_of, is_issued_by
from quorate.errors import BadSignature, NoNetwork, QuorateError, WrongNetwork
from quorate.model.admission import Renewed, RenewRequest
from quorate.model.units import DAY_MS
from quorate.node.admission.client import AskAuthority
from quorate.node.admission.requests import read_answer, signed_request
from quorate.node.node import Node

log = logging.getLogger("quorate.node")

LEFT_MS_MIN = 2 * CERTIFICATE_MS // 3
"""Renewal begins with 20 days left, so the founder's machine may be away for so long."""
LOOK_S = 60
"""The date is read again and again, because one long sleep would not count the time in which the machine sleeps."""
START_WAIT_MS = 40_000
START_PAUSE_S = 0.25


class Certificates(NamedTuple):
    """The TLS certificates of a process. `keep` saves a new certificate where the transport reads it. An empty
    `certificate_pem` stands for one that is lost."""

    authority_pem: bytes
    certificate_pem: bytes
    key: TlsKey
    keep: Callable[[bytes], None]


class Renewal:
    def __init__(self, node: Node, certificates: Certificates, ask: AskAuthority) -> None:
        self._node = node
        self._certificates = certificates
        self._ask = ask
        self._now = node.ports.clock.now_ms

    async def before_start(self) -> None:
        """Gets a certificate if the present one is of no use. The authority may be starting too, so this waits."""
        certificates, until = self._certificates, self._node.now() + START_WAIT_MS
        if certificates.certificate_pem and not is_issued_by(certificates.certificate_pem, certificates.authority_pem):
            fix = "remove this file; a member gets a new one at its next start"
            raise WrongNetwork("is a certificate of another network", field="tls.pem", fix=fix)
        while not self._is_good():
            try:
                return await self._renew()
            except NoNetwork as fault:
                if self._node.now() >= until:
                    message = f"needs to be renewed, but there is {fault.message}"
                    raise NoNetwork(message, field="certificate", fix=fault.fix) from None
            await asyncio.sleep(START_PAUSE_S)
        return None

    async def keep_up(self) -> None:
        """Runs as long as the node is a member. A failure is logged, and the next look tries again."""
        pause_s = 1  # short at first, because the authority may be starting too
        while not self._node.members.is_removed:
            left_ms = expiry_of(self._certificates.certificate_pem) - self._now()
            if not LEFT_MS_MIN <= left_ms <= CERTIFICATE_MS + DAY_MS:
                try:
                    await self._renew()
                    self._node.ports.transport.reload_credentials()
                except QuorateError as fault:
                    log.warning("the certificate has %d days left and was not renewed: %s", left_ms // DAY_MS, fault)
                except Exception as fault:
                    self._node.fault_log.note(self._node.node_id, fault)
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, LOOK_S)

    def _is_good(self) -> bool:
        try:
            self._check(self._certificates.certificate_pem)
        except BadSignature:
            return False
        return True

    def _check(self, certificate_pem: bytes) -> None:
        certificates = self._certificates
        check_own_certificate(
            certificate_pem, certificates.authority_pem, self._node.node_id, certificates.key, self._now()
        )

    async def _renew(self) -> None:
        identity, key = self._node.identity, self._certificates.key.public_pem
        request = RenewRequest(network=self._node.network, bundle=identity.bundle, tls_key=key, now_ms=self._now())
        renewed = read_answer(await self._ask(signed_request(request, [identity])), Renewed).certificate_pem
        self._check(renewed)
        self._certificates.keep(renewed)
        self._certificates = self._certificates._replace(certificate_pem=renewed)
        log.info("the certificate is renewed")
