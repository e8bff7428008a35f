"""Resolves a reference, or a unique prefix of an identifier, to the identifier.

A prefix is completed by the view ``identifiers``, and by the index for records that have retired. Text that names
several records is refused with the candidates. ``Names.echo`` reports each record that an operation is to act on.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import replace
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from p2pledger.client.api.preparing.prefixes import ambiguous_prefix_error, is_full_id, is_prefix
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:  # The command line loads a client only when it needs one.
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.reading.queries import Queries
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.identifiers import IdentifierLine
    from p2pledger.primitives.responses.matching import InstructionTerms
    from p2pledger.primitives.responses.views import InstructionLine
    from p2pledger.primitives.schema.fields import Field
    from p2pledger.primitives.schema.schemas import ListOf, Operation


INSTRUCTION_KIND: Final = "instruction"
"""The name of the field by which operations refer to an instruction."""
TYPED_ARGUMENTS: Final[ContextVar[object]] = ContextVar("typed", default=())
"""The arguments of the running command. ``fetch_all_names`` resolves any account prefixes that occur in them."""
_MAX_PAGES: Final = 10
"""The maximum number of pages of instructions that are searched to suggest a correction for a mistyped reference."""
_MAX_REFERENCE_MATCHES: Final = 1_000
"""The maximum number of instructions with the same reference that are considered."""
_MIN_INTENDED_PREFIX_DIGITS: Final = 8
"""The number of digits from which a text that matches an identifier's prefix is taken to be meant as that prefix."""
_FILLED_FROM_RECORDS: Final = frozenset(
    [
        "appoint_proxy",
        "bid_rate",
        "cast_ballot",
        "correct_instruction",
        "exercise_first_refusal",
        "fund_action",
        "reveal_secret",
        "subscribe",
        "tag_along",
    ]
)
"""The operations that ``_fill_from_records`` is applied to."""
_WITH_POLICY: Final = frozenset({"open", "set_policy", "port_account", "start_recovery", "order_recovery"})
"""The operations that give keys power over an account."""
_POSTING: Final = frozenset({"post_draft", "add_approval_step"})
"""The operations that publish other operations before those take effect."""
_MAX_SIDES: Final = 4
"""The most instructions of one trade: a pair, and two linked sides."""
_ACTING_FIELDS: Final = {"set_hold": "party", "cancel": "by", "keep_instruction": "by", "correct_instruction": "by"}
_RETIRED_HINT: Final = ". It may have retired: ask a node with an index that reaches back to that day"


async def resolve_identifier(client: Queries, kind: str, name: str | bytes) -> bytes:
    """Return the identifier of a record of a kind, given in full or by a prefix.

    A proposal also has its number, and a contract its ``contractID``.

    Raises InvalidInput ``unknown_KIND``, ``ambiguous`` or ``bad_field``.
    """
    from p2pledger.primitives.notation.values import Names, parse_scalar
    from p2pledger.primitives.schema.fields import Reference

    if isinstance(name, str) and _needs_lookup(kind, name):
        return (await find_unique_match(client, kind, name)).id
    return bytes(parse_scalar(Reference(kind), name, Names()))


def _needs_lookup(kind: str, text: str) -> bool:
    if kind == "contract":
        return bool(text) and not is_full_id(text)
    return is_prefix(text) or (kind == "proposal" and re.fullmatch("[0-9]{1,3}", text) is not None)


async def find_unique_match(client: Queries, kind: str, text: str) -> IdentifierLine:
    """Return the one record, transaction or block whose identifier equals or begins with ``text``."""
    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.primitives.responses.identifiers import MIN_DIGITS, IdentifierLine

    is_digits = len(text) >= MIN_DIGITS and (kind != "contract" or is_prefix(text) or is_full_id(text))
    lines, has_index = await _find_prefix_matches(client, kind, text) if is_digits else ([], True)
    if kind == "contract":
        lines += [
            line for line in await _contracts_by_reference(client, text, is_needed=not lines) if line not in lines
        ]
    if kind == "proposal" and re.fullmatch("[0-9]{1,18}", text) and int(text):
        try:
            found = (await client.proposal(int(text))).statement.proposal
        except RequestFailed as refusal:
            if refusal.code != "unknown_proposal" or not lines:
                raise
        else:
            others = [line for line in lines if line.id != found.id]
            lines = [IdentifierLine(found.id, kind, f"number {found.number}", found.number), *others]
    if len(lines) > 1:
        raise ambiguous_prefix_error(text, f"{kind}s", [(line.id, line.detail) for line in lines])
    if not lines:
        hint = "" if has_index else "The nodes have no index. Only an index (--index) can search the past"
        why = f"no identifier that you may read begins with {text}"
        if kind == "contract":
            why = f"no contract that you may read has the reference {text!r}, or an identifier with these first digits"
            hint = hint or "'p2pledger contract list' shows references and identifiers"
        raise InvalidInput(f"there is no such {kind}", why=why, hint=hint, code=f"unknown_{kind}")
    return lines[0]


async def _contracts_by_reference(client: Queries, reference: str, *, is_needed: bool) -> tuple[IdentifierLine, ...]:
    """Return the contracts whose ``contractID`` is ``reference``.

    If there are too many contracts to search, raise InvalidInput if ``is_needed``, and otherwise return none.
    """
    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.primitives.responses.identifiers import MAX_REFERENCE_BYTES, Identifiers

    if not reference.isprintable() or len(reference.encode()) > MAX_REFERENCE_BYTES:
        return ()
    try:
        return (await client.view(Identifiers, "contracts_named", reference)).statement.lines
    except RequestFailed as refusal:
        if refusal.code != "too_many_rows":
            raise
        if is_needed:
            hint = "Give the first digits of its identifier, which 'p2pledger contract list' shows"
            raise InvalidInput("there are too many contracts to search", hint=hint, code="unknown_contract") from None
        return ()


async def _find_prefix_matches(client: Queries, kind: str, digits: str) -> tuple[list[IdentifierLine], bool]:
    """Return the current and past records whose identifiers begin with ``digits``, and whether an index answered."""
    from p2pledger.client.api.reading.retired import past_identifiers

    lines = [] if kind == "block" else list((await client.identifiers(kind, digits)).statement.lines)
    past = [] if lines and is_full_id(digits) else await past_identifiers(client, kind, digits)
    return lines + [line for line in past or () if all(line.id != each.id for each in lines)], past is not None


async def names_with_accounts(client: Queries, names: Names, given: object) -> Names:
    """Return ``names`` extended to resolve the account prefixes and sub-accounts in a text, or in nested texts."""
    if not (prefixes := account_prefixes(given)):
        return names

    found = {}
    for digits in set(prefixes) - names.prefixes.keys():
        if "/" in digits:
            from p2pledger.client.api.preparing.sub_accounts import find_sub_accounts

            found[digits.lower()] = await find_sub_accounts(cast("Client", client), digits)
            continue
        lines = (await client.identifiers("account", digits)).statement.lines
        found[digits] = tuple(line.id for line in lines if line.id.hex().startswith(digits))
    return replace(names, prefixes={**names.prefixes, **found}) if found else names


@lru_cache(1)
def _account_prefix_pattern() -> re.Pattern[str]:
    from p2pledger.primitives.responses.identifiers import MIN_ACCOUNT_DIGITS

    return re.compile(rf"\b[0-9a-f]{{{MIN_ACCOUNT_DIGITS},63}}\b")


def account_prefixes(given: object) -> list[str]:
    """Return the parts of a text, or of nested texts, that may abbreviate an account or name a sub-account."""
    if isinstance(given, str):
        prefixes = _account_prefix_pattern().findall(given.lower())
        if "/" in given:  # BROKER/CUSTOMER, alone or in a list of legs
            prefixes += [each.strip() for each in {given, *re.split("[,;]", given)} if each.count("/") == 1]
        return prefixes
    items = given if isinstance(given, list | tuple) else given.values() if isinstance(given, Mapping) else ()
    return [digits for item in items if item for digits in account_prefixes(item)]


def record_kinds(kind: type[Operation]) -> dict[str, str]:
    """Return the kind of record that each identifier field of an operation names, if a prefix may stand for it."""
    from p2pledger.primitives.schema.fields import Reference

    fields = [field.name for field in kind.form if isinstance(field, Reference)]
    return {name: record for name in fields if (record := kind.refers_to.get(name, name))}


def has_account(field: Field) -> bool:
    """Return whether a field is an account, or a list or record with one."""
    from p2pledger.primitives.schema.fields import Account
    from p2pledger.primitives.schema.schemas import ListOf, Record, Row

    if isinstance(field, ListOf):
        return has_account(field.item)
    return any(map(has_account, field.form)) if isinstance(field, Record | Row) else isinstance(field, Account)


class LookupPlan(NamedTuple):
    """The steps of ``expand_references`` that apply to one operation."""

    name: str
    kind: type[Operation]
    account_fields: list[str]
    record_kinds: dict[str, str]
    key_fields: list[str]
    encumbrances: ListOf | None
    complete_trading: Callable[[Queries, Names, str, Mapping[str, Any]], Awaitable[dict[str, Any]]] | None
    is_self_contained: bool
    """Whether fields that parse as they are given, and have no prefix of an account, need no step."""
    has_salt: bool
    """Whether the operation, or a record in it, has a salt."""


@lru_cache(1_024)
def lookup_plan(operation: str) -> LookupPlan:
    from p2pledger.primitives.notation.values import is_core_operation, operation_kind
    from p2pledger.primitives.schema.fields import PublicKey, Salt
    from p2pledger.primitives.schema.schemas import ListOf, operation_name, walk_fields

    kind, complete_trading = operation_kind(operation), None
    name, fields = operation_name(kind), {field.name: field for field in kind.form}
    if not is_core_operation(name):
        from p2pledger.client.api.preparing.book_names import TRADING_OPERATIONS, with_trading_fields

        complete_trading = with_trading_fields if name in TRADING_OPERATIONS else None
    encumbrances = only if isinstance(only := fields.get("only"), ListOf) else None
    # A program passes keys that nobody has typed. A new account is empty, and must sign to be registered. So the
    # library's ``open`` only tests that its keys are valid and were not rotated out (``confirm_first_keys``).
    is_checked = name in _POSTING or (name in _WITH_POLICY and name != "open")
    is_completed = name in _FILLED_FROM_RECORDS or (complete_trading and name != "cancel_trading_order")
    return LookupPlan(
        name,
        kind,
        [field.name for field in kind.form if has_account(field)],
        record_kinds(kind),
        [field.name for field in kind.form if isinstance(field, PublicKey)],
        encumbrances,
        complete_trading,
        not (is_checked or is_completed or encumbrances or "program" in fields),
        any(isinstance(field, Salt) for field, _ in walk_fields(kind.form)),
    )


async def expand_references(
    client: Queries, names: Names, operation: str, fields: Mapping[str, Any], held_keys: Collection[bytes] = ()
) -> tuple[dict[str, Any], Names]:
    """Expand the identifier prefixes and references in an operation's fields.

    Return the fields, and ``names`` extended with the accounts that they mention. ``held_keys`` are the keys that the
    client can sign with, for the checks of a new policy.
    """
    plan, given = lookup_plan(operation), dict(fields)
    names = await names_with_accounts(client, names, [given.get(field) for field in plan.account_fields])
    if plan.complete_trading:
        given = await plan.complete_trading(client, names, operation, given)
    if isinstance(program := given.get("program"), str) and program and not is_full_id(program):
        from p2pledger.client.api.code.program_files import resolve_program

        given["program"] = (await resolve_program(client, names, program)).program.hex()
    for field, kind in plan.record_kinds.items():
        text = given.get(field)
        if not isinstance(text, str) or not text or is_full_id(text):
            continue
        if kind == INSTRUCTION_KIND:
            own = await _own_side_fields(client, names, plan.name, given)
            given |= own or {field: (await resolve_instruction_field(client, names, operation, given)).hex()}
            if plan.name == "cancel" and given.get("by"):
                await _require_no_report_in_doubt(client, names, text, given)
        elif _needs_lookup(kind, text):
            given[field] = (await find_unique_match(client, kind, text)).id.hex()
        if given[field] != text and (is_prefix(text) or kind == "contract"):
            names.echo(f"{text} is {kind} {given[field]}")
    if plan.encumbrances and given.get("only"):
        from p2pledger.primitives.notation.operations import list_items

        items = list_items(plan.encumbrances, given["only"], names)
        given["only"] = await _resolve_encumbrances(client, names, given, items)
    for field in plan.key_fields:
        if is_prefix(given.get(field)):
            given[field] = names.node_key(given[field]).hex()
    if plan.name in _FILLED_FROM_RECORDS:
        given = await _fill_from_records(client, names, plan.name, given)
    if plan.name in _WITH_POLICY:
        from p2pledger.client.api.checks.new_keys import with_checked_policy

        given = await with_checked_policy(client, names, plan.name, given, held_keys)
    if plan.name in _POSTING:
        from p2pledger.client.api.checks.order_disclosure import require_no_posted_order

        require_no_posted_order(plan.name, given, names)
    return given, names


async def _fill_from_records(client: Queries, names: Names, operation: str, fields: dict[str, Any]) -> dict[str, Any]:
    """Return the fields of a market operation, completed from the terms of the records that it names."""
    from p2pledger.client.api.preparing.subscribing import convert_quantities, require_reveal_due
    from p2pledger.client.api.preparing.voters import infer_voter_fields

    if operation == "correct_instruction":
        identifier = await resolve_identifier(client, INSTRUCTION_KIND, fields.get(INSTRUCTION_KIND, ""))
        terms = (await client.instruction_terms(identifier)).statement  # It also reports an unknown instruction.
        if fields.get("counterparty") and "legs" not in fields:
            terms = _with_counterparty(terms, names, fields["counterparty"])
            return {**fields, "legs": correction_fields(terms)["legs"]}
        return fields
    if operation == "fund_action":
        await _require_unfunded(client, fields.get("action"))
        return fields
    fields = await _add_sale_asset(client, operation, fields)
    if operation == "reveal_secret":
        await require_reveal_due(client, names, fields)
    fields = await infer_voter_fields(client, names, operation, fields)
    return await convert_quantities(client, operation, fields)


async def _require_unfunded(client: Queries, action: object) -> None:
    """Refuse to fund a payment whose recorded holders are already provided for."""
    from p2pledger.primitives.names import asset_id
    from p2pledger.primitives.text.amounts import amount_text

    digits = action.hex() if isinstance(action, bytes) else action
    if not isinstance(digits, str) or not is_full_id(digits):
        return
    for found in (await _find_prefix_matches(client, "action", digits))[0]:
        for line in (await client.actions(asset_id(found.detail))).statement.lines if found.detail else ():
            if line.action == found.id and line.status == "recorded" and 0 < line.due <= line.paid_in:
                due, paid_in = (amount_text(each, line.money_decimals) for each in (line.due, line.paid_in))
                what, why = "the action is fully funded", f"{due} are due, and {paid_in} are paid in"
                raise InvalidInput(what, why=why, hint="Nothing was sent, and nothing is needed", code="already_funded")


def _with_counterparty(terms: InstructionTerms, names: Names, who: str) -> InstructionTerms:
    """Return terms whose legs have another counterparty."""
    from p2pledger.primitives.notation.values import parse_scalar
    from p2pledger.primitives.schema.fields import Account

    if any(terms.counterparty not in (leg.giver, leg.taker) for leg in terms.legs):
        raise InvalidInput("not all legs name the present counterparty", hint="Give the legs too", code="missing_field")
    new = {terms.counterparty: parse_scalar(Account("counterparty"), who, names)}
    legs = (replace(x, giver=new.get(x.giver, x.giver), taker=new.get(x.taker, x.taker)) for x in terms.legs)
    return replace(terms, legs=tuple(legs))


def correction_fields(terms: InstructionTerms) -> dict[str, Any]:
    """Return the fields of ``correct_instruction`` that state these terms."""
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text
    from p2pledger.primitives.text.dates import day_text

    if len(terms.legs) < terms.leg_count:
        raise InvalidInput("some legs of the instruction are missing or hidden", code="bad_field")
    legs = [
        [
            leg.giver.hex(),
            leg.taker.hex(),
            asset_text(leg.asset),
            amount_text(leg.amount, leg.decimals).replace(",", ""),
        ]
        for leg in terms.legs
    ]
    days = {"trade_day": day_text(terms.trade_day), "settle_day": day_text(terms.settle_day)}
    return {"reference": terms.reference, **days, "calendar": terms.calendar, "legs": legs}


async def _add_sale_asset(client: Queries, operation: str, fields: dict[str, Any]) -> dict[str, Any]:
    """Add the sale's share to the fields of a first refusal or a tag-along.

    The quantity is then read in that share's units.
    """
    from p2pledger.primitives.names import asset_text

    if operation not in ("exercise_first_refusal", "tag_along") or fields.get("asset") or not fields.get("sale"):
        return fields
    sale = await client.sale(await resolve_identifier(client, "sale", fields["sale"]))
    return {**fields, "asset": asset_text(sale.statement.asset)}


async def _resolve_encumbrances(
    client: Queries, names: Names, order: Mapping[str, Any], items: Sequence[Any]
) -> list[Any]:
    """Resolve the items of a seizure's field ``only`` to the full identifiers of locks and encumbrances.

    An item is a controller's name, or a prefix of an identifier in the holder's positions.
    """
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.notation.values import parse_scalar
    from p2pledger.primitives.schema.fields import Account, AssetName

    short = [text for text in items if isinstance(text, str) and not is_full_id(text)]
    holder = order.get("account") or order.get("party")
    if not short or not holder:
        return list(items)
    asset = parse_scalar(AssetName("asset"), order["asset"], names) if order.get("asset") else b""
    positions = (await client.positions(parse_scalar(Account("account"), holder, names))).statement
    lines = [line for line in positions.lines if asset in (b"", line.asset)]
    held = {each.reference: each.what for line in lines for each in line.buckets if any(each.reference)}
    whole = {}
    for text in short:
        controller, digits = names.find_account(text), text.lower() if is_prefix(text) else None
        found = [(key, what) for key, what in held.items() if key == controller or key.hex()[: len(text)] == digits]
        if len(found) > 1:
            raise ambiguous_prefix_error(text, "encumbrances", found)
        if not found:
            raise InvalidInput(
                f"{text!r} names no lock or encumbrance of this holder" + (f" in {asset_text(asset)}" if asset else ""),
                hint="Give a controller's name or an identifier that 'p2pledger account positions' shows",
                code="bad_field",
            )
        whole[text] = found[0][0].hex()
        names.echo(f"{text} is {found[0][1]} {whole[text]}")
    return [whole[text] if text in short else text for text in items]


async def resolve_instruction(
    client: Queries,
    names: Names,
    text: str,
    *,
    by: bytes = b"",
    party: bytes = b"",
    rather: Callable[[InstructionLine], bool] = lambda line: True,
    either_side: bool = False,
) -> bytes:
    """Return the identifier of the instruction with this reference or this prefix.

    ``by`` and ``party`` restrict a reference to one sender and one participant. Among instructions that share a
    reference, those that satisfy ``rather`` are preferred, and then the open ones; ``names.echo`` reports that choice.
    With ``either_side``, a trade and its sides count as one. Raises InvalidInput unless exactly one remains.
    """
    from p2pledger.client.api.reading.retired import retired_instructions

    if is_full_id(text):
        return bytes.fromhex(text)
    lines = await _instructions_by_reference(client, text, party, by)
    is_long_prefix = is_prefix(text) and len(text) >= _MIN_INTENDED_PREFIX_DIGITS
    is_answered = bool(lines) and not is_long_prefix
    retired = [] if is_answered or len(text.encode()) > 63 else await retired_instructions(client, text, party, by)
    begun = await _instructions_by_prefix(client, text) if is_prefix(text) else []
    for line in (*begun, *(retired or ())):
        if all(line.id != each.id for each in lines):
            lines.append(line)
    count = len(lines)
    if any(line.reference == text for line in lines):
        lines = await _narrow_matches(client, text, lines, party, by, rather)
        if either_side:
            lines = await _as_one_trade(client, lines)
    senders = [(line.id, f"by {names.name_of(line.by) or line.by.hex()[:16]}") for line in lines]
    if len(lines) == 1:
        if count > 1:
            names.echo(f"{text} matches {count} instructions; this is {lines[0].id.hex()[:16]} {senders[0][1]}")
        return await _retired_id(client, lines[0]) if lines[0] in (retired or ()) else lines[0].id
    if not lines:
        near = await _suggest_reference(client, text, party, by)
        raise InvalidInput(
            f"there is no instruction {text or repr(text)}",
            why="no instruction has this reference, or an identifier with these first digits"
            + ("" if retired is not None else _RETIRED_HINT),
            hint=f"{near} 'p2pledger instruction list' shows references and identifiers".lstrip(),
            code="unknown_instruction",
        )
    raise InvalidInput(
        f"{text} matches {len(lines)} instructions",
        why=ambiguous_prefix_error(text, "instructions", senders).why,
        hint="Give the first digits of one identifier. 'instruction show' and 'simulate' also take the sender, as --by",
        code="unknown_instruction",
    )


async def _as_one_trade(client: Queries, lines: list[InstructionLine]) -> list[InstructionLine]:
    """Return one of these instructions if they are all a trade and its sides, and otherwise all of them."""
    if not 1 < len(lines) <= _MAX_SIDES:
        return lines
    related = [{line.id, (await client.instruction(line.id)).statement.pair} - {b""} for line in lines]
    shared = set.intersection(*related)
    return [next((line for line in lines if line.id in shared), lines[0])] if shared else lines


async def _instructions_by_reference(client: Queries, text: str, party: bytes, by: bytes) -> list[InstructionLine]:
    """Return the instructions with a reference. All pages are read, since an empty page need not be the last."""
    lines: list[InstructionLine] = []
    after = b""
    while 0 < len(text.encode()) <= 35:
        page = (await client.instruction_list(party, by=by, reference=text, after=after, limit=100)).statement
        lines += [replace(each.line, reference=text) for each in page.lines]  # It may be the own reference.
        if not (after := page.next):
            break
        if len(lines) >= _MAX_REFERENCE_MATCHES:
            what, hint = (
                f"{text} matches more than {_MAX_REFERENCE_MATCHES:,} instructions",
                "Give the identifier of one",
            )
            raise InvalidInput(what, hint=hint, code="unknown_instruction")
    return lines


async def _narrow_matches(
    client: Queries,
    text: str,
    lines: list[InstructionLine],
    party: bytes,
    by: bytes,
    rather: Callable[[InstructionLine], bool],
) -> list[InstructionLine]:
    """Narrow down the matches of a text that is a reference, and perhaps also the prefix of other instructions.

    Anybody can choose a reference that copies a prefix. So neither a long prefix nor a reference takes precedence over
    the other. Both matches remain, and the caller refuses the text as ambiguous.
    """
    if len(text) >= _MIN_INTENDED_PREFIX_DIGITS and any(line.reference != text for line in lines):
        return lines

    async def is_candidate(line: InstructionLine) -> bool:
        if line.reference == text or not (party or by):
            return True
        before = (int.from_bytes(line.id) - 1).to_bytes(32)
        page = await client.instruction_list(party, by=by, reference=line.reference, after=before, limit=1)
        return any(each.line.id == line.id for each in page.statement.lines)

    chosen = lines = [line for line in lines if await is_candidate(line)]
    for is_meant in (rather, _is_open):
        chosen = list(filter(is_meant, chosen)) or chosen
    return chosen if all(line.reference == text for line in chosen) else lines


async def _instructions_by_prefix(client: Queries, digits: str) -> list[InstructionLine]:

    found = (await client.identifiers(INSTRUCTION_KIND, digits)).statement.lines
    return [(await client.instruction(line.id)).statement.line for line in found]


async def _retired_id(client: Queries, line: InstructionLine) -> bytes:
    """Return a retired instruction's identifier. Raises InvalidInput if a later instruction has reused it."""
    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.primitives.text.dates import day_text

    try:
        newest = (await client.instruction(line.id)).statement.line
    except RequestFailed as refusal:
        if refusal.code != "not_entitled":
            raise
        newest = None
    if newest is None or (newest.reference, newest.settle_day) != (line.reference, line.settle_day):
        raise InvalidInput(
            f"instruction {line.reference} was retired from the state, and a later instruction has the same identifier",
            hint=f"Read the ledger as it was then: --at {day_text(line.settle_day)}",
            code="identifier_used",
        )
    return line.id


async def _suggest_reference(client: Queries, text: str, party: bytes, by: bytes) -> str:
    """Suggest the nearest reference; empty if none is near."""
    from p2pledger.primitives.notation.descriptions import suggest_closest

    known, after = set[str](), b""
    for _ in range(_MAX_PAGES):
        page = (await client.instruction_list(party, by=by, after=after, limit=500)).statement
        known.update(each.line.reference for each in page.lines)
        if not (after := page.next):
            break
    return suggest_closest(text, sorted(known - {""}))


def _is_open(line: InstructionLine) -> bool:
    return line.processing in ("pending", "accepted") and line.settlement != "settled"


async def _require_no_report_in_doubt(client: Queries, names: Names, reference: str, fields: Mapping[str, Any]) -> None:
    """Refuse to cancel by a reference that also names a report in doubt: either of the two may be the wrong one."""
    from p2pledger.primitives.notation.values import parse_scalar
    from p2pledger.primitives.responses.matching import IN_DOUBT
    from p2pledger.primitives.schema.fields import Account

    acting, chosen = parse_scalar(Account("by"), fields["by"], names), bytes.fromhex(fields[INSTRUCTION_KIND])
    for line in await _instructions_by_reference(client, reference, acting, b""):
        if line.id != chosen and line.rule == IN_DOUBT and not line.counterparty and _is_open(line):
            raise InvalidInput(
                f"{reference} names both a trade and a venue's report that may repeat it",
                why=f"the trade is {chosen.hex()[:16]}, and the report is {line.id.hex()[:16]}",
                hint="Give the first digits of the one that you mean to cancel",
                code="unknown_instruction",
            )


async def _own_side_fields(client: Queries, names: Names, operation: str, fields: Mapping[str, Any]) -> dict[str, str]:
    """Return the instruction and acting account of an operation that names an own reference; else nothing.

    A firm acts through the sub-account that sent the side, or that takes part in its trade.
    """
    from p2pledger.client.api.preparing.own_sides import fetch_own_sides
    from p2pledger.primitives.notation.values import parse_scalar
    from p2pledger.primitives.schema.fields import Account

    if not fields.get(field := _ACTING_FIELDS.get(operation, "")):
        return {}
    acting, text = parse_scalar(Account(field), fields[field], names), fields[INSTRUCTION_KIND]
    own = await fetch_own_sides(client, acting, text)
    if not (sides := list(own.lines)):
        return (
            {}
            if operation == "correct_instruction"
            else await _participant_fields(client, names, operation, fields, acting, own.firm)
        )
    found = {side.id: (await client.instruction(side.id)).statement for side in sides}
    sides = [side for side in sides if side.sender == acting and side.state != "cancelled"] or sides
    sides = [side for side in sides if side.state == "rejected" or _is_open(found[side.id].line)] or sides
    if len(sides) > 1:
        why, hint = ", ".join(side.id.hex()[:16] for side in sides[:10]), "Give the first digits of one identifier"
        raise InvalidInput(f"{text} matches {len(sides)} instructions", why=why, hint=hint, code="unknown_instruction")
    [side] = sides
    if len(found) > 1:
        names.echo(f"{text} matches {len(found)} instructions; this is {side.id.hex()[:16]}")
    account = side.sender if operation == "correct_instruction" else side.participant
    holds = {each.account: each.holds for each in found[side.id].participants}
    if operation == "set_hold" and acting in holds and (holds[acting] or not holds.get(account)):
        account = acting
    return {INSTRUCTION_KIND: side.id.hex(), field: account.hex()}


async def _participant_fields(
    client: Queries, names: Names, operation: str, fields: Mapping[str, Any], acting: bytes, firm: bytes
) -> dict[str, str]:
    """Return the fields by which a sub-account acts on its firm's side, or a firm on its sub-account's instruction."""
    from p2pledger.client.api.preparing.own_sides import fetch_own_sides

    text = fields[INSTRUCTION_KIND]
    if acting != firm:
        sides = (await fetch_own_sides(client, firm, text)).lines
        participants = (await client.instruction(sides[0].id)).statement.participants if len(sides) == 1 else ()
        return {INSTRUCTION_KIND: sides[0].id.hex()} if any(each.account == acting for each in participants) else {}
    found = (await client.instruction(await resolve_instruction_field(client, names, operation, fields))).statement
    if all(each.account != acting for each in found.participants):
        parties = filter(None, (found.line.by, found.line.counterparty))
        accounts = [each for each in parties if (await fetch_own_sides(client, each, text)).firm == firm]
        if len(accounts) == 1:
            return {INSTRUCTION_KIND: found.line.id.hex(), _ACTING_FIELDS[operation]: accounts[0].hex()}
    return {INSTRUCTION_KIND: found.line.id.hex()}


async def resolve_instruction_field(client: Queries, names: Names, operation: str, fields: Mapping[str, Any]) -> bytes:
    """Return the id of the instruction that an operation names, among the instructions of the acting account.

    If both sides of a trade use the same reference, the account's own instruction is chosen. For ``affirm``, the
    counterparty's is chosen.
    """
    from p2pledger.primitives.notation.values import parse_scalar
    from p2pledger.primitives.schema.fields import Account

    who = next((fields[field] for field in ("by", "account", "party") if field in fields), "")
    acting = parse_scalar(Account("account"), who, names) if who else b""
    affirms = operation.replace("-", "_") == "affirm"
    return await resolve_instruction(
        client,
        names,
        fields[INSTRUCTION_KIND],
        party=acting,
        rather=lambda line: (line.by == acting) != affirms,
        either_side=True,
    )


async def resolve_retired_record(client: Queries, names: Names, name: str | bytes, *, by: bytes = b"") -> bytes:
    """Resolve a name to the identifier of a retired record of any kind.

    A matched pair of instructions counts as one record.
    """
    from p2pledger.client.api.reading.retired import past_identifiers, retired_instructions
    from p2pledger.primitives.chain.transactions import all_operations

    if isinstance(name, bytes):
        return name
    if re.fullmatch(r"([0-9a-fA-F]{2}){32,80}", name):
        return bytes.fromhex(name)
    lines = (await retired_instructions(client, name, b"", by) if len(name.encode()) <= 63 else None) or []
    lines = await _as_one_trade(client, lines)
    kinds = sorted({kind.retires_as for kind in all_operations().values()} - {""}) if is_prefix(name) and not by else ()
    others = [line for kind in kinds for line in await past_identifiers(client, kind, name) or ()]
    if others and len(others) + len(lines) > 1:
        described = [(line.id, f"{line.kind} {line.detail}") for line in others]
        raise ambiguous_prefix_error(name, "records", [*((line.id, INSTRUCTION_KIND) for line in lines), *described])
    if others:
        return others[0].id
    return (
        await _retired_id(client, lines[0])
        if len(lines) == 1
        else await resolve_instruction(client, names, name, by=by)
    )
