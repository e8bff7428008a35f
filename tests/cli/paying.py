"""Every way in which a user moves assets, for ``test_paying_once.py``, and the processes that run them."""

import multiprocessing
import os
import signal
import sys
from collections.abc import Callable
from dataclasses import dataclass

from p2pledger import Draft, sync
from p2pledger.cli.app import app
from p2pledger.client.api.submissions import Submissions
from p2pledger.client.confidential import messages
from p2pledger.client.confidential.channel import Channel
from p2pledger.client.programs.compiler import TEMPLATE_FOLDER
from tests.client.api.market_calls import BOND, CASH, transfer_call

SHARE, DOLLAR = "CNE100000007@CSDC", "USD@ICBC"
A, B = "broker-1", "broker-2"
ESCROW = TEMPLATE_FOLDER / "escrow.vy"
ESCROW_TERMS = {"seller": B, "arbiter": "CCDC", "money": CASH, "amount": 5, "deadline": "14d"}


@dataclass(frozen=True)
class Way:
    """A command's words or a library call, which gets the ledger, the subject and the key.

    ``prepare`` makes a new subject, such as a draft, for the word ``@``. A repeat is recognised by that, or by a key.
    """

    run: str | Callable
    prepare: Callable | None = None
    stage: str = "market"


def draft_file(ledger, folder, *, is_signed=False):
    draft, path = ledger.draft_of([transfer_call()]), folder / f"{os.urandom(4).hex()}.draft"
    (ledger.sign(draft) if is_signed else draft).save(path)
    return str(path)


def signed_file(ledger, folder):
    return draft_file(ledger, folder, is_signed=True)


def posted_trade(ledger, _):
    return ledger.post(ledger.draft_of([transfer_call(), transfer_call(A, 2, B)]), by=A).id.hex()


def request(ledger, _):
    return ledger.request_approval([transfer_call()]).id.hex()


def notes(ledger, _):
    ledger.enter_pool("broker-3", BOND, 3).check()
    return "broker-3"


_ESCROW_WORDS = " ".join(f"{name}={value}" for name, value in ESCROW_TERMS.items())
COMMANDS = {
    "tx transfer": Way(f"{A} {B} {BOND} 1"),
    "tx transfer --for-approval": Way(f"{A} {B} {BOND} 1"),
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
    "replace_trading_order": Way(
        lambda x, order, key: x.replace_trading_order(order, quantity=2, once=key),
        lambda ledger, _: ledger.buy(A, "B", 1, price=4).check().made,
    ),
    "post": Way(lambda x, path, _: x.post(Draft.load(path), by=A), draft_file),
    "submit": Way(lambda x, path, _: x.submit(Draft.load(path)), signed_file),
    "sign_posted": Way(lambda x, draft, _: x.sign_posted(draft, by=B), posted_trade),
    "request_approval": Way(lambda x, _, key: x.request_approval([transfer_call()], once=key)),
    "approve": Way(lambda x, identifier, _: x.approve(x.approval(identifier)), request),
    "call": Way(
        lambda x, _, key: x.call("take", by=A, units=100, pay={"EUR@BANK": "100"}, once=key), None, "application"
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
    way = WAYS[name]
    if name in CALLS:
        with sync.connect(directory) as ledger:
            for _ in range(times):
                way.run(ledger, subject, key)
        return
    words = [subject if word == "@" else word.replace("~", " ") for word in f"{name} {way.run}".split()]
    for _ in range(times):
        try:
            app([*words, *(["--once", key] if key else []), "-d", directory])
        except SystemExit as end:
            if end.code:
                sys.exit(end.code)


def _die_after(kind, method, is_payment):
    send = getattr(kind, method)

    async def send_and_die(self, *arguments):
        result = await send(self, *arguments)
        if is_payment(*arguments):
            os.kill(os.getpid(), signal.SIGKILL)
        return result

    setattr(kind, method, send_and_die)
