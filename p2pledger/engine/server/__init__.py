"""A node as a process: sockets, files and the clock around one ``Peer``."""

import sys
from types import ModuleType
from typing import TYPE_CHECKING, Any

from p2pledger._compat.imports import moved_names
from p2pledger.engine.directory.config import (
    PeerAddress,
    ServerConfig,
    load_config,
    load_genesis,
    load_keypair,
    write_config,
    write_node_directory,
)

if TYPE_CHECKING:
    from p2pledger.engine.server.serve import serve

__all__ = [
    "PeerAddress",
    "ServerConfig",
    "load_config",
    "load_genesis",
    "load_keypair",
    "serve",
    "write_config",
    "write_node_directory",
]


class _Package(ModuleType):
    """Loads ``serve`` on first use, since most processes only read a node's files."""

    @property
    def serve(self) -> Any:
        from p2pledger.engine.server.serve import serve

        return serve

    @serve.setter
    def serve(self, file: ModuleType) -> None:
        """Keep ``serve`` bound to the function when Python assigns the submodule of the same name."""


sys.modules[__name__].__class__ = _Package

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
