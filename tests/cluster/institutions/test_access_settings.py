"""Founding states who may read, who may issue and whether investors connect."""

from dataclasses import replace

import pytest

from p2pledger.client.access.founding import FoundingFile
from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.parameter_changes import vote_refusal_reason
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.reading.guests import may_have_guests
from p2pledger.market.reading.readers import is_closed
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.errors import BadConfiguration
from tests.cluster.institutions.market import KEEPER, Market, issue_cash, p2pledger

SETTINGS = ("starts_closed", "accredited_issuers", "party_access")
RESTRICTED = ("--access", "restricted")


def draft(market, *options):
    return p2pledger(
        "network", "genesis", "draft", market.founding, market.home / "A/card.toml", "--name", "m", *options
    )


@pytest.mark.parametrize(
    ("options", "values"),
    [((), (0, 0, 0)), (RESTRICTED, (1, 1, 1)), ((*RESTRICTED, "--set", "accredited_issuers=0"), (1, 0, 1))],
)
def test_a_draft_states_and_explains_each_setting(market: Market, options, values) -> None:
    market.init("A", *KEEPER)
    done = draft(market, *options)
    lines = market.founding.read_text().splitlines()
    for name, value in zip(SETTINGS, values, strict=True):
        assert lines[lines.index(f"{name} = {value}") - 1].startswith("# Wh")
    assert ("warning: every member reads all holdings" in done.talk) == (not values[0])
    assert ("without accreditation" in done.talk) == (not values[1])
    assert ("cannot connect" in done.data) == ("--access restricted" in done.talk) == (not values[2])
    genesis = FoundingFile.load(market.founding).genesis
    assert is_closed(Books(genesis_state(Genesis.decode(genesis.encode())))) == bool(values[0])


def test_settings_of_0_change_neither_the_genesis_nor_the_signed_text(market: Market) -> None:
    market.init("A", *KEEPER)
    market.draft(["A"])
    stated = FoundingFile.load(market.founding)
    lines = [line for line in market.founding.read_text().splitlines() if not line.startswith(("#", *SETTINGS))]
    assert FoundingFile.parse("\n".join(lines), "earlier.toml").message == stated.message
    assert [name for name in ("#", *SETTINGS) if name in stated.text] == []
    assert len(stated.parameters.values()) == 32, "the list ends with voted_powers, as in release 0.5.0"


@pytest.mark.parametrize(
    ("card", "options", "code", "error"),
    [
        (KEEPER, ("--access", "closed"), 2, "open or restricted"),
        (KEEPER, (*RESTRICTED, "--profile", "public"), 2, "a public network cannot"),
        (KEEPER, ("--set", "starts_closed=2"), 3, "starts_closed exceeds 1"),
        (("--role", "bank"), RESTRICTED, 3, "needs a register"),
    ],
)
def test_a_choice_that_cannot_hold_is_refused(market: Market, card, options, code, error) -> None:
    market.init("A", *card)
    done = draft(market, *options)
    assert (done.code, error in done.talk, market.founding.exists()) == (code, True, False), done.talk


def test_only_a_genesis_of_version_8_starts_closed(market: Market) -> None:
    market.init("A", *KEEPER)
    market.draft(["A"], "--set", "starts_closed=1")
    genesis = FoundingFile.load(market.founding).genesis
    assert vote_refusal_reason(genesis.parameters, "starts_closed") == "starts_closed is fixed by the genesis"
    assert not may_have_guests(Books(genesis_state(genesis))), "a development cluster still serves its parties"
    with pytest.raises(BadConfiguration, match="starts_closed needs rules version 8"):
        replace(genesis, rules=7).check()


@pytest.mark.slow
def test_the_doctor_reports_the_settings_in_force(market: Market) -> None:
    def checks():
        found = market.tried("A", "node", "doctor", "--json").values["checks"]
        return [each for each in found if each["name"] in ("reading", "issuing", "investors")]

    market.init("A", "--role", "bank", "--register", "BANK")
    market.at("B", "node", "init", "B", "--kind", "client", "--role", "broker")
    market.found(["A", "B"], *RESTRICTED, "--set", "accredited_issuers=0", "--set", "epoch_blocks=100")
    assert ["in the genesis" in each["found"] for each in checks()] == [True] * 3
    market.start("A")
    market.healthy("A")
    issue_cash(market)
    assert "may not read" in market.tried("B", "holdings", "A").talk
    assert [each["warning"] for each in checks()] == [False, True, False]
    changes = 'do = "open_register"\nregister = "B"\nkeeper = "B"\n'
    changes += '[[change]]\ndo = "set_parameter"\nname = "accredited_issuers"\nvalue = 1\n'
    (file := market.home / "change.toml").write_text(f'title = "t"\n[[change]]\n{changes}')
    market.at("A", "network", "proposal", "make", file, "--by", "A")
    market.at("A", "network", "proposal", "vote", 1, "yes", "--by", "A")
    market.at("A", "network", "proposal", "show", 1, "--wait")
    assert "may not read" in market.tried("B", "holdings", "A").talk, "a second keeper does not open the network"
    market.at("A", "network", "readers", "open")
    assert "100" in market.tried("B", "holdings", "A").data
    assert [each["warning"] for each in checks()] == [True, False, False]
    market.at("A", "network", "readers", "close")
    assert "may not read" in market.tried("B", "holdings", "A").talk
