"""Saves and prints the draft that a command creates instead of submitting a transaction."""

from __future__ import annotations

from collections.abc import Container, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.output import echo, emit

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.schema.schemas import Operation


DraftOption = Annotated[
    Path | None, typer.Option("--draft", metavar="FILE", help="Send nothing: write a draft that others can sign.")
]


async def write_draft(
    client: Client,
    operations: Sequence[Operation],
    names: Names,
    path: Path,
    payer: bytes,
    max_fee: int | None,
    once: str,
) -> Draft:
    """Write an unsigned draft of these operations. Without ``payer``, the first required signer pays."""
    from p2pledger.client.api.ledger_base import build_draft

    draft = await build_draft(client, operations, names, payer=payer, max_fee=max_fee, once=once)
    draft.save(path)
    return draft


def print_draft(draft: Draft, path: Path, *, as_json: bool, local: Container[str] = ()) -> None:
    """Print a draft's contents and the next step, if possible for one of the ``local`` members."""
    from p2pledger.client.api.drafting.drafts import posted_drafts_signed_by
    from p2pledger.client.api.sending.disclosures import restrictive_orders

    body = draft.transaction
    agreed = {identifier.hex(): operations for identifier, _, operations in posted_drafts_signed_by(draft)}
    if as_json:
        operations = operations_plain(body.operations, draft.names)
        values = {"id": draft.id.hex(), "network": body.network_id.hex(), "valid_until": body.valid_until}
        values["signed_keys"] = sorted(key.hex() for key in draft.signatures)
        if agreed:
            values["agrees_to"] = {key: operations_plain(each, draft.names) or None for key, each in agreed.items()}
        emit("p2pledger.draft/1", {**values, "operations": operations, "missing": list(draft.missing)})
        return
    print(draft.text())
    for each in (body.operations, *agreed.values()):
        print_term_sheets(each, draft.names)
    signer = min(draft.missing, key=lambda name: name not in local, default="")
    left = f"sign {path} {signer}" if draft.missing else f"send {path}"
    echo(f"next: p2pledger draft {left}")
    if len(draft.missing) > 1 and restrictive_orders(body.operations):
        echo("  then give the file to the other signers: the order's target may be able to read a posted draft")
    elif len(draft.missing) > 1 and not draft.signatures:
        echo(f"  or: p2pledger draft post {path} --by {signer}")


def operations_plain(operations: Sequence[Operation], names: Names) -> list[dict[str, Any]]:
    """Convert operations to JSON values."""
    from p2pledger.primitives.market.drafts import without_stamp
    from p2pledger.primitives.notation.operations import format_operation_fields
    from p2pledger.primitives.schema.schemas import operation_name

    return [
        {"operation": operation_name(type(one)), "fields": format_operation_fields(one, names)}
        for one in without_stamp(operations)
    ]


def print_term_sheets(operations: Sequence[Operation], names: Names) -> None:
    """Print in words the terms of contracts, the changes of proposals, and the trade to which an earmark commits."""
    from p2pledger.primitives.market.actions import ServiceBond
    from p2pledger.primitives.market.contracts import AgreeContract, AgreeMargin
    from p2pledger.primitives.market.cross_ledger import Earmark
    from p2pledger.primitives.market.governance import Decree, Option, Propose

    for one in operations:
        if isinstance(one, AgreeContract | AgreeMargin) and one.text_hash:
            print(
                "\nThis also signs a legal text. Read it, and check it first: p2pledger contract check TEXT --draft ..."
            )
        if isinstance(one, AgreeContract | ServiceBond):
            from p2pledger.cli.trading.contract_files import sheet_text
            from p2pledger.market.contracts.terms import Terms

            print(f"\n{sheet_text(Terms.decode(one.terms))}\n")
        elif isinstance(one, Propose | Decree):
            from p2pledger.cli.governance.proposal_text import options_text

            options = one.options if isinstance(one, Propose) else [Option("yes", one.changes)]
            print(f"\n{options_text(options, names)}\n")
        elif isinstance(one, Earmark):
            print(f"\nTrade {one.id.hex()}\nThe legs on other ledgers are not shown here.")
            print("Sign only if 'p2pledger link show' prints this identifier for the terms that you agreed.\n")
