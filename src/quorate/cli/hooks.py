"""What a product can add to the command line. `cli/products.py` lists what each one adds."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple, Protocol

if TYPE_CHECKING:
    from quorate.cli.options.global_options import OutputOptions
    from quorate.cli.options.job_options import JobOptions, ResultOptions
    from quorate.cli.verify_request import VerifyRequest
    from quorate.client.client import Client
    from quorate.client.draft import Draft

Work = Callable[["Client"], Awaitable[int]]
"""What a command does with a client. It returns the exit code."""


class Command(NamedTuple):
    """`place` is `module` or `module:name`, below `quorate` in the kernel's list and below `quorate.products` in that
    of the products. It holds a cyclopts App, by default `app`, which is loaded only when the command is used."""

    name: str
    place: str
    help: str

    def import_path(self, package: str) -> str:
        return f"{package}.{self.place}" if ":" in self.place else f"{package}.{self.place}:app"


class JobRunner(Protocol):
    """Takes over `run`, `submit` and `quote` for jobs that are not made from a program and its files."""

    def run(
        self,
        options: JobOptions,
        words: Sequence[str],
        result: ResultOptions,
        here: bool,
        key: str,
        output: OutputOptions,
    ) -> int: ...

    def submit(self, options: JobOptions, words: Sequence[str], key: str, output: OutputOptions) -> int: ...

    def quote(
        self, options: JobOptions, words: Sequence[str], colluders: str, details: bool, output: OutputOptions
    ) -> int: ...


class JobSender(Protocol):
    """Sends ordinary jobs under another identity than the user's."""

    def with_identity(
        self, work: Work, draft: Draft, options: JobOptions, output: OutputOptions, key: str | None
    ) -> int:
        """Runs `work` with the client of that identity. For a quote, `key` is None."""

    def client_of_job(self, job: str | None) -> Client | None:
        """The client that has sent this job, if it is one of this sender. None stands for the newest job."""


class FileKind(Protocol):
    """A kind of file that `quorate verify` checks."""

    def applies(self, asked: VerifyRequest) -> bool: ...

    def verify(self, asked: VerifyRequest) -> int: ...
