"""The options of a job that ask something of a network, so that `--here` refuses them."""

from quorate.cli.job_options import FOR_BUYING

FOR_NETWORKS = (
    *("public", "replication", "proof", "threshold", "one_in", "allow", "budget", "region", "operators"),
    *("cpu_cores", "storage_mib", "bandwidth_kib", "gpu_units", "match_seconds", "transfer_seconds", "verify_seconds"),
    *("no_ray", "label", "away", "name", "anonymous", "metadata", "prove_seconds", "same_processor"),
    *FOR_BUYING,
)
