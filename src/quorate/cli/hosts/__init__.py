"""`--on HOST` and `--slurm`: detached runs, which continue after the command that started them has exited.

The host receives a copy of the project and runs the usual command in it. On the user's side, `starting` builds the
command for the host, `project_copy` selects the files, `connection` transfers them, `following` shows the output and
saves the results, and `tickets` records the run. On the host, `agent` serves requests and starts the driver,
`cli/host_driver.py`, which executes the run. `messages` defines the data that the two sides exchange.
"""
