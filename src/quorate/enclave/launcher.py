"""The launcher measures (hashes) the code, starts the enclave, and gets reports from hardware or a SIMULATED chip.

A report is *evidence* for the enclave's key when a client sends a *challenge*, and *final evidence* for a run's claim.
The enclave runs from the first challenge until no agreement can need its keys any more. The code is measured again for
each report. If the code has changed, the launcher stops the enclave and never restarts it.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from functools import lru_cache, partial
from pathlib import Path

from quorate.attestation.binding import ReportBinding
from quorate.attestation.families import verify
from quorate.attestation.policy import EvidencePolicy
from quorate.attestation.simulated_chip import SimulatedChip
from quorate.crypto.wrapping import wrap
from quorate.enclave import child, messages
from quorate.enclave.measurement import PACKAGE, measure
from quorate.enclave.tsm import TsmReader
from quorate.errors import QuorateError, WorldError
from quorate.execute import selftest_cache
from quorate.model.attestation import Attestation
from quorate.model.claim import ClaimBody
from quorate.model.enclave import EnclaveChallenge, MemberEvidence
from quorate.model.offer import SIM_ENCLAVE, EnclaveOffer
from quorate.model.units import DAY_MS, Digest, NodeId
from quorate.privacy.enclave_evidence import binding_of

CHANGED = "the code of its enclave has changed"
ANSWER_S = 60.0
"""An enclave that takes longer than this to return a key is stopped."""
MEASURED_S = 1.0
"""Challenges within this time share one measurement. The code is always measured again for final evidence."""
PACKAGES = ("blake3", "cachetools", "cbor2", "cryptography", "msgspec", "nacl", "wasmtime")
BACKDATED_DAYS = 30
"""Simulated certificates are backdated: evidence is verified as of its job's start, which may precede this process."""


def launcher_of(
    setup: messages.EnclaveSetup,
    now_ms: Callable[[], int],
    package: Path = PACKAGE,
    note: Path | None = None,
    hardware: TsmReader | None = None,
) -> Launcher:
    """Create a launcher that caches its self-test in a file named after `note` and the size of `setup`.

    The memory limit is rounded to a power of two, because it varies slightly each time a provider starts.
    """
    if note is not None:
        note = note.with_name(f"{note.name}-{setup.slots}-{setup.memory_bytes_max.bit_length()}")
    return Launcher(partial(child.launch, package, setup), package, now_ms, note, hardware)


class Launcher:
    """Starts and stops one enclave, and produces its evidence. With `hardware`, reports are real and not simulated.

    `offer` is None until the self-test has passed. If the code changes, `offer` is reset and `changed` is called.
    `note` is a file that caches a passed trial run, so launchers that share the file test the enclave only once.
    """

    def __init__(
        self,
        launch: Callable[[], Awaitable[messages.Enclave]],
        package: Path,
        now_ms: Callable[[], int],
        note: Path | None = None,
        hardware: TsmReader | None = None,
    ) -> None:
        self._hardware = hardware
        self.offer: EnclaveOffer | None = None
        self.enclave: messages.Enclave | None = None
        self.changed: Callable[[], None] = lambda: None
        self._launch, self._package, self._now_ms, self._note = launch, package, now_ms, note
        self._code, self._measured_s = b"", 0.0
        self._needed_until_ms = 0
        self._has_changed = False
        self._chip = lru_cache(maxsize=1)(partial(SimulatedChip, os.urandom(32)))

    async def self_test(self) -> str:
        """Run the enclave's trial, and verify evidence from this chip. Return an error message, or "" on success."""
        try:
            self._code = await asyncio.to_thread(measure, self._package)
            key = await (self._try_out_once(self._note) if self._note else self._try_out())
            binding = ReportBinding(os.urandom(32), key, messages.TRIAL.program)
            policy = EvidencePolicy(allow=frozenset(() if self._hardware else {SIM_ENCLAVE}), binding=binding)
            found = verify(await self._report(binding), policy, self._now_ms())
        except (QuorateError, OSError) as error:
            return str(error) or type(error).__name__
        self.offer = EnclaveOffer(found.family, Digest(bytes.fromhex(found.root_key)), found.measurement)
        return ""

    async def _try_out_once(self, note: Path) -> bytes:
        """Run the trial unless `note` records a pass. Return the enclave's key, or b"" if the trial was skipped."""
        tested = selftest_cache.environment_fingerprint(PACKAGES, (), self._code)
        async with selftest_cache.lock_note(note):
            if selftest_cache.has_passed(note, tested):
                return b""
            key = await self._try_out()
            selftest_cache.note_pass(note, tested)
            return key

    async def _try_out(self) -> bytes:
        """Start the enclave, have it decrypt a secret and run a program, and return the public key that it used."""
        secret = os.urandom(32)
        try:
            key = await self._key(messages.TRIAL)
            async with asyncio.timeout(ANSWER_S):
                answer = await self.ask(messages.TryOut(wrap(key, secret, messages.TRIAL_INFO)))
        finally:
            await self.close()
        if answer != messages.TriedOut(secret):
            raise WorldError("the enclave failed its self-test: it did not decrypt a secret and run a program")
        return key

    async def answer(self, member: NodeId, asked: EnclaveChallenge) -> MemberEvidence:
        """Return the evidence for a challenge. Calls must not overlap. Raises WorldError or OSError."""
        self._needed_until_ms = max(self._needed_until_ms, asked.until_ms)
        if self.enclave is None or asyncio.get_running_loop().time() >= self._measured_s + MEASURED_S:
            await self._require_same_code()
        key = await self._key(messages.ShowKey(asked.agreement, asked.program))
        report = await self._report(binding_of(asked.agreement, member, asked.nonce, key, asked.program))
        return MemberEvidence(asked.agreement, member, asked.nonce, None, key, report)

    async def vouch(self, order: messages.RunSealed, program: Digest, body: ClaimBody, key: bytes) -> MemberEvidence:
        """Return the final evidence for a finished run. Raises WorldError."""
        await self._require_same_code()
        report = await self._report(binding_of(order.agreement, order.member, body, key, program))
        return MemberEvidence(order.agreement, order.member, b"", body, key, report)

    async def ask(self, order: messages.EnclaveOrder) -> messages.EnclaveAnswer:
        """Send a request to the enclave. Raise WorldError if it is not running, in which case its keys are lost."""
        enclave = self.enclave
        try:
            if enclave is None:
                raise WorldError(child.ENDED)
            return await enclave.ask(order)
        except WorldError:
            if enclave is self.enclave:
                await self.close()
            raise WorldError(CHANGED if self._has_changed else child.ENDED) from None

    async def close_if_unused(self) -> None:
        if self._now_ms() > self._needed_until_ms:
            await self.close()

    async def close(self) -> None:
        enclave, self.enclave = self.enclave, None
        if enclave is not None:
            await enclave.close()

    async def _key(self, order: messages.ShowKey) -> bytes:
        self.enclave = self.enclave or await self._launch()
        try:
            async with asyncio.timeout(ANSWER_S):
                shown = await self.ask(order)
        except TimeoutError:
            await self.close()
            raise
        if not isinstance(shown, messages.ShownKey):
            raise WorldError(
                "the enclave did not return a key when the provider requested the one for encrypting a job's input"
            )
        return shown.public

    async def _require_same_code(self) -> None:
        try:
            found = await asyncio.to_thread(measure, self._package)
        except FileNotFoundError:
            found = b""
        self._measured_s = asyncio.get_running_loop().time()
        if found != self._code and not self._has_changed:
            self.offer, self._has_changed = None, True
            self.changed()
            await self.close()
        if self._has_changed:
            raise WorldError(CHANGED)

    async def _report(self, binding: ReportBinding) -> Attestation:
        if self._hardware:
            return await asyncio.to_thread(self._hardware.attest, binding.report_data())
        dated_ms = (self._now_ms() // DAY_MS - BACKDATED_DAYS) * DAY_MS
        return self._chip(dated_ms).attest(self._code, binding.report_data())
