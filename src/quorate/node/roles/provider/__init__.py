"""The provider role: it offers this machine's capacity, runs programs for others, and votes on their results."""
