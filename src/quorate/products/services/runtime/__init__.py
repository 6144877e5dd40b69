"""Runs the requests of services: each from clean memory, on a state that lies in pieces.

`runner` is the interface. `workers` implements it, with a `machine` in each jailed `worker_process`.
"""
