"""``python -m p2pledger.server DIRECTORY``: one node as a process (``process.py``).

A local cluster passes ``--fork-server`` to start several nodes from this process (``fork_server.py``).
"""

import gc
import sys

if __name__ == "__main__":
    gc.disable()  # Nothing of what is imported is garbage. To look for some takes a fifth of the start.
    from p2pledger.engine.application import application_or_default
    from p2pledger.engine.server.hosting.fork_server import serve
    from p2pledger.engine.server.hosting.process import main

    application_or_default(None)
    gc.freeze()
    gc.enable()
    sys.exit(serve(main) if sys.argv[1:2] == ["--fork-server"] else main())
