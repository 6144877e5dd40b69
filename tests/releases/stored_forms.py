"""The forms of the rows and files that hold state. Specimens show only the states that a network was in when it was
stopped, so the forms are frozen too.

The keys of the tables never change. If a class moves or gets another name, change the value.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Iterator
from typing import Any

import msgspec
from msgspec import inspect

from quorate.model.serialization.codec import Part, Value

ROWS = {
    "asking": "market.asks.buyer:AskState",
    "bidding": "market.asks.bidder:Bidding",
    "booking": "node.roles.provider.selling.reservations:Booked",
    "calendar": "node.retention.expiry_index:CalendarPage",
    "call": "products.clauses.witness.log_follower:_Call",
    "case": "products.clauses.rules.case_state:CaseState",
    "channel_debt": "node.roles.provider.selling.channels:EndedDebt",
    "clock_mark": "node.roles.ledger.clock_guard:_Mark",
    "copy_head": "node.ledger_copies.format:Head",
    "copy_journal": "node.ledger_copies.journal:_Entry",
    "copy_settings": "node.ledger_copies.format:CopySettings",
    "cosigned": "model.responses.witness_views:CosignedNote",
    "count_hour": "node.roles.requester.job_counters:Sums",
    "data_kept": "node.transfers.data_set_store:KeptSet",
    "data_set": "node.transfers.data_set_store:StoredSet",
    "event": "products.clauses.agent.event_intake:SeenEvent",
    "experience": "node.roles.requester.buying.local_reputation:_Saved",
    "friends": "market.friends:Circle",
    "grant": "node.access.grants:_SavedGrant",
    "invitation": "node.roles.authority.rules:Grant",
    "job": "jobs.requester.state:JobState",
    "kept_service": "products.services.node.host.service_host:_Seated",
    "lease": "jobs.member.state:LeaseState",
    "lost_job": "node.roles.requester.lost_jobs:LostJob",
    "offered_snapshot": "node.roles.validator.app_hash:CommittedState",
    "own_answer": "node.roles.provider.selling.bids:_Kept",
    "payer_channel": "market.channel:ChannelState",
    "possible_heads": "products.contracts.node.state_retention:PossibleHeads",
    "refused_newcomer": "node.roles.authority.role:_Refused",
    "reservation": "node.roles.requester.buying.reservations:Reservation",
    "result_download": "node.roles.requester.result_fetcher:DownloadOrder",
    "vote_histories": "node.roles.requester.buying.local_reputation:_Histories",
    "spot_record": "node.roles.requester.buying.spot_checks:_Record",
    "tenant": "access.tenants:Tenant",
    "tenant_day": "node.access.tenant_usage:_Day",
    "text": "products.clauses.agent.text_store:KeptText",
    "ticket_terms": "model.payments.ticket:TicketTerms",
    "token": "access.tenants:SavedToken",
    "work": "model.responses.earnings_views:WorkView",
    "work_total": "model.responses.earnings_views:WorkTotal",
}
"""Each row of these kinds is one packed value of the class. An ended state machine has the kind `ended_KIND`."""
OTHERS = {
    "access log": "node.access.log:_Line",
    "archive": "node.retention.archive:Volume",
    "fork of a log": "products.clauses.witness.log_mirror:Fork",
    "job copy": "node.roles.requester.job_copies:Batch",
    "ledger copy mark": "node.ledger_copies.format:Mark",
    "ledger marks": "node.roles.ledger.block_store:Marks",
    "tariff": "node.roles.provider.selling.prices:_Saved",
    "service body": "products.services.node.host.stored_bodies:_BodyRow",
    "service history": "products.services.node.host.history:_Outline",
    "service lost terms": "products.services.node.host.service_host:_LastLost",
    "service replication": "products.services.node.host.replication:_Saved",
    "client/batches activity": "client.batches.records:Activity",
    "client/batches call": "client.batches.map_store:StoredCall",
    "client/batches confirmed run": "client.batches.old_copies:CopiedRun",
    "client/batches draft": "client.batches.map_store:define_stored_draft()",
    "client/batches map": "client.batches.map_store:MapFacts",
    "client/batches options": "cli.options.job_options:JobOptions",
    "client/batches order": "client.batches.records:BatchOrder",
    "client/batches run": "client.batches.records:BatchRun",
    "client/batches segment": "client.chains.store:SegmentRow",
    "client/batches segment output": "client.chains.store:SegmentOutput",
    "client/batches standing": "client.batches.old_copies:Standing",
    "client/batches sweep": "client.batches.sweeps:Sweep",
    "client/data": "client.keys.keyring:DataKeys",
    "client/maps": "client.functions.map_journal:JournalEntry",
    "client/models": "client.keys.keyring:KeptModel",
    "client/notes": "products.anonymity.client.notes.files:OwnNote",
    "client/origins": "client.records.draft_origin:Origin",
    "client/places": "client.keys.keyring:KeptPlaces",
    "client/plans": "client.keys.keyring:KeptPlan",
    "client/proposals job": "products.shares.client.owners.gather:_KeptJob",
    "client/proposals joined": "products.shares.client.owners.join:_KeptJoin",
    "client/proposals keys": "products.shares.client.owners.gather:_KeptKeys",
    "client/splits": "client.models.split_files:KeptSplit",
    "client/tickets": "products.anonymity.client.tickets.wallet:Ticket",
    "client/tickets order": "products.anonymity.client.tickets.wallet:TicketOrder",
    "config.json": "home.config:NodeConfig",
    "error.json": "home.processes:LastError",
    "functions": "model.offer:FunctionOffer",
    "inversions": "execute.models.split.worker_messages:Recovery",
    "localnet.json": "home.processes:Process",
    "opening": "client.proofs.openings:_OpeningFile",
    "node/machines.json": "cli.machines.managed_machines:Machine",
    "added model": "execute.functions.added.records:_Record",
    "cache record": "execute.packages.cache:CacheRecord",
    "each result": "client.each.file_results:SavedRun",
    "hosted run": "cli.hosts.tickets:Ticket",
    "image.json": "execute.sandbox.messages:ImageUnpacked",
    "project differences": "publishing.projects.known_differences:KnownDifferences",
    "project state": "publishing.project_record:ProjectState",
    "project step": "publishing.projects.step_results:StepResult",
    "quorate.lock": "publishing.lock_file:Entries",
    "quorate.toml": "publishing.saved_command:SavedCommand",
    "bundle opening": "bundle.format:Opening",
    "bundle outcome": "bundle.format:RunOutcome",
    "bundle receipt": "bundle.format:ReceiptFile",
    "bundle recipe": "bundle.format:Recipe",
    "bundle signature": "bundle.signatures:_Statement",
    "request": "products.requests.rules.documents:Request",
    "request confirmation": "products.requests.rules.answers:Confirmation",
    "request description": "products.requests.rules.description:Description",
    "request draft": "products.requests.rules.description:Draft",
    "request held run": "products.requests.client.held_runs:HeldFacts",
    "request opening": "products.requests.rules.answers:AnswerOpening",
    "request published": "products.requests.client.published:_Entry",
    "request record entry": "products.requests.rules.answers:RecordEntry",
    "request record head": "products.requests.rules.answers:RecordHead",
    "request refusal": "products.requests.rules.answers:Refusal",
    "request release": "products.requests.rules.answers:Release",
    "request seal": "products.requests.rules.answers:Seal",
}
"""Files, and rows that are compressed, sealed, or share their kind with others."""


def class_named(name: str) -> Any:
    """A name that ends in `()` is that of a function which returns the class."""
    found = pkgutil.resolve_name(f"quorate.{name.removesuffix('()')}")
    return found() if name.endswith("()") else found


def lines() -> set[str]:
    """One fact on each line, as in a surface: today's code may add facts, and may lose none."""
    tables = ROWS | OTHERS
    return {line for key, name in tables.items() for line in form_lines(f"{key}: ", class_named(name))}


def form_lines(at: str, form: Any) -> Iterator[str]:
    return _lines(at, inspect.type_info(form), ())


def _lines(at: str, form: inspect.Type, above: tuple[type, ...]) -> Iterator[str]:
    match form:
        case inspect.Metadata():
            yield from _lines(at, form.type, above)
        case inspect.UnionType():
            for member in form.types:
                yield from _lines(at, member, above)
        case inspect.StructType() | inspect.NamedTupleType() | inspect.DataclassType():
            yield from _record_lines(at, form, above)
        case inspect.LiteralType():
            yield from (f"{at} may be {value!r}" for value in form.values)
        case inspect.EnumType():
            yield from (f"{at} may be {member.value!r}" for member in form.cls)
        case inspect.CollectionType():
            yield from _lines(f"{at}[]", form.item_type, above)
        case inspect.TupleType():
            for place, item in enumerate(form.item_types):
                yield from _lines(f"{at}[{place} of {len(form.item_types)}]", item, above)
        case inspect.DictType():
            yield from _lines(f"{at}{{key}}", form.key_type, above)
            yield from _lines(f"{at}{{}}", form.value_type, above)
        case _:
            yield f"{at} may be {type(form).__name__.removesuffix('Type').lower()}"


def _record_lines(at: str, form: Any, above: tuple[type, ...]) -> Iterator[str]:
    if tag := getattr(form, "tag", None):
        at = f"{at}<{tag}>"
    if form.cls in above or (above and issubclass(form.cls, Value | Part)):
        yield f"{at} may be a record"  # its lines are above, or `values.json.xz` has its form
        return
    is_array = isinstance(form, inspect.NamedTupleType) or getattr(form, "array_like", False)
    fields = {f"#{place}" if is_array else field.encode_name: field for place, field in enumerate(form.fields)}
    yield f"{at} needs [{' '.join(name for name, field in fields.items() if field.required)}]"
    for name, field in fields.items():
        yield from _lines(f"{at}.{name}", field.type, (*above, form.cls))
        default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
        # A default gives the meaning of an old row that lacks the field. A record may grow, and has lines of its own.
        is_record = isinstance(default, msgspec.Struct) or hasattr(default, "_fields")
        if default is not msgspec.NODEFAULT and not is_record:
            yield f"{at}.{name} defaults to {msgspec.json.encode(default, order='sorted').decode()}"
