"""Runs the commands of one host. Each is a process of its own, forked from this one, which has done the imports.

That saves a second for each of a hundred commands. A line of input is the arguments as JSON; a line of output is
[exit code, stdout, stderr]. The only argument is the seconds after which a command is killed.
"""

import gc
import json
import os
import signal
import sys
from importlib import import_module
from tempfile import TemporaryFile

from typer.testing import CliRunner

from p2pledger.cli import main
from p2pledger.cli.app import app

for module in "p2pledger.cli.operating.node", "p2pledger.cli.shared.sending", "p2pledger.cluster.status":
    import_module(module)
CliRunner().invoke(app, ["node", "status", "--wait", "never"])  # Typer loads more when it first parses options.
gc.freeze()

for line in sys.stdin:
    with TemporaryFile("w+") as data, TemporaryFile("w+") as talk:
        if not (child := os.fork()):
            signal.alarm(int(sys.argv[1]))
            for number, stream in enumerate((os.open(os.devnull, os.O_RDONLY), data.fileno(), talk.fileno())):
                os.dup2(stream, number)
            sys.argv = ["p2pledger", *json.loads(line)]
            sys.exit(main())
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        data.seek(0)
        talk.seek(0)
        print(json.dumps([code, data.read(), talk.read()]), flush=True)
