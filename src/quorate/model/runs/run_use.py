"""The resources that a run has used, which are paid for even if its job has no result (docs/adr/jobs.md)."""

from quorate.model.serialization.codec import Part, Value
from quorate.model.signing.signed_statements import Body, Signed
from quorate.model.units import Count, Hash


class RunUse(Part, frozen=True):
    """A run's usage. `fuel` includes processor time, and is rounded up as in a claim. The guest ran for `run_ms`."""

    fuel: Count
    run_ms: Count


class ReportUse(Value, frozen=True, tag="report_use"):
    """A member's report to the ledger of its run's usage. `job` is the encoded job, whose limits bound the usage."""

    first_protocol = 10
    network: Hash
    agreement: Hash
    assignment: Signed
    job: Body
    use: RunUse
