"""The client code for the owner of a service: `client.services`, and running a service locally."""
