"""Jobs on shares from their submission on: retries, results and blame. Begin at `job_hook`."""
