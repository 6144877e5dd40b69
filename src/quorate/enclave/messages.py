"""The messages between a launcher and its enclave. None of them contains a job's plaintext or a private key."""

from __future__ import annotations

from typing import Protocol

from quorate.execute.frames import Frame
from quorate.model.claim import ClaimBody
from quorate.model.units import Digest, NodeId


class EnclaveSetup(Frame, frozen=True):
    """The first message: settings for the enclave's workers. `artefacts` (compiled modules) and `runtimes` are
    paths."""

    slots: int
    memory_bytes_max: int
    runtimes: str
    artefacts: str = ""
    artefact_key: bytes = b""


class ShowKey(Frame, frozen=True):
    agreement: Digest
    program: Digest


class ShownKey(Frame, frozen=True):
    public: bytes


class TryOut(Frame, frozen=True):
    """The self-test request: decrypt a secret that is wrapped for the `TRIAL` key, and run a known program."""

    wrapped: bytes


class TriedOut(Frame, frozen=True):
    """The self-test response: the decrypted secret, or empty bytes if the program gave a wrong result."""

    secret: bytes


class RunSealed(Frame, frozen=True):
    """A request to run the encoded `job`. `modules` and `further` hold the blobs that the job lists, in order."""

    job: bytes
    agreement: Digest
    member: NodeId
    wrap: bytes  # the wrapped key of `sealed`
    sealed: bytes  # the encrypted input
    modules: tuple[bytes, ...]
    further: tuple[bytes, ...]
    bills_crashes_by_use: bool = False


class SealedRun(Frame, frozen=True):
    """A finished run: the claim, the sealed result and log, and the public key for which the input was sealed."""

    body: ClaimBody
    result: bytes
    log: bytes
    key: bytes


class NoRun(Frame, frozen=True):
    """A run that failed. `reason` gives the kind of error without quoting the input, and is empty if cancelled."""

    reason: str


class LookAtRun(Frame, frozen=True):
    agreement: Digest


class StopRun(Frame, frozen=True):
    agreement: Digest


class RunSeen(Frame, frozen=True):
    is_running: bool


EnclaveOrder = ShowKey | TryOut | RunSealed | LookAtRun | StopRun
EnclaveAnswer = ShownKey | TriedOut | SealedRun | NoRun | RunSeen
TRIAL = ShowKey(Digest(bytes(32)), Digest(bytes(32)))
TRIAL_INFO = b"self-test of the enclave"
"""The encryption context of the self-test. Jobs never use it, so the self-test cannot decrypt a job's key."""


class Enclave(Protocol):
    """A running enclave. `ask` sends it a request, and raises WorldError once the enclave has stopped."""

    async def ask(self, order: EnclaveOrder) -> EnclaveAnswer: ...

    async def close(self) -> None: ...
