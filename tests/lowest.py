"""``make lowest``: a smoke test of the command line, the web server and a replica at the lowest declared versions.

    python tests/lowest.py FOLDER CONSTRAINTS

It makes an environment in FOLDER with the base dependencies, and runs this checkout in it, with the core that is
already compiled. Indirect dependencies get their versions from the file CONSTRAINTS. A second run has the lowest
Trio beside the locked versions of all others, which is what pip gives a user who already has that Trio.
"""

import json
import os
import re
import subprocess
import sys
import tomllib
import venv
from http.client import HTTPConnection
from pathlib import Path
from tempfile import TemporaryDirectory

REPOSITORY = Path(__file__).resolve().parent.parent
SCRAPE = """
import trio
from p2pledger.engine.server.observability.monitoring import Probe
print(trio.run(Probe("sample").metrics))
"""


def install(folder: Path, constraints: Path, lowest: str = "") -> Path:
    """Install the lowest versions of the dependencies whose names begin with ``lowest``, and lock the others."""
    needed = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["dependencies"]
    pins = [one.replace(">=", "==") for one in needed if one.startswith(lowest)]
    print("lowest:", *pins, flush=True)
    python = folder / "bin/python"
    direct = tuple(re.match(r"[\w-]+", pin)[0] + "==" for pin in pins)
    indirect = folder / "constraints.txt"
    indirect.write_text("\n".join(line for line in constraints.read_text().splitlines() if not line.startswith(direct)))
    pip = [sys.executable, "-m", "pip", "--python", python, "--quiet", "--disable-pip-version-check"]
    subprocess.run([*pip, "install", "--no-compile", "--constraint", indirect, *needed, *pins], check=True)
    [libraries] = folder.glob("lib/python*/site-packages")
    (libraries / "p2pledger.pth").write_text(f"{REPOSITORY}\n")
    return python


def smoke(python: Path, scratch: Path) -> None:
    program = [python, "-m", "p2pledger"]
    options = {"cwd": scratch, "env": {**os.environ, "P2PLEDGER_DIRECTORY": str(scratch / "cluster")}, "text": True}

    def run(line: str, code: int = 0) -> str:
        done = subprocess.run([*program, *line.split()], capture_output=True, timeout=300, **options)
        assert done.returncode == code, f"p2pledger {line}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
        assert "Traceback" not in done.stderr, done.stderr
        return done.stdout

    assert "cluster" in run("--help")
    assert "--seed" in run("cluster up --help")
    run("cluster up --no-such-option", code=2)
    run("cluster up --detach -n 1 --seed 7 --index --no-explorer")
    try:
        run("tx transfer broker-1 broker-2 CNY@ICBC 5")
        assert json.loads(run("holdings broker-2 --json"))
        assert "p2pledger_ready" in subprocess.check_output([python, "-c", SCRAPE], **options)
        with subprocess.Popen([*program, "node", "web", "--port", "0"], stderr=subprocess.PIPE, **options) as web:
            try:
                found = re.search(r"http://127\.0\.0\.1:(\d+)", line := web.stderr.readline())
                assert found, line
                for path, status in (("/", 200), ("/api/v1/parties", 200), ("/api/v1/live", 200), ("/api/v1/x", 404)):
                    connection = HTTPConnection("127.0.0.1", int(found[1]), timeout=60)
                    connection.request("GET", path)
                    response = connection.getresponse()
                    assert (response.status, bool(response.readline())) == (status, True), path
                    connection.close()
            finally:
                web.terminate()
            assert "Traceback" not in (log := web.stderr.read()), log
    finally:
        run("cluster down")
    subprocess.run([python, REPOSITORY / "examples/key_value_store.py"], check=True, timeout=300, **options)
    print("lowest: the command line, the web server and a replica work")


if __name__ == "__main__":
    environment = Path(sys.argv[1]).resolve()
    venv.create(environment, clear=True, symlinks=True)
    for names in "", "trio":
        with TemporaryDirectory() as temporary:
            smoke(install(environment, Path(sys.argv[2]), names), Path(temporary))
