"""SIGTERM ends a command although nobody reads its output."""

import fcntl
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.commands import environment
from tests.polling import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")]


@pytest.mark.parametrize(
    ("words", "streams"), [("--help", ["stdout"]), ("docs operating/running-a-network", ["stdout", "stderr"])]
)
def test_sigterm_ends_a_command_whose_reader_has_stalled(words, streams):
    reader, writer = os.pipe()
    os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_SETPIPE_SZ, 4_096)))
    program, env = [sys.executable, "-m", "p2pledger", *words.split()], environment(PYTHONUNBUFFERED="")
    with subprocess.Popen(program, env=env, **dict.fromkeys(streams, writer)) as command:
        try:
            wait_until(lambda: "pipe" in Path(f"/proc/{command.pid}/wchan").read_text())
            command.terminate()
            assert command.wait(10) == -signal.SIGTERM
        finally:
            command.kill()
            os.close(reader)
            os.close(writer)
