"""The blocking version of ``payments_fastapi.py``.

Run it with ``gunicorn payments_flask:app --preload --workers 3 --threads 8``.
"""

import os

from flask import Flask, request
from flask.typing import ResponseReturnValue

from p2pledger import P2PLedgerError, Refused, sync

DIRECTORY = os.environ.get("P2PLEDGER_DIRECTORY", "p2pledger-cluster")
PAYER, MONEY = "broker-1", "CNY@ICBC"
CALLER_ERRORS = {"bad_amount", "bad_field", "unknown_account", "name_reused"}

app = Flask(__name__)
ledger = sync.connect(DIRECTORY, member=PAYER)  # Each forked worker connects again by itself.


@app.put("/payments/<invoice>")
def pay(invoice: str) -> ResponseReturnValue:
    match request.get_json():
        case {"payee": str(payee), "amount": str(amount)}:
            outcome = ledger.transfer(PAYER, payee, MONEY, amount, reference=invoice, once=invoice)
        case _:
            return {"detail": "payee and amount must be strings"}, 422
    outcome.check()
    return {"transaction": outcome.id.hex(), "height": outcome.height}, 200 if outcome.is_repeat else 201


@app.errorhandler(P2PLedgerError)
def explain(error: P2PLedgerError) -> ResponseReturnValue:
    """Unless the request is refused or wrong, its outcome is unknown, so the caller must repeat it."""
    if isinstance(error, Refused):
        return {"code": error.code}, 409
    if error.code in CALLER_ERRORS:
        return {"code": error.code, "detail": str(error)}, 422
    return {"code": error.code}, 503, {"Retry-After": "1"}
