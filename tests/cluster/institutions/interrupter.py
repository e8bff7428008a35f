"""Runs commands that get a signal in the middle of their writes. It forks for each, which saves the imports.

Each line of its input is [words, directory, signal, step]. The command sends itself the signal just before that step,
which is a sync, a commit or a part of the index's pruning.
The answer is [exit code, output], with the negated signal if that has ended the command.
"""

import json
import os
import sys
from itertools import count
from tempfile import TemporaryFile

import p2pledger.cli.operating.node
from p2pledger.engine import system
from p2pledger.engine.storage.database import Connection
from p2pledger.market.index.store import Index


def run_command(words, directory, number, step):
    steps = count()

    def with_signal(write):
        def run(*arguments):
            if next(steps) == step:
                os.kill(os.getpid(), number)
            return write(*arguments)

        return run

    system.sync_file, Connection.commit = with_signal(system.sync_file), with_signal(Connection.commit)
    Index.prune, Index.shrink = with_signal(Index.prune), with_signal(Index.shrink)
    os.chdir(directory)
    sys.argv = ["p2pledger", *words]
    p2pledger.cli.main()


if __name__ == "__main__":
    for line in sys.stdin:
        output = TemporaryFile()  # noqa: SIM115
        if not (pid := os.fork()):
            for descriptor in 1, 2:
                os.dup2(output.fileno(), descriptor)
            output.close()
            run_command(*json.loads(line))
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        with output:
            output.seek(0)
            print(json.dumps([code, output.read().decode()]), flush=True)
