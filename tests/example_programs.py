"""Runs the programs in ``examples/``."""

import subprocess
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
EXAMPLES = sorted(REPOSITORY.glob("examples/*.py"))


def assert_runs(python, example, folder, environment):
    """It ends by itself with exit code 0, prints a result and no warning, and leaves no file."""
    folder.mkdir()
    fonts = Path.home() / ".cache/matplotlib"  # Its own cache is no file of the example's.
    done = subprocess.run(
        [python, example],
        cwd=folder,
        env={**environment, "HOME": str(folder), "TMPDIR": str(folder), "MPLCONFIGDIR": str(fonts)},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert (done.returncode, done.stderr) == (0, ""), f"{example.name}\n{done.stdout}{done.stderr}"
    assert done.stdout
    assert list(folder.iterdir()) == []
