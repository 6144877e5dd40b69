"""`quorate model`: tests what a provider that runs only the middle layers of a split model could learn about the input.
A *bottleneck* is a place to split at which so few values are sent that noise can hide them."""

from __future__ import annotations

from math import prod
from pathlib import Path
from typing import TYPE_CHECKING

from cyclopts import App

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.cli.terminal import render
from quorate.model.job_parts.model_split import RECOVERED_PERCENT_MAX

if TYPE_CHECKING:
    from quorate.client.split.split_model import Split

EXAMPLES = "quorate model test encoder.onnx --cut 1,5 --samples docs.txt\nquorate model test topics.onnx --epsilon 64"
PAGE = epilogue(
    EXAMPLES, errors.UnreadableFile, errors.NotAModel, errors.BadCut, errors.BadEpsilon, errors.WideBottleneck
)
USELESS_PERCENT = 25  # the model is reported as useless if noise leaves less of the output's variance than this

app = App(
    name="model", help="Test what a provider could learn about your input from a split model.", help_epilogue=PAGE
)


@app.command(name="test", help_epilogue=PAGE)
def invert(
    model: Path,
    /,
    *,
    cut: str | None = None,
    samples: Path | None = None,
    epsilon: float | None = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Try to reconstruct inputs from the data that a split model would send to a provider.

    The test needs no network and costs nothing. A successful reconstruction proves that the provider can read the
    input. A poor one shows only that this attack failed.

    Parameters
    ----------
    model
        The model, as an .onnx file.
    cut
        Where to split the model: two layer depths or tensor names, such as 1,5 (default: one layer at each end).
    samples
        At least 16 inputs like yours: a text file with one per line, or a .npy file with one per row (default: built-in
            samples).
    epsilon
        Add noise to the model's bottleneck (a layer of at most 16 values) for this differential privacy epsilon;
        smaller is more private (default: no noise).
    """
    from quorate.cli.jobs.split_run import places_of
    from quorate.client.split.split_model import Split

    split = Split(model, places_of(cut), epsilon, samples)
    found = split.found
    recovery = split.recovery
    kept = split.kept_percent()  # the share of the output's variance that survives the noise
    middle_percent = round(100 * found.work[1] / max(1, sum(found.work)))
    if output.json:
        about = {"tensors": found.names, "depths": found.depths, "layers": found.layers, "shape": found.shape}
        figures = {"recovered_percent": recovery.percent, "samples": recovery.samples, "kept_percent": kept}
        render.say_json(about | figures | {"multiply_adds": found.work, "middle_percent": middle_percent})
        return 0
    render.say(_verdict(split, kept))
    places = f"after layers {found.depths[0]} and {found.depths[1]} of {found.layers}"
    render.say_field("cut", f"{places}; {prod(found.shape):,} values of one sample are sent")
    render.say_field("middle", f"{middle_percent} % of the multiply-adds")
    scope = "The figure is the highest of all samples tried at this cut"
    render.say_field("test", f"{scope}. A low one would not prove privacy; only an epsilon is a guarantee.")
    return 0


def _verdict(split: Split, kept: int) -> str:
    from quorate.client.split.wording import WORDS_OF, epsilon_words, found_line

    line, is_text = found_line(split.recovery, WORDS_OF[split.found.is_text]), split.found.is_text
    effect = "makes the model useless" if kept < USELESS_PERCENT else f"leaves {kept} % of the output's variance"
    if split.epsilon_milli:
        return f"{line}; the noise of {epsilon_words(split.epsilon_milli)} {effect}"
    if split.recovery.samples and split.recovery.percent > RECOVERED_PERCENT_MAX:
        return f"{line}; noise that hides {'them' if is_text else 'it'} {effect}"
    return line
