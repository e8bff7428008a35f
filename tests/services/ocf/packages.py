"""A small invented company as an OCF package, and the way of a package through a ``World``."""

import json
from copy import deepcopy
from dataclasses import replace

from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.market.cap_table import MAX_IMPORTED, ImportedHolding, ImportHistory, IssueImported
from p2pledger.primitives.market.cap_table_events import decode_event
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.responses.cap_table import CapTable, Grants, Records
from p2pledger.primitives.text.dates import day_of_text
from p2pledger.services.ocf.export import package_of
from p2pledger.services.ocf.importer import made_up_isin
from p2pledger.services.ocf.package import Package, files_of, read_package, write_files
from p2pledger.services.ocf.recorder import Identities
from p2pledger.services.ocf.replay import Replay
from p2pledger.services.ocf.translation import translate
from tests.market.features.cap_table.company import ISSUER, define, journal, table
from tests.market.market_world import DAY_MS, START_MS, account, founded

TODAY = START_MS // DAY_MS


def stock(date, label, holder, quantity, share_class="common", **more):
    return transaction(
        "STOCK_ISSUANCE", date, label, custom_id=label, stakeholder_id=holder, stock_class_id=share_class,
        quantity=str(quantity), share_price=yuan("0.001"), security_law_exemptions=[], stock_legend_ids=[], **more,
    )  # fmt: skip


def grant(date, label, holder, quantity, **more):
    terms = {"compensation_type": "OPTION", "exercise_price": yuan("0.5"), "expiration_date": None}
    terms |= {"stock_plan_id": "plan", "termination_exercise_windows": [], **more}
    return transaction(
        "EQUITY_COMPENSATION_ISSUANCE", date, label, custom_id=label, stakeholder_id=holder, quantity=str(quantity),
        security_law_exemptions=[], **terms,
    )  # fmt: skip


def transaction(kind, date, security="", **fields):
    named = {"security_id": security} if security else {}
    return {"id": f"{kind} {security} {date}", "object_type": f"TX_{kind}", "date": date, **named, **fields}


def yuan(amount):
    return {"amount": amount, "currency": "CNY"}


def ratio(numerator, denominator=1):
    return {"numerator": str(numerator), "denominator": str(denominator)}


def conversion(numerator, denominator=1):
    terms = {"conversion_price": yuan("1"), "ratio": ratio(numerator, denominator), "rounding_type": "FLOOR"}
    return {"type": "RATIO_CONVERSION", **terms}


def _class(name, kind, **more):
    return {
        "id": name, "object_type": "STOCK_CLASS", "name": name.title(), "class_type": kind, "seniority": "1",
        "default_id_prefix": f"{name[0].upper()}-", "initial_shares_authorized": "100000",
        "votes_per_share": "1", **more,
    }  # fmt: skip


_QUARTERS = {"length": 3, "type": "MONTHS", "occurrences": 4, "day_of_month": "31_OR_LAST_DAY_OF_MONTH"}
_CONDITIONS = [
    {"id": "start", "quantity": "0", "trigger": {"type": "VESTING_START_DATE"}, "next_condition_ids": ["quarters"]},
    {
        "id": "quarters",
        "portion": ratio("12.5", 100),
        "trigger": {"type": "VESTING_SCHEDULE_RELATIVE", "period": _QUARTERS, "relative_to_condition_id": "start"},
        "next_condition_ids": ["launch"],
    },
    {
        "id": "launch",
        "portion": {**ratio(1, 2), "remainder": True},
        "trigger": {"type": "VESTING_EVENT"},
        "next_condition_ids": [],
    },
]
_VESTINGS = [{"date": "2022-06-01", "amount": "20"}]
_SPLIT = transaction("STOCK_CLASS_SPLIT", "2024-01-10", stock_class_id="common", split_ratio=ratio(3, 2))
_ISSUER = {
    "id": "lantern", "object_type": "ISSUER", "legal_name": "Lantern Works", "formation_date": "2020-01-02",
    "country_of_formation": "CN",
}  # fmt: skip
_ITEMS = {
    "stakeholders": [
        {"id": name, "object_type": "STAKEHOLDER", "name": {"legal_name": title}, "stakeholder_type": "INDIVIDUAL"}
        for name, title in (("alice", "Founder One"), ("bob", "Employee Two"), ("carol", "Investor Three"))
    ],
    "stock_classes": [
        _class(
            "preferred",
            "PREFERRED",
            conversion_rights=[{"conversion_mechanism": conversion(2), "converts_to_stock_class_id": "common"}],
        ),
        _class("common", "COMMON"),
    ],
    "stock_plans": [
        {
            "id": "plan", "object_type": "STOCK_PLAN", "plan_name": "Plan", "initial_shares_reserved": "2000",
            "stock_class_ids": ["common"],
        }
    ],
    "vesting_terms": [
        {
            "id": "terms", "object_type": "VESTING_TERMS", "name": "Terms", "description": "Quarters, then a launch",
            "allocation_type": "FRONT_LOADED", "vesting_conditions": _CONDITIONS,
        }
    ],
    "transactions": [
        # Out of order, also within a day.
        transaction(
            "STOCK_REPURCHASE", "2021-03-01", "C-3", quantity="1000", price=yuan("2"), balance_security_id="C-4"
        ),
        transaction(
            "STOCK_TRANSFER", "2021-03-01", "C-1", quantity="3000", resulting_security_ids=["C-2"],
            balance_security_id="C-3",
        ),
        stock("2020-01-02", "C-1", "alice", 10_000),
        stock("2021-03-01", "C-2", "carol", 3_000),
        stock("2021-03-01", "C-3", "alice", 7_000),
        stock("2021-03-01", "C-4", "alice", 6_000),
        stock("2021-06-01", "P-1", "carol", "500.5", "preferred"),
        grant("2022-01-15", "E-1", "bob", 1_000, vesting_terms_id="terms"),
        transaction("VESTING_START", "2021-11-30", "E-1", vesting_condition_id="start"),
        grant("2022-01-15", "E-2", "bob", 100, expiration_date="2022-12-31"),
        grant("2022-02-01", "E-3", "bob", 50, compensation_type="RSU", exercise_price=None, vestings=_VESTINGS),
        transaction(
            "EQUITY_COMPENSATION_EXERCISE", "2022-07-01", "E-1", quantity="200", resulting_security_ids=["C-5"]
        ),
        stock("2022-07-01", "C-5", "bob", 200),
        transaction("VESTING_EVENT", "2023-02-01", "E-1", vesting_condition_id="launch"),
        transaction("VESTING_ACCELERATION", "2023-03-01", "E-1", quantity="50", reason_text="A bonus"),
        transaction("EQUITY_COMPENSATION_CANCELLATION", "2023-04-01", "E-1", quantity="100", reason_text="Part time"),
        transaction(
            "STOCK_CONVERSION", "2023-05-01", "P-1", quantity_converted="100.5", resulting_security_ids=["C-6"],
            balance_security_id="P-2",
        ),
        stock("2023-05-01", "C-6", "carol", 201),
        stock("2023-05-01", "P-2", "carol", 400, "preferred"),
        transaction(
            "STOCK_REISSUANCE", "2024-01-10", "C-4", resulting_security_ids=["C-7"], split_transaction_id=_SPLIT["id"]
        ),
        stock("2024-01-10", "C-7", "alice", 9_000),
        _SPLIT,
        transaction(
            "STOCK_CLASS_CONVERSION_RATIO_ADJUSTMENT", "2024-01-10", stock_class_id="preferred",
            new_ratio_conversion_mechanism=conversion(3),
        ),
        transaction("STOCK_PLAN_POOL_ADJUSTMENT", "2024-06-01", stock_plan_id="plan", shares_reserved="4000"),
        transaction(
            "STOCK_CLASS_AUTHORIZED_SHARES_ADJUSTMENT", "2024-06-01", stock_class_id="common",
            new_shares_authorized="200000",
        ),
        transaction("WARRANT_ISSUANCE", "2024-07-01", "W-1", stakeholder_id="carol"),
    ],
}  # fmt: skip


def lantern(path, *more, change=lambda items: None, issuer=_ISSUER):
    """Write the company with further transactions, after ``change`` has edited its objects. Return the path."""
    items = deepcopy(_ITEMS)
    items["transactions"] += deepcopy(more)
    change(items)
    write_files(files_of(issuer, items, "2025-01-01", "2025-01-01T00:00:00Z"), path)
    return path


class Imported:
    """A package translated for the issuer of a ``World``. Stakeholders with ids of accounts keep these."""

    def __init__(self, path, today=TODAY, ignored=(), drops_fractions=True):
        ignored = (*ignored, "split_fractions") if drops_fractions else ignored  # The split of ``lantern`` leaves one.
        self.package, self.names = path if isinstance(path, Package) else read_package(path), {}
        identities = Identities(ISSUER, self.account, self.asset, lambda currency: asset_id(f"{currency}@ICBC"))
        self.plan = translate(self.package, identities, today, ignored)
        self.package.raise_errors()
        self.warnings, self.omitted = self.package.warnings.lines(), self.package.omitted.lines()

    def account(self, identifier):
        members = ("alice", "bob", "carol", "dave")
        order = [item.id for item in self.package.items["stakeholders"]]
        found = bytes.fromhex(identifier) if len(identifier) == 64 else account(members[order.index(identifier)])
        self.names[found] = identifier
        return found

    def asset(self, identifier):
        found = asset_id(identifier if "@" in identifier else f"{made_up_isin('test', identifier)}@CSDC")
        self.names[found] = identifier
        return found

    def at(self, date):
        entries = [(each.day, each.event) for each in self.plan.entries]
        return replay(entries, {self.asset(name): each for name, each in self.plan.decimals.items()}, day_of_text(date))

    def entered(self):
        """Return a world with the company on its ledger."""
        world, entries = founded(rules_version=NEWEST_RULES), self.plan.entries
        for name, decimals in self.plan.decimals.items():
            define(world, self.asset(name), decimals)
        for first in range(0, len(entries), MAX_IMPORTED):
            world.do(ImportHistory(ISSUER, first + 1, entries[first : first + MAX_IMPORTED]), "issuer")
        holdings = (ImportedHolding(each.asset, each.account) for each in table(world).stakes if each.shares != "0")
        world.do(IssueImported(ISSUER, tuple(holdings)), "issuer")
        return world


def replay(entries, decimals, day):
    made = Replay(ISSUER, decimals)
    for made.day, event in (each for each in entries if each[0] <= day):
        made.apply(decode_event(event))
    made.day = day
    return made


def summary(made):
    """Return all that the views say of a replayed company, but for the shape of its journal."""
    found = made.respond(CapTable, "cap_table", ISSUER, b"")
    grants = sorted(made.respond(Grants, "option_grants", ISSUER, 0, b"").lines, key=lambda each: each.label)
    records = {each.label: each for each in made.respond(Records, "cap_table_records", ISSUER, 0, b"").lines}
    return replace(found, name="", entries=0, classes=frozenset(found.classes)), grants, records


def cancel(security, quantity, date="2024-08-01", kind="STOCK", **more):
    return transaction(f"{kind}_CANCELLATION", date, security, quantity=str(quantity), reason_text="", **more)


def exported(world, path):
    write_files(package_of(table(world), journal(world), {}), path)
    return path


def documents(folder):
    return [json.loads(path.read_text()) for path in sorted(folder.iterdir())]
