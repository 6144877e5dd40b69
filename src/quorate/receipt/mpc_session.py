"""What a receipt says about members that computed together: who they were, what they could have done together, and what
they sent. The quote uses the same odds."""

from __future__ import annotations

from quorate.model.agreement import Agreement, Roster
from quorate.model.demands import Demands
from quorate.model.sentence_wording import SHOWN, Wording
from quorate.privacy.tiers import tier_of
from quorate.receipt.parsed_receipt import ParsedReceipt
from quorate.verify.collusion_odds import odds

COLLUDERS_PER_MILLE = 100


def collusion(
    roster: Roster, terms: Agreement, demands: Demands, colluders_per_mille: int, wording: Wording = SHOWN
) -> tuple[int, str]:
    """The odds in 10^9 that enough colluders are drawn to read the data, and a sentence. Fewer colluders than that are
    never assumed: odds of zero would promise too much on a small network."""
    pool, places = len({entry.neighbourhood for entry in roster.entries}), terms.proof.replicas
    colluders = max(terms.results, -(-pool * colluders_per_mille // 1000))
    found = odds(pool, colluders, places, terms.results, 1).wrong_ppb
    if demands.operators and pool == places:
        return found, wording["session_named"]
    advice = "" if demands.operators else wording["session_advice"]
    return found, wording.say("session_odds", colluders=colluders, pool=pool, percent=f"{found / 10**7:.1f}") + advice


def session_lines(parsed: ParsedReceipt, wording: Wording) -> tuple[str, ...]:
    """Empty for a job whose members each ran alone."""
    core, receipt = parsed.job.core, parsed.receipt
    tier = tier_of(core)
    session = tier.public.session(core, receipt.program)
    if session is None:
        return ()
    *first, last = parsed.operators.values()
    claims = {parsed.operators[one.member]: one.body for record in receipt.rounds for one in record.openings}
    times = [body.cpu_bucket_ms for body in claims.values()]
    sizes = [part.size_bytes for part in parsed.job.parts]
    wraps = [one.wrap for asked in parsed.assignments for one in asked]
    operators = wording.say("session_operators", first=", ".join(first), last=last)
    lines = (
        *tier.public.owners(core, receipt.program, wraps, wording),
        wording.get(f"tier.{tier.name}.split", tier.words.split).format(operators=operators),
        wording.say("session_plan", size=f"{session.sent_bytes:,}", rounds=session.rounds),
        wording.say("session_parts", sizes=" + ".join(f"{size:,}" for size in sizes), times=_times(sizes)),
        *(
            wording.say(
                "session_report", name=name, size=f"{body.out_bucket_bytes:,}", seconds=f"{body.cpu_bucket_ms / 1000:g}"
            )
            for name, body in claims.items()
        ),
        wording.say("session_cpu", times=_times(times)) if any(times) else "",
        collusion(receipt.roster, parsed.agreement, core.demands, COLLUDERS_PER_MILLE, wording)[1],
    )
    return tuple(filter(None, lines))


def _times(amounts: list[int]) -> str:
    return f"{sum(amounts) / max(1, *amounts):.1f}"
