"""The ledger over HTTP: a process of its own beside a node (docs/integrating/http-api.md).

It reads the market from the index of the node and blocks from its block log, so whoever reads costs the node nothing.
Only what needs the node itself goes there over a session: submission, simulation, proofs.

    records.py      records as JSON, and the schema of that JSON, from one walk over their fields
    read_context.py the height, reader and deadline of a request
    resources.py    how a question and its answer become a resource, and the list of all of them
    market.py, chain.py, network.py, ...    the resources
    openapi.py      their description, made from the same dataclasses
    tokens.py       who asks
    problems.py     what is wrong, as RFC 9457 says it
    guard.py        hosts, origins, prefixes and limits
    app.py          all of this as one application
    serving.py      the process
    launcher.py     the same process, started for a cluster or a demonstration
    static/         the explorer (docs/start/explorer.md)
"""

from typing import TYPE_CHECKING

from p2pledger._moved import moved_names

if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)
