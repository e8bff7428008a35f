"""Refuses a bond's price that looks like a percentage of its face value, where the ledger reads the price of one unit.

With a face value of 1, a published 99.5 would value collateral a hundred times too high. With a face value of 1,000, a
quote of 99.5 would sell for a tenth. A bond without a face value leaves every price near 100 in doubt.
"""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal, InvalidOperation
from functools import partial
from typing import TYPE_CHECKING, Final

from p2pledger.client.api.reading.paging import fetch_all_pages
from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import decode
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.board import SendQuote
from p2pledger.primitives.market.contracts import CorrectValue, PublishValue
from p2pledger.primitives.market.face_values import SetFaceValue
from p2pledger.primitives.market.instruments import Describe
from p2pledger.primitives.market.offerings import OpenCampaign, OpenOffering
from p2pledger.primitives.names import asset_id, asset_text, is_valid_isin
from p2pledger.primitives.responses.face_values import FaceValueList
from p2pledger.primitives.responses.packing import unpack
from p2pledger.primitives.responses.queries import ViewAnswer
from p2pledger.primitives.schema.amendments import term_fields
from p2pledger.primitives.text.display import escape_invisible
from p2pledger.primitives.text.prices import price_text

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.schema.schemas import Operation

PAR_PERCENT: Final = Decimal(100)
_MAX_PERCENT: Final = 200
_MIN_PERCENT: Final = 20
"""Below it, a price that is small against the face value is taken to be that of a defaulted bond."""
_MAX_FACTOR: Final = 5
"""How far a price may be from the face value without a doubt."""
_DEBT: Final = "D"
_ORDINARY_SHARE: Final = "ES"
"""Its price is unrelated to its par value. A preferred share can be quoted in percent, like a bond."""


async def confirm_unit_prices(client: Client, operations: Sequence[Operation]) -> None:
    """Raise InvalidInput ``risk_not_accepted`` for a price that looks like a percentage, or log an accepted one."""
    remedy = "Give the price of one unit; a bond also needs its face value ('asset set-face-value')"
    if all(isinstance(each, SetFaceValue) for each in operations):
        remedy = "Ask the venue whether its book needs another quoted_per"
    for risk in await find_percent_prices(client, operations):
        confirm_risk(Risk.PERCENT_PRICE, risk, remedy)


async def find_percent_prices(client: Client, operations: Sequence[Operation]) -> list[str]:
    """Return a warning for each price that looks like a percentage. All prices together take at most two requests."""
    prices = [found for each in operations if (found := _price_in(each)) and found[1] <= _MAX_PERCENT]
    risks = await explain_doubtful_prices(client, prices) if prices else []
    for each in operations:
        if isinstance(each, SetFaceValue):
            risks += await explain_doubtful_books(client, each)
    return risks


async def explain_doubtful_books(client: Client, setting: SetFaceValue) -> list[str]:
    """Return a warning for each book that quotes one unit, where the new face value makes its prices look like percent.

    A book without a price yet is judged by par, as a new book is.
    """
    face_value = Decimal(price_text(setting.face_value))
    if not face_value or not _looks_like_percent(PAR_PERCENT, face_value):
        return []
    risks = []
    for book in (await fetch_all_pages(partial(client.books, security=setting.asset))).statement.lines:
        price = Decimal(book.ticker.last_price or book.reference_price or 0) or PAR_PERCENT
        is_doubtful = price <= _MAX_PERCENT and _looks_like_percent(price, face_value)
        if is_doubtful and book.quoted_per == 1 and book.phase != "delisted":
            risks.append(
                f"the book {escape_invisible(book.symbol)} quotes one unit, so a price of {price:f} there is no "
                f"percentage of the face value {face_value:f}"
            )
    cfi = (await _fetch_cfi_codes(client, [setting.asset])).get(setting.asset, "") if risks else ""
    return [] if cfi.startswith(_ORDINARY_SHARE) else risks


async def explain_doubtful_prices(client: Client, prices: Sequence[tuple[bytes, Decimal]]) -> list[str]:
    """Return a warning for each price of a security's unit that looks like a percentage."""
    assets = list({asset for asset, _ in prices})
    answers = await client.read_shared(ViewAnswer, [("view", ("face_values", (asset, b""))) for asset in assets])
    face_values: dict[bytes, Decimal] = {}
    for answer in answers:
        if isinstance(answer, RequestFailed):
            raise answer
        face_values |= {line.asset: Decimal(line.face_value) for line in unpack(FaceValueList, answer.statement).lines}
    doubtful = [(asset, price) for asset, price in prices if _looks_like_percent(price, face_values.get(asset))]
    classes = await _fetch_cfi_codes(client, list({asset for asset, _ in doubtful})) if doubtful else {}
    risks = []
    for asset, price in doubtful:
        reading, cfi = f"{price} is read as the price of one unit of {asset_text(asset)}", classes.get(asset, "")
        if (face := face_values.get(asset)) and not cfi.startswith(_ORDINARY_SHARE):
            percent = EXACT.multiply(price, face).scaleb(-2, EXACT).normalize(EXACT)
            risks.append(f"{reading}, whose face value is {face:f}; {price}% of that is {percent:f}")
        elif not face and cfi.startswith(_DEBT):
            risks.append(f"{reading}, a bond without a face value, and may be a percentage")
    return risks


async def _fetch_cfi_codes(client: Client, assets: Sequence[bytes]) -> dict[bytes, str]:
    from p2pledger.client.api.preparing.amendments import fetch_all_terms

    at = [term.name for term in term_fields(Describe)].index("cfi")
    answers = await fetch_all_terms(client, [(Describe, (asset,)) for asset in assets])
    return {
        asset: str(decode(version[at], limit_bytes=len(version[at]), what="cfi"))
        for asset, versions in zip(assets, answers, strict=True)
        if not isinstance(versions, RequestFailed)
        for version in versions
    }


def _looks_like_percent(price: Decimal, face_value: Decimal | None) -> bool:
    if not face_value:
        return price >= _MIN_PERCENT
    return price > EXACT.multiply(face_value, _MAX_FACTOR) or (
        price >= _MIN_PERCENT and EXACT.multiply(price, _MAX_FACTOR) < face_value
    )


def _price_in(operation: Operation) -> tuple[bytes, Decimal] | None:
    """Return the security and the price of one unit that an operation states, if any. Raises InvalidInput."""
    if isinstance(operation, SendQuote | OpenOffering | OpenCampaign):
        return operation.security, Decimal(price_text(operation.price))
    if not isinstance(operation, PublishValue | CorrectValue):
        return None
    if operation.value.endswith("%"):
        hint = "Give a rate as a plain number, such as 0.018 for 1.8%, and a price as that of one unit"
        raise InvalidInput(f"the value {operation.value!r} is a percentage", hint=hint, code="bad_field")
    name = operation.name.partition("/")[0]
    if not is_valid_isin(name.partition("@")[0]):
        return None
    try:
        asset, value = asset_id(name), Decimal(operation.value)
    except InvalidInput, InvalidOperation:  # It names no asset, or the ledger refuses its value.
        return None
    return (asset, value) if value.is_finite() else None
