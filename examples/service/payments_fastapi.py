"""A payment service that pays each invoice once, whichever worker gets the request and however often.

Run it with ``uvicorn payments_fastapi:app --workers 3``.
"""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel

from p2pledger import InvalidInput, P2PLedgerError, Refused, RequestFailed, TimedOut, aio

DIRECTORY = os.environ.get("P2PLEDGER_DIRECTORY", "p2pledger-cluster")
PAYER, MONEY = "broker-1", "CNY@ICBC"


class Payment(BaseModel):
    payee: str
    amount: str  # Text, since a float cannot hold 0.10.


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, aio.Ledger]]:
    """Open one connection in each worker. All its requests share it."""
    async with aio.connect(DIRECTORY, member=PAYER, strict_once=True) as ledger:
        yield {"ledger": ledger}


app = FastAPI(lifespan=lifespan)


@app.put("/payments/{invoice}")
async def pay(invoice: str, payment: Payment, request: Request) -> JSONResponse:
    ledger: aio.Ledger = request.state.ledger
    outcome = await ledger.transfer(PAYER, payment.payee, MONEY, payment.amount, once=invoice)
    outcome.check()
    return JSONResponse({"transaction": outcome.id.hex(), "height": outcome.height}, 200 if outcome.is_repeat else 201)


@app.exception_handler(P2PLedgerError)
async def explain(request: Request, error: P2PLedgerError) -> JSONResponse:
    """Unless the request is refused or wrong, its outcome is unknown, so the caller must repeat it."""
    if isinstance(error, Refused):
        return JSONResponse({"code": error.code}, 409)
    if isinstance(error, InvalidInput) and not isinstance(error, TimedOut | RequestFailed) and error.code != "closed":
        return JSONResponse({"code": error.code, "detail": str(error)}, 422)
    return JSONResponse({"code": error.code}, 503, {"Retry-After": "1"})
