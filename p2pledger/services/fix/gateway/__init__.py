"""The FIX gateway: trading orders, market data, trade capture, allocation and drop copy (docs/integrating/fix.md).

A *tenant* is one party with its key and its FIX sessions. Each request passes three steps, and each step commits its
work to the store, so the process may die at any moment:

    ``intake.py``      checks a message, and stores it as a request together with its sequence number
    ``rounds.py``      signs a session's requests, stores the transactions, submits them and answers refusals
    ``following.py``   turns the ledger's final executions into reports, together with the stream's cursor

``executions.py`` reads that stream from the node, and from an index to catch up. ``fills.py`` adds parties and dates.
``orders.py`` and ``post_trade.py`` translate requests into operations, with the readers of ``fields.py`` and the
look-ups of ``market.py``; ``field_table.py`` says which fields they take. ``mass_cancel.py`` makes the gateway's own
cancellations, for the orders of ``selection.py``. ``reports.py`` writes the answers. ``records.py`` reads and saves a
tenant's rows, which ``rows.py`` keeps and ``identifiers.py`` finds.

Requests that change nothing are not stored. ``inquiries.py`` answers them, with ``security_list.py`` and
``market_data.py``.

``server.py`` runs all tenants of a ``config.py``; ``credentials.py`` and ``starter.py`` make passwords, certificates
and a first file.
"""
