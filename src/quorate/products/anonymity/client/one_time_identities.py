"""The one-time identities (*holders*) that tickets and notes fund. None uses its owner's session or connection.

Each has a directory, client/tickets/<name>/ or client/notes/<name>/, which is its keyring and has these markers:
    shown         the redemption has begun
    redeemed      the redemption is complete; the file has the size of the anonymity set
    closed        no money is left
    used          a copy of this directory has paid for a job
    names/<job>   a job that the identity has paid for
"""

from __future__ import annotations

import contextlib
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import Literal, NamedTuple, TypeVar

import msgspec

from quorate import errors
from quorate.api import endpoints
from quorate.api.endpoints import monitoring
from quorate.client.checks.draw_verifier import DrawVerifier
from quorate.client.keys.keyring import Keyring
from quorate.client.payments.money import VALID_MS
from quorate.client.transport.api_client import ApiClient, SignInKey
from quorate.client.wall_clock import now_ms
from quorate.crypto.digests import KEY_BYTES
from quorate.crypto.signing import Identity, RandomBytes
from quorate.files.keys import read_secret, write_secret
from quorate.messaging.signed_transactions import signed_order
from quorate.model.signing.identity import DEFAULT_SUITE, Suite
from quorate.model.transaction import TransferCredits
from quorate.model.units import MicroCredits, Millis, NodeId

# the other marks are explained in `notes/files.py`
Mark = Literal["shown", "redeemed", "closed", "named", "refused", "seen", "used"]
_LOCK = "ticket"
_LOCKED_OUT = errors.NotSignedIn, errors.WrongNetwork
"""The errors that occur if the node has forgotten a holder, or the user has moved to another node."""
_Saved = TypeVar("_Saved")


class Holder(NamedTuple):
    """A one-time identity, the `node` that admits it, and the amount that its owner paid at `bought_ms`."""

    identity: Identity
    node: NodeId
    amount_micro: int
    bought_ms: int


class HolderFolder(ABC):
    paper: Literal["ticket", "note"]  # the means of payment that the directory holds

    def __init__(self, path: Path) -> None:
        self.name = path.name
        self.keyring = Keyring(path)
        self._path = path

    @property
    @abstractmethod
    def holder(self) -> Holder: ...

    def _read(self, name: str, kind: type[_Saved]) -> _Saved:
        try:
            return msgspec.msgpack.decode(read_secret(self._path / name), type=kind)
        except (msgspec.MsgspecError, UnicodeDecodeError):
            fix = "restore the file from a backup, or move its directory away"
            raise errors.WrongKey(f"{self._path / name} is damaged", field=self.paper, fix=fix) from None

    def _write_once(self, name: str, content: bytes) -> None:
        with contextlib.suppress(errors.PolicyRefused):  # another process was faster
            write_secret(self._path / name, content)

    def mark(self, mark: Mark, number: int = 0) -> None:
        self._write_once(mark, b"%d\n" % number)

    def has(self, name: str) -> bool:
        return (self._path / name).exists()

    @property
    def buyers(self) -> int:
        """The number of accounts in the anonymity set at the time of the redemption."""
        return int(text) if (text := read_secret(self._path / "redeemed").strip()).isdigit() else 0

    @property
    def jobs(self) -> list[Path]:
        return sorted((self._path / "names").glob("[0-9a-f]" * 64))

    @property
    def is_used(self) -> bool:
        return bool(self.jobs) or self.has("used")

    def locked(self) -> Callable[[], None] | None:
        """Lock the directory and return the unlock function, or None if another process holds it or has used it."""
        try:
            lock = self.keyring.claim(_LOCK)
        except errors.WorldError:
            return None
        if self.jobs or self.has("closed"):
            lock.release()
            return None
        return lock.release


class TakenHolder(NamedTuple):
    """A funded, unused identity. No other process can take it until `release` is called."""

    folder: HolderFolder
    release: Callable[[], None]


class Holding:
    """Makes requests and transfers on behalf of one user's one-time identities."""

    def __init__(self, draw_verifier: DrawVerifier, api: ApiClient, draw: RandomBytes) -> None:
        self._draw_verifier = draw_verifier
        self._api = api
        self._draw = draw

    @property
    def suite(self) -> Suite:
        """The signature suite for new identities: the default, since the user's own could link them to the user."""
        suites = self._draw_verifier.genesis.suites
        return DEFAULT_SUITE if DEFAULT_SUITE in suites else Suite(suites[0])

    def api_client_of(self, holder: Holder) -> ApiClient:
        key = SignInKey(holder.identity, self._draw_verifier.network, holder.node.hex(), self._api.url)
        return self._api.apart(key)

    @contextlib.asynccontextmanager
    async def acting(self, folder: HolderFolder | None) -> AsyncIterator[tuple[Identity, ApiClient]]:
        """Yield the identity and API client of this holder, or the user's own if `folder` is None."""
        if folder is None:
            yield self._draw_verifier.identity, self._api
            return
        async with self.api_client_of(holder := folder.holder) as own:
            yield holder.identity, own

    async def gathered(self, folders: Sequence[HolderFolder]) -> tuple[HolderFolder | None, int]:
        """Move the change of all settled jobs to the last of their holders. Return that holder and its balance."""
        used = (folder for folder in folders if folder.is_used and not folder.has("closed"))
        settled = [folder for folder in used if await self._is_settled(folder)]
        if not settled:
            return None, 0
        *others, newest = settled
        async with self.acting(newest) as (identity, api):
            balance = await _balance_micro(identity, api)  # read first, as a lagging validator may miss transfers
        return newest, balance + sum([await self.emptied(folder, identity.node_id) for folder in others])

    async def _is_settled(self, folder: HolderFolder) -> bool:
        try:
            folder.keyring.claim(_LOCK).release()
        except errors.WorldError:  # another process is still sending its job
            return False
        try:
            async with self.acting(folder) as (_, api):
                views = (await api.ask(monitoring.listing, monitoring.Newest())).jobs
        except _LOCKED_OUT:
            return False
        return all(view.settled for view in views)

    async def given_back(self, folder: HolderFolder) -> int:
        """Refund a holder's money to the user, and return the amount. Refund nothing if it has paid for a job (which a
        restored directory may not record), because the transfer would reveal whose job it was. If the holder cannot
        sign in, use the user's session. A node of release 0.2.0 forbids that for tenants, who then get nothing."""
        try:
            async with self.acting(folder) as (_, api):
                has_jobs = bool((await api.ask(monitoring.listing, monitoring.Newest())).jobs)
                return await self._refund_if_unused(folder, api, has_jobs)
        except _LOCKED_OUT:
            with contextlib.suppress(errors.NotAllowed):
                return await self._refund_if_unused(folder, self._api, has_jobs=False)
        return 0

    async def _refund_if_unused(self, folder: HolderFolder, api: ApiClient, has_jobs: bool) -> int:
        if has_jobs or 0 < await _balance_micro(folder.holder.identity, api) < folder.holder.amount_micro:
            folder.mark("used")
            return 0
        return await self._transfer_all(folder, api, self._draw_verifier.identity.node_id)

    async def emptied(self, folder: HolderFolder, to: NodeId) -> int:
        """Transfer a holder's whole balance to `to`, and return the amount."""
        async with self.acting(folder) as (_, api):
            return await self._transfer_all(folder, api, to)

    async def _transfer_all(self, folder: HolderFolder, api: ApiClient, to: NodeId) -> int:
        identity = folder.holder.identity
        if left := await _balance_micro(identity, api):
            network, until = self._draw_verifier.network, Millis(now_ms() + VALID_MS)
            move = TransferCredits(network, to, MicroCredits(left), until, self._draw(KEY_BYTES))
            if (await api.ask(endpoints.move, signed_order(identity, network, move, self._draw))).balance_micro:
                return left  # money remains, so the first balance came from a lagging validator
        folder.mark("closed")
        return left


def folder_of_job(user: Path, prefix: str | None) -> Path | None:
    """Return the directory of the holder that submitted the job with this id prefix (None: the newest job), if any.
    Only local files are read, because a request to the node would link the job to the user."""
    jobs = [job for papers in ("tickets", "notes") for job in (user / papers).glob("*/names/[0-9a-f]*")]
    if prefix is None:
        named = user / "names"
        jobs = [job for job in jobs if not named.exists() or job.stat().st_mtime_ns > named.stat().st_mtime_ns]
    else:
        jobs = [job for job in jobs if prefix.strip() and job.name.startswith(prefix.strip().lower())]
    newest = max(jobs, key=lambda job: job.stat().st_mtime_ns, default=None)
    return newest.parent.parent if newest else None


async def _balance_micro(identity: Identity, api: ApiClient) -> int:
    return (await api.ask(endpoints.account, endpoints.AccountName(identity.node_id.hex()))).balance_micro
