"""The provider's side of hosting services. This is not a separate `Role`: each `Provider` has one `ServiceHost`."""
