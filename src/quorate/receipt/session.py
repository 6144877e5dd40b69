"""What a receipt says about members that computed together: who they were, what they could have done together, and what
they sent. The quote uses the same odds."""

from __future__ import annotations

from quorate.model.agreement import Agreement, Roster
from quorate.model.demands import Demands
from quorate.privacy.tiers import tier_of
from quorate.receipt.exam import Exam
from quorate.verify.odds import odds

COLLUDERS_PER_MILLE = 100


def collusion(roster: Roster, terms: Agreement, demands: Demands, colluders_per_mille: int) -> tuple[int, str]:
    """The odds in 10^9 that enough colluders are drawn to read the data, and a sentence. Fewer colluders than that are
    never assumed: odds of zero would promise too much on a small network."""
    pool, places = len({entry.neighbourhood for entry in roster.entries}), terms.proof.replicas
    colluders = max(terms.results, -(-pool * colluders_per_mille // 1000))
    found = odds(pool, colluders, places, terms.results, 1).wrong_ppb
    if demands.operators and pool == places:
        return found, "You named the operators. Your data stays secret as long as they do not work together."
    advice = "" if demands.operators else " Name operators that you know to be independent: --operators a,b,c."
    return found, (
        f"If {colluders} of these {pool} neighbourhoods collude, they can read the data of {found / 10**7:.1f} % of "
        f"such jobs, at equal weights.{advice}"
    )


def session_lines(exam: Exam) -> tuple[str, ...]:
    """Empty for a job whose members each ran alone."""
    core, receipt = exam.job.core, exam.receipt
    tier = tier_of(core)
    session = tier.public.session(core, receipt.program)
    if session is None:
        return ()
    *first, last = exam.operators.values()
    claims = {exam.operators[one.member]: one.body for record in receipt.rounds for one in record.openings}
    times = [body.cpu_bucket_ms for body in claims.values()]
    sizes = [part.size_bytes for part in exam.job.parts]
    wraps = [one.wrap for asked in exam.assignments for one in asked]
    lines = (
        *tier.public.owners(core, receipt.program, wraps),
        tier.words.split.format(operators=f"{', '.join(first)} and {last}"),
        f"By the plan, each operator sends {session.sent_bytes:,} bytes to the others in {session.rounds} round(s).",
        f"The client sent them {' + '.join(f'{size:,}' for size in sizes)} bytes, {_times(sizes)} the largest part.",
        *(
            f"{name} reports {body.out_bucket_bytes:,} bytes sent, and up to {body.cpu_bucket_ms / 1000:g} s of CPU."
            for name, body in claims.items()
        ),
        f"Together they report {_times(times)} the CPU of the busiest one." if any(times) else "",
        collusion(receipt.roster, exam.agreement, core.demands, COLLUDERS_PER_MILLE)[1],
    )
    return tuple(filter(None, lines))


def _times(amounts: list[int]) -> str:
    return f"{sum(amounts) / max(1, *amounts):.1f} times"
