"""Makes bundles from runs and jobs, and runs them again. `quorate.bundle` has the format and its offline checks."""
