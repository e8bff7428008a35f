"""Every way in which a user moves assets, for ``test_paying_once.py``, and the processes that run them."""

import json
import multiprocessing
import os
import signal
import sys
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from typer.testing import CliRunner

from p2pledger import Draft, sync
from p2pledger.application import Call
from p2pledger.cli.app import app
from p2pledger.client.api.sending.submissions import Submissions
from p2pledger.client.confidential import messages
from p2pledger.client.confidential.channel import Channel
from p2pledger.client.programs.compiler import TEMPLATE_FOLDER
from p2pledger.lab.demo.rscoin import MONEY
from p2pledger.services.face_values import SETTINGS_FILE
from p2pledger.services.iso20022.example import example
from p2pledger.services.relay.terms import save_terms
from p2pledger.services.rscoin.committee import Committee
from tests.client.api.market_calls import BOND, CASH, transfer_call
from tests.cluster.loans import after, loan
from tests.market.features.applications.probe import Probe
from tests.polling import wait_until
from tests.services.relay.linked_trades import SALE

SHARE, NOTE, DOLLAR = "CNE100000007@CSDC", "XS0000000009@CSDC", "USD@ICBC"
A, B = "broker-1", "broker-2"
ESCROW = TEMPLATE_FOLDER / "escrow.vy"
ESCROW_TERMS = {"seller": B, "arbiter": "CCDC", "money": CASH, "amount": 5, "deadline": "14d"}


@dataclass(frozen=True)
class Way:
    """A command's words or a library call, which gets the ledger, the subject and the key.

    ``prepare`` makes a new subject, such as a draft, for the word ``@``; a tuple is several words. A repeat is
    recognised by that subject, or by a key if there is none or the way ``needs_key``. A command may
    refuse a repeat: ``repeat_codes`` are its exit codes after a finished run and after an interrupted one.
    """

    run: str | Callable
    prepare: Callable | None = None
    stage: str = "market"
    needs_key: bool = False
    repeat_codes: tuple[int, int] = (0, 0)


def new_name():
    return os.urandom(4).hex()


def saved(folder, text, suffix):
    (path := folder / f"{new_name()}.{suffix}").write_text(text)
    return str(path)


def draft_file(ledger, folder, *, is_signed=False):
    draft, path = ledger.draft_of([transfer_call(reference=new_name())]), folder / f"{new_name()}.draft"
    (ledger.sign(draft) if is_signed else draft).save(path)
    return str(path)


def signed_file(ledger, folder):
    return draft_file(ledger, folder, is_signed=True)


def posted_trade(ledger, _):
    return ledger.post(ledger.draft_of([transfer_call(), transfer_call(A, 2, B)]), by=A).id.hex()


def request(ledger, _):
    return ledger.request_approval([transfer_call()], once=new_name()).id.hex()


def notes(ledger, _):
    ledger.enter_pool("broker-3", BOND, 3).check()
    return "broker-3"


def two_notes(ledger, folder):
    """A seizure spends one note, so that a repeat would find another."""
    notes(ledger, folder)
    return notes(ledger, folder)


def legal_document(ledger, folder):
    two_notes(ledger, folder)
    return saved(folder, new_name(), "txt")


def order(ledger, _):
    return ledger.buy(A, "B", 1, price=4).check().made


def crossed_book(ledger, _):
    ledger.do("set_book_phase", book="C", phase="call").check()
    ledger.buy(A, "C", 1, price=5).check()
    ledger.sell(B, "C", 1, price=5).check()
    return "C"


def halted_book(ledger, folder):
    book = crossed_book(ledger, folder)
    ledger.do("halt_book", book=book, on=True).check()
    ledger.do("set_book_phase", book=book, phase="continuous").check()
    return book


def contract_file(_, folder):
    return saved(folder, json.dumps({"terms": loan(principal="100")}), "json")


def finished_program(ledger, _):
    made = ledger.deploy_program(A, ESCROW, ESCROW_TERMS, allow=f"5 {CASH}", name=new_name()).check().made
    ledger.call_program(A, made, "release").check()
    ledger.transfer(B, made, CASH, 1).check()
    return made


_OFFERED = {"by": "broker-4", "security": NOTE, "quantity": 2, "price": 100, "money": CASH, "registration": "R"}


def offering(ledger, _, **terms):
    return ledger.do("open_offering", **_OFFERED, salt=os.urandom(16).hex(), closes_ms="9h", **terms).check().made


def auction(ledger, folder):
    return offering(ledger, folder, method="discount_auction", term=91, max_rate="9%")


def subscription(ledger, folder):
    ledger.do("subscribe", investor=A, offering=(made := offering(ledger, folder)), quantity=1).check()
    return made


def campaign_under_vote(ledger, _):
    terms = {
        "target": 1,
        "withdraw_until_ms": "3s",
        "closes_ms": "3s",
        "upfront_percent": 0,
        "milestones": "launch,100,9d",
    }
    made = ledger.do("open_campaign", **_OFFERED, salt=os.urandom(16).hex(), **terms).check().made
    for investor in A, B:
        ledger.do("subscribe", investor=investor, offering=made, quantity=1).check()
    wait_until(lambda: ledger.do("report_milestone", by="broker-4", campaign=made, milestone=1, report="ab" * 32).ok)
    return made


def stake(ledger, _):
    return ledger.do("stake", account=A, amount=5_000, key="CSDC").check().made


def blotter(_, folder):
    header = "party,counterparty,side,trade_date,settlement_date,instrument,currency,reference,quantity,amount"
    day = after(-1 - len(list(folder.glob("*.csv"))))  # A blotter must have all of its firm's trades of its date.
    return saved(folder, f"{header}\n{A},{B},sell,{day},{after(9)},{BOND},{CASH},{new_name()},1,10", "csv")


def message(_, folder):
    return saved(folder, example(after(0)).decode().replace("SELL-1", new_name()).replace("TRADE-1", new_name()), "xml")


def queued_message(ledger, folder):
    """Return the number of a message that failed only because the gateway lacked the name of an account."""
    path, directory = Path(message(ledger, folder)), ledger.directory
    path.write_text(path.read_text().replace(B, code := new_name()))
    done = CliRunner().invoke(app, ["message", "in", str(path), "--as", A, "--json", "-d", str(directory)])
    (directory / SETTINGS_FILE).write_text(f'[accounts]\n{code} = "{B}"')
    return str(json.loads(done.stdout)["lines"][0]["number"])


def enter_side(ledger, reference, _):
    trade = {"seller": A, "buyer": B, "security": BOND, "quantity": 1, "amount": 10, "money": CASH}
    ledger.enter_sides([{"by": A, "own_reference": reference, "trade_day": after(0), "settle_day": after(9), **trade}])


def cross_trade(ledger, folder, *, earmarks=()):
    """Return the words for a new trade's file and the second ledger."""
    linked = ledger.pair.ledgers
    save_terms(terms := linked.terms(*SALE), path := folder / f"{new_name()}.terms")
    for each in earmarks:
        linked.earmark(terms, each).check()
    return str(path), "-d", str(ledger.pair.clusters["cash"].directory)


def redeemed_notes(ledger, _):
    ledger.rscoin("redeem", A, MONEY, 1)
    ledger.rscoin("close", "PBOC", MONEY)
    return A


_ESCROW_WORDS = " ".join(f"{name}={value}" for name, value in ESCROW_TERMS.items())
_PAY = {"EUR@BANK": "20"}
_TAKE_TWICE = [Call("take", units=20, pay=_PAY)] * 2
COMMANDS = {
    "tx transfer": Way(f"{A} {B} {BOND} 1"),
    "tx transfer --for-approval": Way(f"{A} {B} {BOND} 1 --reference @", lambda *_: new_name(), needs_key=True),
    "tx transfer --confidential": Way(f"{A} {B} {BOND} 1", stage="pools"),
    "tx trade": Way(f"{A} {B} {BOND} 1 {CASH} 9.50"),
    "tx trade --confidential": Way(f"{A} {B} {BOND} 1 {SHARE} 2", stage="pools"),
    "asset issue": Way(f"--asset {DOLLAR} --target {A} --amount 3.00"),
    "market offer pay": Way(f"{A} {B} {DOLLAR} 1 --source {CASH} --at-most 8"),
    "book buy": Way(f"{A} B 1 --price 4 --expires 1h"),
    "book sell": Way(f"{B} B 1 --price 6"),
    "draft post": Way(f"@ --by {A}", draft_file),
    "draft send": Way("@", signed_file),
    "draft sign": Way(f"@ {B}", posted_trade),
    "account approval prepare": Way("@", draft_file),
    "account approval approve": Way("@", request),
    "application call": Way(f"take units=100 --by {A} --pay EUR@BANK=100", stage="application"),
    "program deploy": Way(f"{A} {ESCROW} {_ESCROW_WORDS} --allow 5~{CASH}"),
    "program call": Way(f"{A} jar pay_in 100 --allow 100~{CASH}", stage="program"),
    "confidential enter": Way(f"{A} {BOND} 1", stage="pools"),
    "confidential leave": Way(f"{A} {BOND} 1", stage="pools"),
    "confidential withdraw": Way(f"@ {BOND}", notes, "pools"),
    # A digest of its arguments would reveal the owner, so its key refuses a repeat instead of recognising it.
    "confidential claw-back": Way(
        f"{BOND} @ {B} --approver COURT --amount 1 --accept-risk revealed-owner",
        two_notes,
        "pools",
        needs_key=True,
        repeat_codes=(1, 0),
    ),
    "confidential claw-back --amount 2": Way(
        f"{BOND} broker-3 {B} --approver COURT --accept-risk revealed-owner --document @",
        legal_document,
        "pools",
        repeat_codes=(1, 0),
    ),
    "tx pay": Way(f"{A} {B} 5", stage="public"),
    "network stake add": Way(f"{A} 5000 CSDC", stage="public"),
    "network stake remove": Way(f"{A} @", stake, "public", repeat_codes=(1, 0)),
    "network delegates vote": Way(f"{A} 5000 CSDC", stage="public"),
    "network delegates unvote": Way(f"{A} @", stake, "public", repeat_codes=(1, 0)),
    "book replace": Way("@ --quantity 2", order, needs_key=True),
    "book cancel": Way("@", order, needs_key=True),
    "book phase": Way("@ continuous", crossed_book, needs_key=True),
    "book resume": Way("@", halted_book, needs_key=True),
    "contract agree": Way(f"@ --by {A} --with {B}", contract_file, needs_key=True),
    "program sweep": Way(f"{A} @ {CASH}", finished_program, needs_key=True),
    "company offering subscribe": Way(f"{A} @ 1", offering, needs_key=True),
    "company offering bid": Way(f"{A} @ 1 3%", auction, needs_key=True),
    "company offering withdraw": Way(f"{A} @", subscription, needs_key=True),
    "company campaign leave": Way(f"{A} @", campaign_under_vote, needs_key=True),
    "import": Way("@", blotter),
    "message in": Way(f"@ --as {A}", message),
    "message retry": Way(f"@ --as {A}", queued_message),
    "link earmark": Way(f"@ --by {A}", cross_trade, "linked", repeat_codes=(1, 1)),
    "link finish": Way("@", partial(cross_trade, earmarks=("securities", "cash")), "linked"),
    "link refuse": Way(f"@ --by {A}", partial(cross_trade, earmarks=("cash",)), "linked", repeat_codes=(2, 2)),
    "money rscoin issue": Way(f"{A} {MONEY} 1", stage="rscoin"),
    "money rscoin pay": Way(f"{A} {B} {MONEY} 1", stage="rscoin"),
    "money rscoin redeem": Way(f"{A} {MONEY} 1", stage="rscoin"),
    "money rscoin collect": Way(f"@ {MONEY}", redeemed_notes, "rscoin"),
}
CALLS = {
    "transfer": Way(lambda x, _, key: x.transfer(A, B, BOND, 1, once=key)),
    "transfer confidential": Way(
        lambda x, _, key: x.transfer(A, B, BOND, 1, once=key, confidential=True), None, "pools"
    ),
    "trade": Way(lambda x, _, key: x.trade(A, B, BOND, 1, price=f"9.50 {CASH}", once=key)),
    "do": Way(lambda x, _, key: x.do("issue", asset=DOLLAR, target=A, amount="3.00", once=key)),
    "all_of": Way(lambda x, _, key: x.all_of([transfer_call(), transfer_call(amount=2)], once=key)),
    "each_of": Way(lambda x, _, key: x.each_of([transfer_call(once=f"{key} {number}") for number in range(3)])),
    "pay_by_route": Way(lambda x, _, key: x.pay_by_route(A, B, DOLLAR, 1, source=CASH, at_most=8, once=key)),
    "buy": Way(lambda x, _, key: x.buy(A, "B", 1, price=4, once=key)),
    "sell": Way(lambda x, _, key: x.sell(B, "B", 1, price=6, once=key)),
    "replace_trading_order": Way(lambda x, made, key: x.replace_trading_order(made, quantity=2, once=key), order),
    "enter_sides": Way(enter_side, lambda *_: new_name()),
    "draft": Way(lambda x, _, key: x.submit(x.sign(x.draft("transfer", **transfer_call()[1], once=key)))),
    "draft_of": Way(lambda x, _, key: x.submit(x.sign(x.draft_of([transfer_call()], once=key)))),
    "post": Way(lambda x, path, _: x.post(Draft.load(path), by=A), draft_file),
    "submit": Way(lambda x, path, _: x.submit(Draft.load(path)), signed_file),
    "sign_posted": Way(lambda x, draft, _: x.sign_posted(draft, by=B), posted_trade),
    "request_approval": Way(lambda x, _, key: x.request_approval([transfer_call()], once=key)),
    "approve": Way(lambda x, identifier, _: x.approve(x.approval(identifier)), request),
    "call": Way(
        lambda x, _, key: x.call("take", by=A, units=100, pay={"EUR@BANK": "100"}, once=key), None, "application"
    ),
    "app": Way(lambda x, _, key: x.app(Probe, by=A, pay=_PAY, once=key).take(20), None, "application"),
    "call_all": Way(lambda x, _, key: x.call_all(_TAKE_TWICE, by=A, once=key), None, "application"),
    "draft_calls": Way(
        lambda x, _, key: x.submit(x.sign(x.draft_calls(_TAKE_TWICE, by=A, once=key))), None, "application"
    ),
    "deploy_program": Way(lambda x, _, key: x.deploy_program(A, ESCROW, ESCROW_TERMS, allow=f"5 {CASH}", once=key)),
    "call_program": Way(
        lambda x, _, key: x.call_program(A, "jar", "pay_in", [100], allow=f"100 {CASH}", once=key), None, "program"
    ),
    "enter_pool": Way(lambda x, _, key: x.enter_pool(A, BOND, 1, once=key), None, "pools"),
    "leave_pool": Way(lambda x, _, key: x.leave_pool(A, BOND, 1, once=key), None, "pools"),
    "withdraw_notes": Way(lambda x, who, _: x.withdraw_notes(who, BOND), notes, "pools"),
}
WAYS = COMMANDS | CALLS

_PROCESSES = multiprocessing.get_context("forkserver")
_PROCESSES.set_forkserver_preload([__name__, "p2pledger.cli.trading.market", "p2pledger.cli.trading.transactions"])


def run_in_process(name, directory, subject, key, *, times=1, is_killed=False):
    """Use a way in a new process, and return its exit code. A killed one dies once its payment has left."""
    process = _PROCESSES.Process(target=_run, args=(name, str(directory), subject, key, times, is_killed))
    process.start()
    process.join()
    return process.exitcode


def _run(name, directory, subject, key, times, is_killed):
    if is_killed:
        _die_after(Submissions, "submit", lambda *_: True)
        _die_after(Channel, "send_request", lambda message, _: isinstance(message, messages.Settle | messages.Sign))
        _die_after(Committee, "settle", lambda *_: True)
    way = WAYS[name]
    if name in CALLS:
        with sync.connect(directory) as ledger:
            for _ in range(times):
                way.run(ledger, subject, key)
        return
    words = []
    for word in f"{name} {way.run}".split():
        words += [word.replace("~", " ")] if word != "@" else subject if isinstance(subject, tuple) else [subject]
    code = 0
    for _ in range(times):
        try:
            app([*words, *(["--once", key] if key else []), "-d", directory])
        except SystemExit as end:
            code = code or end.code
    sys.exit(code)


def _die_after(kind, method, is_payment):
    send = getattr(kind, method)

    async def send_and_die(self, *arguments, **options):
        result = await send(self, *arguments, **options)
        if is_payment(*arguments):
            os.kill(os.getpid(), signal.SIGKILL)
        return result

    setattr(kind, method, send_and_die)
