"""Defines Snakemake as a `Language`. Like a Makefile, a workflow is searched for the programs and files it names."""

from quorate.scripts.languages.record import Language, StepType
from quorate.scripts.languages.shell.files import find_files

SNAKEMAKE_COMMAND = "snakemake"
SNAKEFILES = ("Snakefile", "snakefile", "workflow/Snakefile", "workflow/snakefile")
"""The paths of a workflow file, in the order in which Snakemake looks for them."""

SNAKEMAKE = Language(
    name="Snakemake",
    interpreter="",
    step_types=(
        StepType(
            kind="snakemake",
            title="Snakemake",
            suffixes=(".smk",),
            file_names=("Snakefile", "snakefile"),
            # --forceall recomputes up-to-date results, so that every result comes from this run.
            launcher="exec snakemake --forceall --cores 1 --snakefile",
            own_command="snakemake --forceall --cores 1 --snakefile",
            list_commands=lambda text: "snakemake\npython\n" + text.replace('"', "\n"),
        ),
    ),
    find_files=find_files,
    list_caches=lambda files: [".snakemake"],  # it holds the commands and parameters of earlier runs
)
