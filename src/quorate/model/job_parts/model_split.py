"""The terms of a job that runs the middle layers of a split model, and their description in quotes and receipts.

The provider gets the *activations*, the output of the first layers. The mode `bottleneck` sends only a few values, with
the noise of differential privacy (epsilon and delta). The mode `obfuscate` adds no noise and guarantees nothing.
"""

from typing import Annotated, Literal

import msgspec

from quorate.errors import InvalidField
from quorate.model.sentences.sentence_wording import SHOWN, Wording
from quorate.model.serialization.codec import Part
from quorate.model.units import DIGEST_BYTES, Small

READABLE = "readable-activations"
"""A job with this word in `demands.allow` may send activations from which the input can be recovered."""
RECOVERED_PERCENT_MAX = 20
BOTTLENECK_VALUES_MAX = 16
WEAK_EPSILON_MILLI = 10_000


class SplitTerms(Part, frozen=True):
    """The requester's description of a model split. Of the model's `layers`, those up to `first` ran before the job,
    and those after `second` run after it. A test attack on `samples` inputs recovered `recovered_percent`; 0 samples
    mean that it was inconclusive. `follows` is the id of a job on secret shares that ran the first layers, or empty."""

    mode: Literal["obfuscate", "bottleneck"]
    first: Small
    second: Small
    layers: Small
    samples: Small
    recovered_percent: Annotated[int, msgspec.Meta(ge=0, le=100)]
    epsilon_milli: Small
    delta_ppb: Small  # parts per billion
    follows: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES)]

    def __post_init__(self) -> None:
        """A bottleneck has an epsilon and a delta above 0; no other mode has either. `follows` has 0 or 32 bytes."""
        if not bool(self.epsilon_milli) == bool(self.delta_ppb) == (self.mode == "bottleneck"):
            raise InvalidField(
                "for a split model, the noise parameters epsilon and delta are required in the mode bottleneck, and "
                "not allowed in any other",
                field="epsilon_milli",
            )
        if len(self.follows) not in (0, DIGEST_BYTES):
            raise InvalidField(
                f"the id of the preceding job has {len(self.follows)} bytes, which is the wrong size in the settings "
                "of a split model",
                field="follows",
                limit=f"0 or {DIGEST_BYTES}",
            )


def epsilon_text(milli: int) -> str:
    return f"{milli // 1000}.{milli % 1000:03d}".rstrip("0").rstrip(".")


def split_lines(terms: SplitTerms | None, wording: Wording = SHOWN) -> tuple[str, ...]:
    """Return the sentences that describe a model split, or none if `terms` is None."""
    if terms is None:
        return ()
    names = ("cut", "tested" if terms.samples else "untested", terms.mode, *(("follows",) if terms.follows else ()))
    values = msgspec.structs.asdict(terms) | {
        "recovered": terms.recovered_percent,
        "epsilon": epsilon_text(terms.epsilon_milli),
        "delta": terms.delta_ppb,
        "follows": terms.follows.hex(),
    }
    return tuple(wording.say(f"split_{name}", **values) for name in names)
