"""Two firms with their own directories and blotters."""

from datetime import timedelta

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

    def file(self, party, *rows):
        sides = f"{SELLER},{BUYER},sell" if party == SELLER else f"{BUYER},{SELLER},buy"
        lines = [f"{sides},{TODAY},{self.due},{BOND},CNY@ICBC,{row}{',' * (5 - row.count(','))}" for row in rows]
        (path := self.folder / f"{party}.csv").write_text("\n".join([HEADER, *lines]))
        return path

    def load(self, party, *rows, own_side=True, **options):
        return import_market_sync(
            self.file(party, *rows), self.homes[party], format=Format(own_side=own_side), **options
        )

    def delivered(self, days=4):
        self.cluster.advance(timedelta(days))
        self.cluster.ledger().transfer(BUYER, SELLER, "CNY@ICBC", "0.01").check()
        return self.cluster.ledger().holdings(BUYER)[BOND] - self.opening


def entered(report):
    return report.check().tables["trades"].new
