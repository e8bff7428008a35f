"""A payment service that pays each invoice once, whichever worker gets the request and however often.

Run it with ``uvicorn payments_fastapi:app --workers 3``.
"""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse
from pydantic import BaseModel

from p2pledger import P2PLedgerError, Refused, aio

DIRECTORY = os.environ.get("P2PLEDGER_DIRECTORY", "p2pledger-cluster")
PAYER, MONEY = "broker-1", "CNY@ICBC"
CALLER_ERRORS = {"bad_amount", "bad_field", "unknown_account", "name_reused"}


class Payment(BaseModel):
    payee: str
    amount: str  # Text, since a float cannot hold 0.10.


class Connection:
    """A worker's connection. It opens at the first request, since uvicorn ends all workers if one fails to start."""

    def __init__(self, opened: AsyncExitStack) -> None:
        self._opened, self._lock = opened, asyncio.Lock()
        self._ledger: aio.Ledger | None = None

    async def ledger(self) -> aio.Ledger:
        async with self._lock:
            if self._ledger is None:
                connecting = aio.connect(DIRECTORY, member=PAYER)
                self._ledger = await self._opened.enter_async_context(connecting)
            return self._ledger


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, Connection]]:
    async with AsyncExitStack() as opened:
        yield {"connection": Connection(opened)}


app = FastAPI(lifespan=lifespan)


@app.put("/payments/{invoice}")
async def pay(invoice: str, payment: Payment, request: Request) -> JSONResponse:
    ledger: aio.Ledger = await request.state.connection.ledger()
    outcome = await ledger.transfer(PAYER, payment.payee, MONEY, payment.amount, reference=invoice, once=invoice)
    outcome.check()
    return JSONResponse({"transaction": outcome.id.hex(), "height": outcome.height}, 200 if outcome.is_repeat else 201)


@app.exception_handler(P2PLedgerError)
async def explain(request: Request, error: P2PLedgerError) -> JSONResponse:
    """Unless the request is refused or wrong, its outcome is unknown, so the caller must repeat it."""
    if isinstance(error, Refused):
        return JSONResponse({"code": error.code}, 409)
    if error.code in CALLER_ERRORS:
        return JSONResponse({"code": error.code, "detail": str(error)}, 422)
    return JSONResponse({"code": error.code}, 503, {"Retry-After": "1"})
