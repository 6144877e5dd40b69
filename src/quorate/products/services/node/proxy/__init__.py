"""The proxy that forwards a gateway's requests to the members of a service. Begin at `backend`."""
