"""Warm workers are jailed processes that keep one model or function loaded for one requester. A function's worker is
forked from one of the `templates`, which may run in the sandbox (`native_templates`). Begin at `engine`."""
