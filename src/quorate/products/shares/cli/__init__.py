"""Jobs on shares at the prompt.

commands       `quorate shares`: the functions that come with Quorate, and `blame`
run            `run`, `submit` and `quote` with `--privacy shares`
owners         `propose`, `join`, `gather` and `withdraw`: several owners
scripts        finds the function in a script
arguments      turns options into tables, secrets and public values
function_call  quotes, submits or runs one call
"""
