"""``python -m tests.services.web.browser.screenshot`` regenerates docs/start/explorer.png."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from p2pledger.services.web.launcher import address_in
from tests.services.web.browser.conftest import Page, chromium
from tests.services.web.conftest import Web

PICTURE = Path(__file__).parents[4] / "docs" / "start" / "explorer.png"
DEMO = ["demo", "--scenario", "multi_venue_equity"]


@contextmanager
def played(directory: Path) -> Iterator[Any]:
    """Play the scenario on one validator, and keep its cluster and explorer running. Yields its report."""
    command = [sys.executable, "-m", "p2pledger", *DEMO, "-n", "1", "-d", directory, "--json", "--explorer", "--stay"]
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


if __name__ == "__main__":
    main()
