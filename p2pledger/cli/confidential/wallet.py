"""p2pledger confidential enter, leave, lodge, income and withdraw, and the confidential part of p2pledger holdings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from p2pledger.cli.confidential.shared import AssetArgument, report, settle, wallet_ledger
from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, JsonOption, KeyOption, NodeOption
from p2pledger.cli.output import command, echo, emit, print_rows
from p2pledger.cli.shared.risks import AcceptRiskOption, risk_scope
from p2pledger.cli.shared.sending import PlainSending, TimeoutOption
from p2pledger.primitives.chain.idempotency import NO_KEY

if TYPE_CHECKING:
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.features.wallets import NoteBalance
    from p2pledger.client.api.outcomes import Outcome

_Owner = Annotated[str, typer.Argument(metavar="PARTY", help="The owner, whose key must be here.")]
_Amount = Annotated[str, typer.Argument(help="The amount in units, with decimals if the asset has them.")]


@command
def enter(
    party: _Owner,
    asset: AssetArgument,
    amount: _Amount,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    once: KeyOption = NO_KEY,
    timeout: TimeoutOption = 60.0,
    as_json: JsonOption = False,
) -> None:
    """Turn free units into notes. The party and the amount of this step are public.

    \b
    Example: p2pledger confidential enter broker-1 CND100000017@CSDC 500
    """
    from p2pledger.client.access.remote import RemoteNetwork

    settle(
        RemoteNetwork(directory, hides_lookups=True),
        [party],
        [asset],
        node,
        once,
        as_json,
        lambda ledger, once: ledger.enter_pool(party, asset, amount, once=once, timeout_s=timeout),
    )


@command
def leave(
    party: _Owner,
    asset: AssetArgument,
    amount: _Amount,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    once: KeyOption = NO_KEY,
    timeout: TimeoutOption = 60.0,
    as_json: JsonOption = False,
) -> None:
    """Turn notes into free units. The party and the amount of this step are public.

    \b
    Example: p2pledger confidential leave broker-1 CND100000017@CSDC 100
    """
    from p2pledger.client.access.remote import RemoteNetwork

    settle(
        RemoteNetwork(directory, hides_lookups=True),
        [party],
        [asset],
        node,
        once,
        as_json,
        lambda ledger, once: ledger.leave_pool(party, asset, amount, once=once, timeout_s=timeout),
    )


@command
def lodge(
    party: _Owner,
    assets: Annotated[list[str], typer.Argument(metavar="ASSET...", help="The assets in which it wants to be paid.")],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    timeout: TimeoutOption = 60.0,
) -> None:
    """Lodge tickets with the assets' keepers, so that transfers and coupons reach a party while it is offline.

    Each payment uses one of up to 32 tickets. The party's own payments lodge new ones too.

    \b
    Example: p2pledger confidential lodge broker-2 CND100000017@CSDC CNY@ICBC
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork

    remote = RemoteNetwork(directory, hides_lookups=True)
    remote.consortium.account(party)  # An unknown name is reported first.

    async def run() -> None:
        async with wallet_ledger(remote, [party], assets, node) as ledger:
            for asset in assets:
                await ledger.lodge_tickets(party, asset, timeout_s=timeout)
                echo(f"{party} can be paid in {asset}")

    trio.run(run)


@command
def income(
    party: _Owner,
    asset: AssetArgument,
    pay_in_public: Annotated[
        bool, typer.Option("--pay-in-public", help="Have it paid now. Everybody can then work out the holding.")
    ] = False,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    timeout: TimeoutOption = 60.0,
    as_json: JsonOption = False,
) -> None:
    """Show the coupons and dividends that wait for a pool of their money, or for the party's tickets.

    \b
    Example: p2pledger confidential income broker-1 CND100000017@CSDC
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.confidential.reading import all_pools
    from p2pledger.primitives.names import asset_id

    async def run() -> dict[str, str]:
        async with wallet_ledger(RemoteNetwork(directory, hides_lookups=True), [party], [asset], node) as ledger:
            pool = (await all_pools(ledger.client))[1].get(asset_id(asset))
            if pool is not None and pool.redemption and pool.units:
                echo(f"note: {asset} is redeemed. To take your notes' money in public: p2pledger confidential withdraw")
            amounts = await ledger.confidential_income(party, asset, pay_in_public=pay_in_public, timeout_s=timeout)
            return {money: f"{amount:f}" for money, amount in amounts.items()}

    amounts, column = trio.run(run), "paid" if pay_in_public else "waiting"
    if as_json:
        emit("p2pledger.confidential.income/1", {"member": party, "asset": asset, column: amounts})
    else:
        print_rows(("money", f">{column}"), list(amounts.items()))


@command
def withdraw(party: _Owner, asset: AssetArgument, sending: PlainSending, accept_risk: AcceptRiskOption = None) -> None:
    """Take all unfrozen notes out of a pool without the keeper. Everybody then sees their owner and amounts.

    \b
    Example: p2pledger confidential withdraw broker-1 CND100000017@CSDC
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork

    async def run() -> list[Outcome]:
        async with wallet_ledger(
            RemoteNetwork(sending.directory, hides_lookups=True), [party], [], sending.node
        ) as ledger:
            return await ledger.withdraw_notes(party, asset, timeout_s=sending.timeout)

    with risk_scope(accept_risk):
        outcomes = trio.run(run)
    if not outcomes:
        echo(f"{party} has no unfrozen notes of {asset}")
    report(outcomes, as_json=sending.as_json)


def show_holdings(remote: RemoteNetwork, member: str, node: str, *, as_json: bool, has_other_options: bool) -> None:
    from dataclasses import asdict

    import trio

    from p2pledger.client.access.remote import open_wallet
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    if has_other_options:
        raise InvalidInput("only the owner can see confidential holdings, and only the current ones", code="usage")
    account, keypairs = remote.consortium.account(member), list(remote.consortium.member_keys.values())

    async def run() -> list[NoteBalance]:
        async with wallet_ledger(remote, [member], [], node) as ledger:
            return await open_wallet(ledger.client, account, keypairs).balances()

    lines = trio.run(run)
    if len(remote.consortium.keys_of(account)) < len(remote.consortium.policy_keys(account)):
        echo(f"note: some keys of {member} are not here, and notes made with them are not counted")
    if as_json:
        holdings = [{**asdict(line), "asset": asset_text(line.asset)} for line in lines]
        emit("p2pledger.confidential.holdings/1", {"member": member, "account": account.hex(), "holdings": holdings})
        return
    rows = [
        (
            asset_text(line.asset),
            *(amount_text(units, line.decimals) for units in (line.free, line.frozen)),
            str(line.notes),
        )
        for line in lines
    ]
    print_rows(("asset", ">free", ">frozen", ">notes"), rows)
