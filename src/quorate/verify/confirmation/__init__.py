"""The rules of `--proof confirm`, in which operators run a job one after the other, and the bound that they give."""
