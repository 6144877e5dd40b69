"""The random, reproducible choice (the *draw*) of the providers that run a job."""
