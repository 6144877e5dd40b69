"""Credentials: an issuer's signed statements about a node, person, program or model. They are verified offline."""
