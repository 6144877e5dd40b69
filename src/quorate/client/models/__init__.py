"""What a client does with the result of a model: `results` opens and checks it, and `formatting` words it.
`split_files` keeps the budgets and tails of split models, and `split_results` runs the tail."""
