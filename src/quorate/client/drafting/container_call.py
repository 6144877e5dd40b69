"""Defines `quorate.Container`, the public way to describe a container job in Python."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field

from quorate.client.draft import Draft
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.request_to_job import builder_of
from quorate.client.user_text.user_warnings import print_warning
from quorate.errors import InvalidField
from quorate.model.job_parts.dataset import DataSet
from quorate.scripts.named_limits import NamedLimits
from quorate.scripts.request import RunRequest


@dataclass(frozen=True)
class Container:
    """A command in a container image, with its files. It runs as with `quorate run --container`.

    The files and the result are sealed, but **the image is not**. Only the files that you list are sent.

    Args:
        image: The path of a saved image, or the name of an image in a registry.
        command: The program and its arguments. Default: the image's own command.
        files: The paths of files to send, of any size. `"NAME=PATH"` gives a file another name in the job.
        folders: The paths of directories to send.
        data: The data sets to read, from `Client.data` or by their names under `QUORATE_HOME`.
        environment: Variables that add to or replace those of the image.
        stdin: The standard input.
        repeatable: Whether several providers vote on the whole result. Default: one provider runs the job, unchecked.
        vote_on: Patterns of the result files on which several providers vote, such as `["out/*.bam"]`.
        use_entrypoint: Whether `command` goes to the image's entry point even if it begins with a program.
        share_private_image: Whether providers may read an image that its registry gives only after a login.
        cores: The number of processor cores. Default: 1.
        memory_bytes: The maximum memory, in bytes. Default: what the providers offer.
        output_bytes: The maximum size of the result, in bytes. Default: what the providers offer.
        run_ms: The maximum running time, in milliseconds. Default: one hour.
        note: Called with each warning and progress message. Default: they go to standard error.

    Example:
        tool = quorate.Container("sort.tar", ["sort", "in.txt", "-o", "out.txt"], files=["in.txt"])
        compute.run(tool.draft()).save("results")
    """

    image: str | os.PathLike[str]
    command: Sequence[str] = ()
    _: KW_ONLY
    files: Sequence[str | os.PathLike[str]] = ()
    folders: Sequence[str | os.PathLike[str]] = ()
    data: Sequence[str | DataSet] = ()
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    stdin: bytes = field(default=b"", repr=False)
    repeatable: bool = False
    vote_on: Sequence[str] = ()
    use_entrypoint: bool = False
    share_private_image: bool = False
    cores: int | None = None
    memory_bytes: int | None = None
    output_bytes: int | None = None
    run_ms: int | None = None
    note: Callable[[str], None] = field(default=print_warning, repr=False)

    def __post_init__(self) -> None:
        for name in ("command", "files", "folders", "data", "vote_on"):
            if isinstance(getattr(self, name), str | bytes | os.PathLike):
                example = '["sh", "-c", "..."]' if name == "command" else '["..."]'
                raise InvalidField("this must be a list", field=name, fix=f"pass {name}={example}")

    def draft(self) -> Draft:
        """Check the image and the files, and return the job for `Client.submit` or `Client.run`.

        These methods choose the limits that you left open, as `Client.fit` does. Large files are read only then.

        Raises:
            UserError: The image, the command or a file cannot be used. The error names the field.
        """
        return self.builder().build()

    def builder(self) -> Builder:
        """Return the job as a `Builder`, to which you can add a budget, more providers or labels before its `build`.

        Raises:
            UserError: The image, the command or a file cannot be used. The error names the field.
        """
        request = RunRequest(
            program=self.image,
            container=True,
            arguments=[os.fspath(word) for word in self.command],
            files=self.files,
            folders=self.folders,
            data=self.data,
            environment=self.environment,
            inputs=(self.stdin,),
            repeatable=self.repeatable,
            vote_on=self.vote_on,
            use_entrypoint=self.use_entrypoint,
            share_private_image=self.share_private_image,
            cores=self.cores,
            limits=NamedLimits(memory_bytes=self.memory_bytes, output_bytes=self.output_bytes, run_ms=self.run_ms),
            note=self.note,
        )
        return builder_of(request).fit_on_submit()
