"""The Python client: it builds and seals jobs, checks who was drawn, and opens results. Keys never leave it.

client.py, blocking.py      `Client`, and `Quorate` for code without asyncio. Begin here
products.py, job_hook.py    what the products add
drafting/                   from a program and options to a `Draft`
submitter.py                sends it, with sealing.py and draw_verifier.py
results.py                  opens and checks the result
keyring.py, api_client.py   the user's files, and the requests to the node
"""
