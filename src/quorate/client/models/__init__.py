"""Handles the results of model jobs: `results` decrypts and checks them, and `formatting` displays them. For split
models, `split_files` stores privacy budgets and tails (the last layers), and `split_results` runs the tail."""
