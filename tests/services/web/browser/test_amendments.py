"""A review shows each value that an operation replaces."""

import random

import pytest

from p2pledger import accept_risk
from p2pledger.primitives.chain.transactions import all_operations
from p2pledger.primitives.codec import encode
from p2pledger.primitives.keys import format_public_key
from p2pledger.primitives.schema.amendments import encode_terms, key_fields, with_guard
from tests.cli.conftest import p2pledger as p2pledger
from tests.core.form_values import operation
from tests.market.small_market import key
from tests.services.web.browser.conftest import Page
from tests.services.web.browser.office import KEYS, NAMED_BOND, THEM, US, Clerk, side
from tests.services.web.browser.office import closed as closed
from tests.services.web.browser.office import office as office
from tests.services.web.conftest import key_file, keypair
from tests.services.web.market import BOND, CASH

pytestmark = pytest.mark.slow

STRUCK = "return [...document.querySelectorAll(`${arguments[0]} del`)].map((each) => each.innerText)"


def test_an_approver_sees_the_keys_and_terms_that_a_request_replaces(closed, office):
    ledger, cleo = closed.ledger(US), key("cleo").public_key
    limit = {"grantor": US, "account": THEM, "kind": "counterparty", "asset": CASH}
    ledger.do("set_limit", **limit, limit="1000").check()
    ledger.do("open_channel", owner=US, channel="memos", writers=f"{THEM},broker-3").check()
    ledger.do("open_channel", owner=US, channel="notes", writers=THEM).check()
    policy = f"1 of {format_public_key(KEYS['ann'])}, {format_public_key(cleo)}"
    with accept_risk("lockout,remaining-key,dropped-item"):
        steps = [
            ("set_policy", {"account": US, "policy": policy}),
            ("set_limit", {**limit, "limit": "2500"}),
            ("open_channel", {"owner": US, "channel": "memos", "writers": f"{THEM},broker-4"}),
            ("open_channel", {"owner": US, "channel": "notes", "readers": "broker-5"}),
            ("open_channel", {"owner": US, "channel": "new", "writers": "broker-6"}),
        ]
        ledger.request_approval(steps)
    ledger.do("open_channel", owner=US, channel="notes", readers="broker-7").check()
    with office(closed, []) as desk:
        ann = desk.ann
        ann.queue("approvals", 1)
        ann.review("approve")
        ann.picture("desk-amendments")
        rows = [f"dialog tbody tr:nth-child({number})" for number in range(1, 6)]
        keys, amount, writers, outdated, new = map(ann.text, rows)
        ben_key = f"Ben {KEYS['ben'].hex()}:1"
        assert f"2 1 of Ann {KEYS['ann'].hex()}:1 {cleo.hex()}:1 ! New {ben_key} ✕ Removed" in keys
        assert f"1,000.00 {CASH} 2,500.00 {CASH}" in amount
        assert "broker-4 ! New" in writers
        assert [ann.run(STRUCK, each) for each in rows] == [
            ["2", ben_key],
            [f"1,000.00 {CASH}"],
            ["broker-3"],
            ["broker-7"],
            [],
        ]
        assert ["have changed" in each for each in (amount, writers, outdated, new)] == [False, False, True, False]


def test_the_totals_of_a_request_count_all_further_legs(closed, office):
    ledger = closed.ledger(US)
    made = ledger.do("instruct", **side(US, "A-1", 1, "10")[1] | {"leg_count": 4}).check().made
    further = [{"first": first, "legs": [f"{US},{THEM},{BOND},{units}"]} for first, units in ((2, 30), (3, 400))]
    ledger.request_approval([("add_legs", {"instruction": made, "by": US, **each}) for each in further])
    with office(closed, []) as desk:
        assert f"{US} → {THEM} 430 {NAMED_BOND}" in desk.ann.queue("approvals", 1)


def test_a_draft_shows_what_it_replaces_or_says_that_it_cannot(closed, office):
    ledger, limit = closed.ledger(), {"grantor": THEM, "account": "broker-3", "kind": "counterparty", "asset": CASH}
    ledger.do("set_limit", **limit, limit="1000").check()
    payment = {"source": "broker-4", "target": THEM, "asset": CASH, "amount": 5}
    draft = closed.ledger(THEM).draft_of([("set_limit", {**limit, "limit": "2500"}), ("transfer", payment)])
    with office(closed, []) as desk:
        signer = Clerk(desk.ann.driver, desk.web.address).sign_in(key_file(closed, THEM))
        token = {"Authorization": "Bearer " + signer.run("return sessionStorage.token")}
        desk.web.post("drafts", draft.sign(keypair(closed, THEM)).encode(), **token)
        signer.go(f"?draft={draft.id.hex()}")
        signer.picture("draft-amendment")
        assert signer.run(STRUCK, "main") == [f"1,000.00 {CASH}"]
        payer = Clerk(desk.ann.driver, desk.web.address).sign_in(key_file(closed, "broker-4"))
        payer.go(f"?draft={draft.id.hex()}")
        assert "You may not read the values that this replaces" in payer.text()
        assert "1,000" not in payer.text()


COMPARE = """const [cases, done] = arguments, real = fetch;
    // Random bytes are no names of assets.
    fetch = async (path, rest) => (path.includes("lookup?assets") ? Response.json({ assets: [] }) : real(path, rest));
    Promise.all(["description", "operations"].map((each) => import(`./signing/${each}.js`))).then(async (modules) => {
        const [{ Description }, { amendmentName, decodeTerms }] = modules;
        const steps = cases.map(([hex]) => ({ operations: [hex] }));
        const words = await Description.of(steps);
        done(cases.map(([hex, versions], at) => {
            const [amendment] = words.decoded.get(steps[at]);
            const { versions: former, isOutdated } = decodeTerms(amendment, versions);
            Object.assign(amendment, { former, isOutdated });
            const [shown] = words.step(steps[at]);
            return [amendmentName(amendment), isOutdated, Boolean(shown.querySelector("del, .term .mark"))];
        }));
    }).catch((error) => done(String(error.stack)));"""


def test_every_amendment_marks_other_terms_and_no_equal_ones(driver, web):
    rng, cases, expected = random.Random(7), [], []
    for kind in (each for each in all_operations().values() if each.amends and "instruction" not in each.amends.key):
        amendment = operation(kind, rng)
        name = bytes([kind.code]) + encode(tuple(x.encode(getattr(amendment, x.name)) for x in key_fields(kind)))
        for former in amendment, operation(kind, rng):
            [terms] = present = encode_terms(kind, [former])
            cases.append([encode(with_guard(amendment, present).values()).hex(), [[each.hex() for each in terms]]])
            expected.append([name.hex(), False, present != encode_terms(kind, [amendment])])
    page = Page(driver, web.address)
    page.open("?blocks")
    assert driver.execute_async_script(COMPARE, cases) == expected
