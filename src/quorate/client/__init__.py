"""The Python client: it builds and seals jobs, checks who was drawn, and opens results. Keys never leave it.

client.py, blocking.py      `Client`, and `Quorate` for code without asyncio. Begin here
products.py, job_hook.py    what the products add
drafting/                   from a program and options to a `Draft`
local/, records/            runs a draft on this machine, and checks what a run has recorded
submission/, keys/          sends it to a network, sealed with the user's keys; draw_verifier.py checks who gets them
results/                    opens, checks and saves the result
data/, payments/, teams/    data sets, money, and work on a shared node
functions/                  `@quorate.job`
models/, split/, proofs/    models and proofs that this machine checks or runs in part
credentials/, recovery/     credentials, and keys that outlive a device
api_client.py               the requests to the node
"""
