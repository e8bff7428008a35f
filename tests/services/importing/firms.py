"""Two firms with their own directories and blotters."""

from dataclasses import replace
from datetime import timedelta

from p2pledger import InvalidInput, Refused, sync
from p2pledger.services.importing import Format, import_market_sync
from tests.services.importing.imports import TODAY
from tests.services.venues.files import directory_of

SELLER, BUYER, BOND = "broker-1", "broker-2", "CND100000017@CSDC"
HEADER = "party,counterparty,side,trade_date,settlement_date,instrument,currency,"
HEADER += "reference,quantity,amount,action,replaces,common_reference"


class Firms:
    def __init__(self, cluster, folder, days=2):
        self.cluster, self.folder, self.due = cluster, folder, TODAY + timedelta(days)
        self.homes = {name: directory_of(cluster, folder / name, name) for name in (SELLER, BUYER)}
        self.opening = cluster.ledger().holdings(BUYER)[BOND]

    def file(self, party, *rows, account="", other="", own_side=True):
        """Write a blotter, or without ``own_side`` a file that names sellers and buyers but no party."""
        usual, side = (BUYER, "sell") if party == SELLER else (SELLER, "buy")
        header, sides = HEADER, f"{account or party},{other or usual},{side}"
        if not own_side:
            header = HEADER.replace("party,counterparty,side", "seller,buyer" if party == SELLER else "buyer,seller")
            sides = sides.rpartition(",")[0]
        lines = [f"{sides},{TODAY},{self.due},{BOND},CNY@ICBC,{row}{',' * (5 - row.count(','))}" for row in rows]
        (path := self.folder / f"{party}.csv").write_text("\n".join([header, *lines]))
        return path

    def load(self, party, *rows, own_side=True, account="", other="", place="", with_mismatches=False, **options):
        """Import a file. Most callers build trade breaks on purpose, so only ``with_mismatches`` lists those."""
        path = self.file(party, *rows, account=account, other=other, own_side=own_side)
        format = Format(defaults={"place_of_trade": place} if place else {})
        report = import_market_sync(path, self.homes[party], format=format, **options)
        return report if with_mismatches else without_mismatches(report)

    def sign_tasks(self, party, *, separate=False):
        """Sign every draft that waits for a party, without reading it. Return the codes of the refusals."""
        refusals = []
        with sync.connect(self.homes[party]) as ledger:
            for draft in ledger.drafts(party):
                try:
                    ledger.sign_posted(draft.id, by=party, separate=separate)
                except (InvalidInput, Refused) as refused:
                    refusals.append(refused.code)
        return refusals

    def open_sub_account(self, broker, customer):
        """Give a broker's customer 100 bonds in a sub-account, and return its name."""
        market = self.cluster.ledger().market
        market.register_account(account=broker, owner=broker, custodian="CSDC", tier="broker", kind="omnibus").check()
        market.allocate(account=broker, source="", target=customer, asset=BOND, amount=100).check()
        market.open_sub_account(account=broker, customer=customer).check()
        return f"{broker}/{customer}"

    def bonds_of(self, customer):
        with sync.connect(self.homes[customer.partition("/")[0]]) as ledger:
            return ledger.holdings(customer)[BOND]

    def delivered(self, days=4):
        self.cluster.advance(timedelta(days))
        self.cluster.ledger().transfer(BUYER, SELLER, "CNY@ICBC", "0.01").check()
        return self.cluster.ledger().holdings(BUYER)[BOND] - self.opening


def without_mismatches(report):
    others = tuple(each for each in report.discrepancies if each.kind != "mismatched")
    count = report.discrepancy_count - len(report.discrepancies) + len(others)
    return replace(report, discrepancies=others, discrepancy_count=count)


def entered(report):
    assert (report.problems, report.breaks) == ((), ())
    return report.tables["trades"].new


def discrepancies(report):
    return {each.reference: each.kind for each in report.discrepancies}
