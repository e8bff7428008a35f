"""Amendments meet closed networks, other votes and the dates of a dividend."""

from contextlib import suppress
from dataclasses import replace

import pytest
import trio

from p2pledger.client.api.preparing.amendments import fetch_terms
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.conditions.cross_ledger import ForeignSet, LedgerLink, LinkStatus, set_key
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market import changes
from p2pledger.primitives.market.actions import ActionKind
from p2pledger.primitives.market.restrictions import RestrictTransfers
from p2pledger.primitives.responses.restrictions import Restrictions
from tests.client.api.amended_records import CASE_OF, Client, amend, send, with_record
from tests.market.closing import close
from tests.market.features.corporate_actions.servicing import announced, market
from tests.market.features.exchange.venue import read
from tests.market.features.governance import council
from tests.market.features.restrictions import company
from tests.market.market_world import SHARE
from tests.market.small_market import altered, key
from tests.market.trading import TODAY


@pytest.mark.parametrize("reader", ["dave", "dealer", "a stranger"])
def test_the_present_terms_hide_the_founders_like_the_view_of_restrictions(reader):
    close(world := company.restricted())
    assert read(world, Restrictions, "restrictions", SHARE, reader=reader).founders == ()
    with suppress(RequestFailed):
        versions = trio.run(fetch_terms, Client(world, reader), RestrictTransfers, (SHARE,))
        assert company.ALICE not in b"".join(versions[0])


def test_a_late_vote_on_a_weight_does_not_undo_a_vote_on_the_key():
    world = council.council()
    old, new = key("node sse").public_key, key("second node of sse").public_key
    heavier = council.propose(world, amend(world, changes.SeatValidator("sse", old, 2), "weight"))
    assert changes.decode_change(heavier.options[0].changes[0]).key == old
    council.enact(world, amend(world, changes.SeatValidator("sse", new), "key"))
    council.accept(world, heavier)
    world.block()
    assert [seat.key for seat in world.books.validators_in_force(U64_MAX).members if seat.name == "sse"] == [new]
    assert council.status(world, heavier) == "failed"


def test_a_late_renewal_does_not_reopen_a_link_that_a_vote_has_closed():
    world, link = with_record(changes.LinkLedger), CASE_OF[changes.LinkLedger].first
    renewal = council.propose(world, amend(world, replace(link, max_open=30), "max_open"))
    assert send(world, changes.UnlinkLedger(link.ledger))
    council.accept(world, renewal)
    world.block()
    assert world.row(LedgerLink, LedgerLink.key(link.ledger)).status is LinkStatus.CLOSED


def test_the_second_of_two_votes_on_a_links_validators_fails():
    world, link = with_record(changes.LinkLedger), CASE_OF[changes.LinkLedger].first
    seats = [(replace(link.validators[0], key=key(name).public_key),) for name in ("one", "other")]
    votes = [council.propose(world, amend(world, replace(link, validators=each))) for each in seats]
    for each in votes:
        council.accept(world, each)
        world.block()
    assert [council.status(world, each) for each in votes] == ["enacted", "failed"]
    assert world.row(ForeignSet, set_key(link.ledger, 0)).members == seats[0]
    assert send(world, amend(world, replace(link, validators=seats[1])))


@pytest.mark.parametrize("seen", LinkStatus)
@pytest.mark.parametrize("present", LinkStatus)
def test_a_renewal_opens_a_link_only_from_the_status_that_its_author_saw(seen, present):
    world, link = with_record(changes.LinkLedger), CASE_OF[changes.LinkLedger].first
    row_key = LedgerLink.key(link.ledger)

    def set_status(status):
        row = replace(world.row(LedgerLink, row_key), status=status)
        world.version = altered(world.version, LedgerLink.table, row_key, row.encode())

    set_status(seen)
    renewal = council.propose(world, amend(world, replace(link, max_open=30), "max_open"))
    set_status(present)
    council.accept(world, renewal)
    world.block()
    row = world.row(LedgerLink, row_key)
    assert (row.status, row.max_open) == ((LinkStatus.OPEN, 30) if seen is present else (present, 20))
    assert row.caps == link.caps


def test_a_postponed_record_date_does_not_keep_its_ex_date_unasked():
    """With the old ex-date, everybody who buys in the four weeks between would lose the dividend."""
    dates = {"ex_day": TODAY + 2, "record_day": TODAY + 3, "payment_day": TODAY + 4}
    dividend = announced(world := market(), kind=ActionKind.DIVIDEND, **dates)
    postponed = replace(dividend, record_day=TODAY + 31, payment_day=TODAY + 32)
    with pytest.raises(InvalidInput, match="ex_day"):
        amend(world, postponed, "record_day", "payment_day")
