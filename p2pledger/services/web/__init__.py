"""The HTTP API: a separate process beside a node (docs/integrating/http-api.md).

It reads the node's index and block log directly, so readers cost the node nothing. Only submission, simulation, proofs
and health use a session with the node.

    records.py      dataclasses as JSON, and their JSON schemas
    read_context.py the height, reader and deadline of a request
    resources.py    how a handler becomes a resource
    market.py, chain.py, attention.py, ...    the resources
    extensions.py   the pages that features declare
    openapi.py      their description, generated from the same dataclasses
    tokens.py       bearer tokens
    problems.py     errors as RFC 9457 problem details
    guard.py        hosts, origins, prefixes and limits
    app.py          the application
    serving.py      the process
    launcher.py     starts that process for a cluster or a demo
    static/         the explorer (docs/start/explorer.md)
"""
