"""The privacy tier `split`: the client runs a model's first and last layers, and the job runs those in between.

This tier wraps another tier, which encrypts the activations like any input. `client/split/` cuts the model. No text
about this tier may say that the provider cannot read the input, because it can often recover it from the activations.
"""

from __future__ import annotations

from quorate.errors import ContradictoryOptions, ReadableActivations
from quorate.model.job import Job, JobCore
from quorate.model.job_parts.model_split import READABLE, RECOVERED_PERCENT_MAX
from quorate.model.offer import Offer
from quorate.model.units import Digest
from quorate.privacy.tier import PublicSide, Tier, TierCells

ACTIVATIONS = (
    "The input and the result of this job are activations of a model, whose two ends stay with the requester. "
    "Activations can give away what went into the model and what comes out."
)


class SplitPublic(PublicSide):
    """Adds the checks of a split job's options to those of the inner tier, which must not be a tier on secret shares.

    These checks protect only the requester, so members and receipts do not repeat them.
    """

    def __init__(self, inner: PublicSide) -> None:
        self._inner = inner

    def admit(self, job: Job) -> None:
        self._inner.admit(job)

    def verify(self, job: Job) -> None:
        self._inner.verify(job)

    def unfit(self, offer: Offer) -> str:
        return self._inner.unfit(offer)

    def result_tag(self, job: Job, agreement: Digest, output: bytes, disclosed: bytes) -> Digest:
        return self._inner.result_tag(job, agreement, output, disclosed)

    def require_options(self, core: JobCore) -> None:
        if core.program.kind != "model" or core.is_array or core.split is None:
            raise ContradictoryOptions(
                "only one run of a model can be split: privacy split needs an ONNX model with its cut points, and no "
                "array job",
                field="privacy",
                fix="remove split from --privacy",
            )
        if core.split.recovered_percent > RECOVERED_PERCENT_MAX and READABLE not in core.demands.allow:
            message = f"a provider could recover {core.split.recovered_percent} % of the input"
            limit = f"{RECOVERED_PERCENT_MAX} %"
            raise ReadableActivations(
                message, field="privacy", limit=limit, fix=f"pass --allow {READABLE} to accept that"
            )
        self._inner.require_options(core)


def _build_cells(inner: Tier) -> TierCells:
    return TierCells(
        sees=f"{inner.words.compared.sees}, as activations",
        one_dishonest="often recovers the input, unless it has noise",
        two_dishonest="the same",
        hardware="a Gateway or more on your side",
        extra_work="you run both ends",
    )


def after_shares(tier: Tier) -> Tier:
    """Return a tier of two jobs: a model's first layers run on shares, and `tier` gets their small, noised output.
    Epsilon is the differential-privacy parameter of that noise."""
    compared = TierCells(
        sees="one provider, as up to 16 noised values",
        one_dishonest="learns what epsilon allows",
        two_dishonest="read it, if both hold shares",
        hardware="three operators, and a Gateway on your side",
        extra_work="two jobs",
    )
    words = tier.words._replace(summary="the first layers run on shares, the rest as in split", compared=compared)
    return tier._replace(name=f"shares,{tier.name}", follows_shares=True, words=words)


def split_over(inner: Tier) -> Tier:
    """Return the tier that runs the middle layers of a model with the protection of `inner`."""
    summary = "the executors get the middle of a model, and activations that may give the input away"
    return inner._replace(
        name=",".join(("split", *inner.privacy)),
        privacy=tuple(sorted(("split", *inner.privacy))),
        public=SplitPublic(inner.public),
        words=inner.words._replace(
            summary=f"as split, and the middle runs as in {inner.name}" if inner.privacy else summary,
            compared=_build_cells(inner),
            who_sees=f"{ACTIVATIONS} {inner.words.who_sees}",
        ),
        capability="" if inner.privacy else "model:pure",  # providers offer each tier of a combination separately
        consumer_class="Gateway",
        is_split=True,
    )
