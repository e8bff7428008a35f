"""The view ``amended_terms`` shows a record to nobody from whom the record's own view or table hides a term."""

import pytest
import trio

from p2pledger.client.api.preparing.amendments import fetch_terms
from p2pledger.engine.ledger.parameters_in_force import KEYS
from p2pledger.engine.ledger.tables import ParameterRow, Party, Table
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.market.conditions.claims import topic_key
from p2pledger.market.overview.amendments import PRESENT_TERMS
from p2pledger.market.overview.views import view
from p2pledger.market.reading.access import NoView
from p2pledger.market.reading.readers import Reader
from p2pledger.primitives.market import changes
from p2pledger.primitives.schema.amendments import key_of
from p2pledger.primitives.schema.schemas import operation_name
from tests.client.api.amended_records import ALICE, BOB, CAROL, CASE_OF, ISSUER, Client, with_record
from tests.market.closing import close
from tests.market.market_world import ROLES, SHARE
from tests.market.small_market import altered, key


class Eyes:
    """The tables and views that one key reads."""

    def __init__(self, world, name):
        self.world, self.key = world, key(name).public_key
        self.scope = Reader(world.version, self.key)

    def table(self, table):
        return self.scope.may_read_table(table)

    def view(self, name, *arguments, having=b""):
        try:
            return having in view(self.world.version, self.world.place, self.key, name, arguments)
        except NoView:
            return False

    def party(self, account):
        row = self.world.row(Party, account)
        return self.scope.party_entry(account, row) == row


OWN_VIEWS = {
    "accredit": lambda eyes, _: eyes.table(Table.ACCREDITATIONS),
    "agree_link": lambda eyes, _: eyes.table(Table.LINKS),
    "agree_margin": lambda eyes, terms: eyes.view("contract", terms.contract),
    "agree_repo_terms": lambda eyes, terms: any(eyes.view("repos", side, b"") for side in (terms.by, terms.other)),
    "announce_action": lambda eyes, terms: eyes.view("actions", terms.asset, having=terms.id),
    "authorise_money": lambda eyes, _: eyes.table(Table.MONIES),
    "correct_instruction": lambda eyes, terms: eyes.view("instruction_terms", terms.instruction),
    "describe": lambda eyes, _: eyes.table(Table.INSTRUMENTS),
    "issue_claim": lambda eyes, terms: eyes.scope.may_read_row(
        Table.CLAIMS, terms.subject + topic_key(terms.topic) + terms.issuer
    ),
    "join_market": lambda eyes, terms: eyes.view("netting", terms.market, having=terms.account),
    "link_ledger": lambda eyes, terms: eyes.view("ledger_links", having=terms.ledger),
    "open_channel": lambda eyes, terms: eyes.view("channels", terms.owner, having=CAROL),
    "quarantine": lambda eyes, _: eyes.table(Table.MONIES),
    "restrict_transfers": lambda eyes, _: eyes.view("restrictions", SHARE, having=ALICE),
    "seat_validator": lambda eyes, _: eyes.table(Table.VALIDATORS),
    "set_article": lambda eyes, _: eyes.table(Table.GOVERNANCE),
    "set_bylaw": lambda eyes, _: eyes.table(Table.GOVERNANCE),
    "set_face_value": lambda eyes, terms: eyes.view("face_values", terms.asset, b""),
    "set_roles": lambda eyes, terms: eyes.scope.party_entry(terms.member, eyes.world.row(Party, terms.member)).roles,
    "set_book": lambda eyes, terms: eyes.view("book_terms", terms.id),
    "set_calendar": lambda eyes, _: eyes.table(Table.CALENDARS),
    "set_fail_rules": lambda eyes, terms: eyes.view("fail_rules", terms.calendar),
    "set_holder_rules": lambda eyes, _: eyes.table(Table.HOLDER_RULES),
    "set_netting": lambda eyes, terms: eyes.view("netting", terms.market),
    "set_permission": lambda eyes, _: eyes.table(Table.PERMISSIONS),
    "set_recovery": lambda eyes, terms: eyes.view("recovery", terms.account, having=BOB),
    "set_voting_rule": lambda eyes, _: eyes.table(Table.GOVERNANCE),
    # No view shows all terms of these records, so they are for those who signed them or keep the asset.
    "allow_partial": lambda eyes, terms: eyes.scope.may_read(terms.account),
    "authorise_penalties": lambda eyes, terms: eyes.scope.may_read(terms.account),
    "set_limit": lambda eyes, terms: eyes.scope.may_read_any((terms.grantor, terms.account)),
    "set_option_pool": lambda eyes, terms: eyes.scope.may_read(ISSUER, terms.asset),
    "register_party": lambda eyes, terms: eyes.party(terms.party) or eyes.scope.signs_for(terms.sponsor),
    "service_bond": lambda eyes, terms: eyes.scope.may_read(terms.by, terms.asset),
    "set_share_class": lambda eyes, terms: eyes.scope.may_read(ISSUER, terms.asset),
}
"""Whether a reader finds the terms of a record elsewhere."""


def is_answered(world, terms, reader):
    try:
        return bool(trio.run(fetch_terms, Client(world, reader), type(terms), key_of(terms)))
    except RequestFailed as refusal:
        if refusal.code != "not_entitled":
            raise
        return False


def name_of(kind):
    return changes.change_name(kind) if issubclass(kind, changes.Change) else operation_name(kind)


@pytest.mark.parametrize("kind", PRESENT_TERMS, ids=lambda kind: f"{name_of(kind)} {kind.code}")
def test_the_present_terms_have_no_wider_audience_than_the_record(kind):
    close(world := with_record(kind))
    terms, readers = CASE_OF[kind].first, (*ROLES, "erin", "a stranger")

    def check_readers():
        answered = [each for each in readers if is_answered(world, terms, each)]
        assert [each for each in answered if not OWN_VIEWS[name_of(kind)](Eyes(world, each), terms)] == []
        return answered

    assert check_readers()
    world.version = altered(world.version, Table.PARAMETERS, KEYS["party_access"], ParameterRow(1).encode())
    assert Eyes(world, "dave").scope.is_guest
    check_readers()
