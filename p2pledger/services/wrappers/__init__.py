"""The base classes of ``sync`` and ``aio``. They also wrap clusters and relayers, so they lie above the client."""
