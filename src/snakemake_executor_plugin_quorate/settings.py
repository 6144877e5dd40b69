"""The plugin's options. Snakemake reads the annotations at run time, so they must not be postponed."""

import math
from dataclasses import dataclass, field
from typing import Optional

from snakemake_interface_executor_plugins.settings import ExecutorSettingsBase


def _describe_list(metavar: str, text: str) -> dict[str, str]:
    return {"help": text, "nargs": "+", "metavar": metavar}


@dataclass
class ExecutorSettings(ExecutorSettingsBase):
    """Each field is an option of `snakemake`, with the prefix `--quorate-`."""

    image: str = field(
        default="",
        metadata={"help": "The image of rules without `container:`, as docker://NAME or a saved archive."},
    )
    force_image: bool = field(
        default=False, metadata={"help": "Use --quorate-image also for rules that name another image."}
    )
    share_private_image: bool = field(
        default=False, metadata={"help": "Use your registry login without first trying anonymously."}
    )
    budget: float = field(
        default=math.inf, metadata={"help": "The most that all jobs of this command may cost together, in credits."}
    )
    proof: str = field(
        default="confirm",
        metadata={
            "help": "How steps are checked: by operators that are drawn later (confirm), or by a vote (quorum).",
            "choices": ["quorum", "confirm"],
        },
    )
    replication: Optional[int] = field(  # noqa: UP045 (Snakemake understands no other form)
        default=None,
        metadata={"help": "How many operators must at least give the same result. Default: 3."},
    )
    accept_smaller_pool: bool = field(
        default=False,
        metadata={"help": "Accept a result on which over a third of the operators agree, which helps colluders."},
    )
    files: list[str] = field(
        default_factory=list,
        metadata=_describe_list("PATH", "Files or directories to send with every job, besides its inputs."),
    )
    local: list[str] = field(
        default_factory=list,
        metadata=_describe_list("RULE", "Rules to run on this machine, as if `localrules:` named them."),
    )
    unchecked: list[str] = field(
        default_factory=list,
        metadata=_describe_list(
            "RULE", "Rules to run at one provider, without a check. Their outputs and all that follows are unchecked."
        ),
    )
    simulated_clock: list[str] = field(
        default_factory=list,
        metadata=_describe_list("RULE", "Rules that may measure durations, although those are too short in a check."),
    )
