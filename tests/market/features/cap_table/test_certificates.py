"""Share classes, and certificates on the paths by which title passes."""

from dataclasses import replace

import pytest

from p2pledger.market.conditions.certificates import CertificateRow, EntryRow
from p2pledger.market.reading.access import NoView
from p2pledger.primitives.chain.transactions import Issue, Lock, Redeem, Transfer
from p2pledger.primitives.market.cap_table import SetShareClass
from p2pledger.primitives.market.cap_table_events import MAX_CERTIFICATES
from p2pledger.primitives.market.escrow import FulfilEscrow, OpenEscrow
from p2pledger.primitives.market.offers import PlaceOffer, TakeOffer
from tests.market.closing import close
from tests.market.features.cap_table.company import (
    ALICE,
    BOB,
    CAROL,
    COMMON,
    GRANT,
    ISSUER,
    PREFERRED,
    certificate,
    company,
    define,
    held,
    journal,
    table,
    vesting,
)
from tests.market.market_world import CASH, DAY_MS, SHARE, founded, in_bulk


def test_a_transfer_ends_the_oldest_certificates_and_names_their_successors():
    world = company()
    world.do([Issue(SHARE, BOB, 100), Issue(SHARE, BOB, 50), Issue(SHARE, BOB, 7)], "issuer")
    assert not in_bulk(world, Transfer(BOB, ALICE, SHARE, 120), "bob")
    assert (held(world, BOB), held(world, ALICE)) == ([7, 30], [1_000, 120])
    assert (certificate(world, "CS-3").ended_by, certificate(world, "CS-3").successors) == ("transfer", ("CS-6",))
    assert certificate(world, "CS-4").successors == ("CS-6", "CS-7")
    assert certificate(world, "CS-6").predecessors == ("CS-3", "CS-4")
    assert certificate(world, "CS-7").predecessors == ("CS-4",)
    world.do(Redeem(SHARE, BOB, 10), "bob", "issuer")
    assert held(world, BOB) == [27]


def test_encumbered_shares_keep_their_certificate_until_title_passes():
    world, later_ms = company(), founded().now_ms + DAY_MS
    offer = PlaceOffer(ALICE, bytes(16), SHARE, 10, CASH, 100, 5, later_ms, b"")
    escrow = OpenEscrow(ALICE, bytes(16), SHARE, 200, BOB, after_height=1, expires_ms=later_ms)
    world.do([Lock(ALICE, SHARE, 5, CAROL), offer, escrow], "alice")
    assert held(world, ALICE) == [1_000]
    world.do([TakeOffer(offer.id, BOB, 2), FulfilEscrow(escrow.id)], "bob")
    assert (held(world, ALICE), held(world, BOB)) == ([780], [20, 200])


def test_a_holder_never_has_more_certificates_than_one_movement_can_end():
    world = company()
    world.do([Transfer(ALICE, BOB, SHARE, 1)] * 200, "alice")
    assert len(held(world, BOB)) <= MAX_CERTIFICATES
    assert sum(held(world, BOB)) == 200
    world.do(Transfer(BOB, CAROL, SHARE, 200), "bob")
    assert (held(world, BOB), held(world, CAROL)) == ([], [1_000, 200])


def test_existing_holders_are_certified_in_pages_while_they_trade():
    world = founded(due_per_block=16)
    holders = [world.open("alice", f"holder {number}") for number in range(40)]
    world.do([Issue(SHARE, each, 10) for each in holders], "issuer")
    last = max(holders)
    world.do([COMMON, Transfer(ALICE, last, SHARE, 1)], "issuer", "alice")
    assert held(world, last) == [10, 1]
    world.block()
    assert not table(world).is_complete
    world.block()
    assert (table(world).is_complete, table(world).outstanding) == (True, "2400")


def test_preferred_shares_count_as_converted_when_fully_diluted():
    world = company()
    define(world, PREFERRED, decimals=1)
    preferred = SetShareClass(PREFERRED, "Series A", "PA", 0, True, SHARE, 3, 2)
    world.do([preferred, Issue(PREFERRED, BOB, 1_015), GRANT], "issuer")
    assert (table(world).outstanding, table(world).fully_diluted) == ("2101.5", "2632")
    world.refuse("bad_cap_table_terms", replace(COMMON, converts_to=PREFERRED), "issuer")
    world.refuse("bad_cap_table_terms", replace(COMMON, numerator=2), "issuer")
    world.refuse("bad_cap_table_terms", replace(COMMON, seniority="first"), "issuer")
    world.refuse("bad_cap_table_terms", replace(COMMON, asset=CASH), "icbc")
    world.refuse("unauthorised", COMMON, "alice")


def test_authorised_shares_cover_shares_and_options():
    world = company()
    world.do(GRANT, "issuer")
    world.refuse("above_authorised", Issue(SHARE, BOB, 7_521), "issuer")
    world.refuse("above_authorised", replace(COMMON, authorised=2_479), "issuer")
    world.do(Issue(SHARE, BOB, 7_520), "issuer")
    world.refuse("above_authorised", replace(GRANT, grant="EC-2", quantity=1), "issuer")


def test_ended_certificates_and_entries_retire():
    world = company(retention_days=1)
    world.do(Transfer(ALICE, BOB, SHARE, 1_000), "alice")
    world.pass_days(3)
    assert not list(world.books.rows(EntryRow))
    assert sorted(row.terms.holder for _, row in world.books.rows(CertificateRow)) == sorted([BOB, CAROL])
    world.do(Transfer(BOB, ALICE, SHARE, 1), "bob")
    assert certificate(world, "CS-4").predecessors == ("CS-3",)


def test_a_closed_network_shows_holders_only_their_own_stake():
    world = company()
    world.do(GRANT, "issuer")
    close(world)
    assert [each.account for each in table(world, reader="alice").stakes] == [ALICE]
    assert len(table(world, reader="csdc").stakes) == 3
    assert journal(world, reader="csdc") == journal(world)
    [own] = table(world, reader="carol").stakes[0].certificates
    assert certificate(world, own.label, reader="carol").holder == CAROL
    assert vesting(world, reader="bob").grant.holder == BOB
    for ask in (journal, vesting, lambda world, reader: certificate(world, own.label, reader)):
        with pytest.raises(NoView, match="may not read"):
            ask(world, reader="alice")


def test_the_companys_own_shares_are_not_outstanding():
    world = company()
    world.do(Transfer(ALICE, ISSUER, SHARE, 300), "alice")
    found = table(world)
    assert (found.outstanding, found.fully_diluted) == ("1700", "1700")
    assert (found.classes[0].outstanding, found.classes[0].treasury) == ("1700", "300")
    assert [(each.shares, each.fully_diluted) for each in found.stakes if each.account == ISSUER] == [("300", "0")]
