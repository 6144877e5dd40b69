"""The draw of the providers that run a job."""
