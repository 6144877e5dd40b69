"""Deploys and reads contracts. A call is an ordinary job, which `client/drafting/contract_calls.py` drafts."""
