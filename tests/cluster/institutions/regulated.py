"""A founded network with two regulators, an auditor, a broker and a bank."""

from tests.cluster.institutions.market import KEEPER, Market, issue_cash, pay


def found(market: Market, *options: str) -> Market:
    market.init("A", *KEEPER, "--index")
    roles = {"FSA": "regulator", "Court": "regulator", "Birch": "broker", "Audit": "auditor", "Elm": "bank"}
    for name, role in roles.items():
        market.at(name, "node", "init", name, "--kind", "client", "--role", role)
    market.found(["A", *roles], *options)
    market.start("A")
    market.healthy("A")
    issue_cash(market)
    pay(market, "A", "A", "Birch", 10)
    return market
