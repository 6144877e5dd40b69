"""`quorate node install`: writes a systemd unit that starts the node at boot."""

from __future__ import annotations

import os
import shlex
from pathlib import Path

from cyclopts import App

from quorate import errors
from quorate.cli.options.global_options import PLAIN, OutputOptions
from quorate.cli.options.help_pages import epilogue
from quorate.home.config import home_folder, load_genesis

install_app = App(
    name="install",
    help_epilogue=epilogue(
        "quorate node install\nquorate node install --system --to quorate.service",
        errors.NoNetwork,
        errors.PolicyRefused,
        errors.WorldError,
        done="the unit is written",
    ),
)


@install_app.default
def install(*, to: Path | None = None, system: bool = False, output: OutputOptions = PLAIN) -> int:
    """Write a systemd unit that runs this node as you, and print the commands that turn it on.

    The node's settings from the environment, such as QUORATE_NATIVE and PIP_INDEX_URL, are saved in a private file of
    its home directory, and apply to every later start.

    Parameters
    ----------
    to
        The file to write (default: quorate.service in your user units; for root, in the system units).
    system
        Write a system unit although you are not root. Needs --to.
    """
    from quorate.node.deployment import control
    from quorate.node.deployment.saved_environment import FILE, save_environment
    from quorate.node.deployment.systemd_unit import is_generated_like, unit_folder, unit_text

    home, is_root = home_folder(), os.geteuid() == 0
    load_genesis(home)
    if system and not is_root and to is None:
        raise errors.ContradictoryOptions(
            "only root can write a unit into the system's directory", field="system", fix="add --to quorate.service"
        )
    path, text = (to or unit_folder() / "quorate.service").absolute(), unit_text(home, system=system or is_root)
    if path.suffix != ".service":
        raise errors.InvalidField(
            f"{path} is not a valid name for a systemd unit",
            field="to",
            limit="NAME.service",
            fix="end the name with .service",
        )
    if path.exists() and not is_generated_like(path.read_text(errors="replace"), text):
        raise errors.PolicyRefused(
            f"{path} already exists with different content",
            field="to",
            fix="remove the file, or choose another with --to",
        )
    settings = save_environment(home)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(text.encode())
    steps = ["quorate node stop"] if control.is_up(home) else []
    quoted, name = shlex.quote(str(path)), shlex.quote(path.name)
    if is_root:
        steps += [f"systemctl enable --now {quoted if to else name}"]
    elif system:  # Install a root-owned copy, because whoever can edit a system unit can become root.
        steps += [f"sudo cp {quoted} /etc/systemd/system/", f"sudo systemctl enable --now {name}"]
    else:
        steps += [f"systemctl --user enable --now {quoted if to else name}", "loginctl enable-linger"]
    lines = [f"wrote {path}; to turn it on:", *(f"  {step}" for step in steps)]
    if settings:
        lines.append(f"saved for every start, in {home / FILE}: {', '.join(settings)}")
    return output.answer({"unit": str(path), "next": steps, "settings": settings}, *lines)
