"""The client's own files: its identity, and the vault that opens its private jobs. They never leave this directory.

    client/identity.key            signs and pays for jobs
    client/vault.key               derives the keys of jobs; after a rotation also vault-2.key, and so on
    client/as/<purpose>/           a pseudonym, with the same files
    client/jobs/<job>.key          the secrets of a job from before vaults existed
    client/names/<job>             the name of the job's program, which the node never lists or shows
    client/runs/<job>              the numbers of failed runs and of all runs of an array
    client/plans/<job>             the plan of a job on secret shares, and the steps that finish its result
    client/places/<job>            which member got which share, according to a verified draw
    client/maps/<digest>           the client keys (idempotency keys) of the jobs of an unfinished `map`
    client/models/<job>            the labels of a model, and the input of a job that this client will spot-check
    client/shunned/<operator>      the job in which this operator gave a wrong share; delete it to lift the ban
    client/proposals/<id>.<step>   this user's data for each step of a proposal of several owners, written once
    client/data/<name>.key         the key of one data set, the names of its files and the digests of its chunks
    client/submitted/<digest>.ref  the job that was submitted under a client key

`models/split_files.py` lists the files of split models, `tickets/wallet.py` those of tickets, and `recovery/steps.py`
those of a key recovery, which is the only operation that replaces identity.key.

The vault is on disk before anything that it has sealed is sent. Files are never overwritten, with two exceptions: a
data set's key is replaced when its content changes, and a model's input is removed once it has been checked.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Annotated, TypeVar

import msgspec

from quorate.client.draft import ModelTerms
from quorate.client.records.draft_origin import ORIGIN_BYTES_MAX, Origin
from quorate.crypto.signing import Identity, RandomBytes
from quorate.crypto.vault import Vault
from quorate.crypto.wrapping import SealKey
from quorate.errors import (
    IdempotencyConflict,
    InvalidField,
    MalformedBytes,
    MissingKey,
    PolicyRefused,
    UnknownData,
    UnreadableFile,
    WorldError,
    WrongKey,
)
from quorate.files.keys import read_secret, write_secret, write_secrets
from quorate.files.operating_system import sync_folder
from quorate.files.private import ProcessLock, make_private_folder, replace_file
from quorate.home.keys import KEY_RECORDS, name_key_record
from quorate.model.job import JobLimits
from quorate.model.job_parts.dataset import DataSet
from quorate.model.network_membership import is_name
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.units import KIB, MIB, Bytes32, Digest, Hash, Job32, JobId, Node
from quorate.privacy.tier import JobKeys

SHARED_MARK = "shared"
"""This file marks keys whose recovery shares were given to other people. It holds the digest of the recovery key."""
POLICIES_FILE = "policies.jsonl"
USER = "client"
"""The directory whose keys are used by default."""
DATA_KEYS_BYTES_MAX = 32 * MIB
KEPT_BYTES_MAX = 256 * MIB
AUTOMATIC_NAME = re.compile("auto-[0-9a-f]{12}")
"""The names of the data sets that hold the large inputs of jobs."""
_DATA_NAME = re.compile(r"\w[\w.-]{0,47}")
_VAULT = re.compile(r"vault(?:-([1-9][0-9]{0,8}))?\.key")
PSEUDONYMS = "as"  # the subdirectory that holds one keyring per pseudonym
AS_VARIABLE = "QUORATE_AS"  # the environment variable that selects a pseudonym
SecretBytes = Annotated[bytes, msgspec.Meta(max_length=1024)]


class JobKeyFile(Value, frozen=True, tag="job_keys"):
    """The key file of a job from before vaults existed. `body` is the signed job, `input_secret` is the content key and
    the salt, and `result_key` is a serialized `SealKey`."""

    size_max = 64 * KIB

    body: bytes
    input_secret: SecretBytes
    result_key: SecretBytes
    ownership_secret: Bytes32

    def __repr__(self) -> str:
        return "JobKeyFile()"


def pseudonym_folder(purpose: str) -> str:
    """Return the directory of a pseudonym, relative to QUORATE_HOME."""
    if not re.fullmatch(r"[a-z0-9][a-z0-9_-]{0,47}", purpose):
        limit = "1 to 48 of a-z, 0-9, `_` or `-`"
        raise InvalidField(
            f"{purpose[:80]!r} is not a valid name for a pseudonym",
            field="as",
            limit=limit,
            fix="choose a name such as clinic",
        )
    return f"{USER}/{PSEUDONYMS}/{purpose}"


def owner_folder(folder: Path) -> Path:
    """Return the directory of the user who owns a pseudonym, ticket or note. A user's own is returned unchanged."""
    while folder.parent.name in (PSEUDONYMS, "tickets", "notes") and (folder.parents[1] / "identity.key").exists():
        folder = folder.parents[1]
    return folder


def keyring_of(home: Path, user: str = USER) -> Keyring:
    """Return the keyring in the directory `user`. For the default user, QUORATE_AS may select a pseudonym instead."""
    if user != USER or not (purpose := os.environ.get(AS_VARIABLE)):
        return Keyring(home / user)
    return pseudonym_keyring(home, purpose)


def pseudonym_keyring(home: Path, purpose: str) -> Keyring:
    folder = home / pseudonym_folder(purpose)
    if not (folder / "identity.key").exists():
        raise MissingKey(
            f"you have no pseudonym {purpose}", field="as", fix=f"create it with quorate key new {purpose}"
        )
    return Keyring(folder)


class DataKeys(msgspec.Struct, frozen=True):
    """A data set with its key and its `source` path. `fingerprint` identifies the only content that the key may
    seal. `stamp` is that of the source when it last had this content, and is empty if that is unknown. A set has only
    files, so each job is told of the source's `empty_folders`."""

    data: DataSet
    fingerprint: Hash
    source: str
    stamp: bytes = b""
    empty_folders: tuple[str, ...] = ()


def require_data_name(name: str) -> None:
    if not _DATA_NAME.fullmatch(name):
        limit = "1 to 48 letters, digits, `.`, `_` or `-`"
        fix = "choose a valid name: quorate data add PATH --name NAME"
        raise InvalidField(f"{name[:80]!r} is not a valid name for a data set", field="data", limit=limit, fix=fix)


class Submitted(Value, frozen=True, tag="submitted"):
    """The job that was submitted under a client key, and the fingerprint of its draft."""

    job: Job32
    fingerprint: Hash


class KeptPlan(msgspec.Struct, frozen=True):
    plan: bytes
    finish: bytes  # the steps that the client applies to the outputs of a job on secret shares


class KeptModel(msgspec.Struct, frozen=True):
    """The client's record of a model job. `tensors` is the input of a job that this client will spot-check. After the
    check it is replaced by `passed`, the digest of the confirmed output."""

    terms: ModelTerms
    digest: Digest
    limits: JobLimits
    tensors: bytes = b""
    passed: bytes = b""


class KeptPlaces(msgspec.Struct, frozen=True):
    """The members of a job on secret shares and their operators, in the order of the shares that they get."""

    agreement: Hash
    members: tuple[Node, ...]
    operators: tuple[str, ...]


_Kept = TypeVar("_Kept", KeptModel, KeptPlan, KeptPlaces)


class Keyring:
    """Reads and writes a user's keys and job records, by default in the directory `client` under QUORATE_HOME."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def identity(self) -> Identity:
        """Return the user's identity. Raises MissingKey if this directory has none."""
        return Identity.from_bytes(read_secret(self._folder / "identity.key"))

    @property
    def folder(self) -> Path:
        return self._folder

    def begin(self, identity: Identity, vault: Vault) -> None:
        """Write the keys of a new keyring. A vault left by an interrupted attempt is kept."""
        if not self.vault_files():
            write_secret(self._folder / "vault.key", vault.to_bytes())
        write_secret(self._folder / "identity.key", identity.to_bytes())

    def vault_files(self) -> dict[int, Path]:
        """Return the paths of the vaults by their numbers, the newest first."""
        names = os.listdir(self._folder) if self._folder.is_dir() else ()
        numbered = ((int(found[1] or 1), self._folder / found[0]) for found in map(_VAULT.fullmatch, names) if found)
        return dict(sorted(numbered, reverse=True))

    def vaults(self) -> Iterator[Vault]:
        return (Vault.from_bytes(read_secret(path), str(path)) for path in self.vault_files().values())

    def vault(self, draw: RandomBytes) -> Vault:
        """Return the vault that seals new jobs, and create it if there is none."""
        if newest := next(self.vaults(), None):
            return newest
        with contextlib.suppress(PolicyRefused):  # another process was faster
            write_secret(self._folder / "vault.key", Vault.generate(draw).to_bytes())
        sync_folder(self._folder)
        return next(self.vaults())

    def rotate(self, draw: RandomBytes) -> Path:
        """Create a new vault, and return its file. The older ones still open their jobs."""
        return self._add_vault(Vault.generate(draw))

    def add_vaults(self, vaults: Iterable[Vault]) -> None:
        """Add the vaults that this keyring lacks, in the given order."""
        known = {vault.to_bytes() for vault in self.vaults()}
        for vault in vaults:
            if vault.to_bytes() not in known:
                self._add_vault(vault)

    def _add_vault(self, vault: Vault) -> Path:
        path = self._folder / f"vault-{max(self.vault_files(), default=1) + 1}.key"
        write_secret(path, vault.to_bytes())
        return path

    def old_keys(self, job: JobId) -> JobKeys | None:
        """Return the keys in the job's own file, or None. Raises WrongKey if it is damaged or of another job."""
        path = self._folder / "jobs" / f"{job.hex()}.key"
        try:
            file = decode(read_secret(path), JobKeyFile)
        except MissingKey:
            return None
        except MalformedBytes:
            raise WrongKey(
                f"the job's key file {path} is damaged", field="key", fix="restore it from a backup"
            ) from None
        keys = JobKeys.of_owner(file.body, file.input_secret, SealKey.from_bytes(file.result_key).seed)
        if keys.job_id != job:
            raise WrongKey(f"{path} is the key of another job", field="key", fix="restore it from a backup")
        return keys

    def note_contract(self, contract: Digest, name: str = "") -> None:
        """Record a contract's id and name. Write errors are ignored, so the user still gets the deployed id."""
        with contextlib.suppress(WorldError, PolicyRefused):
            write_secret(self._folder / "contracts" / contract.hex(), contract)
            if name:
                self.save_names({JobId(contract): name})

    def contracts(self) -> tuple[str, ...]:
        noted = (self._folder / "contracts").glob("[0-9a-f]" * 64)
        return tuple(path.name for path in sorted(noted, key=lambda path: -path.stat().st_mtime_ns))

    def save_names(self, names: Mapping[JobId, str]) -> None:
        write_secrets(self._folder / "names", {job.hex(): name.encode(errors="replace") for job, name in names.items()})

    def name_of(self, job: JobId) -> str:
        try:
            return read_secret(self._folder / "names" / job.hex()).decode(errors="replace")
        except MissingKey:
            return ""

    def save_run_counts(self, job: JobId, failed: int, runs: int) -> None:
        """Save the counts of a job. A failure to write them is ignored, because they can be counted again."""
        path = self._folder / "runs" / job.hex()
        with contextlib.suppress(WorldError, PolicyRefused, OSError):
            if not path.exists():
                write_secret(path, f"{failed} {runs}\n".encode())

    def run_counts(self, job: str) -> tuple[int, int] | None:
        """Return the numbers of failed runs and of all runs of a job, or None if none are saved or readable."""
        try:
            failed, runs = map(int, read_secret(self._folder / "runs" / bytes.fromhex(job).hex()).split())
        except (MissingKey, UnreadableFile, ValueError):
            return None
        return failed, runs

    def save_origins(self, origins: Mapping[JobId, Origin]) -> None:
        packed = {job.hex(): msgspec.json.encode(origin) for job, origin in origins.items()}
        write_secrets(self._folder / "origins", packed, ORIGIN_BYTES_MAX)

    def origin_of(self, job: JobId) -> Origin | None:
        try:
            return msgspec.json.decode(read_secret(self._folder / "origins" / job.hex(), ORIGIN_BYTES_MAX), type=Origin)
        except MissingKey:
            return None
        except msgspec.DecodeError:
            path = self._folder / "origins" / job.hex()
            raise UnreadableFile(
                f"the job's local record {path} is damaged", field="job", fix="remove the file"
            ) from None

    def save_earlier_leg(self, job: JobId, earlier: str) -> None:
        write_secret(self._folder / "legs" / job.hex(), earlier.encode())

    def earlier_legs(self, job: JobId) -> list[str]:
        """Return the stopped jobs that `job` continues, the oldest first."""
        legs = [job.hex()]
        while (path := self._folder / "legs" / legs[0]).exists():
            legs.insert(0, read_secret(path).decode())
        return legs[:-1]

    def save_plan(self, job: JobId, kept: KeptPlan) -> None:
        write_secret(self._folder / "plans" / job.hex(), msgspec.msgpack.encode(kept), KEPT_BYTES_MAX)

    def plan(self, job: JobId) -> KeptPlan:
        return self._read_record("plans", job, KeptPlan)

    def save_model(self, job: JobId, kept: KeptModel) -> None:
        write_secret(self._folder / "models" / job.hex(), msgspec.msgpack.encode(kept), KEPT_BYTES_MAX)

    def replace_model(self, job: JobId, kept: KeptModel) -> None:
        with contextlib.suppress(WorldError):  # at worst, the job is checked again
            replace_file(self._folder / "models" / job.hex(), msgspec.msgpack.encode(kept))

    def has_model(self, job: JobId) -> bool:
        return (self._folder / "models" / job.hex()).exists()

    def model(self, job: JobId) -> KeptModel:
        return self._read_record("models", job, KeptModel)

    def save_places(self, job: JobId, kept: KeptPlaces) -> None:
        """Save the members that were drawn for a job on secret shares. Raises PolicyRefused for a different second
        draw, because a member could then get a second share."""
        try:
            write_secret(self._folder / "places" / job.hex(), msgspec.msgpack.encode(kept))
        except PolicyRefused:
            if self.places(job) != kept:
                raise PolicyRefused(
                    "the node reported two different draws of providers for this job",
                    field="draws",
                    fix="report this to the operator of your node, which is faulty or dishonest",
                ) from None

    def places(self, job: JobId) -> KeptPlaces:
        return self._read_record("places", job, KeptPlaces)

    def operators(self, job: JobId) -> tuple[str, ...]:
        """Return the operators that were drawn for a job on shares, or () if none are saved."""
        try:
            return self.places(job).operators
        except MissingKey:
            return ()

    def _read_record(self, folder: str, job: JobId, kind: type[_Kept]) -> _Kept:
        path = self._folder / folder / job.hex()
        try:
            return msgspec.msgpack.decode(read_secret(path, KEPT_BYTES_MAX), type=kind)
        except (msgspec.MsgspecError, UnicodeDecodeError):
            raise WrongKey(
                f"the job's local record {path} is damaged", field="key", fix="restore it from a backup"
            ) from None

    def has_paper(self, proposal: Digest, step: str) -> bool:
        return self._paper_path(proposal, step).exists()

    def paper(self, proposal: Digest, step: str) -> bytes:
        """Return what was saved for this step of a proposal, or empty bytes if the step has not been taken."""
        path = self._paper_path(proposal, step)
        return read_secret(path, KEPT_BYTES_MAX) if path.exists() else b""

    def keep_paper(self, proposal: Digest, step: str, data: bytes) -> bytes:
        """Save `data` for a step of a proposal unless another process already has, and return what is saved."""
        with contextlib.suppress(PolicyRefused):
            write_secret(self._paper_path(proposal, step), data, KEPT_BYTES_MAX)
        return read_secret(self._paper_path(proposal, step), KEPT_BYTES_MAX)

    def proposals_with(self, step: str) -> list[Digest]:
        found = (self._folder / "proposals").glob(f"{'[0-9a-f]' * 64}.{step}")
        return sorted(Digest(bytes.fromhex(path.stem)) for path in found)

    def _paper_path(self, proposal: Digest, step: str) -> Path:
        return self._folder / "proposals" / f"{proposal.hex()}.{step}"

    def pseudonym(self, purpose: str) -> Keyring | None:
        folder = self._folder / PSEUDONYMS / purpose
        return Keyring(folder) if is_name(purpose) and (folder / "identity.key").exists() else None

    def shun(self, operator: str, job: JobId) -> None:
        """Record that `operator` gave a wrong share in `job`."""
        if is_name(operator):
            with contextlib.suppress(PolicyRefused):  # already recorded
                write_secret(self._folder / "shunned" / operator, f"{job.hex()}\n".encode())

    def shunned(self) -> set[str]:
        return {path.name for path in (self._folder / "shunned").glob("*") if is_name(path.name)}

    def drop(self, job: JobId) -> None:
        """Delete the files of a job that was refused at submission."""
        for folder in ("names", "origins", "legs", "plans", "models", "splits"):
            (self._folder / folder / job.hex()).unlink(missing_ok=True)

    def claim(self, key: str) -> ProcessLock:
        """Lock the client key `key` until it is released or this process exits. Raises WorldError if it is held."""
        folder = self._folder / "locks"
        make_private_folder(folder)
        return ProcessLock(folder / self._submitted_path(key).stem)

    def submitted(self, key: str, fingerprint: Digest) -> JobId | None:
        """Return the job submitted under `key`, or None. Raises IdempotencyConflict for a different draft (R14)."""
        found = self._read_submitted(key)
        if found and found.fingerprint != fingerprint:
            raise IdempotencyConflict(
                "this client key (the idempotency key) was used for another job",
                field="key",
                fix="choose another client key",
            )
        return found.job if found else None

    def job_under(self, key: str) -> JobId | None:
        """Return the job that was submitted under `key`, whatever its draft was."""
        return found.job if (found := self._read_submitted(key)) else None

    def _read_submitted(self, key: str) -> Submitted | None:
        path = self._submitted_path(key)
        try:
            return decode(read_secret(path), Submitted) if path.exists() else None
        except MalformedBytes:
            raise WrongKey(
                f"the record of the job that was submitted under this client key, {path}, is damaged",
                field="key",
                fix="choose another client key",
            ) from None

    def remember(self, key: str, job: JobId, fingerprint: Digest) -> None:
        """Record `job` under `key`. Raises IdempotencyConflict if another process took the key meanwhile."""
        try:
            write_secret(self._submitted_path(key), encode(Submitted(job=job, fingerprint=fingerprint)))
        except PolicyRefused:
            raise IdempotencyConflict(
                "another process uses this client key (the idempotency key) to submit a job at the same time",
                field="key",
                fix="try again",
            ) from None

    def forget(self, key: str) -> None:
        """Free a client key whose job never reached a node, so that it can be used again."""
        self._submitted_path(key).unlink(missing_ok=True)

    def doubt(self, key: str, job: JobId) -> None:
        """Free a client key whose job the node does not have, but keep a record, as the job may still be in transit."""
        make_private_folder(folder := self._submitted_path(key).with_suffix(".doubted"))
        self._submitted_path(key).replace(folder / job.hex())
        sync_folder(folder)

    def doubted(self, key: str, fingerprint: Digest) -> list[JobId]:
        """Return the jobs of this draft that `doubt` has recorded."""
        folder = self._submitted_path(key).with_suffix(".doubted")
        found = (decode(read_secret(path), Submitted) for path in sorted(folder.glob("*")))
        return [one.job for one in found if one.fingerprint == fingerprint]

    def data_names(self) -> list[str]:
        return sorted(path.stem for path in (self._folder / "data").glob("*.key") if _DATA_NAME.fullmatch(path.stem))

    def data(self, name: str) -> DataKeys:
        """Return the data set of this name. Raises UnknownData, or WrongKey if its file is damaged."""
        path = self._data_path(name)
        try:
            return msgspec.msgpack.decode(read_secret(path, DATA_KEYS_BYTES_MAX), type=DataKeys)
        except MissingKey:
            raise self._no_data(name) from None
        except (msgspec.MsgspecError, UnicodeDecodeError, InvalidField):
            raise WrongKey(
                f"the data set's key file {path} is damaged",
                field="data",
                fix=f"add the data set again with quorate data add PATH --name {name}",
            ) from None

    def save_data(self, name: str, keys: DataKeys) -> None:
        self._data_path(name).unlink(missing_ok=True)
        write_secret(self._data_path(name), msgspec.msgpack.encode(keys), DATA_KEYS_BYTES_MAX)

    def restamp_data(self, name: str, before: DataKeys, after: DataKeys) -> None:
        """Replace the keys of a set in one step, unless another command is changing the set or has changed it."""
        with contextlib.suppress(UnknownData, WorldError, WrongKey):  # at worst, the next job reads the source again
            lock = self.claim_data(name)
            try:
                if self.data(name) == before:
                    replace_file(self._data_path(name), msgspec.msgpack.encode(after))
            finally:
                lock.release()

    def claim_data(self, name: str) -> ProcessLock:
        """Lock the name of a data set against other commands. Raises a WorldError if one has it."""
        return self.claim(f"\0data {name}")

    def touch_data(self, name: str) -> None:
        """Record that the data set was used now."""
        with contextlib.suppress(OSError):  # at worst, the set looks older
            os.utime(self._data_path(name))

    def data_used_s(self, name: str) -> float:
        """Return when the data set was last added or used, or 0 if it is gone."""
        with contextlib.suppress(OSError):
            return self._data_path(name).stat().st_mtime
        return 0

    def drop_data(self, name: str) -> None:
        try:
            self._data_path(name).unlink()
        except FileNotFoundError:
            raise self._no_data(name) from None

    def _no_data(self, name: str) -> UnknownData:
        known = ", ".join(self.data_names()[:8]) or "none"
        return UnknownData(
            f"no data set is called {name}; you have {known}", field="data", fix="add it with quorate data add PATH"
        )

    def _data_path(self, name: str) -> Path:
        require_data_name(name)
        return self._folder / "data" / f"{name}.key"

    def _submitted_path(self, key: str) -> Path:
        return self._folder / KEY_RECORDS / name_key_record(key)
