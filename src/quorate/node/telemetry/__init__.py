"""Telemetry for the operator: metrics, and spans of jobs (docs/adr/0092)."""
