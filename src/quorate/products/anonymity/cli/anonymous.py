"""The `JobSender` for `--anonymous`, which submits a job under a new identity and pays with a note or a ticket."""

from __future__ import annotations

from quorate.cli.hooks import Work
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import foreground, render
from quorate.client.draft import Draft
from quorate.client.wall_clock import now_ms
from quorate.products.anonymity.client.anonymous import (
    AnonymousClient,
    aconnect_anonymously,
    client_of_job,
    require_nameless,
)

RECENT_MS = 600_000  # a younger ticket or note causes a warning that its timing points to the buyer
STILL_SEEN = "your node sees your network address and the time; the ledger shows node, program, limits and sizes"


class AnonymousSender:
    client_of_job = staticmethod(client_of_job)

    def with_identity(
        self, work: Work, draft: Draft, options: JobOptions, output: OutputOptions, key: str | None
    ) -> int:
        """Run `work` with an anonymous client. For a quote (`key` is None), no ticket is bought."""
        require_nameless(draft, key or "")

        async def inside() -> int:
            foreground.on_interruption("interrupted; no note or ticket is lost")
            async with await aconnect_anonymously(budget_micro=options.budget or 0, buy=key is not None) as client:
                if not output.json:
                    render.note_field("crowd", describe_anonymity_set(client))
                    render.note_field("seen", STILL_SEEN)
                return await work(client)

        return foreground.run(inside)


def describe_anonymity_set(client: AnonymousClient) -> str:
    """Describe the *crowd*: the accounts that could have paid with such a note or ticket (`client.paper`)."""
    age_ms = now_ms() - client.bought_ms
    is_note = client.paper == "note"
    crowd = "added such notes" if is_note else "bought such tickets at this node"
    line = f"you are one of {client.buyers} accounts that {crowd}"
    if age_ms < RECENT_MS:
        fix = "add notes well in advance" if is_note else "buy tickets well in advance"
        return f"{line}; BUT yours is only {render.duration(age_ms)} old, so the timing points to you: {fix}"
    return line
