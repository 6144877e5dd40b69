"""The client of a one-time identity that a ticket or note has funded (docs/guides/privacy/anonymous.md)."""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.client.checks.draw_verifier import DrawVerifier
from quorate.client.client import Client, Home
from quorate.client.draft import Draft
from quorate.client.drafting.defaults import Fitted
from quorate.client.keys.keyring import USER, keyring_of
from quorate.client.keys.sealing import Parties
from quorate.client.node_address import api_client_for
from quorate.errors import ContradictoryOptions, NoCrowd, NoTicket, PolicyRefused
from quorate.home.config import home_folder, load_genesis
from quorate.model.job_parts.job_labels import UNLABELLED
from quorate.model.network import Genesis
from quorate.model.units import MicroCredits
from quorate.products.anonymity.client.notes.files import FOLDER, NoteFolder
from quorate.products.anonymity.client.one_time_identities import HolderFolder, Holding, TakenHolder, folder_of_job
from quorate.products.anonymity.client.tickets.client import Tickets
from quorate.products.anonymity.client.tickets.wallet import TicketFolder

if TYPE_CHECKING:
    from quorate.products.anonymity.client.notes.client import Notes


class AnonymousClient(Client):
    """A client that never reveals who paid for it. Its jobs are linkable, so use a new client for each job. `paper` is
    "ticket" or "note", `bought_ms` is its purchase time, and `buyers` is the size of its anonymity set."""

    def __init__(
        self,
        holding: Holding,
        genesis: Genesis,
        folder: HolderFolder,
        release: Callable[[], None] | None = None,
        home: Path | None = None,
    ) -> None:
        holder = folder.holder
        draw_verifier = DrawVerifier(holder.identity, genesis, secrets.token_bytes)
        parties = Parties(draw_verifier.network, draw_verifier.identity.node_id, holder.node)
        super().__init__(parties, draw_verifier, folder.keyring, holding.api_client_of(holder), home)
        self.buyers = folder.buyers
        self.bought_ms = holder.bought_ms
        self.amount_micro = holder.amount_micro
        self.paper = folder.paper
        self._release = release

    async def close(self) -> None:
        await super().close()
        if release := self._release:
            self._release = None
            release()

    def sender_facts(self) -> dict[str, object]:
        return {"anonymous": {"buyers": self.buyers, "bought_ms": self.bought_ms}}

    async def fit(self, draft: Draft) -> Fitted:
        return await super().fit(self._anonymize(draft))

    async def submit(self, draft: Draft, key: str = "") -> str:
        require_nameless(draft, key)
        return await super().submit(self._anonymize(draft))

    async def submit_many(self, drafts: Sequence[Draft]) -> tuple[str, ...]:
        return await super().submit_many([self._anonymize(draft) for draft in drafts])

    def _anonymize(self, draft: Draft) -> Draft:
        """Adapt a draft for anonymous use. It always gets a local `name`, whose file records the job in the wallet."""
        require_nameless(draft)
        budget_micro = MicroCredits(min(draft.budget_micro, max(1, self.amount_micro - self.genesis.bond_micro)))
        lanes = draft.lanes._replace(is_anonymous=True) if draft.lanes else None
        return replace(draft, lanes=lanes, budget_micro=budget_micro, name=draft.name or "anonymous")


def require_nameless(draft: Draft, key: str = "") -> None:
    for field, given, why in (
        ("key", key, "the node can read it, and each anonymous job has its own identity"),
        ("name", draft.listed_name, "the node can read it"),
        ("cause", draft.cause, "it identifies your clause"),
        ("label", draft.labels != UNLABELLED, "the node, the providers and the ledger can read it"),
        ("shares", draft.tier.is_joint, "a new identity would not know which operators you exclude"),
        ("data", draft.data, "the node knows who added a data set"),
    ):
        if given:
            raise ContradictoryOptions(
                f"an anonymous job cannot use the option `{field}`, because {why}",
                field=field,
                fix="omit the option, or run the job under your name",
            )


async def paid_identity(notes: Notes, tickets: Tickets, least_micro: int = 0, *, buy: bool = False) -> TakenHolder:
    """Fund an identity with a note (which needs no issuer), or else a ticket. Buy no ticket if a note is refused."""
    try:
        taken = await notes.take(least_micro)
    except (NoCrowd, PolicyRefused):
        with contextlib.suppress(NoCrowd, NoTicket):
            return await tickets.take(least_micro)
        raise
    return taken or await tickets.take(least_micro, buy=buy)


async def aconnect_anonymously(
    home: Home = None, user: str = USER, *, budget_micro: int = 0, buy: bool = False
) -> AnonymousClient:
    """Return an asyncio client with a new identity, which is funded by one of your notes or tickets.

    Args:
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        user: The subdirectory of `home` that contains your keys. Default: `client`.
        budget_micro: The budget that the note or ticket must cover, in micro-credits. Default: 0, any.
        buy: Buy a ticket if you have neither. The time of that purchase can then identify you. Default: False.

    Raises:
        NoCrowd: Too few other people have such notes or tickets to hide you among them.
        NoTicket: You have no suitable note or ticket.
        TicketSpent: The ticket or note was already spent.
    """
    from quorate.products.anonymity.client.notes.client import Notes

    root = home_folder("" if home is None else str(home))
    genesis, keyring = load_genesis(root), keyring_of(root, user)
    async with api_client_for(root, user) as named:
        tools = DrawVerifier(keyring.identity(), genesis, secrets.token_bytes), keyring, named, secrets.token_bytes
        tickets, least_micro = Tickets(*tools), budget_micro and budget_micro + genesis.bond_micro
        taken = await paid_identity(Notes(*tools), tickets, least_micro, buy=buy)
    return AnonymousClient(tickets.holding, genesis, *taken, root)


def client_of_job(job: str | None, home: Home = None, user: str = USER) -> AnonymousClient | None:
    """Return the anonymous client that submitted `job` (by default the newest job), or None if it was not one."""
    root = home_folder("" if home is None else str(home))
    keyring = keyring_of(root, user)
    if (path := folder_of_job(keyring.folder, job)) is None:
        return None
    genesis = load_genesis(root)
    draw_verifier = DrawVerifier(keyring.identity(), genesis, secrets.token_bytes)
    holding = Holding(draw_verifier, api_client_for(root, user), secrets.token_bytes)
    folder = NoteFolder(path) if path.parent.name == FOLDER else TicketFolder(path)
    return AnonymousClient(holding, genesis, folder, home=root)
