"""`quorate policy`: checks, tries out, signs and publishes a policy, and compares it with past decisions. An emergency
*order* raises a policy's quotas for a time. A *place* is one of the four points where policies apply."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter
from msgspec.structs import replace

from quorate import errors
from quorate.api.endpoints.policies import adopt_policy, list_policies
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import SYSTEM_ERRORS, epilogue
from quorate.cli.terminal import foreground, render
from quorate.cli.terminal.output_files import write_whole
from quorate.client.formatting.units import plural
from quorate.client.keys.keyring import keyring_of
from quorate.client.policies import rulebook_in
from quorate.client.user_text.signed_text_files import own_name, signatures_path, text_at, text_to_sign, with_signatures
from quorate.client.wall_clock import now_ms
from quorate.errors import quote_word
from quorate.home.config import home_folder
from quorate.home.paths import has_listener, has_no_user, home_path, is_of_tenant
from quorate.home.trust_store import TrustStore
from quorate.model.responses.policy_views import PolicyView
from quorate.model.users.grant import DID
from quorate.policy.facts import Fields, JobQuestion
from quorate.policy.lint import facts_given, reviewed, supposed, tried, warnings_of
from quorate.policy.read import Policy, is_order, read_order, read_policy, unbound_names
from quorate.policy.rulebook import content_of, view_of
from quorate.products.clauses.cli.agent_requests import AgentName, start_if_needed, with_agent
from quorate.products.clauses.cli.editions import policy_with_edition
from quorate.products.clauses.cli.templates import known_names
from quorate.products.clauses.rules.log_entries import file_name
from quorate.products.clauses.rules.name_bindings import pinned
from quorate.texts.signed import ORDER_TYPE, POLICY_TYPE, SignedText
from quorate.texts.strict_parsers import time_text

File = Annotated[Path, Parameter(help="The file of the policy.")]
TextFile = Annotated[Path, Parameter(help="The file of the policy, or of an emergency order that raises its quotas.")]
Of = Annotated[str, Parameter(help="Act only on this process of a local network, such as provider-1.")]
UNREAD = (errors.UnreadableFile, errors.BadText)  # for help pages: errors in reading a policy
UNFIT = (errors.TooFewSignatures, errors.StaleText, errors.PolicyRefused)  # and errors in publishing one
SHOWN_MAX = 8

app = App(name="policy", help_epilogue=epilogue("quorate policy publish policy.toml", *UNREAD, *UNFIT, *SYSTEM_ERRORS))


@app.command(help_epilogue=epilogue("quorate policy check policy.toml", *UNREAD))
def check(file: TextFile, /, *, output: OutputOptions = PLAIN) -> int:
    """Test each rule on sample data, and show where an allow rule and a deny rule conflict. Nothing is sent."""
    if is_order(data := _fill_text(file, stand_ins=True), str(file)):
        order = read_order(data, str(file))
        order.require_running(now_ms())
        return output.answer(
            {"order": order.id, "raises": order.raises, "until_ms": order.until_ms}, f"good; {order.line}"
        )
    policy = read_policy(data, str(file))
    report = reviewed(policy, str(file))
    lines = [f"good; {policy.id} has {plural(len(policy.rules), 'rule')}; {plural(len(report.conflicts), 'conflict')}"]
    lines += _limit([f"  {one.line}" for one in report.conflicts])
    return output.answer({"policy": policy.id, "report": report}, *lines, *warnings_of(report))


@app.command(
    name="try",
    help_epilogue=epilogue("quorate policy try policy.toml job.data_class=restricted", *UNREAD, errors.InvalidField),
)
def dry_run(file: File, /, *facts: str, output: OutputOptions = PLAIN) -> int:
    """Show what a policy would decide about a job. Nothing runs or is published.

    A policy applies when a job starts, when offers are selected, when a provider is assigned the job, and when someone
    reads it. If your node runs and you give no fact about an offer, it evaluates the offers that the node has now.

    Parameters
    ----------
    facts
        Facts such as job.purpose=flood, offer.proven.region=TG or reader.tenant=press. Facts that you omit are empty,
        false or 1.
    """
    policy, given = read_policy(_fill_text(file, stand_ins=True), str(file)), facts_given(facts)
    question = _live_question(policy, given, facts) or supposed(policy, given)
    found = tried(policy, rulebook_in(home_folder()), question, given, now_ms())
    if output.json:
        render.say_json({"policy": policy.id, "places": found})
    for place, decisions in () if output.json else found.items():
        for decision, count in Counter(decisions).most_common():
            many = f"{count} of {len(decisions)} " if len(decisions) > 1 else ""
            render.say_field(place, many + decision.line)
    return 0


def _live_question(policy: Policy, given: dict[str, Fields], facts: tuple[str, ...]) -> JobQuestion | None:
    named, home = {fact.partition(".")[0] for fact in facts}, home_path()
    if "offer" in named or has_no_user(home) or not (has_listener(home) or is_of_tenant(home)):
        return None
    question = foreground.with_client(lambda client: client.policies.question(given["job"], policy.issuers)).question
    return replace(question, open=given["quota"]["open"]) if "quota" in named else question


@app.command(help_epilogue=epilogue("quorate policy compare policy.toml", *UNREAD, *SYSTEM_ERRORS))
def compare(file: File, /, *, agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Show which decisions in the log would change if this policy had applied instead of its earlier versions."""
    policy = read_policy(data := _fill_text(file, stand_ins=True), str(file))
    found = with_agent(agent, lambda clauses: clauses.compare_policy(data))
    lines = [f"{policy.id} would change {found.changed:,} of {plural(found.decisions, 'decision')}"]
    lines += _limit([f"  case {one.case[:8]} {one.step}: was {one.before}; now {one.after}" for one in found.changes])
    if found.without_offers:
        lines.append(f"{found.without_offers:,} were made without any policy, so their offers were not kept")
    if found.gone:
        lines.append(f"{found.gone:,} cannot be evaluated again, because their files are deleted")
    return output.answer(found, *lines)


@app.command(help_epilogue=epilogue("quorate policy sign policy.toml --as office", *UNREAD, errors.MissingKey))
def sign(file: TextFile, /, *, output: OutputOptions = PLAIN) -> int:
    """Sign a policy or an emergency order as an authority.

    The signatures are stored beside the file, and become void if it changes. The command first writes the DIDs of your
    keys that the policy names into the file.
    """
    home = home_folder()
    text, book = _load_signed(file, _fill_text(file, stand_ins=False)), rulebook_in(home)
    content, identity = content_of(text), keyring_of(home).identity()
    own, earlier = book.asked_to_sign(content)
    me = own_name(identity, (*own.dids, *earlier.dids), TrustStore(home).trust().resolver(now_ms()))
    if own.dids and me not in own.dids and content.version == 1:
        raise errors.BadText(
            f"you are not an authority of {content.id} (an account that it lists as a signer)",
            field="as",
            fix="add --as AUTHORITY",
        )
    text = text.signed_by(identity, me)
    if text.payload != text_to_sign(file):
        write_whole(file, text.payload, secret=False, field="file")
    write_whole(signatures_path(file), text.to_bytes(), secret=False, field="file")
    signers = [one.keyid for one in text.signatures if one.keyid in own.dids or not own.dids]
    signed_by = f"by {len(signers)} of {len(own.dids)} authorities and needs {own.needed}" if own.dids else "by you"
    then = f"publish {file}" if len(signers) >= own.needed else f"sign {file} --as ANOTHER"
    found = {"text": content.id, "digest": text.digest, "signers": signers, "needed": own.needed}
    return output.answer(found, f"{content.id} is signed {signed_by}; next: quorate policy {then}")


@app.command(help_epilogue=epilogue("quorate policy publish policy.toml", *UNREAD, *UNFIT, *SYSTEM_ERRORS))
def publish(file: TextFile, /, *, of: Of = "", agent: AgentName = "", output: OutputOptions = PLAIN) -> int:
    """Put a policy or an emergency order into force on this machine. A higher version replaces a lower one.

    On a provider's machine it decides which jobs the provider accepts. On a user's machine it applies to the node, the
    client and the agent, and is recorded in the log. A policy that lists no authorities needs no signature.
    """
    if of and agent:
        raise errors.ContradictoryOptions(
            "--of and --agent cannot be combined, because the process that --of selects has no agent",
            field="agent",
            fix="omit --of or --agent",
        )
    text = _load_signed(file, _read_to_publish(file, of))
    content = content_of(text)
    if not text.signatures and (not isinstance(content, Policy) or content.authorities):
        message = (
            "the file has changed since it was signed" if signatures_path(file).exists() else "the file is not signed"
        )
        raise errors.TooFewSignatures(
            message, field=str(file), fix=f"run quorate policy sign {quote_word(file)} --as AUTHORITY"
        )
    warnings = warnings_of(reviewed(content, str(file))) if isinstance(content, Policy) else []
    foreground.on_interruption("interrupted; run the command again: publishing the same document twice does no harm")
    if of or has_no_user(home_path()):
        view = foreground.ask(adopt_policy, text.to_bytes(), process=of)
    else:
        view = _publish_as_user(text, agent)
    mode = " in shadow mode, which enforces nothing" if view.shadow else ""
    raised = [] if isinstance(content, Policy) else [content.line]
    return output.answer(view, "; ".join([f"{content.id} stands{mode}: {_tally(view)}", *raised]), *warnings)


def _read_to_publish(file: Path, of: str) -> bytes:
    """Return the text to publish. One already in force gets no `conditions = 2` line, so its meaning is kept."""
    data = text_at(file)
    with suppress(errors.QuorateError):  # publishing reports node errors later, after errors in the text
        if of or has_no_user(home_path()):
            in_force = [one.digest for one in foreground.ask(list_policies, None, process=of).texts]
        else:
            in_force = list(rulebook_in(home_folder()).texts)
        if file_name(data) in in_force:
            return data
    return policy_with_edition(file, data)


def _publish_as_user(text: SignedText, agent: str) -> PolicyView:
    if is_of_tenant(str(home := home_folder())):
        return foreground.with_client(lambda client: client.policies.adopt(text))
    start_if_needed(agent)
    signed = text if text.signatures else text.signed_by(keyring_of(home).identity())
    with_agent(agent, lambda clauses: clauses.publish(signed.to_bytes()))
    return view_of(rulebook_in(home), text.digest)


@app.command(name="list", help_epilogue=epilogue("quorate policy list", *SYSTEM_ERRORS))
def listing(*, of: Of = "", output: OutputOptions = PLAIN) -> int:
    """List the policies and emergency orders in force on your node. A tenant sees those of its own client."""
    if is_of_tenant(str(home_folder())) and not of:
        book = rulebook_in(home_folder())
        views = tuple(view_of(book, digest) for digest in book.in_force(now_ms()))
    else:
        views = foreground.ask(list_policies, None, process=of).texts
    if output.json or not views:
        return output.answer(
            {"texts": views}, "no policy is in force, so nothing is denied; add one with quorate policy publish FILE"
        )
    modes = (
        f"until {time_text(one.until_ms)}" if one.until_ms else "shadow" if one.shadow else "enforced" for one in views
    )
    rows = ((f"{one.name}@{one.version}", one.kind, mode, _tally(one)) for one, mode in zip(views, modes, strict=True))
    render.say_table(("name", "kind", "state", "signed"), rows)
    return 0


def _tally(view: PolicyView) -> str:
    return f"{len(view.signers)} of {len(view.authorities)} authorities signed" if view.authorities else "your own"


def _load_signed(file: Path, data: bytes) -> SignedText:
    """Return the text with its stored signatures. The text is parsed first, so that an error names the file."""
    read, payload_type = (read_order, ORDER_TYPE) if is_order(data, str(file)) else (read_policy, POLICY_TYPE)
    read(data, str(file))
    return with_signatures(file, payload_type, data)


def _fill_text(file: Path, *, stand_ins: bool) -> bytes:
    """Return the text with its edition and key DIDs added. With `stand_ins`, unknown names get placeholder DIDs."""
    data = policy_with_edition(file, text_to_sign(file))
    if not (unbound := unbound_names(data, str(file))):
        return data
    placeholders = {word: DID + file_name(word.encode()) for word in unbound if stand_ins}
    return pinned(data, placeholders | known_names(home_folder(), unbound, ()), {}, str(file))


def _limit(lines: list[str]) -> list[str]:
    more = len(lines) - SHOWN_MAX
    return lines if more <= 0 else [*lines[:SHOWN_MAX], f"  and {more:,} more; --json shows them"]
