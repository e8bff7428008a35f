"""Contracts on the ledger by commands: agreed upon, looked at, and added up."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.cli.commands import Command
from tests.cli.market import Place, after

pytestmark = pytest.mark.slow


def saved(file: Path, **terms: Any) -> Path:
    """200.00 CNY for a year, from the day after tomorrow on, at 3 %."""
    given = {
        "contractType": "PAM",
        "contractRole": "RPA",
        "statusDate": after(0),
        "currency": "CNY@ICBC",
        "initialExchangeDate": after(2),
        "maturityDate": after(362),
        "notionalPrincipal": "200",
        "nominalInterestRate": "3 %",
        "dayCountConvention": "A360",
        "cycleAnchorDateOfInterestPayment": after(362),
        "cycleOfInterestPayment": "P360D",
        "gracePeriod": "P3D",
    }
    given |= terms
    file.write_text(json.dumps({"terms": {name: value for name, value in given.items() if value}}))
    return file


def test_a_contract_is_agreed_upon_and_added_up(p2pledger: Command, place: Place, tmp_path: Path) -> None:
    sides = ("--by", "broker-5", "--with", "broker-6", *place)
    vague = p2pledger("contract", "agree", saved(tmp_path / "vague.json", gracePeriod=None), *sides)
    assert (vague.code, "gracePeriod is missing" in vague.talk) == (1, True)
    beyond = p2pledger("contract", "agree", saved(tmp_path / "beyond.json", maturityDate=after(1)), *sides)
    assert (beyond.code, "beyond maturityDate" in beyond.talk) == (2, True)
    made = p2pledger("contract", "agree", saved(tmp_path / "loan.json"), "--json", *sides)
    identifier = made.values["contract"]
    listed = p2pledger("contract", "list", "broker-6", *place)
    assert (identifier in listed.data, "running" in listed.data) == (True, True)
    shown = p2pledger("contract", "status", identifier, *place).data
    assert "Cash flows to broker-5 from broker-6" in shown
    assert f"{after(362)}  interest     6.00  CNY@ICBC" in shown
    month = after(362)[:7]
    added = p2pledger("contract", "portfolio", "broker-6", "--json", *place).values
    assert added["months"][-1] == {
        "month": month,
        "asset": "CNY@ICBC",
        "gets": "0.00",
        "pays": "206.00",
        "net": "-206.00",
    }
    assert "206.00    0.00   206.00" in p2pledger("contract", "portfolio", "broker-5", *place).data
    assert p2pledger("contract", "portfolio", "broker-5", "--asset", "CNY@CMBC", *place).data == ""

    def payoffs(who: str, *search: str) -> list[tuple[str, str, str]]:
        flows = p2pledger("contract", "portfolio", who, "--flows", "--json", *search, *place).values["flows"]
        return [(each["date"], each["payoff"], each["contract"]) for each in flows]

    assert payoffs("broker-5", "--min-payoff", "6.01") == [(after(362), "200.00", identifier)]
    assert payoffs("broker-6", "--from", after(362), "--min-payoff", "-6") == [(after(362), "-6.00", identifier)]
    assert payoffs("broker-6", "--to", after(361), "--max-payoff", "0") == []
    assert p2pledger("contract", "portfolio", "broker-6", "--min-payoff", "2", "--max-payoff", "1", *place).code == 2


def test_what_depends_on_a_rate_is_named(p2pledger: Command, place: Place, tmp_path: Path) -> None:
    floating = saved(
        tmp_path / "floating.json",
        cycleAnchorDateOfRateReset=after(2),
        cycleOfRateReset="P360D",
        marketObjectCodeOfRateReset="SHIBOR",
    )
    sides = ("--by", "broker-7", "--with", "broker-8", *place)
    alone = p2pledger("contract", "agree", floating, *sides)
    assert (alone.code, "it names no publisher of SHIBOR" in alone.talk) == (1, True)
    identifier = p2pledger("contract", "agree", floating, "--publisher", "CSDC", "--json", *sides).values["contract"]
    without = p2pledger("contract", "portfolio", "broker-7", *place)
    assert (without.code, f"left out: {identifier}" in without.talk) == (1, True)
    assert "205.00" in p2pledger("contract", "portfolio", "broker-7", "--assume", "SHIBOR=0.025", *place).data


def test_flows_take_a_calendar_of_the_ledger(p2pledger: Command, young_place: Place, tmp_path: Path) -> None:
    hours = ("--opening-time", "08:00", "--cut-off-time", "16:00", "--settlement-time", "12:00")
    days = ("--name", "COUPONS", "--zone", "UTC", "--weekend", "", "--holidays", after(182), "--late", "refuse")
    made = p2pledger("market", "calendar", "set", "--by", "CCDC", *days, *hours, *young_place)
    assert made.code == 0, made.talk
    shifted = {"calendar": "COUPONS", "businessDayConvention": "CSF", "cycleAnchorDateOfInterestPayment": after(182)}
    file = saved(tmp_path / "loan.json", **shifted)
    assert f"{after(183)}  interest" in p2pledger("contract", "flows", file, *young_place).data
    assert p2pledger("contract", "lint", file, *young_place).code == 0
    unknown = p2pledger("contract", "lint", saved(tmp_path / "other.json", calendar="COUPON"), *young_place)
    assert (unknown.code, "calendar 'COUPON' is not on the ledger" in unknown.data) == (1, True)
    alone = p2pledger("contract", "flows", file, "--directory", tmp_path / "none")
    assert (alone.code, "the calendar 'COUPONS' is not known" in alone.talk) == (2, True)


def test_a_draft_of_a_contract_shows_its_terms(p2pledger: Command, place: Place, tmp_path: Path) -> None:
    draft = tmp_path / "loan.draft"
    sides = ("--by", "broker-5", "--with", "broker-6", *place)
    written = p2pledger("contract", "agree", saved(tmp_path / "loan.json"), "--draft", draft, *sides)
    assert written.code == 0
    assert "Annual interest rate" in p2pledger("draft", "show", draft, *place).data


def test_a_bond_is_handed_to_the_ledger_with_its_term_sheet(p2pledger: Command, place: Place, tmp_path: Path) -> None:
    file, draft = saved(tmp_path / "bond.json", gracePeriod=None), tmp_path / "bond.draft"
    service = (
        "contract",
        "service",
        file,
        "--asset",
        "CND100000017@CSDC",
        "--per",
        "200",
        "--accept-risk=other-register,no-calendar",
        *place,
    )
    assert p2pledger(*service, "--by", "CCDC", "--publisher", "CSDC", "--publisher", "ICBC", "--simulate").code == 0
    foreign = p2pledger(*service, "--by", "broker-1")
    assert (foreign.code, "the issuer announces" in foreign.talk) == (1, True)
    assert "Annual interest rate" in p2pledger(*service, "--by", "CCDC", "--draft", draft).data
