"""The jail of programs that run on the provider's own kernel: containers and native scripts (ADR 0068).

`engine`, `machine`, `probe`, `cgroups` and `supervisors` run in the provider. They hand a `command` to a supervisor,
the only process that touches a running jail. The other files are the supervisor's.
"""
