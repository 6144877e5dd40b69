"""The messages between a launcher and its enclave. None of them holds plaintext of a job, or a private key."""

from __future__ import annotations

from typing import Protocol

from quorate.execute.frames import Frame
from quorate.model.claim import ClaimBody
from quorate.model.units import Digest, NodeId


class EnclaveSetup(Frame, frozen=True):
    """The first message: what the enclave needs for its own workers. `artefacts` and `runtimes` are folders."""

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
    """The self-test: unwrap a secret for the key of `TRIAL`, and run a known program."""

    wrapped: bytes


class TriedOut(Frame, frozen=True):
    """`secret` is empty if the program gave a wrong result."""

    secret: bytes


class RunSealed(Frame, frozen=True):
    """`job` is the encoded job. `modules` and `further` are the blobs that it names, in their order."""

    job: bytes
    agreement: Digest
    member: NodeId
    wrap: bytes
    sealed: bytes
    modules: tuple[bytes, ...]
    further: tuple[bytes, ...]
    bills_crashes_by_use: bool = False


class SealedRun(Frame, frozen=True):
    """The claim, its two sealed blobs, and the public key that opened the input."""

    body: ClaimBody
    result: bytes
    log: bytes
    key: bytes


class NoRun(Frame, frozen=True):
    """`reason` has the kind of the fault and nothing of the input. It is empty after a cancellation."""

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
"""No wrap of a job has this context, so the self-test opens none."""


class Enclave(Protocol):
    """One life of an enclave. `ask` raises WorldError once it is over."""

    async def ask(self, order: EnclaveOrder) -> EnclaveAnswer: ...

    async def close(self) -> None: ...
