"""The books of income follow spot trades between an ex-date and its record date, whatever disturbs them."""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.market.actions import ActionKind, AnnounceAction, FundAction
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from p2pledger.primitives.market.reorganisations import ReorganisationKind
from tests.market.market_world import CASH
from tests.market.walk.episode_runs import play
from tests.market.walk.episodes import DISTURBANCES, ISSUER, MARKET
from tests.market.walk.reorganisations import draw_terms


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
    again = replace(offer, by=seller)
    episode.send(episode.at(1, 11), again, TakeOffer(again.id, buyer, 1, CASH, 2, asset, 1, cum_only=True))
    episode.critical_ms += [episode.at(2, 0), episode.at(2, 14)]
    for _ in range(5):
        episode.send(episode.at(3, 15))


def sales_without_the_bonus(episode):
    """Sales by each route over the ex-date and record date of a bonus issue. One seller may be short until later."""
    room, day, asset, (seller, middle, buyer) = episode.room, episode.day, episode.asset, episode.parties
    terms = draw_terms(room, ReorganisationKind.STOCK_DIVIDEND, asset, asset, day + 1)
    terms = replace(terms, ex_day=day + 1, calendar=MARKET)
    episode.send(0, Issue(asset, seller, 300), *(Issue(CASH, each, 9_000) for each in (ISSUER, middle, buyer)), terms)
    episode.cues.append((episode.at(0, 9), lambda: episode.trade(seller, buyer, 45, day + 2)))
    episode.send(episode.at(1, 9), Transfer(seller, middle, asset, 21), Transfer(middle, seller, CASH, 50))
    offer = PlaceOffer(middle, room.salt(), asset, 1, CASH, 2, 9, episode.at(3, 0), b"")
    episode.send(episode.at(1, 10), offer, TakeOffer(offer.id, buyer, 9))
    for sale in ((seller, buyer, 100, day + 1), (seller, middle, 70, day + 2), (middle, buyer, 60, day + 1)):
        episode.cues.append((episode.at(1, 11), lambda sale=sale: episode.trade(*sale)))
    episode.critical_ms += [episode.at(1, 14), episode.at(2, 0)]
    for time_ms in (episode.at(1, 14), episode.at(2, 0), *[episode.at(2, 15)] * 20):
        episode.send(time_ms)


@pytest.mark.slow
def test_trades_without_the_bonus():
    disturbances = enumerate(dict.fromkeys(DISTURBANCES))
    counts = [play(sales_without_the_bonus, [each], seed).tally.others for seed, each in disturbances]
    assert sum(each["purchases without the bonus"] for each in counts) > 4
    assert sum(each["reorganisations: trades without the bonus"] for each in counts) > 4


@pytest.mark.slow
def test_spot_trades_without_the_dividend():
    counts = [play(spot_sales, [each], seed).tally.others for seed, each in enumerate(dict.fromkeys(DISTURBANCES))]
    assert sum(each["spot trades without the dividend"] for each in counts) > 4
    assert any(each["corporate actions reconciled with market claims"] for each in counts)
