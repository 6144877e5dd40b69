"""OpenAI's HTTP API on top of `client.models`. It runs on the buyer's machine, where jobs are sealed. See `app`."""
