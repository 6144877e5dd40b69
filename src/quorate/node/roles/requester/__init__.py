"""The requester role: it drives its users' jobs from submission to result."""
