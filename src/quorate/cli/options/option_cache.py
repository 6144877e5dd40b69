"""Caches cyclopts' description of a command's options before the command is called.

cyclopts rebuilds this description at each call, which for a job's options takes longer than sealing and signing the
job. The warm process, which preloads the CLI and forks for each command, builds it once for all its forks.
"""

from __future__ import annotations

from cyclopts import App, ArgumentCollection, Parameter

READINGS = 2
"""How many times cyclopts builds the description in one call, if --home is given."""


class PreparedApp(App):
    """A cyclopts app that can describe its options in advance. Its subcommands are of this class too."""

    _unused: tuple[ArgumentCollection, ...] = ()

    def prepare(self, inherited: Parameter) -> None:
        """Build the descriptions that one call needs. `inherited` is the `default_parameter` of the parent commands."""
        self._unused = tuple(self.assemble_argument_collection(default_parameter=inherited) for _ in range(READINGS))

    def assemble_argument_collection(
        self, *, default_parameter: Parameter | None = None, parse_docstring: bool = False
    ) -> ArgumentCollection:
        """Return a prepared description of the options, or build a new one.

        Each prepared one is used only once, because cyclopts writes the user's arguments into it.
        """
        if self._unused and default_parameter is None and not parse_docstring:
            described = self._unused[0]
            self._unused = self._unused[1:]
            return described
        return super().assemble_argument_collection(
            default_parameter=default_parameter, parse_docstring=parse_docstring
        )
