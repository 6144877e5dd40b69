"""The steps of key recovery, for an account's owner and for the holders of its shares. A recovery uses these files:

    client/recovery/<account>/seal.key             decrypts the shares that the holders send
    client/recovery/<account>/<key>/identity.key   the new keys, written before they are sent to the ledger
    client/recovery/<account>/<key>/vault-*.key    the old vaults, then one for new jobs, which no thief has
    client/recovery/<account>/<key>/shared         the digest of the next recovery key
    client/recovered                               marks the recovery that reached its last step, until the next request

`<key>` is the digest of the recovery key, which itself is never written. A dishonest node can invent a plan with its
own holders, who would then get shares of the next recovery key. So each recovery key has its own directory, whose keys
are installed only after the ledger has accepted them.
"""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate import errors
from quorate.api.endpoints import keys
from quorate.client.keys.keyring import PSEUDONYMS, SHARED_MARK, Keyring, owner_folder
from quorate.client.node_address import ADDRESS_FILE
from quorate.client.payments.money import VALID_MS
from quorate.client.recovery import secret_shares
from quorate.client.recovery.key_check import check_keys_of, keys_at
from quorate.client.recovery.secret_shares import SharedAccount
from quorate.client.transport.api_client import ApiClient
from quorate.client.wall_clock import now_ms
from quorate.crypto.digests import digest, value_digest
from quorate.crypto.signing import Identity, RandomBytes, node_id, verify
from quorate.crypto.vault import Vault
from quorate.crypto.wrapping import SealKey, seal_key_digest
from quorate.files.keys import read_secret, write_secret
from quorate.files.operating_system import sync_folder
from quorate.files.private import replace_file
from quorate.messaging.signed_transactions import signed_order
from quorate.model.network import Genesis
from quorate.model.units import DIGEST_BYTES, Millis, NodeId
from quorate.model.users.key_recovery import (
    HOLDER_DOMAIN,
    REPLACEMENTS_MAX,
    AccountKeys,
    GivenShare,
    HoldShares,
    NameRecovery,
    RecoveryPlan,
    RecoveryRequest,
)

RECOVERED_MARK = "recovered"  # the file that lets an interrupted recovery finish after its keys were installed


class Recovered(NamedTuple):
    """The result of a recovery. `aside` names the pseudonym that now holds this device's previous identity, or is empty
    if that was the same account."""

    account: NodeId
    plan: RecoveryPlan
    aside: str


class KeyRecovery:
    """Runs the recovery steps for one keyring. A *plan* is the ledger's record of the holders, their encrypted shares,
    and the encrypted vaults. `warnings` collects what a later recovery will not be able to restore."""

    def __init__(self, genesis: Genesis, keyring: Keyring, api: ApiClient, draw: RandomBytes) -> None:
        self._genesis = genesis
        self._network = value_digest(genesis)
        self._keyring = keyring
        self._api = api
        self._draw = draw
        self.warnings: list[str] = []

    # A holder's steps

    async def hold(self) -> NodeId:
        """Publish on the ledger the key for which others encrypt shares. Return the id that they list as the holder."""
        identity, public = self._keyring.identity(), self._keyring.vault(self._draw).holder_key().public
        signature = identity.sign(HOLDER_DOMAIN, self._network, seal_key_digest(public))
        await self._post(HoldShares(self._network, public, signature, Millis(now_ms() + VALID_MS)))
        return identity.node_id

    async def give(self, request: RecoveryRequest, code: str, owner: NodeId) -> GivenShare:
        """Return this holder's share, encrypted for `request`. The `owner` must give `code` over a separate channel.
        The code only identifies who made the request, and anyone can request any account, so `owner` is checked too."""
        secret_shares.require_code(request, code)
        if request.account != owner:
            fix = "do not give your share: the caller asks for the identity of somebody else"
            raise errors.NotAllowed(
                "the id that you passed is not the identity that this recovery request asks for", field="id", fix=fix
            )
        if request.network != self._network:
            raise errors.WrongNetwork(
                "the recovery request belongs to another network",
                field="request",
                fix="use the QUORATE_HOME of that network",
            )
        holder = self._keyring.identity().node_id
        plan = _plan_in(await keys_at(self._api, request.account))
        share = secret_shares.own_share(self._shared_account(request.account), plan, holder, self._keyring.vaults())
        return secret_shares.given_for(request, holder, share)

    # The owner's steps

    async def share(self, holders: Sequence[NodeId], needed: int) -> RecoveryPlan:
        """Create the account's first recovery key, split it among `holders`, and register the plan on the ledger."""
        account = self._keyring.identity().node_id
        secret_shares.check_holders(account, holders, needed)
        if named := (await keys_at(self._api, account)).record.plan:
            message = (
                "your identity already has a recovery key, held by "
                f"{', '.join(one.holder.hex()[:8] for one in named.shares)}"
            )
            fix = (
                "ask them to change it (see quorate key recover --help); if you never chose them, a thief has your keys"
            )
            raise errors.NameTaken(message, field="identity", fix=fix)
        self._keyring.vault(self._draw)
        secret_shares.check_vaults(vaults := list(self._keyring.vaults()))
        plan = await self._new_plan(account, holders, needed, vaults)
        await self._post(NameRecovery(self._network, plan))
        replace_file(self._keyring.folder / SHARED_MARK, plan.key)
        return plan

    async def request(self, account: NodeId) -> tuple[RecoveryRequest, RecoveryPlan]:
        """Return the request for the holders, and the plan. The request stays the same until the recovery is done."""
        plan = _plan_in(found := await keys_at(self._api, account))
        if found.record.replaced >= REPLACEMENTS_MAX:
            fix = "while you still have its keys, send its credits to a new identity"
            raise errors.AboveCap(
                "this identity has used all its recoveries", field="identity", limit=str(REPLACEMENTS_MAX), fix=fix
            )
        (self._keyring.folder / RECOVERED_MARK).unlink(missing_ok=True)
        own = _read_or_create(self._folder(account) / "seal.key", lambda: SealKey.generate(self._draw).to_bytes())
        return RecoveryRequest(self._network, account, SealKey.from_bytes(own).public), plan

    async def recover(
        self, given: Sequence[GivenShare], holders: Sequence[NodeId] = (), needed: int | None = None
    ) -> Recovered:
        """Replace the account's keys, and share a new recovery key. Its holders and threshold stay the same unless
        `holders` or `needed` are given. After an interruption, call this again."""
        attempt = digest("recovery wish", str(needed).encode(), b"".join(holders), *sorted(map(value_digest, given)))
        if done := await self._installed(attempt):
            return done
        account = self._find_account(given)
        tries = [Keyring(path.parent) for path in sorted(self._folder(account).glob("*/identity.key"))]
        found = await self._fetch_keys(account, tries)
        plan, proof = _plan_in(found), found.proof
        if (new := next((one for one in tries if one.identity().bundle == found.bundle), None)) is None:
            recovery_key, new = self._regain(account, plan, given)
            is_chosen = bool(holders) or recovery_key.node_id == _own_plan_key(self._keyring)
            vaults = self._vaults_to_share(new, is_chosen=is_chosen)
            holders = holders or [one.holder for one in plan.shares]
            plan = await self._new_plan(account, holders, plan.needed if needed is None else needed, vaults)
            replace_file(new.folder / SHARED_MARK, plan.key)
            order = secret_shares.replacing_order(self._network, recovery_key, new.identity(), plan)
            proof = await self._api.ask(keys.replace_keys, order)
        check_keys_of(account, new.identity().bundle, proof, self._genesis)
        if found.record.replaced + (found.bundle != new.identity().bundle) >= REPLACEMENTS_MAX:
            self.warnings.append("the ledger allows this identity no further recovery: move to a new one")
        return Recovered(account, plan, self._install(new, attempt))

    async def _installed(self, attempt: bytes) -> Recovered | None:
        """Finish a recovery whose keys are already installed, or return None. Its shares no longer fit the new plan."""
        identity, path = self._keyring.identity(), self._keyring.folder / RECOVERED_MARK
        if not path.exists() or not (mark := path.read_bytes()).startswith(attempt + value_digest(identity.bundle)):
            return None
        found = await keys_at(self._api, identity.node_id)
        if found.bundle != identity.bundle:
            return None
        with contextlib.suppress(FileNotFoundError):
            shutil.rmtree(self._folder(identity.node_id))
        return Recovered(identity.node_id, _plan_in(found), mark[2 * DIGEST_BYTES :].decode(errors="replace"))

    async def _fetch_keys(self, account: NodeId, tries: Sequence[Keyring]) -> AccountKeys:
        """Fetch the account's keys. An earlier try may have replaced them, so sign in with each try's keys in turn."""
        for one in tries:
            with contextlib.suppress(errors.WrongKey, errors.NotSignedIn):
                return await keys_at(self._api, account)
            self._api.sign_in_with(one.identity())
        return await keys_at(self._api, account)

    def _find_account(self, given: Sequence[GivenShare]) -> NodeId:
        if not given:
            raise errors.TooFewSignatures(
                "no share files were passed, so your key cannot be recovered",
                field="shares",
                fix="pass the files that the holders sent",
            )
        asked = (one.account for one in given if (self._folder(one.account) / "seal.key").exists())
        if (account := next(asked, None)) is None:
            fix = "use the device that made the request, or begin with quorate key recover --id ID"
            raise errors.MissingKey(
                "this device has not requested these shares, so it has no key to decrypt them for the recovery",
                field="share",
                fix=fix,
            )
        return account

    def _regain(self, account: NodeId, plan: RecoveryPlan, given: Sequence[GivenShare]) -> tuple[Identity, Keyring]:
        """Return the recovery key, and a keyring with the old vaults, a fresh vault, and the new identity keys."""
        folder, suite = self._folder(account), self._keyring.identity().bundle.suite
        own = SealKey.from_bytes(read_secret(folder / "seal.key"))
        recovery_key, vaults = secret_shares.regained(
            RecoveryRequest(self._network, account, own.public), own, plan, given
        )
        new = Keyring(folder / recovery_key.node_id.hex())
        if not (path := new.folder / "identity.key").exists():
            new.add_vaults([*reversed(vaults), Vault.generate(self._draw)])
            write_secret(path, Identity.generate(suite, self._draw, Millis(now_ms())).for_account(account).to_bytes())
        return recovery_key, new

    def _vaults_to_share(self, new: Keyring, *, is_chosen: bool) -> list[Vault]:
        """Return the vaults for the next plan. Vaults that are newer than the old plan go only to holders that the user
        chose (`is_chosen`), now or in this device's last plan. Other holders may be a thief's, even if their plan
        contains the user's old vaults, because the thief has those too."""
        fresh, *old = new.vaults()
        known = {vault.to_bytes() for vault in old}
        later = [vault for vault in self._keyring.vaults() if vault.to_bytes() not in known]
        is_same = self._keyring.identity().node_id == new.identity().node_id
        vaults, limit = [fresh, *(later if is_same and is_chosen else ()), *old], secret_shares.PLAN_VAULTS_MAX
        if len(vaults) > limit:  # failing would leave the account to whoever has its former keys
            self.warnings.append(f"the holders keep only the newest {limit} of {len(vaults)} vaults: copy the others")
        return vaults[:limit]

    def _install(self, new: Keyring, attempt: bytes) -> str:
        """Install the new keys. Another identity on this device may have money and jobs, so it becomes a pseudonym."""
        home = self._keyring.folder
        before = self._keyring.identity()
        account = new.identity().node_id
        aside = ""
        if before.node_id != account:
            aside = f"before-{node_id(before.bundle).hex()[:8]}"  # unique even if the account is set aside twice
            kept = Keyring(owner_folder(home) / PSEUDONYMS / aside)
            if not (path := kept.folder / "identity.key").exists():  # on a retry, do not copy the new vaults
                kept.add_vaults(reversed(list(self._keyring.vaults())))
                write_secret(path, before.to_bytes())
            if (home / ADDRESS_FILE).exists():
                replace_file(kept.folder / ADDRESS_FILE, (home / ADDRESS_FILE).read_bytes())
        self._keyring.add_vaults(reversed(list(new.vaults())))
        replace_file(home / SHARED_MARK, _own_plan_key(new))
        replace_file(home / RECOVERED_MARK, attempt + value_digest(new.identity().bundle) + aside.encode())
        (new.folder / "identity.key").replace(home / "identity.key")
        sync_folder(home)
        shutil.rmtree(self._folder(account))
        return aside

    async def _new_plan(
        self, account: NodeId, holders: Sequence[NodeId], needed: int, vaults: Sequence[Vault]
    ) -> RecoveryPlan:
        secret_shares.check_holders(account, holders, needed)
        seal_keys = {holder: await self._seal_key_of(holder) for holder in holders}
        return secret_shares.new_plan(self._shared_account(account), seal_keys, needed, vaults, self._draw)

    async def _seal_key_of(self, holder: NodeId) -> bytes:
        found = await keys_at(self._api, holder)
        if (card := found.record.holding) is None:
            fix = "ask that person to run quorate key hold, or choose others with --with"
            raise errors.MissingKey(
                f"the holder {holder.hex()[:8]} has not published a key for receiving shares of your recovery key",
                field="with",
                fix=fix,
            )
        check_keys_of(holder, found.bundle, found.proof, self._genesis)
        verify(holder, found.bundle, HOLDER_DOMAIN, self._network, seal_key_digest(card.seal_key), card.signature)
        return card.seal_key

    async def _post(self, value: HoldShares | NameRecovery) -> None:
        order = signed_order(self._keyring.identity(), self._network, value, self._draw)
        await self._api.ask(keys.post_keys, order)

    def _shared_account(self, account: NodeId) -> SharedAccount:
        return SharedAccount(self._network, account)

    def _folder(self, account: NodeId) -> Path:
        return self._keyring.folder / "recovery" / account.hex()


def _plan_in(found: AccountKeys) -> RecoveryPlan:
    if found.record.plan is None:
        fix = "while you still have its keys, run quorate key share; until then nobody can recover it"
        raise errors.PolicyRefused("this identity has no recovery key", field="identity", fix=fix)
    return found.record.plan


def _own_plan_key(keyring: Keyring) -> bytes:
    """Return the digest of the last recovery key that this device created for this keyring, or empty bytes."""
    return path.read_bytes() if (path := keyring.folder / SHARED_MARK).exists() else b""


def _read_or_create(path: Path, make: Callable[[], bytes]) -> bytes:
    """Return the secret at `path`, and create it with `make` unless an earlier try has saved it."""
    if not path.exists():
        write_secret(path, make())
    return read_secret(path)
