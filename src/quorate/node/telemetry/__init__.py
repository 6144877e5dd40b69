"""Telemetry for the operator: metrics, and spans of jobs (docs/adr/access.md)."""
