"""Refuses a corporate action that the other registers of its security lack, or have on other terms.

Each register pays and converts its own holders, so nothing on the ledger keeps their announcements alike.
``for_other_registers`` makes the announcements that go into one transaction with the first.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from fractions import Fraction
from hashlib import sha256
from typing import TYPE_CHECKING, Final

from p2pledger.client.api.checks.open_actions import Action, decode_terms, fetch_open_actions
from p2pledger.client.api.preparing.amendments import fetch_all_terms
from p2pledger.client.api.preparing.names import all_decimals
from p2pledger.client.risks import Risk, confirm_risk
from p2pledger.engine.rpc.connection import RequestFailed
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.actions import AnnounceAction, ServiceBond, WithdrawAction
from p2pledger.primitives.names import AssetKind, asset_text
from p2pledger.primitives.schema.amendments import encode_terms, term_fields
from p2pledger.primitives.text.dates import day_text

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.responses.amendments import OpenActions
    from p2pledger.primitives.responses.queries import AssetLine
    from p2pledger.primitives.schema.schemas import Operation

_OWN_TO_A_REGISTER: Final = ("TENDER", "PARTIAL_CALL")
_CHANGE_THE_UNIT: Final = ("SPLIT", "STOCK_DIVIDEND")
_INSTRUMENT_BYTES: Final = 12
_MAX_REGISTERS: Final = 256
_WITHDRAWAL_REMEDY: Final = "Withdraw it in all registers at once: with --all-registers, or with all_of in Python"
_SECURITY: Final = re.compile(r"\b([A-Z]{2}[A-Z0-9]{9}[0-9])@\w+", re.IGNORECASE)
_REMEDY: Final = "Send it for all registers in one transaction: with --all-registers, or with all_of in Python"


async def for_other_registers(
    client: Client,
    first: Operation,
    fields: Mapping[str, str],
    build: Callable[[Mapping[str, str]], Awaitable[Operation]],
) -> list[Operation]:
    """Return an announcement, which ``build`` has made from ``fields``, for each other register that needs it.

    If the issuer pays in the first register, each register's issuer pays in its own. Holders get new securities in
    their own register, and money in the same asset everywhere. A withdrawal gets those of the same action elsewhere.
    """
    if isinstance(first, WithdrawAction):
        return [await build({**fields, "action": each.hex()}) for each in await _fetch_same_actions(client, first)]
    assert isinstance(first, Action | ServiceBond)
    kind = "" if isinstance(first, ServiceBond) else first.kind.name
    if kind in _OWN_TO_A_REGISTER:
        raise InvalidInput("a tender or a partial call concerns one register", code="usage")
    issuers = {each.asset: each.issuer for each in await _fetch_registers(client, first.asset)}
    made = []
    for other in await _fetch_siblings(client, first.asset, with_empty=kind in _CHANGE_THE_UNIT):
        payer = other.issuer if first.by == issuers.get(first.asset) else first.by
        own = {"asset": asset_text(other.asset), "by": payer.hex()}
        if "salt" in fields and not isinstance(first, ServiceBond):  # The payer and the salt identify an action.
            own["salt"] = sha256(first.salt + other.asset).digest()[: len(first.salt)].hex()
        register = own["asset"].partition("@")[2]
        for name in fields.keys() & {"money", "outturns"}:
            own[name] = _SECURITY.sub(rf"\1@{register}", fields[name])
        made.append(await build({**fields, **own}))
    return made


async def _fetch_same_actions(client: Client, withdrawal: WithdrawAction) -> list[bytes]:
    """Return the identifiers of the withdrawn action in the other registers. Raises InvalidInput if one is in doubt."""
    [own] = (await fetch_open_actions(client, [b""], withdrawal.action)).values()
    action = next((decode_terms(line) for line in own.lines if line.action == withdrawal.action), None)
    if action is None or action.kind.name in _OWN_TO_A_REGISTER:
        return []
    siblings = await _fetch_siblings(client, action.asset, with_empty=True)
    identifiers = []
    for asset, found in {**await fetch_open_actions(client, [x.asset for x in siblings]), action.asset: own}.items():
        same = [x.action for x in found.lines if x.status != "withdrawn" and is_same_event(decode_terms(x), action)]
        if len(same) > 1:
            what = f"{asset_text(asset)} has several such actions on {day_text(action.record_day)}"
            raise InvalidInput(what, hint="Withdraw each by its identifier, without --all-registers", code="usage")
        identifiers += same
    return [each for each in identifiers if each != withdrawal.action]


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
            confirm_risk(Risk.OTHER_REGISTER, risk, _REMEDY)
        elif _proceeds(action, decimals) not in proceeds:
            risk = f"the {event} gives the holders of {asset_text(other)} another amount or ratio"
            confirm_risk(Risk.UNEQUAL_REGISTERS, risk, "Give all registers the same terms")


async def confirm_withdrawal(client: Client, withdrawal: WithdrawAction, together: Sequence[Operation]) -> None:
    """Raise InvalidInput ``risk_not_accepted`` if another register would keep an action that this one loses."""
    [own] = (await fetch_open_actions(client, [b""], withdrawal.action)).values()
    action = next((decode_terms(line) for line in own.lines if line.action == withdrawal.action), None)
    if action is None or action.kind.name in _OWN_TO_A_REGISTER:
        return
    withdrawn = {each.action for each in together if isinstance(each, WithdrawAction)}

    def keeps_event(asset: bytes, found: OpenActions) -> bool:
        kept = [decode_terms(x) for x in found.lines if x.action not in withdrawn and x.status != "withdrawn"]
        kept += [each for each in together if isinstance(each, Action) and each.asset == asset]
        return any(is_same_event(each, action) for each in kept)

    if keeps_event(action.asset, own):  # It was a second one, or is replaced.
        return
    siblings = await _fetch_siblings(client, action.asset, with_empty=action.kind.name in _CHANGE_THE_UNIT)
    for other, found in (await fetch_open_actions(client, [each.asset for each in siblings])).items():
        if keeps_event(other, found):
            event = f"{kind_text(action)} on {day_text(action.record_day)}"
            confirm_risk(
                Risk.OTHER_REGISTER, f"the {event} would stay announced for {asset_text(other)}", _WITHDRAWAL_REMEDY
            )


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
            confirm_risk(
                Risk.UNEQUAL_REGISTERS if versions else Risk.OTHER_REGISTER,
                f"{asset_text(other.asset)} {state}",
                _REMEDY,
            )


def is_same_event(one: Action, other: Action) -> bool:
    return (one.kind.name, one.record_day) == (other.kind.name, other.record_day)


def kind_text(action: Action) -> str:
    return action.kind.name.lower().replace("_", " ")


async def _fetch_siblings(client: Client, asset: bytes, *, with_empty: bool) -> list[AssetLine]:
    """Return the same security in the other registers."""
    same = await _fetch_registers(client, asset)
    return [each for each in same if each.asset != asset and (with_empty or each.issued > each.redeemed)]


async def _fetch_registers(client: Client, asset: bytes) -> list[AssetLine]:
    instrument = asset[:_INSTRUMENT_BYTES]
    lines = (await client.assets(after=instrument + bytes(4), limit=_MAX_REGISTERS)).lines
    return [each for each in lines if each.asset.startswith(instrument) and each.kind == AssetKind.SECURITY]


def _proceeds(action: Action, decimals: Mapping[bytes, int]) -> object:
    """Return what one whole unit gets, whichever registers and banks deliver it."""
    if isinstance(action, AnnounceAction):
        scale = Fraction(10 ** decimals.get(action.asset, 0), 10 ** decimals.get(action.money, 0))
        period = Fraction(action.days, action.year_days) if action.year_days else None
        return action.money[:_INSTRUMENT_BYTES], Fraction(action.amount, action.per) * scale, action.rate, period
    ratios = {(each.option, each.asset[:_INSTRUMENT_BYTES], Fraction(each.new, each.old)) for each in action.outturns}
    return ratios, action.price
