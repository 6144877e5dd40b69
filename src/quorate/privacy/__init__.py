"""Privacy tiers, which encrypt a job's input and result. `tier.py` defines the interface that `tiers/` implements."""
