"""Lists how an import treats each field of OCF 1.2, and of the standard's later drafts.

    applied      it enters the journal. If the translation has not used it in an object, that object is refused
    descriptive  it changes no amount, date or owner on the ledger. It is accepted, and named as not kept
    refused      the ledger cannot apply it

An applied field is written ``name:format``, by default a text, with ``!`` if it is required. A format is one of
``_FORMATS``, or a type of this table, alone or as a ``[list]``. The format ``kept`` goes into a record as it is.
A field that is not listed is accepted only if neither its name nor its value suggests that it matters.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final

from p2pledger.services.ocf.package import FILES, Item, Package
from p2pledger.services.ocf.terms import is_remark


class Use(Enum):
    APPLIED = "applied"
    DESCRIPTIVE = "descriptive"
    REFUSED = "refused"


@dataclass(frozen=True, slots=True)
class Field:
    use: Use
    format: str = ""
    is_required: bool = False


def _fields(applied: str, descriptive: str = "", refused: str = "") -> Mapping[str, Field]:
    found = dict.fromkeys(descriptive.split(), Field(Use.DESCRIPTIVE))
    found |= dict.fromkeys(refused.split(), Field(Use.REFUSED))
    for word in applied.split():
        name, _, form = word.removesuffix("!").partition(":")
        found[name] = Field(Use.APPLIED, form or "text", word.endswith("!"))
    return found


def _object(applied: str, descriptive: str = "", refused: str = "") -> Mapping[str, Field]:
    return _fields(f"id object_type {applied}", f"comments {descriptive}", refused)


def _of_security(applied: str, descriptive: str = "", refused: str = "") -> Mapping[str, Field]:
    return _object(f"date:day! security_id! {applied}", descriptive, refused)


def _issuance(applied: str, descriptive: str = "", refused: str = "") -> Mapping[str, Field]:
    descriptive += f" {_APPROVALS} consideration_text security_law_exemptions"
    return _of_security(f"custom_id stakeholder_id! {applied}", descriptive, refused)


_APPROVALS: Final = "board_approval_date stockholder_approval_date"
_RESULTS: Final = "resulting_security_ids:texts"
_VESTING: Final = "vesting_terms_id vestings:[Vesting]"
_TEMPLATE: Final = "vesting_template_id vesting_start_date"
"""The fields of the standard's draft for a second model of vesting."""
_CANCELLATION: Final = _of_security("quantity:number! balance_security_id", "reason_text")
_TRANSFER: Final = _of_security(f"quantity:number! balance_security_id {_RESULTS}", "consideration_text")
_RETRACTION: Final = _of_security("", "reason_text")

FIELDS: Final[Mapping[str, Mapping[str, Field]]] = {
    "OCF_MANIFEST_FILE": _fields(
        "file_type ocf_version issuer:object " + " ".join(f"{kind}_files:[File]" for kind in FILES),
        "as_of generated_at comments",
    ),
    **{f"OCF_{kind.upper()}_FILE": _fields("file_type items:object") for kind in FILES},
    "ISSUER": _object(
        "legal_name! formation_date! country_of_formation!",
        "dba country_subdivision_of_formation country_subdivision_name_of_formation tax_ids email phone address "
        "initial_shares_authorized",
    ),
    "STAKEHOLDER": _object(
        "name:Name! current_status",
        "stakeholder_type issuer_assigned_id current_relationship current_relationships primary_contact contact_info "
        "addresses tax_ids",
    ),
    "STOCK_CLASS": _object(
        "name! class_type! default_id_prefix initial_shares_authorized! board_approval_date:day "
        "votes_per_share:numeric seniority:numeric conversion_rights:[ConversionRight]",
        "stockholder_approval_date par_value price_per_share liquidation_preference_multiple "
        "participation_cap_multiple",
    ),
    "STOCK_PLAN": _object(
        "plan_name! board_approval_date:day initial_shares_reserved:number! default_cancellation_behavior "
        "stock_class_id stock_class_ids:texts",
        "stockholder_approval_date",
    ),
    "VESTING_TERMS": _object("allocation_type! vesting_conditions:[Condition]!", "name description", "statements"),
    "TX_STOCK_ISSUANCE": _issuance(
        f"stock_class_id stock_plan_id quantity:number! share_price:Money {_VESTING}",
        "share_numbers_issued cost_basis stock_legend_ids issuance_type split_transaction_id",
        _TEMPLATE,
    ),
    "TX_STOCK_TRANSFER": _TRANSFER,
    "TX_STOCK_CANCELLATION": _CANCELLATION,
    "TX_STOCK_RETRACTION": _RETRACTION,
    "TX_STOCK_REISSUANCE": _of_security(f"{_RESULTS} split_transaction_id", "reason_text"),
    "TX_STOCK_CONVERSION": _of_security(f"quantity_converted:number! balance_security_id {_RESULTS}"),
    "TX_STOCK_REPURCHASE": _of_security("quantity:number! price:Money balance_security_id", "consideration_text"),
    "TX_STOCK_CONSOLIDATION": _object("date:day! security_ids:texts! resulting_security_id!", "reason_text"),
    "TX_STOCK_CLASS_SPLIT": _object("date:day! stock_class_id! split_ratio:Ratio!", _APPROVALS),
    "TX_STOCK_CLASS_AUTHORIZED_SHARES_ADJUSTMENT": _object(
        "date:day! stock_class_id! new_shares_authorized!", _APPROVALS
    ),
    "TX_STOCK_CLASS_CONVERSION_RATIO_ADJUSTMENT": _object(
        "date:day! stock_class_id! new_ratio_conversion_mechanism:RatioMechanism!", _APPROVALS
    ),
    "TX_STOCK_PLAN_POOL_ADJUSTMENT": _object("date:day! stock_plan_id! shares_reserved:number!", _APPROVALS),
    "TX_STOCK_PLAN_RETURN_TO_POOL": _of_security("stock_plan_id! quantity:number!", "reason_text"),
    "TX_EQUITY_COMPENSATION_ISSUANCE": _issuance(
        "stock_class_id stock_plan_id compensation_type! option_grant_type quantity:number! exercise_price:Money "
        f"early_exercisable:flag expiration_date:day termination_exercise_windows:[Window] {_VESTING}",
        "valuation_id",
        f"base_price {_TEMPLATE}",
    ),
    "TX_EQUITY_COMPENSATION_EXERCISE": _of_security(f"quantity:number! {_RESULTS}", "consideration_text"),
    "TX_EQUITY_COMPENSATION_RELEASE": _of_security(
        f"quantity:number! {_RESULTS}", "consideration_text settlement_date release_price"
    ),
    "TX_EQUITY_COMPENSATION_TRANSFER": _TRANSFER,
    "TX_EQUITY_COMPENSATION_CANCELLATION": _CANCELLATION,
    "TX_EQUITY_COMPENSATION_RETRACTION": _RETRACTION,
    "TX_EQUITY_COMPENSATION_REPRICING": _of_security("new_exercise_price:Money!"),
    "TX_CONVERTIBLE_ISSUANCE": _issuance(
        "convertible_type! investment_amount:Money! conversion_triggers:kept pro_rata:kept seniority:kept"
    ),
    "TX_CONVERTIBLE_CONVERSION": _of_security(
        f"{_RESULTS} balance_security_id trigger_id", "reason_text quantity_converted capitalization_definition"
    ),
    "TX_CONVERTIBLE_TRANSFER": _of_security(f"amount:Money! balance_security_id {_RESULTS}", "consideration_text"),
    "TX_CONVERTIBLE_CANCELLATION": _of_security("amount:Money! balance_security_id", "reason_text"),
    "TX_CONVERTIBLE_RETRACTION": _RETRACTION,
    "TX_WARRANT_ISSUANCE": _issuance(
        "quantity:number exercise_price:Money purchase_price:Money warrant_expiration_date:day "
        f"exercise_triggers:kept quantity_source:kept {_VESTING}",
        refused=_TEMPLATE,
    ),
    "TX_WARRANT_EXERCISE": _of_security(f"{_RESULTS} trigger_id", "consideration_text"),
    "TX_WARRANT_TRANSFER": _TRANSFER,
    "TX_WARRANT_CANCELLATION": _CANCELLATION,
    "TX_WARRANT_RETRACTION": _RETRACTION,
    "TX_VESTING_START": _of_security("vesting_condition_id"),
    "TX_VESTING_EVENT": _of_security("vesting_condition_id!", refused="event_id"),
    "TX_VESTING_ACCELERATION": _of_security("quantity:number!", "reason_text"),
    "CE_STAKEHOLDER_STATUS": _object("date:day! stakeholder_id! new_status!"),
    "File": _fields("filepath md5"),
    "Name": _fields("legal_name!", "first_name last_name"),
    "Money": _fields("amount:number! currency!"),
    "Ratio": _fields("numerator:number! denominator:number!"),
    "Portion": _fields("numerator:number! denominator:number! remainder:flag"),
    "ConversionRight": _fields(
        "converts_to_stock_class_id conversion_mechanism:RatioMechanism", "type converts_to_future_round"
    ),
    "RatioMechanism": _fields("type! ratio:Ratio!", "conversion_price rounding_type"),
    "Window": _fields("reason! period:integer! period_type!"),
    "Vesting": _fields("date:day! amount:number!"),
    "Condition": _fields(
        "id! portion:Portion quantity:number trigger:Trigger! next_condition_ids:texts cliff_condition:Cliff",
        "description",
    ),
    "Cliff": _fields("period:Period!", "id description"),
    "Trigger": _fields("type! date:day period:Period relative_to_condition_id"),
    "Period": _fields("type! length:integer! occurrences:integer day_of_month cliff_installment:integer"),
}
DESCRIPTIVE_TYPES: Final = frozenset(
    {
        *("STOCK_LEGEND_TEMPLATE", "VALUATION", "FINANCING", "DOCUMENT"),
        *("CE_STAKEHOLDER_RELATIONSHIP", "TX_ISSUER_AUTHORIZED_SHARES_ADJUSTMENT"),
        *(f"TX_{kind}_ACCEPTANCE" for kind in ("STOCK", "EQUITY_COMPENSATION", "CONVERTIBLE", "WARRANT")),
    }
)
"""Objects that are descriptive as a whole."""
_FORMATS: Final[Mapping[str, Callable[[Item, str], object]]] = {
    "text": Item.text,
    "texts": Item.texts,
    "day": Item.day,
    "number": Item.number,
    "numeric": Item.numeric,
    "integer": Item.integer,
    "flag": Item.flag,
    "kept": Item.has,
    "object": Item.has,
}
_DESCRIBES: Final = re.compile(
    r"(^|_)(notes?|comments?|description|text|memo|title|nickname|tags?|ur[il]|email|phone|(created|updated)_at)$"
)
_MATTERS: Final = re.compile(
    r"amount|quantit|share|price|currenc|ratio|percent|date|expir|terminat|vest|cliff|period|owner|holder|benefic|"
    r"transfer|cancel|void|status|securit|files"
)
_NUMBER_OR_CODE: Final = re.compile(r"[-+$€£¥]?[0-9][-0-9.,:/ TZ%+]*([A-Z]{3})?|[A-Z_]{3,}")


def check_fields(package: Package) -> None:
    """After a translation, note each field that is malformed, refused, unknown or unused."""
    objects = [package.issuer, *(item for items in package.items.values() for item in items)]
    identifiers = {each for item in objects for each in (item.id, *item.raw_texts("security_id"))}
    is_sound = not package.errors
    for item in (*package.files, *objects):
        if item.is_omitted or item.type not in FIELDS:
            continue
        # After an error, a class or the like may have been read only in part.
        is_translated = not item.has_failed and (is_sound or item.has("date"))
        for part, name, field in _walk(package, item, item.type):
            if field is None:
                package.warnings.add(f"the standard has no field {name[:40]} in {item.type}, so it is ignored", item.id)
                if _may_matter(name, part.values[name], identifiers):
                    what = f"the unknown field {name[:40]} could change an amount, a date or an owner"
                    package.refuse_unless_ignored(item, name, what)
            elif field.use is Use.REFUSED or (field.use is Use.APPLIED and is_translated and not part.is_read(name)):
                package.refuse(item.error(f"the ledger cannot apply {name} here"))
            elif field.use is Use.DESCRIPTIVE and not part.is_read(name) and item not in package.files:
                if name != "comments" or not all(map(is_remark, part.raw_texts(name))):
                    package.omitted.add(f"{name} of {item.type}", item.id)


def _walk(package: Package, item: Item, kind: str) -> Iterator[tuple[Item, str, Field | None]]:
    """Yield the fields that have a value, with those of applied parts, and check their formats on the way."""
    fields = FIELDS[kind]
    for name in dict.fromkeys([*item.values, *fields]):
        field, parts = fields.get(name), list[Item]()
        if item.has(name):
            yield item, name, field
        if field is None or field.use is not Use.APPLIED or not (item.has(name) or field.is_required):
            continue
        with package.attempt():
            if not item.has(name):
                raise item.error(f"{name} is missing")
            if field.format in _FORMATS:
                _FORMATS[field.format](item, name)
            elif not item.is_skipped(name):
                parts = item.parts(name) if field.format.startswith("[") else [item.part(name)]
        for part in parts:
            yield from _walk(package, part, field.format.strip("[]"))


def _may_matter(name: str, value: object, identifiers: Collection[str]) -> bool:
    values = [(name, value)]
    for key, each in values:
        if _DESCRIBES.search(words := re.sub("(?<=[a-z])(?=[A-Z])", "_", key).lower()) or each in (None, "", []):
            continue
        if _MATTERS.search(words):
            return True
        if isinstance(each, dict | list):
            values += each.items() if isinstance(each, dict) else [(key, inner) for inner in each]
        elif not isinstance(each, str) or each in identifiers or _NUMBER_OR_CODE.fullmatch(each):
            return True
    return False
