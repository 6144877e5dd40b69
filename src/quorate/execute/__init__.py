"""Runs a program under hard limits in a jailed process, and reports how it ended.

* `engine` has tasks and results. `kinds/` turns each kind of job into a task.
* `child_process` starts and ends every child. The child answers through `parent_channel`, and enters its `worker_jail`.
* `pool/` schedules each `worker`, which runs `wasm/`, `runtimes/`, `contracts/` and `contract_wasm/`.
* `warm_workers/` run `models/` and `functions/`. `parties/` compute on shares. `cluster/` uses Ray.
* `sandbox/` runs `containers/` and `native/` scripts under `determinism/`. `packages/` fetches their files.
"""
