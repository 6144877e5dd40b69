"""The synchronous Python API for joint computations of several data owners.

qs.propose(study, "study.proposal", ["clinic-b"])            # at clinic-a
print(reading := qs.read_proposal("study.proposal"))         # at clinic-b
qs.join("study.proposal", "labs.csv", agree=reading.id)
qs.gather("study.proposal", "patients.csv").value            # at clinic-a
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import Awaitable, Callable, Collection, Coroutine, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Never, TypeVar, Unpack

from quorate.client.checks.draw_verifier import DrawVerifier
from quorate.client.client import Client, Home, aconnect
from quorate.client.keys.keyring import USER, keyring_of
from quorate.errors import BadProposal, InvalidField
from quorate.home.config import home_folder, load_genesis
from quorate.products.shares.client.owners.gather import KEYS_MINUTES, WAIT_S, Gathered, Gatherer
from quorate.products.shares.client.owners.inputs import AVERAGE_PLACES, opened
from quorate.products.shares.client.owners.join import Demands, Joiner
from quorate.products.shares.client.owners.noise import EPSILON_BUDGET
from quorate.products.shares.client.owners.proposal_folder import FolderName
from quorate.products.shares.client.owners.proposal_summary import ProposalReading
from quorate.products.shares.client.owners.propose import (
    HOURS,
    AverageTerms,
    OwnerNames,
    ProposalTerms,
    average_of,
    named_owners,
    study_of,
)
from quorate.products.shares.client.owners.propose import propose as write_proposal
from quorate.products.shares.client.program import SharesProgram
from quorate.products.shares.client.studies.study_tracing import Proposed
from quorate.tables.options import ReadingKeywords

T = TypeVar("T")


def propose(
    study: SharesProgram,
    folder: FolderName,
    owners: OwnerNames,
    *,
    least: int | None = None,
    operators: str | Sequence[str] | None = None,
    hours: float = HOURS,
    min_rows: int | None = None,
    epsilon: float | None = None,
    home: Home = None,
    user: str = USER,
    **unknown: Never,
) -> ProposalReading:
    """Propose a joint computation on the tables of several owners, none of whom sees the others' rows.

    Args:
        study: A `@qs.program` function in which each owner's table is a parameter with a `qs.expect(...)` default.
        folder: The directory to write the proposal into. All owners must be able to read and write it.
        owners: The other owners, as member names or as a mapping from name to account id.
        least: The minimum number of owners with which the computation goes ahead. Default: all.
        operators: The names of the three operators that compute. Default: chosen from the current offers.
        hours: How long the proposal is open, in hours; at most 720. Default: 72.
        min_rows: The operators suppress each result that rests on fewer rows. Default: 5, or no suppression if the
            study only adds up products and does not have `style="pandas"`.
        epsilon: Instead of suppression, the other owners add noise for this differential privacy, from 0.001 to 1,000.
            Default: no noise.
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        user: The subdirectory of `home` that contains your keys. Default: `client`.
        **unknown: Not accepted. Any other keyword raises InvalidField.

    Returns:
        A description of the proposal, with its `id`.

    Raises:
        RevealingPlan: The result would reveal an owner's rows.
    """
    options = {"least": least, "operators": operators, "hours": hours, "home": home, "user": user, **unknown}
    named = named_owners(owners)
    return _propose(study_of(study, min_rows, epsilon, list(named)), folder, named, options)


def propose_average(
    folder: FolderName,
    owners: OwnerNames,
    size: int,
    *,
    range: Sequence[float] | None = None,  # noqa: A002
    places: int = AVERAGE_PLACES,
    clip: float | None = None,
    epsilon: float | None = None,
    least: int | None = None,
    operators: str | Sequence[str] | None = None,
    hours: float = HOURS,
    home: Home = None,
    user: str = USER,
    **unknown: Never,
) -> ProposalReading:
    """Propose to compute the mean of one secret vector from each owner, as in federated learning.

    Pass exactly one of `range` and `clip`.

    Args:
        folder: The directory to write the proposal into. All owners must be able to read and write it.
        owners: The owners of the vectors, as member names or as a mapping from name to account id.
        size: The number of values in each vector.
        range: The lowest and the highest value that a vector may contain.
        places: The number of decimal places to keep. Default: 6.
        clip: The maximum Euclidean length of a vector. Owners scale a longer one down to it.
        epsilon: With `clip`, owners add Gaussian noise for this differential privacy, from 0.001 to 1,000. Default: no
            noise.
        least: The minimum number of owners with which the computation goes ahead. Default: all.
        operators: The names of the three operators that compute. Default: chosen from the current offers.
        hours: How long the proposal is open, in hours; at most 720. Default: 72.
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        user: The subdirectory of `home` that contains your keys. Default: `client`.
        **unknown: Not accepted. Any other keyword raises InvalidField.

    Returns:
        A description of the proposal, with its `id`.
    """
    named = named_owners(owners)
    terms = AverageTerms(size, range=range, places=places, clip=clip, epsilon=epsilon)
    options = {"least": least, "operators": operators, "hours": hours, "home": home, "user": user, **unknown}
    return _propose(average_of(list(named), terms), folder, named, options)


def _propose(proposed: Proposed, folder: FolderName, owners: dict[str, str], options: Any) -> ProposalReading:
    home, user = options.pop("home", None), options.pop("user", USER)
    for name in sorted(options.keys() - set(ProposalTerms._fields[1:])):
        raise InvalidField(f"there is no option named {name}", field=name, fix="see help(qs.propose)")
    terms = ProposalTerms(owners, **options)
    return _with_client(lambda client: write_proposal(client, folder, proposed, terms), home, user).reading(None)


def joiner_of(folder: FolderName, home: Home = None, user: str = USER) -> Joiner:
    root = home_folder("" if home is None else str(home))
    keyring = keyring_of(root, user)
    draw_verifier = DrawVerifier(keyring.identity(), load_genesis(root), secrets.token_bytes)
    return Joiner(folder, draw_verifier, keyring, secrets.token_bytes)


def read_proposal(folder: FolderName, *, home: Home = None, user: str = USER) -> ProposalReading:
    """Read a proposal, and describe what joining it would mean for you.

    Args:
        folder: The directory of the proposal, which all owners can read and write.
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        user: The subdirectory of `home` that contains your keys. Default: `client`.

    Returns:
        A description to print. Pass its `id` to `join` as `agree`.

    Raises:
        RevealingPlan: The result would reveal an owner's rows.
    """
    return joiner_of(folder, home, user).reading


def require_agreed(joiner: Joiner, agree: str) -> None:
    """Raise BadProposal unless the proposal's id is `agree`. A shared file may have changed since it was read."""
    if agree != joiner.reading.id:
        raise BadProposal(
            "this proposal is not the one that you agreed to",
            field="agree",
            fix="read the proposal again, and pass its id",
        )


def join(
    folder: FolderName,
    table: Any = None,
    *,
    agree: str,
    wait_s: float = WAIT_S,
    allow: Collection[str] = (),
    epsilon_budget: float = EPSILON_BUDGET,
    min_rows: int | None = None,
    max_bits: int | None = None,
    protect: str | None = None,
    table_budget: float | None = None,
    home: Home = None,
    user: str = USER,
    **reading: Unpack[ReadingKeywords],
) -> str:
    """Contribute your data to a proposal, wait for its job, verify the job, and give it the keys to your shares.

    Args:
        folder: The directory of the proposal, which all owners can read and write.
        table: Your table (anything that `qs.table` accepts) or, for an average, your vector. Omit it if you have
            already contributed.
        agree: The id from `read_proposal`. It confirms that the proposal is still the one that you read.
        wait_s: How long to wait for the job, in seconds. Default: 300.
        allow: Weaknesses that you accept, by name. Default: none.
        epsilon_budget: The maximum epsilon that all your averages with noise may spend together. Default: 10.
        min_rows: Decline the proposal unless it suppresses each result that rests on fewer rows. Default: no demand.
        max_bits: Decline a study whose results can hold more bits about your table. Default: no demand.
        protect: Decline a study without noise, and charge one with noise to the budget of the table with this name.
            A study with noise needs it.
        table_budget: The maximum epsilon that all studies of that table may spend together. Default: as stated last.
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        user: The subdirectory of `home` that contains your keys. Default: `client`.
        **reading: The keywords with which `qs.table` parses a file: `decimal`, `separator`, `header_row`, `encoding`,
            `sheet`, `quotes`, `missing`, `totals`, `rows`, `skip_rows`, `where`, `footnotes`, `hidden` and `uneven`.

    Returns:
        The id of the job, or an empty string if none appeared in time. In that case, call `join` again.

    Raises:
        BadProposal: The proposal is damaged, or is not the one in `agree`.
    """
    joiner = joiner_of(folder, home, user)
    require_agreed(joiner, agree)
    joiner.demand(Demands(epsilon_budget, min_rows, max_bits, protect, table_budget))
    joiner.join(opened(joiner.work, table, reading), allow)
    return _run(lambda: joiner.keys_when_drawn(wait_s))


def withdraw(folder: FolderName, *, home: Home = None, user: str = USER) -> None:
    """Withdraw from a proposal, so that its job never gets the keys to your shares.

    Args:
        folder: The directory of the proposal, which all owners can read and write.
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        user: The subdirectory of `home` that contains your keys. Default: `client`.

    Raises:
        KeysGiven: You have already given the keys to a job.
    """
    joiner_of(folder, home, user).withdraw()


def gather(
    folder: FolderName,
    table: Any = None,
    *,
    wait_s: float = WAIT_S,
    keys_minutes: float = KEYS_MINUTES,
    budget_micro: int | None = None,
    home: Home = None,
    user: str = USER,
    **reading: Unpack[ReadingKeywords],
) -> Gathered:
    """Run your own proposal once the other owners have joined, and wait for the result.

    Args:
        folder: The directory of the proposal, which all owners can read and write.
        table: Your own table or vector, if you are one of the owners.
        wait_s: How long to wait for the owners to join, and again for their keys, in seconds. Default: 300.
        keys_minutes: How long the owners have to give their keys after the draw, in minutes. Default: 30.
        budget_micro: The maximum that may be held in escrow, in micro-credits. Default: 100,000,000 (100 credits).
        home: The Quorate home directory. Default: `QUORATE_HOME`.
        user: The subdirectory of `home` that contains your keys. Default: `client`.
        **reading: The keywords with which `qs.table` parses a file: `decimal`, `separator`, `header_row`, `encoding`,
            `sheet`, `quotes`, `missing`, `totals`, `rows`, `skip_rows`, `where`, `footnotes`, `hidden` and `uneven`.

    Returns:
        The computed `value`, with the `job`, the `owners` that are included, and why others were `dropped`.

    Raises:
        OwnersMissing: Too few owners have responded so far. Call `gather` again.
    """

    async def work(client: Client) -> Gathered:
        gatherer = Gatherer(client, folder)
        gatherer.keys_minutes, gatherer.budget_micro = keys_minutes, budget_micro
        gatherer.give(table, reading)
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
    with ThreadPoolExecutor(1) as thread:  # a notebook already runs an event loop in this thread
        return thread.submit(lambda: asyncio.run(work())).result()
