"""Privacy tiers: how an input is opened for a run, and its result sealed. `tier` is the interface of `tiers/`."""
