"""A provider as a member of services. It is no `Role` of its own: `Provider` has one `ServiceHost`."""
