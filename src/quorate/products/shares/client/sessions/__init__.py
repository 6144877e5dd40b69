"""What the client does once a job on shares is submitted. `client/shares/` makes such jobs."""
