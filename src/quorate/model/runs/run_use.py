"""What a run has used, so that it is paid for also if its job has no result (docs/adr/jobs.md)."""

from quorate.model.serialization.codec import Part, Value
from quorate.model.signing.signed_statements import Body, Signed
from quorate.model.units import Count, Hash


class RunUse(Part, frozen=True):
    """`fuel` is rounded up as in a claim, and processor time counts as fuel. The guest has run for `run_ms`."""

    fuel: Count
    run_ms: Count


class ReportUse(Value, frozen=True, tag="report_use"):
    """A member tells the ledger what its run has used. `job` is the body of the job, whose limits bound the use."""

    first_protocol = 10
    network: Hash
    agreement: Hash
    assignment: Signed
    job: Body
    use: RunUse
