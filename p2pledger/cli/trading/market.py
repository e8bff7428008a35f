"""One command for each ledger operation, generated from its schema.

The fields of an operation are the options, named by ``notation/options.py`` and parsed by ``notation/operations.py``.
Its docstrings are the help. A node reports the required signers from the operation's rule; the keys come from
``--directory``. A new operation therefore only declares the path and the summary of its ``command``.

Commands are generated on lookup, so that ``p2pledger --help`` does not load the operations.
"""

from __future__ import annotations

import inspect
import os
import re
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from p2pledger.cli.options import with_signature
from p2pledger.cli.output import command, echo, emit
from p2pledger.cli.shared.approvals import request_approval
from p2pledger.cli.shared.draft_output import print_draft, write_draft
from p2pledger.cli.shared.names import (
    account_named_by,
    keys_beside_cards,
    known_names,
    read_policy_cards,
    with_key_names,
)
from p2pledger.cli.shared.risks import AcceptedRisks, AcceptRiskOption, confirm, risk_scope, warn
from p2pledger.cli.shared.sending import Sending, find_repeated, finish, with_key
from p2pledger.cli.trading.operation_parsing import SWITCH, OperationCommand
from p2pledger.client.api.preparing.references import INSTRUCTION_KIND, expand_references, record_kinds
from p2pledger.client.risks import Risk
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.cli.shared.sending import Ending
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.primitives.keys import Keypair
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.trading import TradingOrderLine
    from p2pledger.primitives.schema.fields import Field
    from p2pledger.primitives.schema.schemas import Operation


_FIELD: Final = "field_"
"""The prefix of the parameters for an operation's fields, so that they cannot clash with common options."""

_IN_EVERY_REQUEST: Final = {"whole_units": True}
"""Part of the request digest of each generated command. Ledgers store these digests, so it must never change."""

_OTHER_NAMES: Final = {
    INSTRUCTION_KIND: "reference, its ",
    "book": "SYMBOL@VENUE, its ",
    "contract": "contractID, its ",
    "proposal": "number, its ",
    "trading_order": "own reference, its ",
}

_FORMATS: Final = {
    "PARTY": "the name of a party or the identifier of an account",
    "ASSET": "an instrument and its register, such as DE0005140008@CSDC or CNY@ICBC",
    "AMOUNT": "a decimal number such as 100 or 1050.25",
    "DATE": "written as 2026-03-02",
    "TIME": "written as 2026-03-02T10:00:00+08:00",
}
"""The explanation of each placeholder. A command's help lists those that it uses, below its options."""

_PLAIN_TRADE: Final = {
    "origin": "party",
    "tolerance": "the market's with an own reference, otherwise 0",
    "leg_count": "the number of legs given",
}
"""The defaults of ``instruct`` as its help states them. Its schema has none for these fields."""

ZoneOption: Final = typer.Option(
    "--zone",
    metavar="ZONE",
    help="A time zone such as Europe/Berlin, instead of --utc-offset and --offset-changes. Its daylight "
    "saving changes are written into the calendar, as many as fit.",
)

_FOR_ALL_REGISTERS: Final = ("announce_action", "announce_reorganisation", "withdraw_action")
_MARGIN: Final = "agree_margin"
_APPEND: Final = "append_entry"
TextOption: Final = typer.Option("--text", metavar="TEXT", help="The entry's content as text, instead of --data.")

DraftFileOption = Annotated[
    Path | None,
    typer.Option("--draft-file", metavar="FILE", help="Send nothing: write a draft that others can sign."),
]

PublishNamesOption = Annotated[
    bool, typer.Option("--publish-names", help="Name the keys after their cards. Names stay in the blocks for ever.")
]

AllRegistersOption = Annotated[
    bool, typer.Option("--all-registers", help="Do the same in the security's other registers, in one transaction.")
]

SignOption = Annotated[
    list[str] | None,
    typer.Option("--sign", metavar="NAME", help="A signer; may be repeated. By default all required signers."),
]


@dataclass(frozen=True, slots=True)
class _FileSending(Sending):
    """The sending options for an operation that has a field named ``draft``."""

    draft: DraftFileOption = None


def operation_command(operation: str) -> Any:
    """Return the command that sends an operation, with its fields as options.

    A calendar may name its time zone, whose offsets from UTC are then looked up here.
    """
    from p2pledger.client.api.checks.confirmed_terms import ANNOUNCING, DATED, PRICING
    from p2pledger.client.api.checks.hash_locks import FULFIL_ESCROW
    from p2pledger.client.api.checks.upgrade_risks import UPGRADE_OPERATIONS
    from p2pledger.client.api.market import EXTRA_FIELDS
    from p2pledger.client.api.preparing.zones import OPERATION_WITH_ZONE
    from p2pledger.primitives.notation.meanings import note_on_omitted_terms, placeholder
    from p2pledger.primitives.notation.operations import has_first_value, is_optional_field, merge_lists
    from p2pledger.primitives.notation.options import option_name, option_of
    from p2pledger.primitives.notation.values import OPERATIONS_BY_NAME
    from p2pledger.primitives.schema.amendments import is_term, stated_fields
    from p2pledger.primitives.schema.fields import SigningPolicy, Switch
    from p2pledger.primitives.schema.schemas import ListOf

    name, kind = operation.replace("_", "-"), OPERATIONS_BY_NAME[operation]
    schema = stated_fields(kind)
    lists = {item.name: item for item in schema if isinstance(item, ListOf)}
    has_on = any(item.name == "on" for item in kind.form)
    has_policy = any(isinstance(item, SigningPolicy) for item in kind.form)
    has_lists = kind.amends is not None and bool(kind.amends.lists)
    is_checked = kind.__name__ in {*ANNOUNCING, *DATED, *PRICING, *UPGRADE_OPERATIONS, FULFIL_ESCROW}
    has_risk = has_policy or has_lists or is_checked

    def run(
        sign: list[str] | None = None,
        *,
        sending: Sending,
        off: bool = False,
        accept_risk: AcceptedRisks = None,
        publish_names: bool = False,
        all_registers: bool = False,
        **given: Any,
    ) -> None:
        fields = {key.removeprefix(_FIELD): value for key, value in given.items() if value not in (None, [])}
        fields |= {key: merge_lists(lists[key], fields[key]) for key in lists.keys() & fields.keys()}
        if has_on:
            fields["on"] = "off" if off else "on"
        amend: Callable[[Client, Operation], Awaitable[Operation]] | None = None
        if operation == _MARGIN and fields.keys() & {"write_text", "document"}:
            amend = partial(with_text, path=fields.pop("write_text", None), document=fields.pop("document", None))
        elif operation == _MARGIN and (sending.draft is not None or sending.for_approval):
            amend = require_text_if_needed
        held_keys = keys_beside_cards(fields["policy"]) if has_policy else set()
        if has_policy:
            fields["policy"], card_names = read_policy_cards(fields["policy"])
            amend = partial(with_key_names, names=card_names) if publish_names else None
        if "text" in fields and operation == _APPEND:
            if "data" in fields:
                raise InvalidInput("--text and --data exclude each other", hint="Leave one out", code="usage")
            fields["data"] = os.fsencode(fields.pop("text")).hex()
        try:
            with risk_scope(accept_risk):
                send_operation(
                    name,
                    fields,
                    sign,
                    **asdict(sending),
                    amend=amend,
                    held_keys=held_keys,
                    all_registers=all_registers,
                    request_fields=_IN_EVERY_REQUEST,
                )
        except InvalidInput as error:
            if operation == _APPEND and error.what.endswith("not valid for field data") and given[_FIELD + "data"]:
                error.hint = "--data takes hexadecimal digits. Give text with --text"
            raise

    run.__qualname__ = operation  # An interrupted command is recognised by this name.
    parameters = []
    has_zone = operation == OPERATION_WITH_ZONE
    if operation in (OPERATION_WITH_ZONE, _APPEND):
        extra, requested = "zone" if has_zone else "text", Annotated[str | None, ZoneOption if has_zone else TextOption]
        named = inspect.Parameter(_FIELD + extra, inspect.Parameter.KEYWORD_ONLY, default=None, annotation=requested)
        parameters.append(named)
    if operation == _MARGIN:
        from p2pledger.cli.trading.contract_texts import (
            DocumentOption,
            WriteTextOption,
            require_text_if_needed,
            with_text,
        )

        parameters += [
            inspect.Parameter(_FIELD + extra, inspect.Parameter.KEYWORD_ONLY, default=None, annotation=requested)
            for extra, requested in (("write_text", WriteTextOption), ("document", DocumentOption))
        ]
    for extra, switch, applies in (
        ("accept_risk", AcceptRiskOption, has_risk),
        ("publish_names", PublishNamesOption, operation == "set_policy"),
        ("all_registers", AllRegistersOption, operation in _FOR_ALL_REGISTERS),
    ):
        if applies:
            parameters.append(
                inspect.Parameter(
                    extra,
                    inspect.Parameter.KEYWORD_ONLY,
                    default=None if extra == "accept_risk" else False,
                    annotation=switch,
                )
            )
    for extra, explained in EXTRA_FIELDS.get(operation, {}).items():
        metavar = SWITCH if extra == "otc" else "TEXT"
        text: Any = Annotated[str | None, typer.Option(option_name(extra), metavar=metavar, help=explained)]
        parameters.append(
            inspect.Parameter(_FIELD + extra, inspect.Parameter.KEYWORD_ONLY, default=None, annotation=text)
        )
    for item in schema:
        if item.name == "on":
            parameters.append(_off_parameter(kind))
            continue
        may_lack = is_optional_field(kind, item)
        explained = _option_help(kind, item)
        if operation == "instruct" and item.name in _PLAIN_TRADE:
            may_lack, explained = True, f"{explained} Default: {_PLAIN_TRADE[item.name]}."
        if kind.amends:
            explained = explained.replace("Default:", "Kept if omitted; at first:")
        if is_term(kind, item) and not has_first_value(kind, item) and operation != "correct_instruction":
            explained += " Required at first."
        metavar = SWITCH if isinstance(item, Switch) else placeholder(item)
        option = typer.Option(option_of(operation, item), metavar=metavar, help=explained, show_default=False)
        taken: Any = list[str] if item.name in lists else str
        parameters.append(
            inspect.Parameter(
                _FIELD + item.name,
                inspect.Parameter.KEYWORD_ONLY,
                default=None if may_lack else inspect.Parameter.empty,
                annotation=Annotated[taken | None if may_lack else taken, option],
            )
        )
    has_draft = any(item.name == "draft" for item in kind.form)
    # Required ones first, as Python wants them; typer shows them in this order.
    parameters.sort(key=lambda item: item.default is not inspect.Parameter.empty)
    with_signature(run, inspect.Signature([*parameters, *sending_parameters(_FileSending if has_draft else Sending)]))
    single = typer.Typer(add_completion=False, rich_markup_mode=None)
    used = {placeholder(item).removesuffix(",...") for item in schema}
    reference = f"'p2pledger docs operations {operation}' says who may send it."
    epilog = " ".join([*(f"{word} is {text}." for word, text in _FORMATS.items() if word in used), reference])
    if any(isinstance(item, Switch) and item.name != "on" for item in kind.form):
        epilog = f"A switch without a value is on. {epilog}"
    if lists:
        epilog = f"A list option may be repeated, and its items add up. {epilog}"
    epilog = f"{note_on_omitted_terms(kind)} {epilog}".lstrip()
    summary = _for_terminal(inspect.cleandoc(kind.__doc__ or ""), kind)
    single.command(name, cls=OperationCommand, help=summary, epilog=epilog)(command(run))
    made: Any = typer.main.get_command(single)
    made.options_by_field = {option_name(item.name): option_of(operation, item) for item in schema}
    return made


def sending_parameters(group: type[Sending] = Sending) -> list[inspect.Parameter]:
    """Return the last parameters of a command that calls ``send_operation``: ``sign`` and ``sending``."""
    return [
        inspect.Parameter("sign", inspect.Parameter.KEYWORD_ONLY, default=None, annotation=SignOption),
        inspect.Parameter("sending", inspect.Parameter.KEYWORD_ONLY, annotation=group),
    ]


def _off_parameter(kind: type[Operation]) -> inspect.Parameter:
    """Return ``--off``, the option for the field ``on``."""
    from p2pledger.primitives.notation.meanings import field_docstring

    effect = field_docstring(kind, "on").removeprefix("Whether ")
    off = Annotated[bool, typer.Option("--off", help=f"Reverse the command. Without this option, {effect}")]
    return inspect.Parameter("off", inspect.Parameter.KEYWORD_ONLY, default=False, annotation=off)


def _option_help(kind: type[Operation], field: Field) -> str:
    from p2pledger.client.api.preparing.expiry import DEADLINE_FIELDS
    from p2pledger.primitives.notation.meanings import field_help

    form = ""
    if record := record_kinds(kind).get(field.name):
        form = f"the {record.replace('_', ' ')}'s {_OTHER_NAMES.get(record, '')}identifier or a unique prefix of it"
    elif field.name in DEADLINE_FIELDS:
        form = "a time, or a duration such as 30m"
    elif field.name == "timetable":
        form = "such as '09:15 call, 09:30 continuous, 15:00 closed'"
    elif field.name == "only":
        form = "controllers' names or identifiers, as 'account positions' prints them"
    return _for_terminal(field_help(kind, field, form), kind)


def _for_terminal(text: str, kind: type[Operation]) -> str:
    """Replace the code markup of a docstring: a field becomes its option, and other code is quoted."""
    from p2pledger.primitives.notation.options import option_of
    from p2pledger.primitives.schema.schemas import operation_name

    options = {field.name: option_of(operation_name(kind), field) for field in kind.form}
    return re.sub(r"`+([^`]+)`+", lambda code: options.get(code[1], f"'{code[1]}'"), text)


def send_operation(
    name: str,
    texts: Mapping[str, str],
    sign: Sequence[str] | None,
    directory: Path,
    node: str,
    simulate: bool,
    timeout: float,
    max_fee: int | None,
    as_json: bool,
    draft: Path | None,
    *,
    once: str = "",
    for_approval: bool = False,
    amend: Callable[[Client, Operation], Awaitable[Operation]] | None = None,
    first_terms: Mapping[str, str] | None = None,
    held_keys: Collection[bytes] = (),
    request_fields: Mapping[str, object] | None = None,
    all_registers: bool = False,
) -> None:
    """Build, sign and send an operation and print its outcome, or write it to a draft.

    ``amend`` completes it. ``first_terms`` are the command's own defaults, unless the operation amends a record.
    ``held_keys`` are those of a new policy's keys whose files are known to exist elsewhere on this machine.
    ``request_fields`` join ``texts`` in the digest by which the ledger recognises a repeat.
    With ``all_registers``, the transaction also has the announcement for the security's other registers.
    """
    import time
    from dataclasses import replace

    import trio

    from p2pledger.cli.shared.views import plain_of
    from p2pledger.cli.trading.book import progress_text
    from p2pledger.client.access.directory import ClusterState
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.checks.confirmed_terms import with_confirmed_terms
    from p2pledger.client.api.checks.hash_locks import confirm_claims, require_deliverable
    from p2pledger.client.api.checks.upgrade_risks import upgrade_risks
    from p2pledger.client.api.outcomes import created_record_id
    from p2pledger.client.api.preparing.amendments import build_amendment
    from p2pledger.client.api.preparing.expected_terms import with_expected_terms
    from p2pledger.client.api.preparing.expiry import with_expiry
    from p2pledger.client.api.preparing.own_sides import (
        SideDefaults,
        names_booking,
        parse_with_defaults,
        require_no_rival_side,
    )
    from p2pledger.client.api.preparing.private_salts import with_private_salts
    from p2pledger.client.api.preparing.zones import with_offsets
    from p2pledger.client.api.sending.idempotency import content_digest, request_digest
    from p2pledger.primitives.notation.parser import parse_operation
    from p2pledger.primitives.notation.values import operation_kind

    cluster = ClusterState.load(directory)
    now_ms = time.time_ns() // 1_000_000 + (cluster.ahead_ms if cluster else 0)
    scope = {"all_registers": "on"} if all_registers else {}
    written, request = texts, request_digest([(name, {**texts, **(request_fields or {}), **scope})])
    texts, zone = with_offsets(name, with_expiry(texts, now_ms), now_ms)
    if zone:
        echo(zone)
    remote = RemoteNetwork(directory)
    asker = remote.member_if_local(sign[0]) if sign else ""

    async def parse(client: Client, fields: Mapping[str, str]) -> tuple[Operation, Names]:
        names = await known_names(client, remote, name, fields)
        given, names = await expand_references(client, names, name, fields, held_keys)
        units, salt = replace(names, whole_units=True), os.urandom(16)
        if (kind := operation_kind(name)).amends:
            operation = await build_amendment(client, kind, given, units, salt, first_terms=first_terms or {})
        else:
            operation = parse_with_defaults(name, given, lambda fields: parse_operation(name, fields, units, salt))
        operation = await SideDefaults().apply(client, operation, fields)
        return await amend(client, operation) if amend else operation, names

    async def asked_for(client: Client) -> tuple[list[Operation], Names]:
        if names_booking(name, texts):
            from p2pledger.client.api.preparing.affirming import build_affirmation

            names = await known_names(client, remote, name, texts)
            return [await build_affirmation(client, names, texts)], names
        first, names = await parse(client, texts)
        operations = [first]
        if all_registers:
            from p2pledger.client.api.checks.registers import for_other_registers

            async def parse_other(fields: Mapping[str, str]) -> Operation:
                return (await parse(client, fields))[0]

            operations += await for_other_registers(client, first, texts, parse_other)
        operations = await with_confirmed_terms(client, operations, [texts] * len(operations))
        operations = await with_private_salts(client, operations)
        operations = await with_expected_terms(client, operations, is_draft=for_approval or draft is not None)
        await require_no_rival_side(client, operations, warn)
        return operations, names

    step_salts: list[bytes] = []

    async def build(client: Client) -> list[list[Operation]]:
        if names_booking(name, texts):
            from p2pledger.client.api.preparing.affirming import fetch_step_salt

            step_salts[:] = [await fetch_step_salt(client, await known_names(client, remote, name, texts), texts)]
        return [(await asked_for(client))[0]]

    if for_approval:
        if sign:
            raise InvalidInput("--for-approval cannot be used with --sign", code="usage")
        terms = {"once": once, "content": request, "step_salts": step_salts}
        request_approval(remote, build, node, timeout, as_json, by=texts.get("by", ""), **terms)
        return
    if draft is not None:

        async def leave(path: Path) -> Draft:
            async with remote.connect(asker, node) as client:
                operations, names = await asked_for(client)
                payer = account_named_by(names, sign[0]) if sign else b""
                return await write_draft(client, operations, names, path, payer, max_fee, once)

        print_draft(trio.run(leave, draft), draft, as_json=as_json, local=remote.consortium.member_keys)
        return

    async def run() -> tuple[Sequence[str], Ending, str, TradingOrderLine | None]:
        async with remote.connect(asker, node) as client:
            try:
                operations, names = await asked_for(client)
                confirm({Risk.HALT: await upgrade_risks(client, operations, warn)}, None, is_harmless=simulate)
                payer, keypairs = await _signing(client, remote, operations, names, sign)
                await require_deliverable(client, operations, keypairs)
                if not simulate:
                    await confirm_claims(client, operations)
            except InvalidInput:
                if repeat := await find_repeated(
                    client, remote, once, request, sign[0] if sign else texts.get("by", "")
                ):
                    return (), repeat, "", None
                raise
            transaction = await client.draft(tuple(operations), payer, max_fee=max_fee)
            if once:
                content = content_digest(operations, [written] * len(operations))
                transaction = await with_key(client, transaction, once, request, content)
            ending = await finish(client, transaction, keypairs, simulate=simulate, timeout_s=timeout)
            operation = operations[0]
            return (
                () if ending.code else [*map(created_record_id, operations)],
                await _with_first_instruction(client, operation, ending),
                await _break_after(client, operation, ending),
                await _order_after(client, operation, ending),
            )

    objects, ending, found, order = trio.run(run)
    objects = [each for each in (ending.first.objects if ending.first else objects) if each]
    called, made = name.replace("-", "_"), objects[0] if objects else ""
    if as_json:
        more = {"order": plain_of(order)} if order else {}
        more |= {"objects": objects} if all_registers else {}
        emit("p2pledger.market/1", {"operation": called, "object": made, **ending.values, **more})
    else:
        ending.print_outcome(operation=called, made="\nmade  ".join(objects))
        if order:
            print(progress_text(order))
        if found:
            echo(found)
    if ending.code != 0 or found:
        raise SystemExit(1)


async def _with_first_instruction(client: Client, operation: Operation, ending: Ending) -> Ending:
    """Add the first instruction and its status to the refusal of a repeat."""
    from dataclasses import replace

    from p2pledger.client.api.checks.repeats import fetch_entries
    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.primitives.market.instructions import Instruct
    from p2pledger.primitives.market.repeats import is_named_by_terms
    from p2pledger.primitives.reasons import Reason
    from p2pledger.primitives.schema.salts import is_marked

    if ending.code != Reason.IDENTIFIER_USED or not isinstance(operation, Instruct):
        return ending
    has_entries = is_marked(operation.salt) and is_named_by_terms(operation)
    try:
        first = (await fetch_entries(client, [operation]))[0].instruction if has_entries else b""
        line = (await client.instruction(first or operation.id)).statement.line
    except RequestFailed:  # It has retired. The refusal must be reported all the same.
        return ending
    status = line.processing
    if status == "accepted":
        status = line.settlement if line.matching == "matched" else line.matching
    return replace(ending, rule=f"instruction {line.id.hex()[:16]} is {status}")


async def _break_after(client: Client, operation: Operation, ending: Ending) -> str:
    """Return the break that a reconciliation found, if any. Its receipt only shows that it was recorded."""
    from p2pledger.cli.trading.tasks import break_table
    from p2pledger.primitives.market.links import Reconcile

    if not isinstance(operation, Reconcile) or ending.code or ending.is_simulated:
        return ""
    lines = (await client.breaks(operation.asset)).statement.lines
    return f"the totals do not agree:\n{break_table(lines)}" if lines else ""


async def _order_after(client: Client, operation: Operation, ending: Ending) -> TradingOrderLine | None:
    """Return the trading order that an operation has entered or cancelled."""
    from p2pledger.client.api.features.trading import try_fetch_order
    from p2pledger.primitives.market.trading import CancelTradingOrder, EnterTradingOrder

    if not isinstance(operation, EnterTradingOrder | CancelTradingOrder) or ending.code or ending.is_simulated:
        return None
    if isinstance(operation, CancelTradingOrder):
        return await try_fetch_order(client, operation.order)
    return await try_fetch_order(client, bytes.fromhex(ending.first.made) if ending.first else operation.id)


async def _signing(
    client: Client, remote: RemoteNetwork, operations: Sequence[Operation], names: Names, sign: Sequence[str] | None
) -> tuple[bytes, list[Keypair]]:
    """Return the fee payer and the signing keys: the named ones, or else the local keys of all required signers."""
    from p2pledger.client.api.ledger_base import find_payer_and_keys
    from p2pledger.primitives.market.escrow import FulfilEscrow

    keys = remote.consortium.member_keys
    if sign:
        return remote.consortium.account(sign[0]), await remote.keypairs(client, sign)
    try:
        return await find_payer_and_keys(client, tuple(operations), keys.values(), names)
    except InvalidInput as error:
        if error.code == "no_key" and "--for-approval" not in error.hint:
            error.where, error.hint = (
                str(remote.directory / "keys"),
                "Write a draft for it to sign with --draft FILE. If the key is yours, put its file there",
            )
        elif error.code == "no_signers" and not isinstance(operations[0], FulfilEscrow):
            error.hint += ", or name who signs with --sign"
        raise
