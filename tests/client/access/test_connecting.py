"""A program speaks to a market in names, texts and decimal numbers."""

from decimal import Decimal
from pathlib import Path

import pytest
import trio

import p2pledger
from p2pledger import Cluster, Reason, Refused
from p2pledger.cluster.supervisor import supervise
from p2pledger.primitives.errors import InvalidInput

pytestmark = pytest.mark.slow

BOND, MONEY = "CND100000017@CSDC", "CNY@ICBC"


async def test_a_ledger_trades_by_names_and_decimal_amounts(tmp_path: Path) -> None:
    directory = tmp_path / "ledger"
    async with Cluster(1, seed=7, directory=directory) as cluster, trio.open_nursery() as nursery:
        await nursery.start(supervise, cluster)
        async with p2pledger.connect(directory, member="broker-1") as ledger:
            before = {name: await ledger.holdings(name) for name in ("broker-1", "broker-2")}
            outcome = await ledger.trade("broker-1", "broker-2", BOND, 50, price="5,012.50 CNY@ICBC")
            assert outcome.check().ok
            after = {name: await ledger.holdings(name) for name in before}
            moved = {
                name: (after[name][BOND] - was[BOND], after[name][MONEY] - was[MONEY]) for name, was in before.items()
            }
            assert moved == {"broker-1": (-50, Decimal("5012.50")), "broker-2": (50, Decimal("-5012.50"))}

            assert (await ledger.transfer("broker-2", "broker-1", MONEY, Decimal("0.25"))).ok
            assert (await ledger.transfer("broker-2", "broker-1", MONEY, 2)).ok
            assert (await ledger.holdings("broker-1"))[MONEY] == after["broker-1"][MONEY] + Decimal("2.25")

            refused = await ledger.transfer("broker-1", "broker-2", BOND, 10**12)
            assert refused.reason is Reason.INSUFFICIENT_FREE
            with pytest.raises(Refused):
                refused.check()
            legs = "broker-1,broker-2,CND100000017@CSDC,100; broker-2,broker-1,CNY@ICBC,10125.50"
            instructed = await ledger.do(
                "instruct", by="broker-1", counterparty="broker-2", origin="party", reference="T-1",
                trade_day="2026-01-05", settle_day="2099-01-05", tolerance=0, leg_count=2, legs=legs,
            )  # fmt: skip
            assert instructed.ok
            assert (await ledger.market.set_hold(instruction="T-1", party="broker-1", on=True)).ok
            hours = {"opening_minute": "08:00", "cut_off_minute": "18:00", "settlement_minute": "16:00"}
            calendar = await ledger.market.set_calendar(
                by="CCDC", name="XETRA", zone="Europe/Berlin", weekend="sat,sun", late="refuse", **hours
            )
            assert calendar.ok
            salt, offer = "00" * 16, {"by": "broker-1", "gives": BOND, "takes": MONEY, "taker": "broker-2"}
            placing = {
                **offer,
                "gives_amount": 1,
                "takes_amount": "9.50",
                "lots": 1,
                "expires_ms": "2099-01-05T00:00:00Z",
            }
            placed = await ledger.operation("place_offer", salt=salt, **placing)
            assert (await ledger.market.place_offer(salt=salt, **placing, once="O-1")).ok
            gone = [await ledger.market.withdraw_offer(offer=placed.id.hex(), by="broker-1", once="O-2") for _ in "12"]
            assert gone[0].ok
            assert gone[0] == gone[1], "it is asked for again when there is no offer any more"
            for wrong, why in (
                (ledger.transfer("broker-1", "broker-2", MONEY, 0.1), "a float is not exact"),  # type: ignore[arg-type]
                (ledger.transfer("broker-9", "broker-2", MONEY, 1), "there is no account 'broker-9'"),
                (ledger.trade("broker-1", "broker-2", BOND, 1, price="5012.50"), "is not a price"),
                (ledger.do("transfer", source="broker-1"), "is missing"),
                (ledger.do("trade", seller="broker-1"), "field buyer is missing"),
                (ledger.do("transfr", source="broker-1"), "Did you mean transfer"),
                (ledger.do(5), "operation is 5"),  # type: ignore[arg-type]
                (ledger.market.affirm(instruction="T-7", account="broker-2"), "there is no instruction T-7"),
            ):
                with pytest.raises(InvalidInput, match=why):
                    await wrong
        [node] = cluster.nodes
        host, port = cluster.address(node)
        own = directory / "keys" / "broker-3.json"
        async with p2pledger.connect(host=host, port=port, genesis=directory, keys=[own]) as ledger:
            assert (await ledger.transfer("broker-3", "broker-1", BOND, 1)).ok
            with pytest.raises(InvalidInput, match="broker-1 has to sign"):
                await ledger.transfer("broker-1", "broker-3", BOND, 1)
        with pytest.raises(InvalidInput, match="connection arguments are incomplete"):
            async with p2pledger.connect(host=host, port=port):
                pass
        nursery.cancel_scope.cancel()
