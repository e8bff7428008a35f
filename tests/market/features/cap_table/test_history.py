"""The import of a company's earlier history, as the rules see it."""

from dataclasses import replace

import pytest

from p2pledger.primitives.chain.transactions import Transfer
from p2pledger.primitives.market.cap_table import (
    ImportedHolding,
    IssueImported,
)
from p2pledger.primitives.market.cap_table_events import Certificates, NewCertificate, Occasion
from tests.market.features.cap_table.company import (
    ALICE,
    BOB,
    COMMON,
    DAVE,
    GRANT,
    ISSUER,
    PREFERRED,
    certificate,
    held,
    table,
)
from tests.market.features.cap_table.imports import CLASS, FIRST, history, importing
from tests.market.features.corporate_actions.reorganising import MANDATORY, announce, carry_out, outturn
from tests.market.market_world import DAY_MS, START_MS


def test_imported_certificates_keep_their_dates_and_get_their_shares_once():
    world, opening = importing(), IssueImported(ISSUER, (ImportedHolding(PREFERRED, ALICE),))
    assert (world.free("alice", PREFERRED), table(world).is_complete) == (0, False)
    split = replace(MANDATORY["split"], asset=PREFERRED, outturns=(outturn(PREFERRED, 2),))
    assert carry_out(world, announce(world, split)).lapsed == "the import of the cap table is unfinished"
    world.do(opening, "issuer")
    world.refuse("bad_history", opening, "issuer")
    world.do(Transfer(ALICE, BOB, PREFERRED, 1), "alice")
    assert (certificate(world, "F-7").day, certificate(world, "F-7").successors) == (18_000, ("F-8", "F-9"))
    theft = Certificates(Occasion.RETRACTION, ("F-9",), ())
    world.refuse("bad_history", history(4, theft), "issuer", rule="the company is live")
    assert table(world).is_complete


def test_a_crowded_holding_is_consolidated_when_its_shares_are_issued():
    world = importing()
    many = tuple(replace(FIRST, label=f"G-{number}") for number in range(100))
    world.do(history(3, Certificates(Occasion.ISSUE, (), many)), "issuer")
    world.do(IssueImported(ISSUER, (ImportedHolding(PREFERRED, ALICE),)), "issuer")
    assert (len(held(world, ALICE, PREFERRED)), world.free("alice", PREFERRED)) == (39, 10_100)


@pytest.mark.parametrize(
    ("reason", "operation"),
    [
        ("bad_history", history(2, CLASS)),
        ("bad_history", history(3, CLASS, day=17_999)),
        ("bad_history", history(3, CLASS, day=START_MS // DAY_MS + 1)),
        ("bad_history", history(3, b"\xc1")),
        ("bad_history", history(3, b"\x92\x02\x00")),
        ("bad_history", history(3, COMMON)),
        ("bad_history", history(3, Certificates(Occasion.CANCELLATION, ("F-7", "F-7"), ()))),
        (
            "bad_history",
            history(3, Certificates(Occasion.TRANSFER, ("F-7",), (NewCertificate("a", PREFERRED, BOB, 99),))),
        ),
        ("bad_history", history(3, Certificates(Occasion.ISSUE, (), (replace(FIRST, label="9" * 16),)))),
        ("identifier_used", history(3, Certificates(Occasion.ISSUE, (), (FIRST,)))),
        ("unknown_account", history(3, Certificates(Occasion.ISSUE, (), (replace(FIRST, holder=bytes(32)),)))),
        ("no_share_class", history(3, GRANT)),
        ("no_share_class", history(1, Certificates(Occasion.ISSUE, (), (FIRST,)), company=DAVE)),
        ("bad_cap_table_terms", history(1, CLASS, company=DAVE)),
    ],
)
def test_a_bad_history_is_refused_by_name(reason, operation):
    importing().refuse(reason, operation, "dave" if operation.company == DAVE else "issuer")
