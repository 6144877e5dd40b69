"""The commands for jobs that compute on secret shares.

commands       `quorate shares`: the built-in functions, and `blame`
run            `run`, `submit` and `quote` with `--privacy shares`
owners         `propose`, `join`, `gather` and `withdraw`: computations over several owners' data
scripts        finds the function in a script
arguments      turns options into tables, secrets and public values
function_call  quotes, submits or runs one call
"""
