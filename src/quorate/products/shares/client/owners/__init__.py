"""Several owners compute on their tables together (docs/guides/privacy/owners.md).

proposal_folder   the files through which they talk
propose           makes a proposal from a study, or for an average
proposal_summary  what a proposal means for one owner, from its plan
inputs            turns an owner's table or vector into the inputs of the plan
noise             the noise of an average, and an owner's account of it
join              an owner joins, gives its keys to one job, or withdraws
gather            the proposer collects parts and keys, and runs the job
blocking          all of this without asyncio, as `quorate.shares` has it
"""
