"""Describes a job on secret shares for its receipt: the members, their odds of colluding, and what they sent.

The quote uses the same odds.
"""

from __future__ import annotations

from quorate.model.agreement import Agreement, Roster
from quorate.model.demands import Demands
from quorate.model.sentences.sentence_wording import SHOWN, Wording
from quorate.privacy.tiers import tier_of
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.verify.collusion_odds import odds

COLLUDERS_PER_MILLE = 100


def estimate_collusion(
    roster: Roster, terms: Agreement, demands: Demands, colluders_per_mille: int, wording: Wording = SHOWN
) -> tuple[int, str]:
    """Estimate the risk that a job on secret shares draws enough colluding providers to reconstruct its data.

    Returns the probability in parts per 10^9, and a sentence about it from the templates in `wording`. `roster` lists
    the candidates, and `demands` says whether the requester named the operators. `colluders_per_mille` is the assumed
    share of colluders, in thousandths of the roster's neighbourhoods (groups of related providers). The estimate
    assumes at least as many colluders as are needed to read the data, since odds of zero would mislead on a small
    network.
    """
    pool = len({entry.neighbourhood for entry in roster.entries})
    places = terms.proof.replicas
    colluders = max(terms.results, -(-pool * colluders_per_mille // 1000))
    odds_ppb = odds(pool, colluders, size=places, needed=terms.results, rounds=1).wrong_ppb
    if demands.operators and pool == places:
        return odds_ppb, wording["session_named"]
    advice = "" if demands.operators else wording["session_advice"]
    return odds_ppb, wording.say(
        "session_odds", colluders=colluders, pool=pool, percent=f"{odds_ppb / 10**7:.1f}"
    ) + advice


def describe_session(parsed: ParsedReceipt, wording: Wording) -> tuple[str, ...]:
    """Return sentences for a receipt about a job on secret shares: its operators, traffic and collusion risk.

    There are none for other jobs. `wording` is the table of sentence templates to use.
    """
    core = parsed.job.core
    receipt = parsed.receipt
    tier = tier_of(core)
    session = tier.public.session(core, receipt.program)
    if session is None:
        return ()
    *first, last = parsed.operators.values()
    claims = {parsed.operators[one.member]: one.body for record in receipt.rounds for one in record.openings}
    times = [body.cpu_bucket_ms for body in claims.values()]
    sizes = [part.size_bytes for part in parsed.job.parts]
    wraps = [one.wrap for items in parsed.assignments for one in items]
    operators = wording.say("session_operators", first=", ".join(first), last=last)
    lines = (
        *tier.public.owners(core, receipt.program, wraps, wording),
        wording.get(f"tier.{tier.name}.split", tier.words.split).format(operators=operators),
        wording.say("session_plan", size=f"{session.sent_bytes:,}", rounds=session.rounds),
        wording.say(
            "session_parts", sizes=" + ".join(f"{size:,}" for size in sizes), times=_format_ratio_to_largest(sizes)
        ),
        *(
            wording.say(
                "session_report", name=name, size=f"{body.out_bucket_bytes:,}", seconds=f"{body.cpu_bucket_ms / 1000:g}"
            )
            for name, body in claims.items()
        ),
        wording.say("session_cpu", times=_format_ratio_to_largest(times)) if any(times) else "",
        estimate_collusion(receipt.roster, parsed.agreement, core.demands, COLLUDERS_PER_MILLE, wording)[1],
    )
    return tuple(filter(None, lines))


def _format_ratio_to_largest(amounts: list[int]) -> str:
    """Return the sum of the amounts divided by the largest one, with one decimal place."""
    return f"{sum(amounts) / max(1, *amounts):.1f}"
