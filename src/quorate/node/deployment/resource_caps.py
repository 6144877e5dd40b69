"""The resource limits that an operator sets for nodes: device profiles, and figures below the measured capacity."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from quorate.errors import ContradictoryOptions, InvalidField
from quorate.home.config import NodeConfig
from quorate.model.nodes.device_profiles import no_profile_on_ray, profile_named


class NodeCaps(NamedTuple):
    """The requested limits. None leaves a figure unchanged, and zero selects the measured value. A single profile
    applies to all providers of the deployment; several profiles apply to one provider each."""

    profiles: tuple[str, ...] = ()
    stated_cpu_cores: int | None = None
    stated_storage_bytes: int | None = None
    stated_bandwidth_bytes_per_s: int | None = None

    def check(self, home: Path, providers: int) -> None:
        """Raise if the limits are invalid or exceed this machine's capacity, before anything is changed."""
        for name in self.profiles:
            profile_named(name)
        if len(self.profiles) not in (0, 1, providers):
            message = f"{len(self.profiles)} profiles were given for {providers} providers"
            raise InvalidField(
                message,
                field="profile",
                fix="pass one profile for all providers, or one for each; use none for no profile",
            )
        if not self._stated:
            return
        if not providers:
            what = "only a provider offers cores, storage and bandwidth"
            raise ContradictoryOptions(what, field="role", fix="omit these options")
        from quorate.node.roles.provider.capacity import MachineFigures, measured_machine, require_measured

        require_measured(MachineFigures(*(figure or 0 for figure in self[1:])), measured_machine(home))

    @property
    def _stated(self) -> dict[str, int]:
        return {name: figure for name, figure in self._asdict().items() if isinstance(figure, int)}

    def given_to(self, configs: Sequence[NodeConfig]) -> list[NodeConfig]:
        """Return `configs` with the limits applied to the providers, or to the `node` process if there are none."""
        names = [config.name for config in configs if "provider" in config.roles] or ["node"]
        return [self._apply_to(one, names.index(one.name)) if one.name in names else one for one in configs]

    def _apply_to(self, config: NodeConfig, index: int) -> NodeConfig:
        if self.profiles:
            profile = profile_named(self.profiles[index % len(self.profiles)])
            if profile and config.ray:
                raise no_profile_on_ray()
            config = replace(config, device_profile=profile.name if profile else "")
        return replace(config, **self._stated)


NO_CAPS = NodeCaps()
