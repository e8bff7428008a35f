"""The books of income follow spot trades between an ex-date and its record date, whatever disturbs them."""

import pytest

from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from tests.market.market_world import CASH
from tests.market.walk.episode_runs import play
from tests.market.walk.episodes import DISTURBANCES, ISSUER, MARKET


def spot_sales(episode):
    room, day, asset, (seller, middle, buyer) = episode.room, episode.day, episode.asset, episode.parties
    terms = ActionKind.DIVIDEND, asset, 4, CASH, 7, day + 1, day + 2, MARKET
    dividend = AnnounceAction(ISSUER, room.salt(), *terms, ex_day=day + 1)
    episode.send(
        0, Issue(asset, seller, 100), *(Issue(CASH, each, 1_000) for each in (ISSUER, middle, buyer)), dividend
    )
    episode.send(0, FundAction(dividend.id, CASH, room.pick((500, 77))))
    episode.send(episode.at(1, 9), Transfer(seller, middle, asset, 21), Transfer(middle, seller, CASH, 50))
    offer = PlaceOffer(middle, room.salt(), asset, 1, CASH, 2, 9, episode.at(3, 0), b"")
    episode.send(episode.at(1, 10), offer, TakeOffer(offer.id, buyer, 9))
    episode.critical_ms += [episode.at(2, 0), episode.at(2, 14)]
    for _ in range(5):
        episode.send(episode.at(3, 15))


@pytest.mark.slow
def test_spot_trades_without_the_dividend():
    counts = [play(spot_sales, [each], seed).tally.others for seed, each in enumerate(dict.fromkeys(DISTURBANCES))]
    assert sum(each["spot trades without the dividend"] for each in counts) > 4
    assert any(each["corporate actions reconciled with market claims"] for each in counts)
