"""``python -m p2pledger.server DIRECTORY``: one node as a process (``process.py``)."""

import gc
import sys

from p2pledger._compat.imports import moved_names

if __name__ == "__main__":
    gc.disable()  # Nothing of what is imported is garbage. To look for some takes a fifth of the start.
    from p2pledger.engine.server.process import main

    gc.freeze()
    gc.enable()
    sys.exit(main())

__getattr__ = moved_names(__name__)
