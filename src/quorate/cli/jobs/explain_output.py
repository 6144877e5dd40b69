"""Prints the human-readable output of `quorate explain` and `quorate quote`. In a quote, `session` is set only for a
job on secret shares, `ways` are the ways to buy the job, and `surety_micro` is the job's bond beyond the network's. The
*roster* lists the eligible providers, and a *neighbourhood* is a group of related operators."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import datetime

from quorate.api.error_codes import error_named
from quorate.cli.jobs.run_summary import describe_quoted_wait, favour_line
from quorate.cli.terminal import render
from quorate.client.formatting.run_endings import advise_on_wait
from quorate.client.formatting.units import odds
from quorate.errors import QuorateError, cause_and_fix
from quorate.files.file_formatting import some
from quorate.market.amount_formatting import in_credits
from quorate.model.responses.views import (
    Explanation,
    JobView,
    Member,
    OfferLine,
    Quote,
    RankedNode,
    Risk,
    TierLine,
    WayLine,
)
from quorate.model.sentences.sentence_wording import SHOWN, WITHOUT_ENGINE
from quorate.model.sentences.unreachable_advice import NO_PROVIDERS
from quorate.verify.methods import CHECK, method_named

RANKED_MAX = 12
STATUS_TEXTS = {
    "nothing": "was asked, no response yet",
    "ack": "has accepted the job",
    "started": "is running the job",
    "commit": "has committed to a result",
    "opening": "has revealed its result",
}


def print_explanation(found: Explanation, view: JobView, trust: tuple[str, ...] = ()) -> None:
    """Print why a job is in its present state, and the assumptions of its receipt."""
    render.say(f"job: {found.job}")
    render.say(f"state: {found.state.replace('_', ' ')} (stage {found.stage})")
    is_check = view.proof == CHECK  # it has only one round
    if advice := advise_on_wait(view):
        render.say(f"waits: {view.wait_line}")
        render.say(f"fix: {advice}")
    if view.runs_line:
        render.say(f"runs: {view.runs_line}")
    if found.round and not is_check:
        render.say(f"round: {found.round} of {found.rounds_max}")
    clock = found.clock
    if clock == "none":
        render.say("timeout: none is running")
    else:
        render.say(f"timeout: {render.duration(found.clock_left_ms)} left in the {clock} phase")
    if found.error:
        render.say(f"error: {found.error}: {found.detail}".rstrip(": "))
    if removed := found.removed:
        render.title("Nodes that were excluded, and why")
        render.say_table(("node", "rule", "why"), [(row.node, row.rule, f"it {row.why}") for row in removed])
    if found.ranking:
        _print_ranking(found.ranking, is_check=is_check)
    if members := found.members:
        render.title("Providers that were asked, and how far each got")
        if is_check:
            render.say_table(("node", "last status"), [(row.node[:8], _describe_member(row)) for row in members])
        else:
            rows = [(row.node[:8], row.round, _describe_member(row)) for row in members]
            render.say_table(("node", "round", "last status"), rows)
    if notes := found.notes:
        render.title("What was decided, and when")
        render.say_table(("time", "what"), [(_clock_time(line.time_ms), line.text) for line in notes])
    if trust:
        render.title("What you still trust")
        for sentence in trust:
            render.say_wrapped(sentence)


def _print_ranking(ranking: tuple[RankedNode, ...], *, is_check: bool) -> None:
    render.title("Ranking of the eligible providers")
    rows = [
        (
            row.node[:8],
            row.operator,
            row.weight,
            row.drawn or "-",
            "-" if row.most_micro is None else in_credits(row.most_micro),
            row.stated_region,
            "-" if row.answer_ms is None else f"{row.answer_ms} ms",
        )
        for row in ranking[:RANKED_MAX]
    ]
    render.say_table(("node", "operator", "weight", "drawn", "costs at most", "stated region", "responds in"), rows)
    more = f"{len(ranking) - len(rows)} more are listed by --json. " if len(ranking) > len(rows) else ""
    weight = "its reputation score and its price. Its load counts only if the job has no vote."
    if is_check:
        weight = "its size and its price. Those that are offline stay in the draw."
    render.say_wrapped(
        f"{more}The nearest eligible providers enter the random draw. A provider's weight in the draw follows {weight}"
    )


def _describe_member(row: Member) -> str:
    return STATUS_TEXTS.get(row.said, row.said) if row.holds else f"lost its place: {row.said}"


def _clock_time(time_ms: int) -> str:
    return datetime.fromtimestamp(time_ms / 1000).strftime("%H:%M:%S.") + f"{time_ms % 1000:03d}"


def print_short_quote(found: Quote, *, as_friend: bool = False, is_anonymous: bool = False) -> None:
    """Print the price, who can read the data, and the odds. If the job cannot run, print the excluded providers."""
    if found.error:
        _print_left_out(found)
        return
    _print_ways(found)
    if found.is_here:
        render.say_field("price", "free: it runs here, unless you pass --away or --buy, or request a proof")
        render.say_field("who sees", " ".join(found.who_sees))
        return
    for name, text in _price_rows(found, as_friend):
        if name in ("price", "run", "proof", "elements", "cohort", "bytes", "rounds") or (
            name == "bond" and found.surety_micro
        ):
            render.say_field(name, text)
    render.say_field("who sees", " ".join(sentence.removesuffix(".") + "." for sentence in found.who_sees))
    if found.session:
        render.say_field("odds", found.session.sentence)
    elif found.risk and _is_check(found):
        for name, text in _list_check_odds(found, found.risk, is_anonymous=is_anonymous):
            render.say_field(name, text)
    elif risk := found.risk:
        render.say_field("odds", f"if {_colluding(risk)}:")
        render.say_field(
            "", "; ".join(f"{outcome}: {chance}" for outcome, chance in _outcomes(risk, _is_proved(found)))
        )
        if risk.under_load:
            render.say_field("", risk.under_load)
    _print_checks(found)
    render.note("--details shows the escrow, the providers, each tier with its price, and what you still trust")


def print_quote(found: Quote, *, as_friend: bool = False, is_anonymous: bool = False, kind: str = "") -> None:
    """Print what a job would cost, who could read what, how it could go wrong, and every privacy and proof method."""
    if found.is_here:
        print_short_quote(found)
        return
    _print_ways(found)
    if not found.error:
        for name, text in _price_rows(found, as_friend):
            is_unused = name == "engine" and kind in WITHOUT_ENGINE
            render.say_field(name, "none, because the program runs natively" if is_unused else text)
    render.title("Who sees what")
    for sentence in found.who_sees:
        render.say_wrapped(sentence)
    if found.session and found.session.sentence:
        render.say_wrapped(found.session.sentence)
    if found.risk and _is_check(found):
        render.title("Odds")
        for _, text in _list_check_odds(found, found.risk, is_anonymous=is_anonymous):
            render.say_wrapped(text)
    elif found.risk and not found.session:  # vote odds do not apply to secret shares: one operator can stop the run
        _print_risk(found.risk, _is_proved(found))
    _print_checks(found)
    render.title("Privacy tiers, with the price of this job in credits")
    print_tiers("price", {row.name: _price_in(row) for row in found.privacy})
    for reason in dict.fromkeys(row.why_not for row in found.privacy if row.why_not):
        names = " or ".join(row.name for row in found.privacy if row.why_not == reason)
        render.say_wrapped(f"no price for {names}: {reason}")
    render.title("Proof methods")
    render.say_table(("proof", "state", "meaning"), [(row.name, row.state, row.meaning) for row in found.proof])
    if found.offers:
        _print_offers(found.offers)
    _print_left_out(found)
    render.title("Good to know")
    for sentence in found.sentences:
        render.say_wrapped(sentence)


def _is_check(found: Quote) -> bool:
    return any(row.state == "chosen" and row.name == CHECK for row in found.proof)


def _list_check_odds(found: Quote, risk: Risk, *, is_anonymous: bool) -> list[tuple[str, str]]:
    """Return the labelled lines on a check's odds. No liar is remembered for an anonymous job, so it has its own."""
    lines = [("odds", risk.sentence)]
    if is_anonymous:
        lines = [("odds", f"If {_colluding(risk)}, this job's result is wrong: {odds(risk.wrong_ppb)}.")]
    if SHOWN["thin_pool"] in found.sentences:
        lines.append(("", SHOWN["thin_pool"]))
    if risk.asleep:
        lines.append(("asleep", f"The job may have to wait for offline operators: {some(risk.asleep)}."))
    return lines


def _print_checks(found: Quote) -> None:
    for place, line in enumerate(found.checks):
        render.say_field("" if place else "checks", line)


def _print_ways(found: Quote) -> None:
    """Print the ways to buy the job, and its wait if the providers are busy."""
    rows = [
        (
            row.way,
            ("~" if row.is_estimate else "") + _format_range(row.least_micro, row.most_micro),
            _describe_start(row, found),
            row.note,
        )
        for row in found.ways
    ]
    if rows:
        render.say_table(("way", "credits", "starts", "note"), rows)
        render.say("")
    if wait := describe_quoted_wait(found):
        render.say_field("waits", wait)


def _describe_start(row: WayLine, found: Quote) -> str:
    if row.way != "here" and (found.wait is None or found.wait.cause):
        return "when a slot is free"
    return f"within {row.starts_in_ms / 1000:g} s" if row.starts_in_ms else "now"


def print_tiers(title: str, cells: Mapping[str, str]) -> None:
    """Print the table of the privacy tiers in `cells`, with their values in an extra column named `title`."""
    from quorate.privacy import tiers

    rows = [(tier.name, cell, *tier.words.compared) for tier in tiers.SHOWN if (cell := cells.get(tier.name))]
    render.say_table(("tier", title, *tiers.TITLES), rows)
    render.say_filled(tiers.FOOTNOTE)


def _format_range(least_micro: int, most_micro: int) -> str:
    """Format a price range in credits, without the unit."""
    return " to ".join(in_credits(micro, unit=False) for micro in sorted({least_micro, most_micro}))


def _price_in(row: TierLine) -> str:
    price = "-" if row.why_not else _format_range(row.least_micro, row.most_micro)
    return f"{price} (chosen)" if row.state == "chosen" else price


def refusal(found: Quote) -> QuorateError | None:
    """Return the error that the job would fail with if it were submitted now, or None if it could be matched."""
    if not found.error:
        return None
    cause, fix = cause_and_fix(found.detail)
    offered = [] if found.needed_micro else re.findall(r"offers (\d+) bytes of memory", " ".join(found.removed))
    if found.detail.startswith("no provider is in region"):
        fix = "pass --region one of these regions, or omit --region"
        return error_named(found.error, found.detail, field="region", fix=fix)
    if fix:
        field = "providers" if found.detail == NO_PROVIDERS else _find_lacking_option(cause)
    elif offered:
        field = "memory-mib"
        cause += f"; {render.plural(len(offered), 'provider')} without enough memory"
        fix = f"pass --memory-mib {min(map(int, offered)) >> 20}, which each of them offers"
    else:
        field = {"CohortTooLarge": "replication", "UnaffordableJob": "budget"}.get(found.error, "roster")
        fix = f"pass --budget {found.needed_micro} (micro-credits)" if found.needed_micro else ""
    return error_named(found.error, cause, field=field, fix=fix)


def _find_lacking_option(cause: str) -> str:
    """Infer from the error text which option no provider can meet. Released nodes send no field for this."""
    if "proof stark" in cause:
        return "proof"
    return "operators" if "operator" in cause or "neighbourhood" in cause else "program"


def _print_left_out(found: Quote) -> None:
    if found.removed:
        render.title("Excluded providers")
        for line in found.removed:
            render.say_wrapped(line)


def _price_rows(found: Quote, as_friend: bool) -> list[tuple[str, str]]:
    rows = [
        ("price", f"{in_credits(found.least_micro, unit=False)} to {in_credits(found.most_micro)}"),
        ("attempts", f"at most {in_credits(found.attempts_micro)} to providers whose work does not count"),
        (
            "escrow",
            f"{in_credits(found.escrow_micro)} held until the job is settled; what is not paid out is refunded",
        ),
        ("budget", in_credits(found.budget_micro)),
        ("bond", _bond(found)),
        ("elements", f"{found.elements:,} runs, each within the limits; the price covers all of them"),
        ("cohort", _cohort(found)),
        ("engine", found.engine or "any"),
    ]
    if _is_proved(found):
        rows[1:1] = _proving_rows(found)
    if as_friend:
        rows = [("price", favour_line(found)), *(row for row in rows[1:] if row[0] not in ("attempts", "escrow"))]
    if session := found.session:
        sent = f"you send {session.upload_bytes:,}; each operator sends {session.sent_bytes:,} to the other two"
        rows = [row for row in rows if row[0] != "cohort"] + [("bytes", sent), ("rounds", f"{session.rounds:,}")]
    return [(name, text) for name, text in rows if name != "elements" or found.elements > 1]


def _is_proved(found: Quote) -> bool:
    return any(row.state == "chosen" and method_named(row.name).is_proved for row in found.proof)


def _proving_rows(found: Quote) -> list[tuple[str, str]]:
    least = found.proving_least_micro
    most = found.proving_most_micro
    return [
        ("run", f"{_format_range(max(0, found.least_micro - least), max(0, found.most_micro - most))} of that"),
        ("proof", f"{_format_range(least, most)} of that, by the cycles of the run; beta, not audited"),
    ]


def _bond(found: Quote) -> str:
    lost = f"{in_credits(found.bond_micro + found.surety_micro)} that each provider loses"
    if not found.surety_micro:
        return f"at least {lost} if it is caught cheating"
    return (
        f"{lost} if a jury refutes its result; you pay {in_credits(found.bond_fees_micro)} for that, on top of the "
        "price"
    )


def _cohort(found: Quote) -> str:
    if found.risk and _is_check(found):
        return f"at least {found.needed} of {found.risk.operators} operators must agree; a dispute pays a majority"
    replicas = render.plural(found.replicas, "replica")
    rounds = render.plural(found.rounds, "round")
    reserves = render.plural(found.reserves, "reserve")
    return f"{replicas}, {found.needed} must agree; the eligible providers allow {rounds} and {reserves}"


def _colluding(risk: Risk) -> str:
    return f"{risk.colluders} of the {risk.operators} operators here work together against you"


def _outcomes(risk: Risk, is_proved: bool) -> list[tuple[str, str]]:
    wrong = "only if the proof system is broken" if is_proved else odds(risk.wrong_ppb)
    return [("a wrong result is accepted", wrong), ("no result at all", odds(risk.stall_ppb))]


def _print_risk(risk: Risk, is_proved: bool) -> None:
    render.title(f"If {_colluding(risk)}")
    render.say_table(("outcome", "odds"), _outcomes(risk, is_proved))
    chance = "the colluders have the highest weights in the draw"
    if risk.by_price:
        chance = "colluders win the auction"
    render.say(f"These odds assume that {chance}, and that colluders vote together.")
    if risk.under_load:
        render.say_wrapped(risk.under_load)


def _print_offers(offers: tuple[OfferLine, ...]) -> None:
    render.title("Eligible providers, and what a run costs at each, in credits")
    rows = [
        (
            row.operator,
            row.provider[:8],
            row.device_class,
            row.region,
            *(in_credits(micro, unit=False) for micro in (row.least_micro, row.most_micro, row.attempt_micro)),
            ", ".join(row.simulated) or "nothing",
        )
        for row in offers
    ]
    render.say_table(("operator", "node", "class", "region", "least", "most", "attempt", "simulated"), rows)
