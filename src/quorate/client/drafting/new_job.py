"""Defines `quorate.Job`, with which a program starts to build a job."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence

from quorate.client.drafting.builder import Builder
from quorate.client.user_text.user_warnings import print_warning
from quorate.errors import InvalidField
from quorate.model.job_parts.dataset import DataSet
from quorate.scripts.named_limits import NamedLimits


class NewJob:
    """The starting point for building a job by hand, exported as `quorate.Job`.

    Example:
        draft = quorate.Job.builder().wasm("count.wasm").private_input(b"a b c").with_ownership_proof().build()
    """

    @staticmethod
    def builder() -> Builder:
        """Return a new, empty `Builder`."""
        return Builder()

    @staticmethod
    def container(
        image: str | os.PathLike[str],
        command: Sequence[str] = (),
        *,
        files: Sequence[str | os.PathLike[str]] = (),
        dirs: Sequence[str | os.PathLike[str]] = (),
        data: Sequence[str | DataSet] = (),
        env: Mapping[str, str] | None = None,
        stdin: bytes = b"",
        repeatable: bool | None = None,
        vote_on: Sequence[str] = (),
        entrypoint: str | None = None,
        share_private_image: bool = False,
        memory_bytes: int | None = None,
        output_bytes: int | None = None,
        run_ms: int | None = None,
        note: Callable[[str], None] = print_warning,
    ) -> Builder:
        """Return a `Builder` for a command in a container image, which runs as with `quorate run --container`.

        The image, the files and the result are sealed. `Client.submit` chooses the limits that you leave
        open, as `Client.fit` does, and only then reads large files.

        Args:
            image: The path of a saved image, or the name of an image in a registry.
            command: The arguments of the entry point, or else a program with its own. Default: the image's command.
            files: The paths of files to send, of any size. `"NAME=PATH"` gives a file another name in the job.
            dirs: The paths of directories to send.
            data: The data sets to read, from `Client.data` or by their names under `QUORATE_HOME`.
            env: Variables that add to or replace those of the image.
            stdin: The standard input.
            repeatable: Whether the clock and random numbers are fixed, so that the result can be checked. With False,
                one provider runs the job, unchecked. Default: True, unless you choose a single, unchecked run.
            vote_on: Patterns of the only result files that providers must agree on, such as `["out/*.bam"]`.
            entrypoint: The program that gets `command`, or "" for none. Default: the image's entry point.
            share_private_image: Whether to use your registry login without first trying anonymously. A public job may
                then publish an image that needs a login.
            memory_bytes: The maximum memory, in bytes. Default: what the providers offer.
            output_bytes: The maximum size of the result, in bytes. Default: what the providers offer.
            run_ms: The maximum running time, in milliseconds. Default: one hour.
            note: Called with each warning and progress message. Default: they go to standard error.

        Raises:
            UserError: The image, the command or a file cannot be used. The error names the field.
        """
        from quorate.client.drafting.request_to_job import RunRequest, builder_of  # slow to import

        _require_lists(command=command, files=files, dirs=dirs, data=data)
        request = RunRequest(
            program=image,
            container=True,
            arguments=[os.fspath(word) for word in command],
            files=files,
            folders=dirs,
            data=data,
            environment=env or {},
            inputs=(stdin,),
            repeatable=repeatable is not False,
            vote_on=vote_on,
            entrypoint=entrypoint,
            share_private_image=share_private_image,
            limits=NamedLimits(memory_bytes=memory_bytes, output_bytes=output_bytes, run_ms=run_ms),
            note=note,
        )
        builder = builder_of(request).fit_on_submit()
        return builder.unpin_if_unchecked() if repeatable is None and not vote_on else builder


def _require_lists(**given: object) -> None:
    """Raise InvalidField for a string in place of a list, because each of its characters would count as an item."""
    for name, value in given.items():
        if isinstance(value, str | bytes | os.PathLike):
            raise InvalidField("this must be a list", field=name, fix=f'pass {name}=["...", "..."]')
