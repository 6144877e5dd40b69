"""Runs a program under hard limits in a jailed process, and reports how it ended.

* `engine` defines tasks and results. `kinds/` turns each kind of job into a task.
* `child_process` starts and ends child processes. A child replies through `parent_channel`, and uses `worker_jail`.
* `pool/` schedules each `worker`, which runs `wasm/`, `runtimes/`, `contracts/` and `contract_wasm/`.
* `warm_workers/` runs `models/` and `functions/`. `parties/` computes on secret shares. `cluster/` uses Ray.
* `sandbox/` runs `containers/` and `native/` scripts under `determinism/`. `packages/` fetches their files.
"""
