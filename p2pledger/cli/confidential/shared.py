"""The options and the connection that all commands of a wallet share."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.output import emit, print_refusal
from p2pledger.cli.unfinished import current_command

if TYPE_CHECKING:
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.ledger import Ledger
    from p2pledger.client.api.outcomes import Outcome

ConfidentialOption = Annotated[
    bool, typer.Option("--confidential", help="Settle in confidential notes, through the keeper.")
]
AssetArgument = Annotated[str, typer.Argument(help="The asset, such as CND100000017@CSDC.")]


def is_confidential(confidential: bool, simulate: bool, max_fee: int | None, draft: Path | bool | None) -> bool:
    """Check the options that depend on ``--confidential``, and return that flag. Raises InvalidInput for a conflict."""
    from p2pledger.primitives.errors import InvalidInput

    if confidential and (simulate or max_fee is not None or draft):
        raise InvalidInput(
            "--simulate, --max-fee, --for-approval and --draft cannot be used with --confidential", code="usage"
        )
    return confidential


@asynccontextmanager
async def wallet_ledger(
    remote: RemoteNetwork, parties: Sequence[str], assets: Sequence[str], node: str
) -> AsyncIterator[Ledger]:
    """Connect to the party's own node, or else to an asset keeper's, so that no other node sees its activity."""
    from p2pledger.client.access.remote import open_wallet
    from p2pledger.client.api.ledger import Ledger
    from p2pledger.primitives.names import asset_id, asset_text, genesis_account_id

    if remote.institution is None or not remote.institution.card.has_node:
        keepers = {register.code: register.depository for register in remote.consortium.genesis.registers}
        named = (keepers.get(asset_text(asset_id(asset)).partition("@")[2], "") for asset in assets)
        node = node or next(
            filter(None, (remote.node_of(genesis_account_id(keeper)) for keeper in named if keeper)), ""
        )
        member = next(filter(None, map(remote.member_if_local, parties)), "")
    else:
        member = ""
    async with remote.connect(member, node) as client:
        yield Ledger(client, remote.consortium.member_keys.values(), remote.ahead_ms, open_wallet=open_wallet)


def settle(
    remote: RemoteNetwork,
    parties: Sequence[str],
    assets: Sequence[str],
    node: str,
    once: str,
    as_json: bool,
    pay: Callable[[Ledger, str], Awaitable[Outcome]],
) -> None:
    """Make a payment under a reference, and print its outcome. Exit code 1 if it is refused."""
    import trio

    once = once or current_command().automatic_key(is_untracked=True)

    async def run() -> Outcome:
        async with wallet_ledger(remote, parties, assets, node) as ledger:
            return await pay(ledger, once)

    report([trio.run(run)], as_json=as_json, once=once)


def report(outcomes: Sequence[Outcome], *, as_json: bool, once: str = "") -> None:
    from p2pledger.primitives.reasons import Reason

    lines = [
        {
            "id": each.id.hex(),
            "height": each.height,
            "code": each.code,
            "reason": Reason(each.code).title,
            "rule": each.rule,
        }
        for each in outcomes
    ]
    if as_json:
        emit("p2pledger.confidential.tx/1", {"once": once, "transactions": lines})
    for outcome in () if as_json else outcomes:
        if outcome.ok:
            print(f"final at height {outcome.height}  {outcome.id.hex()}")
        else:
            print(f"refused: {Reason(outcome.code).title}  {outcome.id.hex()}")
            print_refusal(outcome.code, outcome.rule, "", ())
    if not all(outcome.ok for outcome in outcomes):
        raise SystemExit(1)
