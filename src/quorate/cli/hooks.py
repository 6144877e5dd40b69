"""The interfaces through which a product extends the command line. `cli/products.py` lists their implementations."""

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
"""The body of a command: it takes a client and returns the exit code."""


class Command(NamedTuple):
    """A lazily loaded command. `place` locates its cyclopts App as `module:name`, or as `module` if it is named `app`.
    The module is relative to `quorate` for core commands, and to `quorate.products` for product commands."""

    name: str
    place: str
    help: str

    def import_path(self, package: str) -> str:
        return f"{package}.{self.place}" if ":" in self.place else f"{package}.{self.place}:app"


class JobRunner(Protocol):
    """Implements `run`, `submit` and `quote` for jobs that do not consist of a program and its files."""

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
    """Submits ordinary jobs under an identity other than the user's own."""

    def with_identity(
        self, work: Work, draft: Draft, options: JobOptions, output: OutputOptions, key: str | None
    ) -> int:
        """Run `work` with a client for that identity. `key` is the job's idempotency key, or None for a quote."""

    def client_of_job(self, job: str | None) -> Client | None:
        """Return the client that submitted `job` (None means the newest job), or None if this sender did not."""


class FileKind(Protocol):
    """A kind of file that `quorate verify` checks."""

    def applies(self, asked: VerifyRequest) -> bool: ...

    def verify(self, asked: VerifyRequest) -> int: ...
