"""Implements `run`, `submit` and `quote` for a `--privacy` that includes `split`, which cuts a model in three.

The middle layers run as an ordinary model job. The first layers run here or, with `follows_shares`, on secret shares.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorate.cli.jobs import job_draft
from quorate.cli.jobs.quote import fitted_soon, print_quote_of
from quorate.cli.jobs.run_summary import operators_line, price_line
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import foreground, render
from quorate.client.drafting.request_to_job import companions_of, is_model
from quorate.errors import ContradictoryOptions
from quorate.execute.models.split.worker_messages import CutPlaces
from quorate.execute.models.workers import require_packages

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.draft import Draft
    from quorate.client.drafting.builder import Builder
    from quorate.client.results.result import Result

TWO_JOBS = ("Job 1 of 2: the first layers, on shares", "Job 2 of 2: the middle, at one provider; you pay for both")


def places_of(cut: str | None) -> CutPlaces | None:
    """Parse --cut into layer depths or tensor names (`Split` requires two). Also check the optional dependencies."""
    require_packages()
    words = [word.strip() for word in (cut or "").split(",")]
    places: Any = tuple(int(word) if word.isdecimal() and len(word) < 10 else word for word in words)
    return None if cut is None else places


class SplitCall:
    """Holds the split model and the input of one command, and drafts its jobs."""

    def __init__(self, options: JobOptions, words: Sequence[str]) -> None:
        self._options = options
        self._request = job_draft.request_of(options, words)
        request = self._request
        places = places_of(options.cut)
        if not is_model(request.program):
            raise ContradictoryOptions(
                "--privacy split works only for a model, and this program is not one",
                field="privacy",
                fix="pass an .onnx file as the program",
            )
        from quorate.client.split.split_model import Split

        self._split = Split(
            request.program,
            places,
            options.epsilon,
            options.samples,
            privacy=options.privacy or "",
            allow=options.allow,
            one_in=options.one_in,
            memory_bytes=request.limits.memory_bytes or 0,
            companions=companions_of(request),
            note=request.note,
        )
        self._follows_shares = job_draft.tier_asked(options).follows_shares

    def _with_options(self, builder: Builder) -> Draft:
        return job_draft.with_options(builder.everyday(self._request.limits), self._options, self._request)

    def draft(self, output: OutputOptions) -> Draft:
        """Return the draft for the middle layers. With shares, first run the job for the first layers to its end."""
        after = self._first_result(output) if self._follows_shares else None
        return self._with_options(self._split.builder(self._request.inputs[0], after))

    def _both(self) -> tuple[Draft, Draft]:
        first = self._split.on_shares(self._request.inputs[0], **job_draft.terms_on_shares(self._options))
        second = self._with_options(self._split.second_job())
        return replace(first, name=second.name), second

    def _first_result(self, output: OutputOptions) -> Result:
        (first, second) = self._both()
        results = []

        def on_submitted(job: str, operators: tuple[str, ...]) -> None:
            foreground.follow(job)
            if not output.json:
                render.note_field("shares", f"job {render.short(job)}: {operators_line(operators)}")

        async def work(client: Client) -> int:
            await fitted_soon(client, second)  # fail before paying for the first job if the second cannot run
            found = (await fitted_soon(client, first)).quote
            if not output.json:
                render.note_field("price", f"{price_line(found)} for the first layers")
            results.append(await client.run(first, submitted=on_submitted))
            return 0

        foreground.with_client(work)
        return results[0]

    def quote_both(self, share: int, details: bool, output: OutputOptions) -> int:
        """Print the quotes of the job on shares and of the job for the middle layers, and return the exit code."""
        drafts = self._both()

        async def work(client: Client) -> int:
            if not output.json:
                codes = []
                for title, draft in zip(TWO_JOBS, drafts, strict=True):
                    render.title(title)
                    codes.append(await print_quote_of(client, draft, share, details, output))
                return max(codes)
            fitted = [(await fitted_soon(client, draft)).draft for draft in drafts]
            render.say_json({"jobs": [await client.quote(draft, share) for draft in fitted]})
            return 0

        return foreground.with_client(work)
