"""Builds a set of conda packages step by step. A request is accepted ("granted") if it fits all earlier ones."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from quorate.environments.conda.channel import Build, CondaForge
from quorate.environments.conda.requirement import PYTHON, R_BASE
from quorate.model.locks.environment_lock import PYTHON_2_VERSION, PYTHON_VERSIONS

OLDEST_R = "3.5"
"""conda-forge's older builds of R need libraries that only Anaconda's channel has."""
SUPPORTED = {PYTHON: f"python >={PYTHON_VERSIONS[0]},<={PYTHON_VERSIONS[-1]}.999", R_BASE: f"r-base >={OLDEST_R}"}
_ONLY_CPYTHON = 'python_abi[build="^.*_cp[0-9]+m?u?$"]'
"""Excludes PyPy and the builds without a GIL, which are incompatible with a job's wheels."""


class SolverRequest(NamedTuple):
    """A request for one package. `specs` are the acceptable specifications, the best first.

    Without `installs`, the request only constrains the package in case another package depends on it.
    """

    name: str
    specs: Sequence[str]
    installs: bool = True


class Search:
    """A solution that grows as requests are accepted. The `fixed` builds are used as given.

    `solution` has the builds that satisfy all requests so far, and `roots` the packages that were requested directly.
    """

    def __init__(self, channel: CondaForge, fixed: Sequence[Build] = (), *, has_python_2: bool = False) -> None:
        self.channel = channel
        self.solution: dict[str, Build] = {}
        self.roots: set[str] = set()
        self._fixed = fixed
        self._specs: list[str] = []
        self.supported = SUPPORTED | ({PYTHON: f"python {PYTHON_2_VERSION}.*"} if has_python_2 else {})
        self._constraints = [*self.supported.values(), _ONLY_CPYTHON]

    def grant_all(self, wants: Sequence[SolverRequest], unbounded: str = "") -> bool:
        """Accept the best specification of every request, or change nothing and return False.

        The package `unbounded` loses any upper bound from earlier requests, which kept it at the version of a date.
        """
        if not all(want.specs for want in wants):
            return False
        specs = [*self._specs, *(want.specs[0] for want in wants if want.installs)]
        constraints = [spec for spec in self._constraints if not spec.startswith(f"{unbounded} <=")]
        constraints += (want.specs[0] for want in wants if not want.installs)
        if not all(map(self._is_met, wants)):
            builds = self.channel.solve(specs, constraints, self._fixed)
            if builds is None:
                return False
            self.solution = {build.name: build for build in builds}
        self._specs = specs
        self._constraints = constraints
        self.roots.update(want.name for want in wants if want.installs)
        return True

    def grant_each(self, wants: Sequence[SolverRequest]) -> Iterator[SolverRequest]:
        """Accept the requests in order, and yield those for which no specification fits.

        The list is bisected, so finding a few conflicts takes only a few runs of the solver.
        """
        if len(wants) == 1:
            if not any(self.grant_all([wants[0]._replace(specs=[spec])]) for spec in wants[0].specs):
                yield wants[0]
        elif not self.grant_all(wants):
            yield from self.grant_each(wants[: len(wants) // 2])
            yield from self.grant_each(wants[len(wants) // 2 :])

    def grant_what_fits(self, wants: Sequence[SolverRequest]) -> list[str]:
        """Accept each request that fits, and return the package names of the others."""
        impossible = [want.name for want in wants if not want.specs]
        return impossible + [want.name for want in self.grant_each([want for want in wants if want.specs])]

    def _is_met(self, want: SolverRequest) -> bool:
        build = self.solution.get(want.name)
        return build.matches(want.specs[0]) if build else not want.installs
