"""Secret sharing: three operators compute on data that none of them can read alone (docs/guides/privacy/shares.md).

`client/` traces a function into a plan and joins the result, `node/` carries the session of a member, and `cli/` has
the commands. The protocol is in `mpc/` and `privacy/tiers/shares/`.
"""
