"""The shipped alert rules, and Prometheus's tool that checks them."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

DEPLOY = Path(__file__).parents[3] / "deploy"
RULES = (DEPLOY / "alerts.yaml").read_text()


def promtool(*arguments: object, text: str | None = None) -> None:
    if shutil.which("promtool") is None:
        assert os.environ.get("CI") != "true", "CI needs promtool"
        pytest.skip("no promtool here: it is in Debian's package prometheus")
    done = subprocess.run(["promtool", *map(str, arguments)], input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
