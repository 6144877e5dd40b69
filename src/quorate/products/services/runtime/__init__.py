"""Runs the requests of services: each from clean memory, on a state that lies in pieces."""
