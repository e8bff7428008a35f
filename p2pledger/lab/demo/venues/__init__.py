"""The scenario ``multi_venue_equity``: one share, twelve venues, and the same day settled in four ways.

``plan.py`` says who trades what, ``opening.py`` builds the markets, ``trading.py`` plays the day on a cluster, and
``results.py`` reads from the ledger what came of it. The manual: docs/market/gross-and-net.md.
"""

from typing import Final

NAME: Final = "multi_venue_equity"
