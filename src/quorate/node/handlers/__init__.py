"""The handlers that span a node's roles: health, versions, draining, policies and payment channels."""
