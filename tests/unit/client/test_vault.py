"""One secret opens a person's jobs on every machine, and gives pseudonyms that share nothing."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.fakes.handlers import BoxedHandler
from tests.support.formats import sealed_job

from quorate.client.client import Client, aconnect
from quorate.client.draft import Draft
from quorate.client.keys.keyring import Keyring
from quorate.client.keys.sealing import seal
from quorate.client.pseudonyms import identities, new_pseudonym
from quorate.crypto.vault import Vault
from quorate.errors import BadCommitment, InvalidField, MissingKey, NameTaken
from quorate.node.deployment.backup_files import KEPT


async def opened(home: Path, job: str, user: str = "client") -> bytes:
    async with await aconnect(home, user) as fresh:
        return (await fresh.wait(job)).decrypt()


@pytest.mark.slow
async def test_the_vault_alone_opens_a_result_and_a_deleted_one_never(
    client: Client, home: Path, private_draft: Draft
) -> None:
    old = await client.submit(private_draft)
    assert Keyring(home / "client").rotate(os.urandom).name == "vault-2.key"
    new = await client.submit(private_draft)
    assert sorted(os.listdir(home / "client")) == ["identity.key", "vault-2.key", "vault.key"]
    shutil.copytree(home / "client", home / "laptop")
    (home / "client" / "vault.key").unlink()
    assert await opened(home, old, "laptop") == await opened(home, new) == b"PRIVATE WORDS"
    with pytest.raises(MissingKey):
        await opened(home, old)


@pytest.mark.slow
async def test_a_node_cannot_swap_the_secrets_of_two_jobs(
    client: Client, home: Path, desk: BoxedHandler, private_draft: Draft
) -> None:
    await client.submit_many([private_draft] * 2)
    first, second = desk.jobs.values()
    for changes, error in (({}, MissingKey), ({"job": second.job}, BadCommitment)):
        desk.jobs[first.job_id] = replace(first, kept=second.kept, **changes)
        with pytest.raises(error):
            await opened(home, first.job_id.hex())


async def test_a_node_cannot_pass_off_a_public_result_as_a_private_one(
    client: Client, home: Path, desk: BoxedHandler, private_draft: Draft, public_draft: Draft
) -> None:
    private, public = map(bytes.fromhex, await client.submit_many([private_draft, public_draft]))
    desk.jobs[private] = replace(desk.jobs[public], job_id=private)
    desk.results[private] = replace(desk.results[public], job=private)
    with pytest.raises(BadCommitment):
        await opened(home, private.hex())


async def test_a_repeated_nonce_does_not_repeat_the_content_key(client: Client, private_draft: Draft) -> None:
    def sealed() -> tuple[bytes, bytes]:
        nonce = iter([b"n" * 32])
        made = seal(
            private_draft, client.parties, 1, lambda size: next(nonce, None) or os.urandom(size), Vault(bytes(32))
        )
        return made.keys.result_seed, made.keys.secret.content_key

    assert [one == other for one, other in zip(sealed(), sealed(), strict=True)] == [True, False]


def test_a_pseudonym_follows_from_vault_network_and_purpose(home: Path) -> None:
    clinic = new_pseudonym("clinic", home)
    assert all(KEPT.fullmatch(str(path.relative_to(home))) for path in (home / "client").rglob("*.key"))
    with pytest.raises(NameTaken):
        new_pseudonym("clinic", home)
    shutil.rmtree(home / clinic.user)
    assert new_pseudonym("clinic", home) == clinic == identities(home)[1]
    made = [Vault(bytes([n]) * 32).pseudonym(net, name) for n in (1, 2) for net in (b"a", b"b") for name in "xy"]
    assert (
        len({part for keys, vault in made for part in (keys.bundle.ed25519, keys.bundle.ml_dsa, vault.to_bytes())})
        == 24
    )
    assert {keys.bundle.created_ms for keys, _ in made} == {0}
    for name in ("", "../client", "a/b", "x" * 49):
        with pytest.raises(InvalidField):
            new_pseudonym(name, home)


def test_the_published_job_is_what_the_code_makes() -> None:
    assert sealed_job.is_current(), "make vectors"
