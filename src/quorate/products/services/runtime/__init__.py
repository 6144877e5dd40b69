"""Runs the requests of services. `runner` is the interface; `workers` implements it with a `machine` per jail."""
