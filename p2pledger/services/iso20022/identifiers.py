"""Translates the accounts, securities and currencies of a message to those of the ledger."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from typing import Final

from p2pledger.client.api.preparing.prefixes import is_reserved_spelling
from p2pledger.primitives.codec import U64_MAX
from p2pledger.primitives.decimals import EXACT, QUOTIENT
from p2pledger.primitives.market.instructions import Leg
from p2pledger.primitives.market.parties import is_valid_lei
from p2pledger.primitives.names import asset_text, match_known_name
from p2pledger.primitives.notation.descriptions import suggest_closest
from p2pledger.primitives.notation.values import Names
from p2pledger.services.face_values import SET_FACE_VALUE_HINT, SETTINGS_FILE, face_value_of
from p2pledger.services.iso20022.incoming import Cancellation, Rejected, Request
from p2pledger.services.iso20022.settings import Settings, normalised, translated
from p2pledger.services.trade_amounts import Amount, TradeAmounts, UnknownFaceValue

_ACCOUNTS_HINT: Final = f"Add it to [accounts] in {SETTINGS_FILE}"


def spellings_of(settings: Settings, text: str, aliases: Sequence[tuple[str, str, str]] = ()) -> set[str]:
    """Return the names to look up for ``Identifiers.account``. A lookup ignores case and spaces itself."""
    table, compact = settings.accounts, normalised(text)
    mapped = [table.get(f"{issuer}/{text}") for name, issuer, _ in aliases if name == text]
    return set(filter(None, [text, compact, f"{compact}XXX" * (len(compact) == 8), translated(table, text), *mapped]))


@dataclass(frozen=True, slots=True)
class Identifiers:
    """Resolves a message's identifiers. Each method raises Rejected for an unknown or ambiguous one."""

    settings: Settings
    names: Names
    leis: Mapping[str, Sequence[bytes]]

    def account(self, text: str, code: str, aliases: Sequence[tuple[str, str, str]] = ()) -> bytes:
        """Resolve an account.

        An exact settings entry or party name takes precedence, then other spellings, then an LEI.
        """
        known, table = self.names.accounts, self.settings.accounts
        issuer, lei = next((rest for name, *rest in aliases if name == text), ("", ""))
        name = self._known_spelling(table.get(f"{issuer}/{text}") or table.get(text, text))
        if name not in known and name == text:
            similar = None if is_reserved_spelling(text) else translated({each: each for each in known}, text)
            name = self._known_spelling(translated(table, text) or similar or text)
        if account := self.names.find_account(name):
            is_configured = f"{issuer}/{text}" in table or translated(table, text)
            if is_valid_lei(text) and not is_configured and account not in self.leis.get(text, (account,)):
                raise Rejected(f"{text} is one party's name and another's LEI", hint=_ACCOUNTS_HINT, code=code)
            if account not in self.leis.get(lei, (account,)) and any(account in each for each in self.leis.values()):
                raise Rejected(f"{text} and the LEI {lei} beside it are different parties", code=code)
            return account
        if name == text and len(parties := self.leis.get(lei or text, ())) == 1:
            return parties[0]
        hint = suggest_closest(name, [*known, *table]) or _ACCOUNTS_HINT
        if "/" in name:
            hint = f"Give a sub-account's identifier under [accounts] in {SETTINGS_FILE}"
        raise Rejected(f"there is no party or account {name!r}", hint=hint, code=code)

    def _known_spelling(self, name: str) -> str:
        return name if is_reserved_spelling(name) else match_known_name(name, self.names.accounts)

    def legs(self, request: Request, own: bytes, other: bytes) -> tuple[Leg, ...]:
        """Return the delivery, and the payment if there is one."""
        isin = self._isin(request)
        places = [each for each in (request.depository, *request.other_depositories) if each]
        registers = {translated(self.settings.registers, each) or each for each in places}
        if len(registers) > 1:
            what = f"it names two depositories: {' and '.join(sorted(registers))}"
            hint = (
                f"If they are the same depository, say so in [registers] of {SETTINGS_FILE}; otherwise use 'asset link "
                "cross' first"
            )
            raise Rejected(what, hint=hint, code="DEPT")
        security = self._asset(isin, places[0] if places else "", "DSEC", "DEPT")
        try:
            units = self.amounts(request, security).units()
        except UnknownFaceValue as error:
            hint = f"{SET_FACE_VALUE_HINT}. Or give Unit, or add {isin} to [face_values] in {SETTINGS_FILE}"
            raise Rejected(str(error), hint=hint, code="DQUA") from None
        deliverer, receiver = (own, other) if request.delivers else (other, own)
        delivery = Leg(deliverer, receiver, security, self._units(request.quantity, units, security, "DQUA"))
        if request.amount is None:
            return (delivery,)
        money = self._asset(request.currency, "", "NCRR", "NCRR")
        ours, theirs = (
            self.account(text, "CASH", request.aliases) if text else account
            for text, account in ((request.cash_account, own), (request.counterparty_cash_account, other))
        )
        payer, payee = (ours, theirs) if request.pays else (theirs, ours)
        return delivery, Leg(payer, payee, money, self._units(request.amount, request.amount, money, "DMON"))

    def amounts(self, request: Request, security: bytes) -> TradeAmounts:
        """Return the quantity and the settlement amount of a message."""
        face_value, net = face_value_of(self.settings.face_values, security), Amount(request.amount or Decimal(0))
        return TradeAmounts(request.quantity, request.currency, request.is_face_amount, face_value, net=net)

    def isins(self, request: Request | Cancellation) -> set[str]:
        """Return the securities that a message names, by ISIN or by another identifier that the settings know."""
        others = (translated(self.settings.securities, each) for each in request.other_security_ids)
        return {isin for isin in (request.isin, *others) if isin}

    def _isin(self, request: Request) -> str:
        if len(found := self.isins(request)) != 1:
            others = f"OthrId {', '.join(request.other_security_ids[:5])}"
            what = f"{f'ISIN {request.isin} with ' if request.isin else ''}{others} matches {len(found)} securities"
            raise Rejected(what, hint=f"Give the ISIN alone, or see [securities] in {SETTINGS_FILE}", code="DSEC")
        return found.pop()

    def _asset(self, instrument: str, depository: str, unknown: str, misplaced: str) -> bytes:
        """Return the asset of an ISIN or currency.

        ``unknown`` and ``misplaced`` are the rejection codes for no asset and for an unclear register.
        """
        wanted, assets = instrument.encode().ljust(12, b"\0"), self.names.decimals
        kept = {asset_text(asset).partition("@")[2]: asset for asset in assets if asset[:12] == wanted}
        if not kept:
            hint = suggest_closest(instrument, [asset_text(asset).partition("@")[0] for asset in assets])
            raise Rejected(f"the ledger has no {instrument}", hint=hint, code=unknown)
        register = translated(self.settings.registers, depository or instrument) or depository
        if not register and len(kept) == 1:
            [register] = kept
        if register not in kept:
            what = f"{instrument} is kept by {' and '.join(kept)}" + (f", not by {register}" if register else "")
            hint = f"Add {depository or instrument} to [registers] in {SETTINGS_FILE}"
            raise Rejected(what, hint=hint, code=misplaced)
        return kept[register]

    def _units(self, amount: Decimal, whole_units: Decimal, asset: bytes, code: str) -> int:
        """Convert ``whole_units``, which a message states as ``amount``, to the asset's smallest units."""
        decimals = self.names.decimals[asset]
        units = Fraction(whole_units) * 10**decimals
        if units.denominator != 1 or not 0 < units <= U64_MAX:
            per_unit = QUOTIENT.divide(amount, whole_units).normalize(EXACT) if whole_units else Decimal(1)
            why = f"it must be a positive multiple of {per_unit.scaleb(-decimals, EXACT):f}, within 64 bits"
            raise Rejected(f"{amount:f} is not a valid amount of {asset_text(asset)}", why=why, code=code)
        return int(units)
