"""Refuses a corporate action that the other registers of its security lack, or have on other terms.

Each register pays and converts its own holders, so nothing on the ledger keeps their announcements alike.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from fractions import Fraction
from typing import TYPE_CHECKING, Final

from p2pledger.client.api.checks.open_actions import Action, decode_terms, fetch_open_actions
from p2pledger.client.api.checks.upgrade_risks import confirm_risk
from p2pledger.client.api.preparing.amendments import fetch_all_terms
from p2pledger.client.api.preparing.names import all_decimals
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import encode
from p2pledger.primitives.market.actions import AnnounceAction, ServiceBond
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.schema.amendments import encode_terms, term_fields
from p2pledger.primitives.text.dates import day_text

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.responses.queries import AssetLine
    from p2pledger.primitives.schema.schemas import Operation

_OWN_TO_A_REGISTER: Final = ("TENDER", "PARTIAL_CALL")
_CHANGE_THE_UNIT: Final = ("SPLIT", "STOCK_DIVIDEND")
_INSTRUMENT_BYTES: Final = 12
_MAX_REGISTERS: Final = 256
_REMEDY: Final = "Send it for all registers in one transaction, or accept the risk and send the others next"


async def confirm_action(client: Client, action: Action, together: Sequence[Operation]) -> None:
    """Raise InvalidInput ``risk_not_accepted`` unless the other registers have the action, or get it ``together``.

    A split matters even to an empty register, whose later units would count in the old size.
    """
    if action.kind.name in _OWN_TO_A_REGISTER:
        return
    siblings = await _fetch_siblings(client, action.asset, with_empty=action.kind.name in _CHANGE_THE_UNIT)
    if not siblings:
        return
    on_ledger = await fetch_open_actions(client, [each.asset for each in siblings])
    decimals = await all_decimals(client)
    event = f"{kind_text(action)} on {day_text(action.record_day)}"
    for other, announced in on_ledger.items():
        counterparts = [each for each in together if isinstance(each, Action) and each.asset == other]
        counterparts += [decode_terms(line) for line in announced.lines if line.status != "withdrawn"]
        proceeds = [_proceeds(each, decimals) for each in counterparts if is_same_event(each, action)]
        if not proceeds:
            risk = f"no {event} is announced for {asset_text(other)}, whose holders would be left out"
            confirm_risk(risk, _REMEDY)
        elif _proceeds(action, decimals) not in proceeds:
            risk = f"the {event} gives the holders of {asset_text(other)} another amount or ratio"
            confirm_risk(risk, "Give all registers the same terms")


async def confirm_servicing(client: Client, bond: ServiceBond, together: Sequence[Operation]) -> None:
    """Raise InvalidInput ``risk_not_accepted`` unless the other registers service a bond on the same terms."""
    siblings = await _fetch_siblings(client, bond.asset, with_empty=False)
    if not siblings:
        return
    names, decimals = [term.name for term in term_fields(ServiceBond)], await all_decimals(client)
    answers = await fetch_all_terms(client, [(ServiceBond, (each.asset,)) for each in siblings])
    for other, versions in zip(siblings, answers, strict=True):
        sent = [each for each in together if isinstance(each, ServiceBond) and each.asset == other.asset]
        if sent:
            versions = encode_terms(ServiceBond, sent[-1:])
        elif isinstance(versions, RequestFailed):
            if versions.code != "not_entitled":
                raise versions
            continue  # It is serviced, and a closed network hides the terms.
        per = bond.per * 10**other.decimals // 10 ** decimals.get(bond.asset, other.decimals)
        wanted = encode(per), encode(bond.terms)
        if all((each[names.index("per")], each[names.index("terms")]) != wanted for each in versions):
            state = "is serviced on other terms" if versions else "is not serviced, so its holders would be left out"
            confirm_risk(f"{asset_text(other.asset)} {state}", _REMEDY)


def is_same_event(one: Action, other: Action) -> bool:
    return (one.kind.name, one.record_day) == (other.kind.name, other.record_day)


def kind_text(action: Action) -> str:
    return action.kind.name.lower().replace("_", " ")


async def _fetch_siblings(client: Client, asset: bytes, *, with_empty: bool) -> list[AssetLine]:
    """Return the same security in the other registers."""
    instrument = asset[:_INSTRUMENT_BYTES]
    lines = (await client.assets(after=instrument + bytes(4), limit=_MAX_REGISTERS)).lines
    same = [each for each in lines if each.asset.startswith(instrument) and each.kind == AssetKind.SECURITY]
    return [each for each in same if each.asset != asset and (with_empty or each.issued > each.redeemed)]


def _proceeds(action: Action, decimals: Mapping[bytes, int]) -> object:
    """Return what one whole unit gets, whichever registers and banks deliver it."""
    if isinstance(action, AnnounceAction):
        scale = Fraction(10 ** decimals.get(action.asset, 0), 10 ** decimals.get(action.money, 0))
        period = Fraction(action.days, action.year_days) if action.year_days else None
        return action.money[:_INSTRUMENT_BYTES], Fraction(action.amount, action.per) * scale, action.rate, period
    ratios = {(each.option, each.asset[:_INSTRUMENT_BYTES], Fraction(each.new, each.old)) for each in action.outturns}
    return ratios, action.price
