"""Reorganisations in the walks: what is drawn."""

from p2pledger.primitives.market.reorganisations import AnnounceReorganisation, Elect, ReorganisationKind
from tests.ledger.market.market_world import CASH, SHARE, account
from tests.ledger.market.reorganising import outturn


def draw(room, kind):
    """A tender, in which an election is withdrawn at once."""
    terms = AnnounceReorganisation(
        account("issuer"), room.salt(), ReorganisationKind.TENDER, SHARE, room.today, (outturn(CASH, 1),)
    )
    elections = [Elect(holder := room.person(), terms.id, SHARE, 5), Elect(holder, terms.id, SHARE, 0)]
    return [terms, *elections * (kind is Elect)]
