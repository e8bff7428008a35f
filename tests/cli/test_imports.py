"""A command that asks a node loads neither a node, the market's rules, nor a library that it does not need."""

import subprocess
import sys

import pytest

from tests.cli.commands import environment

SCRIPT = "import atexit, sys; atexit.register(lambda: print(*sys.modules)); from p2pledger.cli import main; main()"
LAYERS = ("market", "engine.server", "engine.node", "engine.consensus", "cluster", "oversight", "services", "lab")
UNNEEDED = (
    *(f"p2pledger.{layer}." for layer in LAYERS),
    "rich.console.",
    "p2pledger.engine.signers.external.",
)


@pytest.mark.slow
@pytest.mark.parametrize(
    "typed",
    [
        "holdings broker-1",
        "tx trade broker-1 broker-2 CND100000017@CSDC 50 CNY@ICBC 5012.50 --timeout 90",
        "tx transfer broker-1 broker-2 CNY@ICBC 1 --draft transfer.draft",
        "tx raw transfer --source broker-1 --target broker-2 --asset CNY@ICBC --amount 1 --sign broker-1 --json",
        "instruction list --limit 5",
    ],
)
def test_a_command_that_asks_a_node_loads_only_the_client(typed: str, young_place: tuple[str, str], tmp_path) -> None:
    words = [sys.executable, "-c", SCRIPT, *typed.split(), *young_place]
    done = subprocess.run(words, capture_output=True, text=True, env=environment(), cwd=tmp_path, timeout=120)
    assert done.returncode == 0, done.stderr
    loaded = done.stdout.splitlines()[-1].split()
    assert "p2pledger.client.access.remote" in loaded
    assert [name for name in loaded if f"{name}.".startswith(UNNEEDED)] == []
