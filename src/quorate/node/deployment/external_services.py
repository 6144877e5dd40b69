"""Optional features of a new deployment, such as a bucket, Ray (docs/adr/dependencies.md) or a TCP listener."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from msgspec.structs import replace

from quorate.errors import ContradictoryOptions, InvalidField
from quorate.files.keys import write_secret
from quorate.home.config import BUCKET_KEY, BUCKET_REGION, NodeConfig, TcpListener, require_enclave_server
from quorate.model.nodes.addresses import parse_endpoint
from quorate.model.nodes.device_profiles import no_profile_on_ray, profile_named
from quorate.model.offer import DeviceClass
from quorate.node.deployment.resource_caps import NO_CAPS, NodeCaps

KEY_VARIABLES = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")


@dataclass(frozen=True)
class Extras:
    """The optional settings. An empty `ray` or `bucket` disables that service. `door` is the API's TCP listener."""

    ray: str = ""
    bucket: str = ""
    region: str = BUCKET_REGION  # of the bucket
    credentials: bytes = field(default=b"", repr=False)  # of the bucket
    door: TcpListener | None = None
    sim_enclave: bool = False
    caps: NodeCaps = NO_CAPS
    runs_jobs: bool = False
    device_class: DeviceClass = "Gateway"
    uptime_per_mille: int = 0
    hardware_enclave: str = ""  # the directory with the chip vendor's files

    def check(self, role: str) -> None:
        """Validate the options and test each service, before anything is created or an invitation is used up."""
        check_listener(self.door)
        has_profile = any(map(profile_named, self.caps.profiles))
        if self.sim_enclave and (self.ray or has_profile or role != "provider"):
            what = "only a provider without Ray and without a profile can offer a simulated enclave"
            raise ContradictoryOptions(what, field="sim-enclave", fix="omit --sim-enclave")
        if self.hardware_enclave:
            require_enclave_server(
                self.device_class, (role,), is_mixed=self.sim_enclave or bool(self.ray) or has_profile
            )
            _try_report(Path(self.hardware_enclave))
        if self.ray and has_profile:
            raise no_profile_on_ray()
        require_owner(self.runs_jobs, (role,))
        require_provider(self.uptime_per_mille, (role,))
        if self.ray:
            from quorate.execute.cluster.engine import require_cluster

            if role != "provider":
                raise ContradictoryOptions("only a provider can run programs on Ray", field="ray", fix="omit --ray")
            require_cluster(*parse_endpoint(self.ray, "ray"))
        if self.bucket:
            import asyncio  # imported late, because `localnet up` does not need it

            from quorate.node.wiring import try_bucket

            asyncio.run(try_bucket(self.bucket, self.region, self.credentials))

    def added_to(self, config: NodeConfig) -> NodeConfig:
        """Return `config` with these settings applied. Also save the bucket's key and any worker keys."""
        if self.bucket:
            (config.folder / BUCKET_KEY).unlink(missing_ok=True)  # left by an interrupted join
            write_secret(config.folder / BUCKET_KEY, self.credentials)
        (config,) = self.caps.given_to([replace(config, uptime_per_mille=self.uptime_per_mille)])
        config = replace(config, sim_enclave=self.sim_enclave, runs_jobs=self.runs_jobs, device_class=self.device_class)
        config = replace(config, hardware_enclave=self.hardware_enclave)
        prepare_workers(config)
        return replace(
            config, ray=self.ray, bucket=self.bucket, bucket_region=self.region, door=self.door or config.door
        )


NO_EXTRAS = Extras()


def prepare_workers(config: NodeConfig) -> None:
    if config.runs_jobs:
        from quorate.node.deployment.member_keys import worker_keys_in  # imported late, for a faster start

        worker_keys_in(config.folder)


def _try_report(vendor: Path) -> None:
    # Imported here, so that other commands do not load the certificate parser.
    from quorate.attestation.families import verify
    from quorate.attestation.policy import EvidencePolicy
    from quorate.enclave import tsm

    if not vendor.is_dir():
        raise InvalidField(
            f"{vendor} is not a directory", field="hardware-enclave", fix="create the directory; it may be empty"
        )
    nonce = os.urandom(64)
    verify(tsm.TsmReader(vendor, tsm.REPORTS).attest(nonce), EvidencePolicy(nonce=nonce), time.time_ns() // 1_000_000)


def require_owner(runs_jobs: bool, roles: Sequence[str]) -> None:
    if runs_jobs and "requester" not in roles:
        raise ContradictoryOptions(
            "only a requester's node has jobs of its own to run", field="runs-jobs", fix="omit --runs-jobs"
        )


def require_provider(uptime_per_mille: int | None, roles: Sequence[str]) -> None:
    if uptime_per_mille and "provider" not in roles:
        raise ContradictoryOptions("only a provider can promise an uptime", field="uptime", fix="omit --uptime")


def check_listener(listener: TcpListener | None) -> None:
    """Open and close the API's TCP listener, to raise any error that the node would get at startup."""
    if listener and listener.address:
        from quorate.node.deployment.tcp_listener import open_tcp_listener

        open_tcp_listener(listener).listener.close()


def extras_of(bucket: str, ray: str = "", door: TcpListener | None = None) -> Extras:
    """Build the options. Remove the bucket's key from the environment, so that child processes do not inherit it."""
    if not bucket:
        return Extras(ray, door=door)
    key = [os.environ.pop(name, "") for name in KEY_VARIABLES]
    if not all(key) or os.environ.get("AWS_SESSION_TOKEN"):
        fix = f"set {' and '.join(KEY_VARIABLES)}, without AWS_SESSION_TOKEN"
        raise InvalidField("the storage bucket needs an access key that does not expire", field="bucket", fix=fix)
    return Extras(ray, bucket, os.environ.get("AWS_REGION") or BUCKET_REGION, os.fsencode("\n".join(key)), door)
