"""Several owners compute on their tables together (docs/owners.md).

papers     the folder of a proposal, through which they talk
proposing  makes a proposal from a study, or for an average
reading    what a proposal means for one owner, from its plan
numbers    turns an owner's table or vector into the inputs of the plan
noising    the noise of an average, and an owner's account of it
joining    an owner joins, gives its keys to one job, or withdraws
gathering  the proposer collects parts and keys, and runs the job
calls      all of this without asyncio, as `quorate.shares` has it
"""
