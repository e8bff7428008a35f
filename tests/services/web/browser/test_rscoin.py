"""A money's RSCoin notes in the explorer."""

import pytest
from selenium.webdriver import Chrome

from p2pledger.cluster.index_folder import folder_of
from p2pledger.lab.demo.rscoin import CENTRAL_BANK, MONEY
from p2pledger.sync import Cluster
from tests.services.web.browser.conftest import Page
from tests.services.web.conftest import served

pytestmark = pytest.mark.slow


def test_a_money_shows_its_reserve_and_its_mintettes(driver: Chrome) -> None:
    with Cluster(1, seed=7, index=True, processes=False, members=[CENTRAL_BANK]) as cluster:
        market = cluster.ledger().market
        market.define(asset=MONEY, kind="money", decimals=2, issuer="PBOC", name="Yuan").check()
        market.authorise_money(central_bank="PBOC", asset=MONEY, kind="base").check()
        market.issue(asset=MONEY, target="broker-1", amount="100").check()
        shard = {"mintettes": [f"{at:064x},mint-{at},7501" for at in range(4)], "roots": f"{0:064x},0"}
        market.open_rscoin_period(central_bank="PBOC", asset=MONEY, period=1, **shard).check()
        market.issue_rscoin(source="broker-1", asset=MONEY, amount="12.34", owner="11" * 32).check()
        height = market.end_rscoin(central_bank="PBOC", asset=MONEY).check().height
        with served(folder_of(cluster.directory)) as web:
            web.reach(height)
            page = Page(driver, web.address)
            page.open(f"?instrument={MONEY}")
            for words in ("Reserve now", "12.34", "mint-3:7501", "Redeem before"):
                page.sees(words)
