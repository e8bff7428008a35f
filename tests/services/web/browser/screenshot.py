"""``python -m tests.services.web.browser.screenshot [desk]`` regenerates docs/start/explorer.png or desk.png."""

import json
import os
import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from p2pledger.services.web.launcher import address_in
from tests.services.web.browser.conftest import Page, chromium
from tests.services.web.conftest import Web, served_apart

PICTURE = Path(__file__).parents[4] / "docs" / "start" / "explorer.png"
DEMO = ["demo", "--scenario", "multi_venue_equity"]


@contextmanager
def played(directory: Path, scenario: str = DEMO[-1]) -> Iterator[Any]:
    """Play the scenario on one validator, and keep its cluster and explorer running. Yields its report."""
    command = [sys.executable, "-m", "p2pledger", "demo", "--scenario", scenario, "-n", "1", "-d", directory]
    command += ["--json", "--explorer", "--stay"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield json.loads(process.stdout.readline())
        finally:
            process.terminate()
            assert "Traceback" not in process.communicate()[1]


def main() -> None:
    with TemporaryDirectory() as folder, played(Path(folder)) as report, chromium() as driver:
        page = Page(driver, address_in(Path(folder)).rstrip("/"))
        Web(page.address).reach(report["height"])
        driver.execute_cdp_cmd("Emulation.setScrollbarsHidden", {"hidden": True})
        page.resize(1100, 826)
        page.open("")
        page.sees("Uncovered losses")
        driver.save_screenshot(PICTURE)


def capture_desk() -> None:
    """Follow the tutorial up to its exceptions, and open Ann's desk."""
    tutorial = PICTURE.with_name("settlement-day.md").read_text().partition("## Clear the exceptions")[0]
    blocks = re.findall(r"^```(\w+)\n(.*?)^```", tutorial, re.M | re.S)
    script = "".join(text if kind == "sh" else "".join(re.findall(r"^\$ (.*\n)", text, re.M)) for kind, text in blocks)
    with socket.create_server(("127.0.0.1", 0)) as free:
        script = script.replace(":17500", f":{free.getsockname()[1]}") + "echo ready; cat"
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "env": {**os.environ, "PATH": path}}
    with TemporaryDirectory() as folder, subprocess.Popen(["bash", "-ec", script], cwd=folder, **options) as shell:
        assert "ready\n" in shell.stdout
        with served_apart(Path(folder, "csd")) as web, chromium() as driver:
            page = Page(driver, web.address)
            driver.execute_cdp_cmd("Emulation.setScrollbarsHidden", {"hidden": True})
            page.resize(1100, 540)
            page.open("?work")
            page.choose("main input[name=key]", Path(folder, "ann", "keys", "ann.json"))
            page.sees("4,925.00")
            page.run("document.querySelector('.rows input').click()")
            driver.save_screenshot(PICTURE.with_name("desk.png"))


if __name__ == "__main__":
    capture_desk() if sys.argv[1:] == ["desk"] else main()
