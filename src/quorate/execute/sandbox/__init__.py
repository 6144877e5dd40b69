"""The jail of programs that run on the provider's own kernel: containers and native scripts (ADR 0068).

`engine`, `machine`, `probe`, `cgroups` and `wardens` are the provider's side. They hand a `command` to a supervisor,
the only process that touches a running jail. The other files are the supervisor's.
"""
