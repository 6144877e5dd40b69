"""The README's examples and the tour's table of flows run in their order, in one shell and on one local network."""

from __future__ import annotations

import importlib
import os
import re
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from tests.support.documents import Shell, blocks, commands, run_command
from tests.support.programs.images import require_containers
from tests.support.programs.native import native_visible
from tests.support.repository import ROOT

from quorate.cli.command_tree import app

README = (ROOT / "README.md").read_text(encoding="utf-8")
TOUR = (ROOT / "docs/guides/start/tour.md").read_text(encoding="utf-8")
TIMEOUT_S = 600
INSTALLATION = {". .venv/bin/activate", 'pip install -e "${CLONE}[models]"'}
"""A test must not change the environment in which it runs, so it requires the effects of these commands instead."""
OUTPUTS = {
    "WebAssembly": ["sealed   program, input", '"sum":752200', "3 of 3 agree"],
    "Receipt": ["valid: success", "3 equal claims among 4 operators"],
    "Container": ["lottery\njackpot\ncasino\n", "3 of 3 agree"],
    "Contract": ["results   5"],
    "Delegation": ["run by 4 providers", "results   5", "paid"],
    "Model": ["topic: health"],
    "Privacy: none": ["everyone on the network may read", "onisac"],
    "Privacy: split model": ["topic: ", "epsilon 64 (weak)"],
    "Privacy: secret shares": ["3 operators compute", "61.48"],
    "Privacy: enclave": ["SIMULATED enclave", "onisac"],
    "STARK proof": ["valid: gcd(a: hidden, b=36) = 12"],
    "Service": ["3 must agree on a write, 2 on a read"],
    "Clause": ["valid: rain -> flood -> loss -> payment"],
    "Market": ["price    at most", "onisac"],
    "Dashboard": ["opens once"],
}


def read_flows() -> dict[str, str]:
    """Return the command of each row of the table, by the text of the row's link."""
    table = TOUR.partition("| flow and guide | command |\n| --- | --- |\n")[2].partition("\n\n")[0]
    flows: dict[str, str] = {}
    for line in table.splitlines():
        row = re.fullmatch(r"\| \[(?P<name>[^]]+)\]\([\w./-]+\.md[^|`]+ \| `(?P<command>[^`]+)` \|", line)
        assert row, f"this row needs a guide and one command: {line}"
        assert row["name"] not in flows
        flows[row["name"]] = row["command"]
    return flows


def run_flow(shell: Shell, name: str, command: str) -> str:
    """Run the command of a row, check its output, and return that output."""
    if name == "Dashboard":  # it keeps running until the shell ends
        command = f"exec 3< <({command} 2>&1) && head -n 1 <&3"
    printed, code = shell.run(command, TIMEOUT_S)
    assert code == 0, f"{command}\n{printed}"
    for expected in OUTPUTS[name]:
        assert expected in printed, f"{command}\n{printed}"
    return printed


def fetch_page(printed: str) -> str:
    """Return the page at the local address that a command has printed."""
    address = urlsplit(re.findall(r"http://\S+", printed)[0])
    with closing(HTTPConnection("127.0.0.1", address.port, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", "/", headers={"Host": address.netloc})
        return connection.getresponse().read().decode()


def test_every_flow_has_a_guide_and_an_expected_output() -> None:
    assert list(read_flows()) == list(OUTPUTS)


def test_the_help_the_package_and_the_site_open_as_the_readme_does() -> None:
    opening = README.splitlines()[2]
    assert app.help == opening
    assert f'description = "{opening}"' in (ROOT / "pyproject.toml").read_text()
    assert f"site_description: {opening}" in (ROOT / "docs" / "mkdocs.yml").read_text()


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.usefixtures("environment")
def test_the_examples_and_every_flow_run(checkout: Path) -> None:
    require_containers()
    importlib.import_module("tests.support.models.onnx_models")  # skips without the extra
    examples = [command for block in blocks(README + TOUR) if block.kind == "text" for command in commands(block)]
    with native_visible("python-small"), Shell(checkout, os.environ | {"QUORATE_GATEWAY_PORT": "0"}) as shell:
        for command in examples:
            if command.text not in INSTALLATION:
                run_command(shell, command, {"timeout": str(TIMEOUT_S)})
        printed = {name: run_flow(shell, name, command) for name, command in read_flows().items()}
        assert fetch_page(printed["Service"]) == (ROOT / "examples/services/site/index.html").read_text()
        assert "Quorate" in fetch_page(printed["Dashboard"])
