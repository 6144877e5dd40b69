"""Several owners, from Python without asyncio. `home` is the folder of the network, and `user` that of the keys in it.

qs.propose(study, "study.proposal", ["clinic-b"])            # at clinic-a
print(reading := qs.read_proposal("study.proposal"))         # at clinic-b
qs.join("study.proposal", "labs.csv", agree=reading.id)
qs.gather("study.proposal", "patients.csv").value            # at clinic-a
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import Awaitable, Callable, Collection, Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from quorate.client.client import Client, Home, aconnect
from quorate.client.draw_verifier import DrawVerifier
from quorate.client.keyring import USER, keyring_of
from quorate.errors import BadProposal, InvalidField
from quorate.node.config import home_folder, load_genesis
from quorate.products.shares.client.owners.gather import KEYS_MINUTES, WAIT_S, Gathered, Gatherer
from quorate.products.shares.client.owners.inputs import opened
from quorate.products.shares.client.owners.join import Joiner
from quorate.products.shares.client.owners.noise import EPSILON_BUDGET
from quorate.products.shares.client.owners.proposal_folder import FolderName
from quorate.products.shares.client.owners.proposal_summary import ProposalReading
from quorate.products.shares.client.owners.propose import (
    AverageTerms,
    OwnerNames,
    ProposalTerms,
    Proposed,
    average_of,
    named_owners,
    study_of,
)
from quorate.products.shares.client.owners.propose import propose as write_proposal
from quorate.products.shares.client.program import SharesProgram

T = TypeVar("T")


def propose(study: SharesProgram, folder: FolderName, owners: OwnerNames, **options: Any) -> ProposalReading:
    """Writes a proposal into `folder`. `owners` are the others, as names or as {name: id}. Options: `operators`, which
    are three, `hours` for which it is open, `home` and `user`."""
    return _proposed(study_of(study), folder, named_owners(owners), options)


def propose_average(folder: FolderName, owners: OwnerNames, size: int, **options: Any) -> ProposalReading:
    """Proposes the mean of one vector from each of `owners`. Options: `range` or `clip`; `places`; `least`, the fewest
    owners to go on with; `epsilon` for noise; and those of `propose`."""
    named = named_owners(owners)
    terms = AverageTerms(size, **{name: options.pop(name) for name in options.keys() & set(AverageTerms._fields)})
    return _proposed(average_of(list(named), terms), folder, named, options)


def _proposed(proposed: Proposed, folder: FolderName, owners: dict[str, str], options: Any) -> ProposalReading:
    home, user = options.pop("home", None), options.pop("user", USER)
    for name in sorted(options.keys() - set(ProposalTerms._fields[1:])):
        raise InvalidField("no such option", field=name, fix="see help(qs.propose)")
    terms = ProposalTerms(owners, **options)
    return _with_client(lambda client: write_proposal(client, folder, proposed, terms), home, user).reading(None)


def joiner_of(folder: FolderName, home: Home = None, user: str = USER) -> Joiner:
    root = home_folder("" if home is None else str(home))
    keyring = keyring_of(root, user)
    draw_verifier = DrawVerifier(keyring.identity(), load_genesis(root), secrets.token_bytes)
    return Joiner(folder, draw_verifier, keyring, secrets.token_bytes)


def read_proposal(folder: FolderName, *, home: Home = None, user: str = USER) -> ProposalReading:
    """What the proposal means for you. Print it. Raises RevealingPlan if it would hand over rows."""
    return joiner_of(folder, home, user).reading


def require_agreed(joiner: Joiner, agree: str) -> None:
    """The file in a shared folder may have changed since it was read."""
    if agree != joiner.reading.id:
        raise BadProposal("it is not the one that you agreed to", field="agree", fix="read it again, and give its id")


def join(
    folder: FolderName, table: Any = None, *, agree: str, wait_s: float = WAIT_S, allow: Collection[str] = (), **at: Any
) -> str:
    """Joins the proposal whose id is `agree` with a table or a vector. Then it waits for the job, checks it, gives it
    the keys, and returns its id. If none comes, it returns an empty text: call it again. Further options are
    `epsilon_budget`, the most that all your averages with noise may spend, `home`, `user`, and those with which
    `qs.table` reads a file, such as `decimal`."""
    budget = at.pop("epsilon_budget", EPSILON_BUDGET)
    joiner = joiner_of(folder, at.pop("home", None), at.pop("user", USER))
    joiner.epsilon_budget = budget
    require_agreed(joiner, agree)
    joiner.join(opened(joiner.work, table, at), allow)
    return _run(lambda: joiner.keys_when_drawn(wait_s))


def withdraw(folder: FolderName, *, home: Home = None, user: str = USER) -> None:
    """You will give no keys. Raises KeysGiven if you have."""
    joiner_of(folder, home, user).withdraw()


def gather(
    folder: FolderName,
    table: Any = None,
    *,
    wait_s: float = WAIT_S,
    keys_minutes: float = KEYS_MINUTES,
    budget_micro: int | None = None,
    **at: Any,
) -> Gathered:
    """Runs your proposal, with your own `table` if you are an owner. It waits up to `wait_s` for the others to join,
    and as long for their keys. After OwnersMissing, call it again. Also takes `home`, `user`, and the options with
    which `qs.table` reads a file."""
    home, user = at.pop("home", None), at.pop("user", USER)

    async def work(client: Client) -> Gathered:
        gatherer = Gatherer(client, folder)
        gatherer.keys_minutes, gatherer.budget_micro = keys_minutes, budget_micro
        gatherer.give(table, at)
        return await gatherer.gather(None, wait_s)

    return _with_client(work, home, user)


def _with_client(work: Callable[[Client], Awaitable[T]], home: Home = None, user: str = USER) -> T:
    async def inside() -> T:
        async with await aconnect(home, user) as client:
            return await work(client)

    return _run(inside)


def _run(work: Callable[[], Coroutine[Any, Any, T]]) -> T:
    loop = None
    with contextlib.suppress(RuntimeError):
        loop = asyncio.get_running_loop()
    if loop is None:
        return asyncio.run(work())
    with ThreadPoolExecutor(1) as thread:  # a notebook has a loop of its own
        return thread.submit(lambda: asyncio.run(work())).result()
