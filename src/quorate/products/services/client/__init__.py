"""What the owner of a service does: `client.services`, and a service on this machine alone."""
