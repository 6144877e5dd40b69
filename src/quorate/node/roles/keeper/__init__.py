"""A provider as a member of services."""
