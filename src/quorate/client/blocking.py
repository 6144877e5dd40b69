"""The client for code without asyncio. Each method waits for the method of `Client` with the same name."""

from __future__ import annotations

from pathlib import Path

from quorate.client.blocking_methods import LoopThread, blocking
from quorate.client.client import Client, Home, aconnect
from quorate.client.grants import BlockingGrants
from quorate.client.keys.keyring import USER
from quorate.client.keys.sealing import Parties
from quorate.client.payments.channels import BlockingChannels
from quorate.client.payments.reservations import BlockingReservations
from quorate.client.products import BlockingNamespaces, anonymous_client
from quorate.client.teams.access import BlockingAccess
from quorate.client.teams.team import BlockingTeam
from quorate.model.network import Genesis


def connect(home: Home = None, user: str = USER, *, anonymous: bool | str = False) -> Quorate:
    """Connect to your node, and return a client for code without asyncio.

    Args:
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        user: The subdirectory of `home` that contains your keys. Default: `client`.
        anonymous: True uses a new identity that is paid for by one of your notes or tickets. The id of an anonymous job
            uses the identity that submitted that job. Default: your own identity.

    Returns:
        A client. Close it, or use it in a `with` statement.

    Raises:
        NoNetwork: No node is running under `home`.
        MissingKey: This machine has no keys with which to submit jobs.

    Example:
        with quorate.connect() as compute:
            job = compute.submit(draft)
            print(compute.wait(job).decrypt())
    """
    return Quorate(Path(home) if home is not None else None, user, anonymous)


class Quorate(BlockingNamespaces[Client]):
    """The client for code without asyncio. `quorate.connect` creates it.

    It has the methods of `Client`, without `await`. They run on a background thread, so they also work in a notebook.
    """

    def __init__(self, home: Path | None, user: str = USER, anonymous: bool | str = False) -> None:
        loop = LoopThread()
        is_anonymous = anonymous or isinstance(anonymous, str)  # an empty id must not connect under the user's name
        try:
            client = loop.run(anonymous_client(home, user, anonymous) if is_anonymous else aconnect(home, user))
        except BaseException:
            loop.stop()
            raise
        super().__init__(client, loop)

    def __enter__(self) -> Quorate:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection to the node and stop the background thread. Submitted jobs keep running."""
        if self._loop.is_running:
            self._run(self._client.close())
            self._loop.stop()

    @property
    def parties(self) -> Parties:
        """The ids of the network, of you as the requester, and of your node."""
        return self._client.parties

    @property
    def genesis(self) -> Genesis:
        """The founding parameters of the network."""
        return self._client.genesis

    @property
    def access(self) -> BlockingAccess:
        """Tenants, roles and API tokens of your node; see `Access`."""
        return BlockingAccess(self._client.access, self._loop)

    @property
    def grants(self) -> BlockingGrants:
        """Access for other people to your results and data; see `GrantsClient`."""
        return BlockingGrants(self._client.grants, self._loop)

    @property
    def team(self) -> BlockingTeam:
        """Shared jobs, comments and copies within your tenant; see `TeamClient`."""
        return BlockingTeam(self._client.team, self._loop)

    @property
    def channels(self) -> BlockingChannels:
        """Payment channels to single providers; see `Channels`."""
        return BlockingChannels(self._client.channels, self._loop)

    @property
    def reservations(self) -> BlockingReservations:
        """Machines that a provider reserves for you; see `Reservations`."""
        return BlockingReservations(self._client.reservations, self._loop)

    quote = blocking(Client.quote)
    fit = blocking(Client.fit)
    report_uploads = blocking(Client.report_uploads)
    submit = blocking(Client.submit)
    submit_many = blocking(Client.submit_many)
    run = blocking(Client.run)
    resumed = blocking(Client.resumed)
    knows = blocking(Client.knows)

    status = blocking(Client.status)
    explain = blocking(Client.explain)
    timeline = blocking(Client.timeline)
    name_of = blocking(Client.name_of)
    origin_of = blocking(Client.origin_of)
    operators_of = blocking(Client.operators_of)
    watch = blocking(Client.watch)
    live = blocking(Client.live)
    follow = blocking(Client.follow)
    page = blocking(Client.page)
    list = blocking(Client.list)
    changes = blocking(Client.changes)
    cancel = blocking(Client.cancel)

    wait = blocking(Client.wait)
    wait_settled = blocking(Client.wait_settled)
    wait_all = blocking(Client.wait_all)
    poll = blocking(Client.poll)
    unfinished = blocking(Client.unfinished)
    result = blocking(Client.result)
    logs = blocking(Client.logs)
    element_logs = blocking(Client.element_logs)

    receipt = blocking(Client.receipt)
    proof = blocking(Client.proof)
    evm_receipt = blocking(Client.evm_receipt)
    evm_refutation = blocking(Client.evm_refutation)
    dispute = blocking(Client.dispute)
    jury_terms = blocking(Client.jury_terms)
    scores = blocking(Client.scores)
    score_feed = blocking(Client.score_feed)
    recomputed_scores = blocking(Client.recomputed_scores)
    blame = blocking(Client.blame)

    add_data = blocking(Client.add_data)
    hold_inputs = blocking(Client.hold_inputs)
    add_result_data = blocking(Client.add_result_data)
    remove_large_files = blocking(Client.remove_large_files)
    data = blocking(Client.data)
    take_data = blocking(Client.take_data)
    list_data = blocking(Client.list_data)
    remove_data = blocking(Client.remove_data)

    contract = blocking(Client.contract)
    contract_state = blocking(Client.contract_state)
    try_call = blocking(Client.try_call)
    deployment_quote = blocking(Client.deployment_quote)
    usual_proof = blocking(Client.usual_proof)
    deploy = blocking(Client.deploy)
    contracts = blocking(Client.contracts)

    account = blocking(Client.account)
    send = blocking(Client.send)
    add_stake = blocking(Client.add_stake)
    take_stake = blocking(Client.take_stake)
    friends = blocking(Client.friends)
    add_friend = blocking(Client.add_friend)
    remove_friend = blocking(Client.remove_friend)
    note_repayment = blocking(Client.note_repayment)

    network = blocking(Client.network)
    ledger_state = blocking(Client.ledger_state)
    providers = blocking(Client.providers)
    market = blocking(Client.market)
    members = blocking(Client.members)
    invite = blocking(Client.invite)
    invitations = blocking(Client.invitations)
    revoke_invitation = blocking(Client.revoke_invitation)
    remove_member = blocking(Client.remove_member)

    node_state = blocking(Client.node_state)
    is_ready = blocking(Client.is_ready)
    counts = blocking(Client.counts)
    metrics = blocking(Client.metrics)
    price = blocking(Client.price)
    drain = blocking(Client.drain)
    resume = blocking(Client.resume)
    leave = blocking(Client.leave)
    back_up = blocking(Client.back_up)
    backups = blocking(Client.backups)
    check_backup = blocking(Client.check_backup)
    restore = blocking(Client.restore)
