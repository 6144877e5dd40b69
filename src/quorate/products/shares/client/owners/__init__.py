"""Joint computations on the tables of several data owners (docs/guides/privacy/owners.md).

proposal_folder   the files that the owners exchange
propose           creates a proposal for a study (a function of tables) or for an average of vectors
proposal_summary  describes what a proposal means for one owner
inputs            turns an owner's table or vector into the inputs of the plan
noise             differential privacy noise for averages, and an owner's total privacy loss
join              an owner joins, releases its keys to one job, or withdraws
gather            the proposer collects the shares and keys, and runs the job
blocking          the synchronous API that `quorate.shares` exports
"""
