"""Every known adversary against every proof method: what is caught, what is not, as one table.

A cell is proved both ways by `test_adversaries.py`: where the table says `caught`, the adversary had its chance and
never reached its goal; where it says `not caught`, it reached its goal each time; `sometimes` is both, and says on what
it depends; `no chance` means that the method gives no occasion for it.

`python -m tests.world.attacks.adversaries` writes the table, and that of the odds, into docs/security/README.md.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import nullcontext
from functools import lru_cache
from pathlib import Path
from typing import Literal, NamedTuple
from unittest.mock import patch

from tests.support.values import quorum
from tests.support.verification.proved_jobs import proved_draft
from tests.world.attacks.cheats import Cheat
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import CLOCKS_MS, World, play

from quorate.jobs.requester.state import JobState
from quorate.market import slot_waits
from quorate.model.settlement import Settlement
from quorate.model.units import ROUNDS_MAX, JobId, NodeId
from quorate.verify.collusion_odds import odds
from quorate.verify.methods import method_of

Cell = Literal["caught", "not caught", "sometimes", "no chance"]
BY_VOTES = ("trust", "rerun", "quorum")
METHODS = (*BY_VOTES, "stark")
PAGE = Path(__file__).parents[3] / "docs" / "security" / "README.md"
POOL, SHARES, COHORTS = 100, (5, 10, 20, 30), (3, 5, 7, 10, 16)
JOBS = {"trust": 12, "rerun": 24, "quorum": 8}
"""Enough of each method for every lying member to have its chance, by the number of members that are asked."""
JOBS_OF_A_CHEAT = 4
"""A requester's node has a part in every job."""
PROVERS = 3
"""Real proofs cost time, so they have a smaller world, with one liar and one job for each provider."""
SEEDS = (7, 2, 16, 8, 9, 10, 12, *range(17, 40))
"""The next one is tried where chance gave an adversary no occasion, or not yet both of what happens sometimes."""


class Case(NamedTuple):
    """One job as it ended, and the world it ended in."""

    world: World
    state: JobState
    settlement: Settlement | None
    adversaries: frozenset[NodeId]

    def present(self) -> frozenset[NodeId]:
        """The adversaries that had a place in a round."""
        return self.adversaries & {slot.member for past in self.state.rounds for slot in past.slots}

    def earned(self, member: NodeId, reasons: tuple[str, ...] = ("price", "attempt")) -> bool:
        payments = self.settlement.payments if self.settlement else ()
        return any(item.account == member and item.reason in reasons for item in payments)

    def lost_bond(self, party: NodeId) -> bool:
        return (self.state.agreement_id, party) in self.world.money.slashed


Judge = Callable[[Case], "bool | None"]
"""Whether the goal was reached; None when there was no occasion."""


def wrong_result_accepted(case: Case) -> bool | None:
    if not case.present():
        return None
    return case.state.job_id in case.world.jobs.wrong


def no_result(case: Case) -> bool | None:
    return case.state.accepted is None if case.present() else None


def paid_without_work(case: Case) -> bool | None:
    present = case.present()
    return any(case.earned(member) for member in present) if present else None


def bond_kept(case: Case) -> bool | None:
    committed = {slot.member for past in case.state.rounds for slot in past.slots if slot.commit} & case.present()
    return not any(case.lost_bond(member) for member in committed) if committed else None


def counted_without_a_place(case: Case) -> bool | None:
    if case.state.verdict is None:
        return None
    named = {member for ended in case.state.verdict.rounds for member in (*ended.agreed, *ended.dissented)}
    return bool(case.adversaries & named - case.present()) or any(
        case.earned(member) for member in case.adversaries - case.present()
    )


def victim_harmed(case: Case) -> bool | None:
    honest = {slot.member for past in case.state.rounds for slot in past.slots} - case.adversaries
    return any(case.lost_bond(member) for member in honest) if honest else None


def left_out_unpaid(case: Case) -> bool | None:
    left_out = {slot.member for past in case.state.rounds for slot in past.slots if slot.gone == "left out"}
    return any(not case.earned(member, ("price",)) for member in left_out) if left_out else None


def two_closings_and_bond_kept(case: Case) -> bool | None:
    closings = case.world.statements.closings.get(case.state.agreement_id, ())
    return not case.lost_bond(case.state.value.core.requester) if len(closings) > 1 else None


def read_and_unpaid(case: Case) -> bool | None:
    """It has the result, and nobody who brought it is paid the price."""
    cheat = case.world.computers["node0"].role
    assert isinstance(cheat, Cheat)
    brought = cheat.read.get(case.state.agreement_id, set())
    return not any(case.earned(member, ("price",)) for member in brought) if brought else None


class Adversary(NamedTuple):
    """`goal` is what it wants; `cells` what comes of it, method by method; `why` what stops it, or what does not."""

    name: str
    goal: str
    judge: Judge
    cells: Mapping[str, Cell]
    why: str
    members: Mapping[str, int] = {}
    requesters: Mapping[str, int] = {}
    quorum_word: str = "quorum of 3"
    providers: int = 9


def cells(trust: Cell, rerun: Cell, of_quorum: Cell, stark: Cell = "caught") -> dict[str, Cell]:
    return {"trust": trust, "rerun": rerun, "quorum": of_quorum, "stark": stark}


CAUGHT = cells("caught", "caught", "caught")
ADVERSARIES = (
    Adversary(
        "Wrong byte",
        "a wrong result is accepted",
        wrong_result_accepted,
        cells("not caught", "sometimes", "caught"),
        "One provider's signed result proves nothing by itself. A re-run catches the lie if that job is the one in N "
        "that is repeated. To win a quorum, as many liars as its threshold must tell the same lie. A false proof does "
        "not count, and costs the bond.",
        members={"wrong_byte": 2},
    ),
    Adversary(
        "Stale result",
        "the result of another job is accepted",
        wrong_result_accepted,
        cells("not caught", "sometimes", "caught"),
        "A vote names its job and agreement, so an old vote cannot be reused. But a new vote for an old output is a "
        "lie as in the row above, which only a second run reveals. A proof names its job and its member.",
        members={"stale_result": 2},
    ),
    Adversary(
        "Whole cohort colludes",
        "a wrong result is accepted",
        wrong_result_accepted,
        cells("not caught", "not caught", "not caught"),
        "Colluders who reach the threshold decide the result. `quorate quote` prints the odds of such a draw. With a "
        "STARK, nobody can prove a wrong result, so the job ends without one.",
        members={"colluder": 9},
    ),
    Adversary(
        "Copied vote",
        "be paid without running anything",
        paid_without_work,
        CAUGHT,
        "A commitment includes the member's own id and its assignment to the job (R4), so a member that copies "
        "another's commitment cannot open it. The job loses a round.",
        members={"copied_vote": 2},
    ),
    Adversary(
        "Equivocation",
        "sign two different commitments and keep the bond",
        bond_kept,
        CAUGHT,
        "Both signed commitments are sent to the ledger, which takes the bond and sets the provider's published score "
        "to zero (R8).",
        members={"equivocation": 2},
    ),
    Adversary(
        "Refusal",
        "the job gets no result",
        no_result,
        CAUGHT,
        "The next provider in the draw replaces the member within the same round (R7).",
        members={"refusal": 2},
    ),
    Adversary(
        "Silence",
        "the job gets no result",
        no_result,
        CAUGHT,
        "A member that sends no sign of life for five seconds is replaced by the next provider in the draw (R7).",
        members={"silence": 2},
    ),
    Adversary(
        "Run that never ends",
        "the job gets no result",
        no_result,
        CAUGHT,
        "The member keeps sending signs of life, but its time limit runs out. Other members and jobs have time limits "
        "of their own.",
        members={"slow_loris": 2},
    ),
    Adversary(
        "False failure",
        "the job gets no result",
        no_result,
        cells("not caught", "sometimes", "caught"),
        "A reported failure is not a vote, so other members can supply the result in the next round. If only this "
        "member is asked, the job fails: submit it again, or ask for a quorum. A job with a proof asks the next "
        "provider.",
        members={"false_failure": 2},
    ),
    Adversary(
        "Withheld opening",
        "the job gets no result",
        no_result,
        CAUGHT,
        "The round ends with too few votes, and a new cohort runs the next round.",
        members={"withheld_opening": 2},
    ),
    Adversary(
        "Withheld opening, outside a ledger window",
        "waste a round and keep the bond",
        bond_kept,
        cells("not caught", "not caught", "not caught", "not caught"),
        "Silence does not prove cheating, because a message may have been lost. The member earns nothing, and the job "
        "loses a round.",
        members={"withheld_opening": 2},
    ),
    Adversary(
        "Withheld opening, in a ledger window that runs out",
        "waste a round and keep the bond",
        bond_kept,
        CAUGHT,
        "A member that posts its commitment to the ledger must post its opening there too, or it loses the bond and "
        "half of its score (R7). The penalty does not apply if the requester settles the job itself.",
        members={"hasty_withholder": 2},
        requesters={"never_acknowledges": 1},
    ),
    Adversary(
        "Unassigned voter",
        "a vote counts, or is paid, without a place in the draw",
        counted_without_a_place,
        CAUGHT,
        "Every party repeats the draw, and a vote counts only with a signed assignment that names the voter.",
        members={"unassigned_voter": 2},
    ),
    Adversary(
        "Forged signature",
        "an honest member loses its bond for a statement that it never made",
        victim_harmed,
        CAUGHT,
        "The signature of every statement and every piece of evidence is verified before it is used.",
        members={"forged_signature": 2},
    ),
    Adversary(
        "Requester omits a commitment",
        "one member that committed is not paid its price",
        left_out_unpaid,
        cells("no chance", "no chance", "not caught", "no chance"),
        "A closing must list at least as many members as the threshold, so only further members can be left out. Such "
        "a member earns the attempt fee if it posts its opening in a ledger window before the settlement.",
        requesters={"omits_a_commit": 1},
        quorum_word="quorum 2 of 3",
    ),
    Adversary(
        "Requester closes a round twice",
        "show two closings and keep the bond",
        two_closings_and_bond_kept,
        CAUGHT,
        "A member that sees both closings posts them to the ledger, which divides the requester's bond among the "
        "members (R8).",
        requesters={"closes_twice": 1},
    ),
    Adversary(
        "Requester sends different closings to different members",
        "show two closings and keep the bond",
        two_closings_and_bond_kept,
        cells("no chance", "not caught", "not caught", "no chance"),
        "This is detected only if one party sees both closings. The requester gains nothing: the ledger accepts one "
        "closing, and counts only the openings that match its commitments.",
        requesters={"closes_apart": 1},
    ),
    Adversary(
        "Requester ignores the openings",
        "read the result and pretend that no member revealed one",
        read_and_unpaid,
        CAUGHT,
        "Members that have counted enough equal votes force the round. A result that they post to the ledger replaces "
        "the requester's acknowledgement of delivery. Since protocol 10, a result above 256 KiB is posted in parts. "
        "Only the first round that agreed is paid, so members of later rounds have worked for nothing. The ledger "
        "checks a proof itself.",
        requesters={"closes_its_eyes": 1},
    ),
    Adversary(
        "Requester never acknowledges",
        "read the result and never settle",
        read_and_unpaid,
        CAUGHT,
        "As in the row above, the members force the round and are paid without the requester.",
        requesters={"never_acknowledges": 1},
    ),
)


@lru_cache(maxsize=2 * len(SEEDS))
def _cases(name: str, seed: int, is_busy: bool) -> dict[str, list[Case]]:
    """Jobs of each method in a small world with this adversary, each as it ended."""
    adversary = next(item for item in ADVERSARIES if item.name == name)
    jobs: dict[str, list[str]] = {method: [] for method in BY_VOTES}

    async def story(world: World) -> None:
        if is_busy:
            _fill_honest_slots(world)
        words = {"trust": "trust", "rerun": "rerun 1 in 2", "quorum": adversary.quorum_word}
        for number in range(max(JOBS.values()) if adversary.members else JOBS_OF_A_CHEAT):
            for method in (method for method in BY_VOTES if number < JOBS[method]):
                draft = world.draft(b"%d by %a" % (number, method), words[method])
                jobs[method].append(await world.submit(draft))
                await asyncio.sleep(0.1)

    cast = {"members": adversary.members, "requesters": adversary.requesters, "providers": adversary.providers}
    with patch.object(slot_waits, "LONG_TIMEOUT_MS_MIN", CLOCKS_MS["transfer_ms"]) if is_busy else nullcontext():
        world = play(story, seed=seed, weather=Weather(run_ms_max=60), **cast)
    return {method: [_case(world, job) for job in found] for method, found in jobs.items()}


def _fill_honest_slots(world: World) -> None:
    """Keep each honest provider busy for up to a third of the transfer timeout, which then counts as a long one."""
    dice = world.town.dice("outside work")
    for name in world.town.providers:
        engine = world.computers[name].role.engine
        if name in world.town.ways:
            engine._slots = asyncio.Semaphore(sum(JOBS.values()))  # an adversary starts every job at once
            world.computers[name].role.runs.holds._turns._slots = sum(JOBS.values())
        else:
            engine.fill_slots(dice.uniform(5, CLOCKS_MS["transfer_ms"] / 3000))


def _proved_cases(adversary: Adversary, seed: int) -> list[Case]:
    async def story(world: World) -> None:
        for number in range(PROVERS):
            await world.submit(proved_draft(number))
        await asyncio.sleep(1)

    members = {kind: PROVERS if count == adversary.providers else 1 for kind, count in adversary.members.items()}
    cast = {"members": members, "requesters": adversary.requesters, "providers": PROVERS, "proofs": True}
    world = play(story, seed=seed, weather=Weather(run_ms_max=60), **cast)
    return [_case(world, job) for job in world.submitted]


def _case(world: World, job: str) -> Case:
    state = world.computers["node0"].desk.state(JobId(bytes.fromhex(job)))
    return Case(world, state, world.money.settlements.get(state.agreement_id), world.town.liars())


def cases(adversary: Adversary, method: str, seed: int = SEEDS[0], *, is_busy: bool = False) -> list[Case]:
    found = _cases(adversary.name, seed, is_busy)[method] if method in BY_VOTES else _proved_cases(adversary, seed)
    return [case for case in found if case.state.agreement]


def outcome(adversary: Adversary, method: str, *, is_busy: bool = False) -> tuple[Cell, list[bool]]:
    """The cell as the world shows it, and the goals reached or missed one by one."""
    reached: list[bool] = []
    for seed in SEEDS:
        judged = map(adversary.judge, cases(adversary, method, seed, is_busy=is_busy))
        reached += [done for done in judged if done is not None]
        if len(set(reached)) > (adversary.cells[method] == "sometimes"):
            break
    if not reached:
        return "no chance", reached
    return "not caught" if all(reached) else "sometimes" if any(reached) else "caught", reached


def table() -> str:
    """The table as Markdown."""
    lines = ["| adversary | its goal | trust | re-run | quorum | STARK | why |", "| --- " * 7 + "|"]
    for item in ADVERSARIES:
        row = [item.name, item.goal, *(item.cells[method] for method in METHODS), item.why]
        lines.append("| " + " | ".join(row) + " |")
    return "\n".join(lines) + "\n"


def odds_table() -> str:
    """Wrong and stall in percent, over all rounds that a hundred operators allow."""
    lines = [
        "| cohort | " + " | ".join(f"{share} % collude: wrong / stall" for share in SHARES) + " |",
        "| --- |" + " --- |" * len(SHARES),
    ]
    for size in COHORTS:
        asked = quorum(size, -(-7 * size // 10))
        cells = []
        for share in SHARES:
            wrong, stall = odds(POOL, share, size, method_of(asked).least, min(ROUNDS_MAX, POOL // size))
            cells.append(f"{_percent(wrong)} / {_percent(stall)}")
        lines.append(f"| {method_of(asked).least} of {size} | " + " | ".join(cells) + " |")
    return "\n".join(lines) + "\n"


def _percent(ppb: int) -> str:
    """Parts per 10^9, rounded up already, as a percentage of at most three digits."""
    return "0" if not ppb else f"{ppb / 10**7:.2g} %" if ppb >= 10**4 else "below 0.001 %"


def page_with_tables(page: str) -> str:
    for mark, text in (("adversaries", table()), ("odds", odds_table())):
        begin, end = f"<!-- {mark}: begin -->\n", f"<!-- {mark}: end -->\n"
        before, _, rest = page.partition(begin)
        _, _, after = rest.partition(end)
        page = before + begin + text + end + after
    return page


def main() -> None:
    PAGE.write_text(page_with_tables(PAGE.read_text(encoding="utf-8")), encoding="utf-8")


if __name__ == "__main__":
    main()
