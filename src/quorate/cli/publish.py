"""`quorate publish`: runs the command of `quorate.toml`, and writes its bundle."""

import os
from pathlib import Path
from typing import Annotated

from cyclopts import App, Parameter

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import REQUEST_ERRORS, epilogue
from quorate.files.project_files import SAVED_COMMAND_FILE

app = App(
    name="publish",
    help_epilogue=epilogue(
        "quorate run --save clean.py --then fit.R\nquorate publish paper.zip\n"
        "quorate publish paper.zip --plain-run\nquorate publish paper.zip --on lab-server\n"
        "quorate publish paper.zip --withhold data/people.csv\nquorate publish paper.zip --disclose ../regions.csv",
        *REQUEST_ERRORS,
        errors.UnreadableFile,
        errors.BadText,
        errors.NotAllowed,
        errors.UnsentFiles,
        errors.CannotRunHere,
        errors.JobFailed,
        errors.RerunDiffers,
        errors.WorldError,
        done="the bundle was written",
    ),
)


@app.default
def publish(
    bundle: Annotated[Path, Parameter(help="The zip file to write.")],
    /,
    *,
    withhold: tuple[str, ...] = (),
    disclose: tuple[str, ...] = (),
    allow: tuple[str, ...] = (),
    file: tuple[str, ...] = (),
    out: Path | None = None,
    force: bool = False,
    plain_run: bool = False,
    on: str = "",
    slurm: Annotated[str | None, Parameter(allow_leading_hyphen=True)] = None,
    output: OutputOptions = PLAIN,
) -> int:
    """Write the bundle of the command that is saved in quorate.toml.

    This is quorate run --bundle with the saved command, which quorate run --save PROGRAM writes. The options add to
    the saved ones for this bundle only, but what you withhold stays withheld. At a terminal, you are asked whether the
    data that the steps have read may be public, and which of the outputs that derive from withheld data.

    Parameters
    ----------
    withhold
        A data file, output or directory that is left out of this and later bundles, or `stdout` for the printed
        output. Repeatable.
    disclose
        Publish this data file or directory, or a file that git ignores, that lies outside the project, looks secret,
        was withheld, or repeats withheld data. Repeatable.
    allow
        secret-argument: publish an argument that looks like a password. known-seed: let secrets, or noise over
        withheld data, come from a seed that you have named. old-clock: keep the clock that an earlier release has
        saved in quorate.toml.
    file
        Treat this file as an input, even if it looks like the result of an earlier run. Repeatable.
    out
        Save the results in this directory, where they replace older files.
    force
        Also run the steps that are unchanged.
    plain_run
        Also run the command once outside the sandbox, without changing your files, and compare the results.
    on
        Run and confirm the steps on this SSH host. You are asked for consent here, and your key stays here.
    slurm
        Run each step as a Slurm job with these options of sbatch, such as "--time 2:00:00".
    """
    if not os.path.lexists(SAVED_COMMAND_FILE):
        fix = "save your command with quorate run --save PROGRAM, or use quorate run --bundle FILE PROGRAM"
        raise errors.UnreadableFile(f"the current directory has no {SAVED_COMMAND_FILE}", fix=fix)
    from quorate.cli.jobs.project_run import run_in_project
    from quorate.cli.options.bundle_options import RunResultOptions
    from quorate.cli.options.job_options import JobOptions
    from quorate.cli.options.modes import Mode

    wanted = RunResultOptions(
        bundle=bundle,
        out=out,
        withhold=withhold,
        disclose=disclose,
        force=force,
        plain_run=plain_run,
        on=on,
        slurm=slurm,
    )
    return run_in_project((), JobOptions(file=file, allow=allow), wanted, Mode.BUNDLE, output)
