"""A small market on a real node, with a case for each audit rule, awkward names, and extreme amounts."""

import shutil
from contextlib import closing
from datetime import UTC, datetime, timedelta
from itertools import count
from pathlib import Path

from p2pledger import sync
from p2pledger.client.access.consortium import Consortium, MemberPlan
from p2pledger.engine.directory.config import INDEX_FOLDER, load_config, load_genesis, load_keypair
from p2pledger.engine.storage.final_blocks import FinalBlockReader
from p2pledger.market.index.follower import Follower
from p2pledger.market.index.store import Index
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.names import genesis_account_id, opened_account_id
from p2pledger.primitives.policies import Policy

BOND, SHARE, CASH = "CND100000017@CSDC", "CNE100000007@CSDC", "CNY@ICBC"
FINE, HUGE = "XAU@ICBC", "IRR@ICBC"
FUND = "中国工商银行股份有限公司－华泰柏瑞沪深300交易型开放式指数证券投资基金"
FORMULAS = ("=1+1", "+2*3", "-4+5", "@SUM(6,7)", "'quoted", "00123", "10-12", "8E5")
PLAIN = (FUND, 'x";=8+9,"y')
MEMBERS = (MemberPlan("CSRC", ("regulator",)), MemberPlan("CBIRC", ("regulator",)), MemberPlan("auditor", ("auditor",)))


def node_of(directory: Path) -> Path:
    return next((directory / "nodes").iterdir())


def rebuild_index(node: Path) -> None:
    """Deletes the index of a node that has stopped, and makes it again as its process would."""
    shutil.rmtree(node / INDEX_FOLDER, ignore_errors=True)
    genesis = load_genesis(node)
    with (
        closing(FinalBlockReader(node, genesis.network_id, load_keypair(node).public_key)) as finals,
        closing(Index(node / INDEX_FOLDER, genesis.network_id)) as index,
    ):
        follower = Follower(load_config(node), genesis, finals, index)
        while follower.behind:
            follower.advance()


def play(directory: Path) -> Path:
    """At the end it is two days and several epochs later, and each member may read only what concerns it."""
    parameters = Parameters(epoch_blocks=20)
    with sync.Cluster(1, seed=7, index=True, directory=directory, members=MEMBERS, parameters=parameters) as cluster:
        ledger = cluster.ledger("broker-1")
        key = Consortium.load(directory).keypair("CSDC").public_key
        market, salts = ledger.market, count()
        now = datetime.now(UTC)
        noon = (now + timedelta(days=1)).replace(hour=12)
        cluster.advance(noon - now)  # No midnight comes in between.

        def opened() -> str:
            salt = next(salts).to_bytes(16, "big")
            market.open(opener="CSDC", salt=salt.hex(), policy=f"1 of {key.hex()}").check()
            return opened_account_id(genesis_account_id("CSDC"), salt, Policy.of(key).values()).hex()

        for name in (*PLAIN, *FORMULAS):
            account = opened()
            market.register_party(
                sponsor="CSDC", party=account, name=name, lei="", country="CN", roles="investor"
            ).check()
            ledger.transfer("broker-3", account, CASH, "0.10").check()
        ledger.transfer("broker-3", opened(), CASH, "0.07").check()
        own = opened()
        market.register_account(account=own, owner="broker-4", custodian="CSDC", tier="investor", kind="own").check()
        ledger.transfer("broker-1", own, CASH, "0.04").check()
        for asset, decimals in ((FINE, 18), (HUGE, 0)):
            market.define(asset=asset, kind="money", decimals=decimals, issuer="ICBC", name=asset).check()
            market.issue(asset=asset, target="broker-3", amount=f"{2**64 - 1} units").check()
            ledger.transfer("broker-3", "broker-4", asset, "1 unit").check()
        ledger.trade("broker-1", "broker-2", BOND, 50, price=f"5012.50 {CASH}").check()
        ledger.trade("broker-2", "broker-1", BOND, 50, price=f"5013.00 {CASH}").check()
        ledger.transfer("broker-1", FUND, SHARE, 250_000).check()
        market.lock(account="broker-1", asset=CASH, amount="7.25", controller="broker-3").check()
        terms = {"origin": "party", "trade_day": str(noon.date()), "settle_day": str(noon.date()), "tolerance": 0}
        for by, other, reference, legs in (
            ("broker-3", "broker-2", "SHORT", [f"broker-3,broker-2,{BOND},1500000", f"broker-2,broker-3,{CASH},1.00"]),
            ("broker-2", "broker-3", "SHORT", [f"broker-3,broker-2,{BOND},1500000", f"broker-2,broker-3,{CASH},1.00"]),
            ("broker-1", "broker-2", "TWICE", [f"broker-1,broker-2,{BOND},1", f"broker-2,broker-1,{CASH},1.00"]),
            ("broker-1", "broker-2", "TWICE", [f"broker-1,broker-2,{BOND},2", f"broker-2,broker-1,{CASH},2.00"]),
        ):
            market.instruct(by=by, counterparty=other, reference=reference, leg_count=2, legs=legs, **terms).check()
        order = {"authority": "CSRC", "approver": "CBIRC", "party": "broker-4", "asset": SHARE, "document": "5a" * 32}
        market.order(power="forced_transfer", quantity=9, target="broker-2", **order).check()
        market.order(power="freeze", quantity="all", **order).check()
        assert not ledger.transfer("broker-4", "broker-2", SHARE, 1).ok
        cluster.advance(timedelta(days=1))
        for keeper in ("CSDC", "CCDC"):
            market.trust_issuer(by="CCDC", topic="readers", issuer=keeper, on=True).check()
            market.issue_claim(issuer=keeper, subject=keeper, topic="readers", value="entitled").check()
    rebuild_index(node_of(directory))  # It may not have seen the last block.
    return directory
