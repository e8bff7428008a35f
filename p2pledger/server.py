"""``python -m p2pledger.server DIRECTORY``: one node as a process (``process.py``)."""

import gc
import sys

if __name__ == "__main__":
    gc.disable()  # Nothing of what is imported is garbage. To look for some takes a fifth of the start.
    from p2pledger.engine.server.hosting.process import main

    gc.freeze()
    gc.enable()
    sys.exit(main())
