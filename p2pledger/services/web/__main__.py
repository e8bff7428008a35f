"""``python -m p2pledger.services.web FOLDER DESCRIPTOR``: serves a node's HTTP API on an inherited listening socket.

``launcher.py`` starts it. It exits when its standard input closes, so it never outlives its parent.
"""

from __future__ import annotations

import gc
import logging
import signal
import socket
import sys
from pathlib import Path

if __name__ == "__main__":
    gc.disable()  # Nothing of what is imported is garbage.

import trio

from p2pledger.engine.server.hosting.children import end_with_parent
from p2pledger.engine.server.hosting.runner import LOG_FORMAT
from p2pledger.services.web.serving import give_way, serve


def main() -> None:
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    logging.basicConfig(level=logging.INFO, format=LOG_FORMAT)
    give_way()
    end_with_parent()
    trio.run(serve, Path(sys.argv[1]), socket.socket(fileno=int(sys.argv[2])), lambda address: None, trio.sleep_forever)


if __name__ == "__main__":
    gc.freeze()
    gc.enable()
    main()
