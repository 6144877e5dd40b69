"""Credentials: what an issuer says about a node, a person, a program or a model. No check uses the network."""
