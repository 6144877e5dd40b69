"""The client's handling of submitted jobs on shares: retries, results and blame. Start reading at `job_hook`."""
