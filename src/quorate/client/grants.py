"""Lets another person of the same node use a job, a result, a blob, a data set or a function: `client.grants`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import get_args

from quorate.access.grants import check_grantee
from quorate.api import endpoints
from quorate.api.endpoints import grants
from quorate.client.blocking_methods import Blocking, blocking
from quorate.client.drafting.contract_calls import function_named
from quorate.client.keys.granted_data import require_grant_id, wrapped_data
from quorate.client.keys.job_keys import KeyFinder, grantee_of, wrapped_for
from quorate.client.keys.sealing import Parties
from quorate.client.recovery.key_check import require_keys_of
from quorate.client.transport.api_client import ApiClient
from quorate.client.transport.response_checks import status_of
from quorate.client.wall_clock import now_ms
from quorate.crypto.data_sealing import chunk_list, use_of
from quorate.crypto.digests import blob_digest, value_digest
from quorate.crypto.signing import Identity, RandomBytes
from quorate.errors import InvalidField, NotAllowed, PolicyRefused, UnknownBlob
from quorate.model.responses.views import Ids
from quorate.model.transaction import ContractHead
from quorate.model.units import DAY_MS, DIGEST_BYTES, Digest, JobId, Millis, NodeId
from quorate.model.users.grant import (
    GRANT_DAYS,
    GRANT_DAYS_MAX,
    GRANT_DOMAIN,
    AccessGrant,
    GrantKind,
    GrantOrder,
    GrantView,
    account_of,
    did_of,
)


class GrantsClient:
    """Gives other people time-limited access to your jobs and data. It is available as `client.grants`."""

    def __init__(
        self,
        parties: Parties,
        identity: Identity,
        api: ApiClient,
        keys: KeyFinder,
        draw: RandomBytes,
        contract_head: Callable[[str], Awaitable[ContractHead]],
    ) -> None:
        self._parties = parties
        self._identity = identity
        self._api = api
        self._ask = api.ask
        self._keys = keys
        self._draw = draw
        self._contract_head = contract_head

    async def address(self) -> str:
        """Return the address to which others can grant access, and publish your public key for grants at the node."""
        await self._ask(grants.add_grantee, grantee_of(self._identity, self._parties.network))
        return did_of(self._parties.requester)

    async def add(self, what: str, to: str, *, days: int = GRANT_DAYS, kind: GrantKind = "result") -> GrantView:
        """Grant one person access to a job, a result, a blob, a data set or a contract's function.

        Args:
            what: A job id, the digest of a blob, the name of a data set, or `CONTRACT.FUNCTION`.
            to: The recipient's `address`.
            days: How long the grant is valid, from 1 to 365 days. Default: 7.
            kind: What `what` is: `result` (the default), `job` (only its status), `blob`, `data` or `function`.
        """
        if type(days) is not int or not 1 <= days <= GRANT_DAYS_MAX:
            raise InvalidField(
                f"a grant cannot last {days} days",
                field="days",
                limit=f"1 to {GRANT_DAYS_MAX}",
                fix="pass an integer within the limit",
            )
        if kind not in (kinds := get_args(GrantKind)):
            raise InvalidField(
                f"{kind!r} is not a kind of object that can be granted",
                field="kind",
                limit=", ".join(kinds),
                fix="choose one of these kinds",
            )
        recipient = account_of(to)
        function, sealed, data = "", b"", b""
        public = await self.key_of(recipient)  # for every kind, to detect a mistyped recipient
        if kind == "function":
            target, function = await self._resolve_function(what)
        elif kind == "data":
            granted = self._keys.keyring.data(what).data
            target = use_of(chunk_list(granted)).digest
            data = wrapped_data(granted, self._parties, recipient, public, self._draw)
            sealed = blob_digest(data)
        elif kind == "blob":
            target = endpoints.digest_named(what)
            if (await self._ask(endpoints.missing_blobs, Ids((what,)))).digests:
                raise UnknownBlob("the node has no blob with this digest", field="digest", fix="upload the blob first")
        else:
            view = await status_of(self._api, what)
            target = endpoints.digest_named(view.job)
            if kind == "result" and not view.is_public:
                sealed = await self._wrap_job_key(JobId(target), recipient, public)
        network, owner, node = self._parties
        until = Millis(now_ms() + days * DAY_MS)
        grant = AccessGrant(
            network, node, owner, recipient, kind, target, function, sealed, until, self._draw(DIGEST_BYTES)
        )
        signature = self._identity.sign(GRANT_DOMAIN, network, value_digest(grant))
        return await self._ask(grants.add_grant, GrantOrder(grant, self._identity.bundle, signature, data))

    async def key_of(self, recipient: NodeId) -> bytes:
        """Return the verified public key for grants of an account.

        For internal use.
        """
        found = await self._ask(grants.grantee, grants.GranteeName(recipient.hex()))
        await require_keys_of(self._api, self._parties.network, recipient, found.bundle)
        check_grantee(found, self._parties.network, recipient)
        return found.seal_key

    async def _resolve_function(self, what: str) -> tuple[Digest, str]:
        text, _, function = what.partition(".")
        contract = endpoints.digest_named(text, "contract")
        head = (await self._contract_head(text)).head
        assert head is not None
        return contract, function_named(head.deployment.contract.functions, function).name

    async def _wrap_job_key(self, job: JobId, recipient: NodeId, public: bytes) -> bytes:
        keys = await self._keys.of(job)
        if not keys.input_secret:
            raise NotAllowed(
                "you have this job only through a grant, and a grant cannot be passed on",
                field="job",
                fix="ask the job's owner",
            )
        if keys.job.parts:
            message = (
                "a result on shares needs the key of the input, so it cannot be granted without also revealing the "
                "job's secret input"
            )
            raise PolicyRefused(message, field="job", fix="send the result yourself, or grant the kind job")
        return wrapped_for(keys, recipient, public)

    async def list(self) -> tuple[GrantView, ...]:
        """Return the grants that your tenant has given, and those that you have received."""
        views = await self._ask(grants.list_grants, None)
        return tuple(views)

    async def remove(self, grant: str) -> GrantView:
        """Revoke a grant. The recipient keeps whatever they have already read.

        Args:
            grant: The id of the grant, or a unique prefix of it.
        """
        require_grant_id(grant)
        return await self._ask(grants.remove_grant, grants.GrantName(grant))


class BlockingGrants(Blocking[GrantsClient]):
    """`GrantsClient` without asyncio."""

    address = blocking(GrantsClient.address)
    add = blocking(GrantsClient.add)
    list = blocking(GrantsClient.list)
    remove = blocking(GrantsClient.remove)
