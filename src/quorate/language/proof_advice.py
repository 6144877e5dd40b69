"""The advice for a run that cannot be proved."""

from __future__ import annotations

from quorate.errors import Fix


class JobAdvice(Fix):
    """Advises `without_job`, if there is one, or a voted job. A caller with secrets must omit the job."""

    def __init__(self, without_job: str = "", job: str = "run it as a job") -> None:
        super().__init__(Fix.join(", or ", (without_job, f"{job} with --proof confirm")))
        self.without_job = without_job
