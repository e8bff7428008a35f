"""A node as a process: sockets, files and the clock around one ``Peer``."""
