"""The proxy that forwards a gateway's requests to the members of a service. The entry point is `backend`."""
