"""Who may read what: everybody in an open network, those concerned in a closed one, and who closes it."""

import hashlib
from contextlib import suppress
from dataclasses import replace

import pytest

from p2pledger.engine.application import NotEntitled
from p2pledger.engine.ledger.tables import Table
from p2pledger.market.contracts.terms import Terms
from p2pledger.market.features.settlement.rows import InstructionRow
from p2pledger.market.overview import views
from p2pledger.market.reading.access import NoView
from p2pledger.market.reading.readers import ENTITLED, QUERIES, READERS, TABLES, Reader, Visibility, is_closed
from p2pledger.market.rule import BlockContext
from p2pledger.market.serving.queries import KINDS
from p2pledger.primitives.chain.transactions import Issue, Transfer
from p2pledger.primitives.codec import Value, encode
from p2pledger.primitives.hashing import KEY_CHECK_TAG
from p2pledger.primitives.market.cap_table import ExerciseOptions
from p2pledger.primitives.market.contracts import AgreeContract, SecureContract
from p2pledger.primitives.market.drafts import PostDraft
from p2pledger.primitives.market.escrow import OpenEscrow
from p2pledger.primitives.market.netting import JoinMarket, NettingMode, SetNetting
from p2pledger.primitives.market.orders import Power
from p2pledger.primitives.market.parties import AccountKind, IssueClaim, RegisterAccount, Tier, TrustIssuer
from p2pledger.primitives.market.restrictions import OfferSale, RestrictTransfers
from p2pledger.primitives.market.trading import AdmitTrader
from p2pledger.primitives.names import asset_text
from p2pledger.primitives.responses.keys import AccountKeys
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.trading import VenueStanding
from p2pledger.primitives.responses.views import InstructionList, Shortages
from tests.market.authority import by_authority
from tests.market.closing import close, reopen
from tests.market.features.approvals.requests import requesting
from tests.market.features.ballots import ballots
from tests.market.features.cap_table import company
from tests.market.features.exchange import venue
from tests.market.features.programs import assembly
from tests.market.features.repo import repos
from tests.market.market_world import BOND, BOND_ACROSS, CASH, DAY_MS, SHARE, World, account, founded
from tests.market.reading.queries import reader
from tests.market.small_market import key
from tests.market.trading import TODAY, affirm, calendar, dvp, instruct, leg, lock

ALICE, BOB, BROKER, CCDC, CSDC = (account(name) for name in ("alice", "bob", "broker", "ccdc", "csdc"))


@pytest.fixture
def closed() -> World:
    world = founded()
    close(world)
    return world


def test_a_refusal_names_a_missing_or_replaced_key(closed: World) -> None:
    for public_key, name, cause in (bytes(32), "", "anonymous"), (key("bob").public_key, "alice", "current keys"):
        with pytest.raises(NotEntitled, match=cause):
            Reader(closed.version, public_key, name).require("the positions of", [ALICE])


def test_whoever_adds_a_query_or_a_table_says_of_whom_it_tells() -> None:
    assert set(QUERIES) == set(KINDS), "give each query its line in reading/readers.py"
    assert set(TABLES) == set(Table), "give each table its line in reading/readers.py"


# --- open or closed ---------------------------------------------------------------------------------------------------


def test_a_network_is_open_until_more_than_half_of_the_keepers_of_its_registers_close_it() -> None:
    world = founded()
    assert reader(world, "bob").may_read(ALICE) == "this network is open"
    close(world, "csdc", "ccdc")
    assert not is_closed(world.books), "two of five"
    close(world, "icbc")
    assert is_closed(world.books)
    assert not reader(world, "bob").may_read(ALICE)
    reopen(world, "ccdc")
    assert reader(world, "bob").reads_all


def test_nobody_but_a_keeper_decides_and_none_for_another() -> None:
    world = founded()
    for name in ("broker", "auditor", "csdc"):
        world.do(TrustIssuer(CSDC, READERS, account(name), True), "csdc")
        for keeper in ("csdc", "ccdc", "icbc", "cmbc"):
            if name != keeper:
                world.do(IssueClaim(account(name), account(keeper), READERS, ENTITLED), name)
    assert not is_closed(world.books)


def test_a_decision_with_an_end_or_another_word_is_none() -> None:
    world = founded()
    close(world, "csdc", "ccdc", "icbc")
    world.do(IssueClaim(CSDC, CSDC, READERS, ENTITLED, until_ms=world.now_ms + 10**9), "csdc")
    assert not is_closed(world.books)
    world.do(IssueClaim(CSDC, CSDC, READERS, "everybody"), "csdc")
    assert not is_closed(world.books)
    world.do(IssueClaim(CSDC, CSDC, READERS, ENTITLED), "csdc")
    assert is_closed(world.books)


def test_no_withdrawn_trust_opens_a_network(closed: World) -> None:
    for keeper in ("csdc", "ccdc", "pboc", "icbc", "cmbc"):
        closed.do(TrustIssuer(account("ccdc"), READERS, account(keeper), False), "ccdc")
    assert is_closed(closed.books)


# --- who reads in a closed network ------------------------------------------------------------------------------------


def test_owners_custodians_keepers_and_issuers_read_what_concerns_them(closed: World) -> None:
    top, pool, low = (closed.open("alice", name) for name in ("top", "pool", "low"))
    closed.do(RegisterAccount(top, CCDC, CCDC, Tier.DEPOSITORY, AccountKind.OWN), "ccdc", "top")
    closed.do(RegisterAccount(pool, BROKER, CCDC, Tier.BROKER, AccountKind.OMNIBUS, top), "broker", "pool", "ccdc")
    entry = RegisterAccount(low, ALICE, BROKER, Tier.INVESTOR, AccountKind.SEGREGATED, pool)
    closed.do(entry, "alice", "low", "broker")
    assert reader(closed, "low").may_read(low) == "who signs for an account sees it"
    assert reader(closed, "alice").may_read(low) == "owners see what is theirs"
    assert reader(closed, "broker").may_read(low) == "custodians see what is held through them"
    assert reader(closed, "ccdc").may_read(low) == "custodians see what is held through them"
    assert not reader(closed, "low").may_read(ALICE), "a key of one account does not open the party's others"
    assert not reader(closed, "bob").may_read(low)
    assert not reader(closed, "operator").may_read(low)

    assert reader(closed, "ccdc").may_read(BOB, BOND_ACROSS) == "depositories see their own register"
    assert not reader(closed, "ccdc").may_read(BOB, BOND), "that is the other depository's register"
    assert not reader(closed, "ccdc").may_read(BOB), "and the account has more than one"
    assert reader(closed, "issuer").may_read(BOB, BOND) == "issuers see who holds what they have issued"
    assert not reader(closed, "issuer").may_read(BOB, CASH)
    readers = [name for name in ("ccdc", "issuer", "icbc", "bob") if reader(closed, name).may_read_asset(BOND_ACROSS)]
    assert readers == ["ccdc", "issuer"]


def test_supervisors_read_all_under_their_name_and_validators_by_the_key_of_their_node(closed: World) -> None:
    assert reader(closed, "regulator", "regulator").may_read(ALICE) == "regulators and auditors see every account"
    assert reader(closed, "auditor", "auditor").reads_all
    assert reader(closed, "auditor", account("auditor").hex()).reads_all
    assert not reader(closed, "auditor", "client").reads_all
    assert not reader(closed, "bob", "auditor").reads_all, "a name without its key"
    assert not reader(closed, "operator", "operator").reads_all
    [seat] = closed.genesis.validators
    assert Reader(closed.version, seat.key).may_read(BOB, CASH) == "nodes hold everything"


def test_a_refusal_says_who_what_why_and_who_could_change_it(closed: World) -> None:
    with pytest.raises(NotEntitled) as refused:
        reader(closed, "bob", "bob").require("the positions of", [ALICE])
    assert str(refused.value) == (
        "bob may not read the positions of alice. In this closed network members read only their own data. An owner "
        "can pass on a proof"
    )
    reader(closed, "bob").require("the trade of", [ALICE, BOB])


# --- views ------------------------------------------------------------------------------------------------------------


def test_no_view_tells_a_stranger_of_trades_orders_and_holdings(closed: World) -> None:
    """Each view is asked by Carol about Alice and Bob. What is not public is refused, or names neither of them."""
    trade = instruct("alice", dvp(quantity=5), "bob")
    closed.do(trade, "alice")
    closed.do([affirm(trade, "bob"), lock(trade.id, "bob")], "bob")
    closed.wait_until(closed.now_ms + DAY_MS)
    row = closed.row(InstructionRow, trade.id)
    assert row is not None
    assert row.final.height, "it has settled"
    held = OpenEscrow(ALICE, bytes(16), BOND, 7, BOB, preimage_hash=bytes(32), expires_ms=closed.now_ms + DAY_MS)
    closed.do(held, "alice")
    closed.do(by_authority(power=Power.FREEZE, account=ALICE, asset=SHARE), "regulator", "court")
    closed.do([calendar("NET"), SetNetting(account("operator"), "NET", NettingMode.BOTH, money=CASH)], "operator")
    netted = instruct("alice", dvp(), "bob", calendar="NET", settle_day=closed.now_ms // DAY_MS)
    closed.do([JoinMarket(ALICE, "NET", CASH), netted, affirm(netted, "bob")], "alice", "bob", "operator")
    terms = {
        "contractType": "PAM", "contractRole": "RPA", "statusDate": "2026-03-02", "currency": asset_text(CASH),
        "initialExchangeDate": "2027-03-02", "maturityDate": "2028-03-02", "notionalPrincipal": "1",
        "gracePeriod": "P1D",
    }  # fmt: skip
    loan = AgreeContract(ALICE, BOB, bytes(16), Terms.read(terms).encode())
    closed.do([loan, SecureContract(loan.id, ALICE, BOND, 1)], "alice", "bob")
    repo = repos.repo(start_day=TODAY + 2)
    repos.publish(closed, 0, "1")
    closed.do([replace(repos.TERMS, calendar=""), repo], "alice", "bob")
    too_much = encode(Transfer(ALICE, BOB, BOND, 10**9).values())
    draft = PostDraft(BOB, bytes(16), (too_much,), closed.now_ms + DAY_MS)
    closed.do(draft, "bob")
    closed.do(request := requesting(ALICE, [[trade]], draft.expires_ms), "alice")
    ask = venue.ask("alice", 1, 100)
    venue.listed(closed).do([AdmitTrader(venue.SSE, ALICE, True), ask], "sse", "alice")
    vote = ballots.call(closed, assets=(BOND,))
    company.define(closed, stock := company.PREFERRED)
    options = replace(company.GRANT, asset=stock, holder=ALICE)
    closed.do([replace(company.COMMON, asset=stock), Issue(stock, ALICE, 1), options], "issuer")
    sale = OfferSale(ALICE, bytes(16), BOB, stock, 1, 0, closed.now_ms + 60_000)
    closed.do([RestrictTransfers(company.ISSUER, stock, CASH), sale], "issuer", "csdc", "alice")
    program = assembly.deploy(closed, "STOP")
    trial = encode(assembly.call(program, "any").values())
    today = closed.now_ms // DAY_MS
    closed.do(waiting := instruct("bob", dvp(quantity=3), "alice", trade_day=today, settle_day=today + 1), "bob")
    arguments: dict[str, tuple[Value, ...]] = {
        "programs": (ALICE, b""),
        "program_storage": (program, b""),
        "program_read": (program, ALICE, b"", 0),
        "program_simulation": (trial, 0),
        "program_trace": (trial, 0, 0),
        "sale": (sale.id,),
        "route": (ALICE, BOB, BOND, 1, CASH, ()),
        "hash_lock": (held.id,),
        "hash_lock_conditions": (held.id,),
        "cross_trade": (bytes(32),),  # cross_ledger/test_views.py asks as a party and as a stranger
        "cross_trades": (ALICE, b""),
        "sales": (ALICE, b""),
        "rscoin_entries": (BOND, 0),  # rscoin/test_rules.py asks as the bank and as a stranger
        "note_withdrawal": (BOND, ALICE),
        "rscoin_redemption": (BOND, ALICE, 1),
        "ballots": (vote.id, b""),
        "voting_rights": (vote.id, ALICE, b""),
        "trading_order": (ask.id,),
        "trading_orders": (ALICE, venue.BOOK, b""),
        "book_orders": (venue.BOOK, b""),
        "traders": (venue.SSE, b""),
        "venue_standing": (venue.SSE, (ALICE,)),
        "positions": (ALICE,),
        "positions_page": (ALICE, b""),
        "look_through_page": (account("carol"), ALICE, BOND, b""),
        "tasks_page": (ALICE, b""),
        "income_page": (ALICE, b""),
        "published_values": (ALICE, "", b""),
        "contracts_page": (ALICE, b""),
        "investor": (account("carol"), ALICE),
        "investor_page": (account("carol"), ALICE, b""),
        "look_through": (account("carol"), ALICE, BOND),
        "instruction": (trade.id,),
        "instructions": (b"", b"", 100),
        "forecast": (trade.id,),
        "instruction_charges": (trade.id,),
        "instruction_terms": (trade.id,),
        "firm_trade": (trade.id, ALICE, 0),
        "own_sides": (ALICE, "A-1"),
        "affirmation": (waiting.id, ALICE, "A-1", "", b""),
        "affirmation_salt": (waiting.id, ALICE),
        "side_status": (trade.id,),
        "place_of_trade": (trade.id,),
        "instruction_entries": ((encode(replace(trade, reference="T", own_reference="").values()),),),
        "side_answers": ((encode(replace(trade, salt=bytes(16), own_reference="A-2").values()),),),
        "open_trades": (ALICE, "", b"", 100),
        "rivals": ((trade.id,),),
        "frozen_units": ((ALICE,), b""),
        "key_names": (ALICE,),
        "account_keys": (ALICE, (), (), b""),
        "former_keys": (ALICE,),
        "labels": ((ALICE,),),
        "customer_holdings": (ALICE, b""),
        "record_summaries": ((repo.id, loan.id),),
        "own_references": ((trade.id,),),
        "trade_breaks": (ALICE, b""),
        "limits": (ALICE, b""),
        "tasks": (ALICE,),
        "approval": (request[0].id, b""),
        "approvals": (ALICE, b""),
        "posted_draft": (draft.id,),
        "parked_tasks": (ALICE, b""),
        "posted_drafts": (ALICE, b""),
        "unpaired_bookings": (ALICE, b""),
        "booked_trade_lists": (ALICE, 0, 99_999, b""),
        "firm_trades": (ALICE, 0, 99_999, b"", True),
        "recovery": (ALICE,),
        "netting": ("NET",),
        "cycle_nets": ("NET", 0, b"", b""),
        "cycle_legs": ("NET", 0, 0, b""),
        "party_legs": (ALICE, "NET", 0, 0, b""),
        "losses": ("NET", ALICE),
        "losses_page": ("NET", ALICE, b""),
        "penalties": (ALICE, b""),
        "penalty_details": (ALICE, b""),
        "obligations": (ALICE, b""),
        "negotiations": (ALICE, b""),
        "live_key_uses": (1, ALICE, bytes(16), b"", b"", b""),
        "key_holder": (ALICE, bytes(16)),
        "key_uses": (ALICE, bytes(16), b"", b"", b""),
        "channels": (ALICE,),  # test_channels.py asks as a member and as a stranger
        "subscriptions": (b"", ALICE, b""),
        "cap_table": (company.ISSUER, b""),
        "cap_table_journal": (company.ISSUER, 1),
        "share_certificate": (company.ISSUER, "CS-1"),
        "cap_table_records": (company.ISSUER, 0, b""),
        "option_grants": (company.ISSUER, 0, b""),
        "grant_vesting": (company.ISSUER, "EC-1", 0),
        "application_query": ("any", b""),  # applications/test_calls.py asks in a network that has one
        "application_events": (0,),
        "application_query_by": (ALICE, "any", b""),
        "application_event_selection": (0, ()),
        "application_wake_ups": (b"",),
        "application_result": (1, bytes(32), 0),  # cluster/test_application_privacy.py asks for one that exists
        "application_results": (1, bytes(32), 0, b""),
        "income": (ALICE,),
        "outturns": (ALICE, b""),
        "repos": (ALICE, b""),
        "repo": (repo.id,),
        "contracts_with_progress": (ALICE,),
        "contract_with_progress": (loan.id,),
        "contract_texts": (loan.id,),
        "contracts": (ALICE,),
        "contract": (loan.id,),
        "venue_report": (ALICE, b"", 100),
        "orders": (b"",),
        "instruction_reasons": (trade.id,),
        "instruction_list": (ALICE, b"", "", b"", 100),
        "booking_warnings": (ALICE, (too_much,)),
        "shortages": ((too_much,),),
        "order_records": (b"",),
        "party_orders": (ALICE, b""),
        "settled": (row.final.height, 0),
        "amended_terms": (False, repos.TERMS.code, encode((ALICE, BOB, CASH))),
        "expected_terms": (encode(ExerciseOptions(stock, options.grant, 1).values()),),
        "sub_accounts": (BROKER, ALICE),
        "contracts_named": ("LOAN-1",),
        "identifiers": ("repo", repo.id.hex()[:16]),
    }
    private = {name for name, tells in views.AUDIENCES.items() if tells not in (Visibility.PUBLIC, Visibility.NAMED)}
    assert set(arguments) == private, "say here how a new view is asked about others"
    block = BlockContext(closed.height, closed.now_ms, closed.spec, closed.rules_version)
    told = {}
    for name, asked in arguments.items():
        for who in ("carol", "alice"):
            with suppress(NoView):
                told[name, who] = views.view(closed.version, block, key(who).public_key, name, asked)
    for name in arguments:
        answer = told.get((name, "carol"), b"")
        assert ALICE not in answer, name
        assert BOB not in answer, name
        of_others = ("investor", "look_through", "book_orders", "traders", "ballots", "cap_table_journal")
        of_others += ("program_storage", "program_trace", "application_")
        of_others += ("rscoin_entries", "rscoin_redemption")
        if not name.startswith(of_others) and name != "cross_trade":
            assert (name, "alice") in told, name
    assert not told.keys() & {("amended_terms", "carol"), ("expected_terms", "carol")}
    standings = [unpack(VenueStanding, told["venue_standing", who]) for who in ("carol", "alice")]
    assert standings == [VenueStanding("hidden", ("hidden",)), VenueStanding("hidden", ("no",))]
    probe = [
        encode(each.values()) for each in (Transfer(ALICE, BOB, BOND, 1), Transfer(account("carol"), BOB, BOND, 9))
    ]
    asked = (tuple(probe),)
    data = views.view(closed.version, block, key("carol").public_key, "shortages", asked)
    assert unpack(Shortages, data).lines == (), "what Carol lacks would tell that Alice has enough"
    for name in ("instructions", "orders", "order_records", "settled", "shortages"):
        assert len(told[name, "alice"]) > len(told[name, "carol"]), name


def test_only_the_holder_of_a_key_finds_it_in_the_accounts_of_strangers(closed: World) -> None:
    carol, block = account("carol"), BlockContext(closed.height, closed.now_ms, closed.spec, closed.rules_version)

    def listed(*signatures: bytes) -> set[bytes]:
        asked = carol, (key("alice").public_key,), signatures, b""
        data = views.view(closed.version, block, key("carol").public_key, "account_keys", asked)
        return {line.account for line in unpack(AccountKeys, data).lines}

    assert listed() == {carol}
    assert listed(key("alice").sign(KEY_CHECK_TAG + carol)) >= {carol, ALICE}
    for wrong in (key("carol").sign(KEY_CHECK_TAG + carol), key("alice").sign(KEY_CHECK_TAG + ALICE)):
        with pytest.raises(NoView, match="is wrong"):
            listed(wrong)


@pytest.mark.slow
def test_pages_end_in_time_and_name_no_trade_of_others(closed: World) -> None:
    """Of 15,000 trades Carol has part in one: she gets that one, in pages that end after 10,000 of others."""
    others, own = instruct("alice", dvp(quantity=5), "bob"), instruct("carol", [leg("carol", "bob", SHARE, 5)], "bob")
    closed.do(others, "alice")
    closed.do(own, "carol")
    with closed.version.branch() as branch:
        for number in range(15_000):
            identifier = hashlib.sha256(number.to_bytes(4, "big")).digest()
            for table in (Table.INSTRUCTIONS, Table.AFFIRMATIONS, Table.LEGS):
                for row_key, row in closed.version.scan(table, others.id):
                    branch.put(table, identifier + row_key[32:], row)
        closed.version = branch.commit()
    block = BlockContext(closed.height, closed.now_ms, closed.spec, closed.rules_version)
    found, cursors, after = [], [], b""
    while True:
        data = views.view(closed.version, block, key("carol").public_key, "instructions", (b"", after, 100))
        page = unpack(InstructionList, data)
        found += [line.id for line in page.lines]
        if not page.next:
            break
        after = page.next
        cursors.append(after)
    assert found == [own.id]
    [cursor] = cursors
    assert cursor.endswith(bytes([255] * 30))


def test_a_refusal_does_not_tell_whose_an_account_is(closed: World) -> None:
    owned = closed.open("alice", "own")
    closed.do(RegisterAccount(owned, ALICE, CSDC, Tier.INVESTOR, AccountKind.OWN), "alice", "own", "csdc")
    with pytest.raises(NotEntitled, match=f"may not read the positions of {owned.hex()[:16]}"):
        reader(closed, "dave", "dave").require("the positions of", [owned])
