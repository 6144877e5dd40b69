"""What a job takes from the user's machine besides files: the time zone, file times and variables."""
