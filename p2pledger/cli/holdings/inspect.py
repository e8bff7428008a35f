"""p2pledger holdings and p2pledger network block: show balances and blocks."""

from __future__ import annotations

from shlex import quote
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.holdings.balances import Balance, balance_columns
from p2pledger.cli.output import (
    Column,
    command,
    counted,
    echo,
    emit,
    list_command,
    print_list,
    short_id,
    table,
    wants_csv,
)
from p2pledger.cli.shared.views import CurrentQuery, Query, number_named, plain_of, source_at, time_of, who_text

if TYPE_CHECKING:
    from collections.abc import Callable

    from p2pledger.client.api.client import Client
    from p2pledger.client.api.reading.block_contents import TransactionWithCode
    from p2pledger.primitives.chain.blocks import Block
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.responses.customers import CustomerHolding
    from p2pledger.primitives.responses.queries import BlockAnswer, HoldingsAnswer
    from p2pledger.primitives.responses.views import SettledLine
    from p2pledger.primitives.schema.schemas import Operation

block_app = typer.Typer(help="Inspect blocks.", no_args_is_help=True)


@block_app.callback()
def block() -> None:
    """Inspect blocks."""


@list_command
def holdings(
    member: Annotated[str, typer.Argument(help="A member's name, such as broker-1.")],
    query: Query,
    confidential: Annotated[
        bool, typer.Option("--confidential", help="Show its confidential notes instead; needs its key.")
    ] = False,
) -> None:
    """Show a member's free, frozen and locked holdings. Without --at, also show its native money, if it has any.

    A customer's holdings at brokers follow her own. --csv lists only her own account.

    \b
    Examples: p2pledger holdings broker-1
              p2pledger holdings broker-1 --at 2026-03-02
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork, decimals_of
    from p2pledger.client.api.reading.customers import fetch_customer_holdings
    from p2pledger.client.api.reading.frozen import fetch_frozen
    from p2pledger.client.api.reading.labels import fetch_labels
    from p2pledger.engine.rpc.connection import RequestFailed
    from p2pledger.primitives.names import asset_text

    remote = RemoteNetwork(query.directory, hides_lookups=confidential)
    if confidential:
        from p2pledger.cli.confidential.wallet import show_holdings

        show_holdings(
            remote, member, query.node, as_json=query.as_json, has_other_options=bool(query.at or query.reader)
        )
        return
    account = remote.consortium.account(member)
    at_brokers: list[CustomerHolding] = []
    labels: dict[bytes, str] = {}

    async def run() -> tuple[HoldingsAnswer, dict[bytes, Balance], dict[str, str], dict[str, int]]:
        async with (
            remote.connect(query.reader or remote.member_if_local(member), query.node) as client,
            source_at(client, query.at) as requested,
        ):
            at_brokers.extend(await fetch_customer_holdings(requested, account))
            try:
                answer = await requested.holdings(account)
            except RequestFailed as refusal:
                if at_brokers and refusal.code == "not_entitled":
                    name = (await fetch_labels(client, [at_brokers[0].account])).get(at_brokers[0].account)
                    refusal.hint = f"Ask for your customer's account: p2pledger holdings {quote(name)}" if name else ""
                raise
            shown = [each for line in at_brokers for each in (line.account, line.asset)]
            labels.update(await fetch_labels(client, [*shown, *(line.asset for line in answer.lines)]))
            for broker in {line.broker for line in at_brokers if line.is_share}:
                labels.setdefault(broker, (await client.party(broker)).name)
            decimals = await decimals_of(client, [line.asset for line in answer.lines])
            frozen = await fetch_frozen(requested, [account])
            balances = {
                line.asset: Balance(line.free, line.locked, frozen[account, line.asset], decimals[line.asset])
                for line in answer.lines
            }
            return answer, balances, time_of(requested), {} if query.at else await _native_money(client, account)

    answer, balances, time, native = trio.run(run)
    if query.as_json:
        emit(
            "p2pledger.holdings/1",
            {
                "member": member,
                "account": account.hex(),
                "height": answer.height,
                **time,
                **({"native_money": native} if native else {}),
                "holdings": [
                    {
                        "asset": asset_text(asset),
                        "asset_label": labels.get(asset) or asset_text(asset),
                        "free": each.free,
                        "locked": each.locked,
                        "frozen": each.frozen,
                        "available": each.available,
                        "decimals": each.decimals,
                    }
                    for asset, each in balances.items()
                ],
                "at_brokers": [
                    {
                        **plain_of(line),
                        "account_label": labels.get(line.account, ""),
                        "asset_label": labels.get(line.asset) or asset_text(line.asset),
                    }
                    for line in at_brokers
                ],
            },
        )
        return
    if wants_csv():
        print_list(balances, ("asset", asset_text), *balance_columns(balances))
        if at_brokers:
            echo(f"{member} also has holdings at brokers, which the table and --json list")
    else:
        _print_holdings(account, balances, at_brokers, {account: member, **labels})
    echo(f"{member} at height {answer.height}")
    if native:
        echo(f"native money: {native['free']:,} at height {native['height']}")


def _print_holdings(
    account: bytes, own: dict[bytes, Balance], at_brokers: list[CustomerHolding], labels: dict[bytes, str]
) -> None:
    """Print one table. It has a column of accounts only for a broker's customer."""
    from p2pledger.primitives.names import asset_text

    balances = {asset + account: each for asset, each in own.items()}
    places = {account: labels[account]}
    for line in at_brokers:
        balances[line.asset + line.account] = Balance(line.free, line.locked, line.frozen, line.decimals)
        name = labels.get(line.account) or short_id(line.account)
        places[line.account] = f"share at {name}" if line.is_share else name
    columns: list[Column[bytes]] = [("asset", lambda key: labels.get(key[:16]) or asset_text(key[:16]))]
    if at_brokers:
        columns.append(("account", lambda key: places[key[16:]]))
    print_list(balances, *columns, *balance_columns(balances))


async def _native_money(client: Client, account: bytes) -> dict[str, int]:
    """Return the certified balance and its height; nothing if there is none, or the reader may not see it."""
    from p2pledger.engine.ledger.tables import Native, Table
    from p2pledger.engine.rpc.connection import RequestFailed

    try:
        row = await client.row(Table.NATIVE, account)
    except RequestFailed as error:
        if error.code == "not_ready" and client.seen_height:
            echo("native money is not shown: this node can certify it after its next block")
        return {}
    return {} if row.value is None else {"free": Native.decode(row.value).free, "height": row.height}


@block_app.command()
@command
def show(
    block: Annotated[
        str, typer.Argument(metavar="HEIGHT", help="The block's height; with an index also a prefix of its identifier.")
    ],
    query: CurrentQuery,
) -> None:
    """Print a block with its operations and settled movements.

    \b
    Example: p2pledger network block show 12
    """
    import trio

    from p2pledger.cli.shared.names import known_names
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.reading.block_contents import (
        fetch_block_fills,
        fetch_taken_offers,
        fetch_transactions,
        fetch_unpruned_block,
    )
    from p2pledger.primitives.chain.blocks import Block
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.reasons import Reason
    from p2pledger.primitives.text.amounts import amount_text

    height = number_named(query.directory, query.node, "block", block, query.reader)
    remote = RemoteNetwork(query.directory)
    consortium = remote.consortium

    async def run() -> tuple[BlockAnswer, Block, int, list[TransactionWithCode], Names, list[SettledLine]]:
        async with remote.connect(query.reader, query.node) as client:
            answer = await client.block(height)
            found = Block.decode(answer.block)
            before_ms = 0
            if height and (below := await fetch_unpruned_block(client, height - 1)):
                before_ms = Block.decode(below.block).header.time_ms
            ended = await fetch_transactions(client, consortium.genesis, answer)
            names = await known_names(client, remote)
            settled = await _settled(client, height)
            settled += await fetch_taken_offers(client, consortium.genesis, height, ended, names.decimals)
            if height and (await client.books()).statement.lines:
                if (fills := await fetch_block_fills(client, height)) is None:
                    echo("trades in order books are not shown: no index has this block")
                settled += fills or ()
            return answer, found, before_ms, ended, names, settled

    answer, found, before_ms, transactions, names, settled = trio.run(run)
    rows: list[dict[str, Any]] = []
    for signed, code in transactions:
        outcome = Reason(code).title
        for operation in signed.transaction.operations:
            reported = _row_of(operation, names)
            rows.append({"transaction": signed.id.hex(), **reported, "outcome": outcome})
    moved = [
        {
            "what": f"{line.what} {line.name}",
            "id": line.id.hex(),
            "from": who_text(names, line.giver),
            "to": who_text(names, line.taker),
            "asset": asset_text(line.asset),
            "amount": amount_text(line.amount, line.decimals),
        }
        for line in settled
    ]
    header = found.header
    seat = names.node_name(header.proposer) if height else "nobody"
    if query.as_json:
        emit(
            "p2pledger.block/1",
            {
                "height": found.height,
                "id": found.id.hex(),
                "parent": header.parent.hex(),
                "view": header.view,
                "epoch": header.epoch,
                "proposer": seat,
                "after_ms": before_ms,
                "time_ms": header.time_ms,
                "batches": [digest.hex() for digest in found.digests],
                "transactions": len(transactions),
                "parent_state_root": header.parent_state_root.hex(),
                "own_certificate": bool(answer.finalisation),
                "operations": rows,
                "settled": moved,
            },
        )
        return
    print(f"block      {found.height}  {found.id.hex()}")
    print(f"parent     {found.height - 1 if found.height else 'genesis'}  {header.parent.hex()}")
    print(f"proposer   {seat}, view {header.view}")
    since = _moment(before_ms) if before_ms else "a pruned block"
    print(f"time span  after {since} to {_moment(header.time_ms)}" if found.height else "time span  none")
    part = f" for {query.reader or 'you'}" if found.digests and not answer.codes else ""
    content = f"{counted(len(found.digests), 'batch', 'batches')}, {counted(len(transactions), 'transaction')}{part}"
    print(f"content    {content}")
    if rows:
        print()
        titles = ("transaction", "what", "from", "to", "asset", "amount", "outcome")
        cells = [[row["transaction"][:16], *(row[title] for title in titles[1:])] for row in rows]
        print(table(titles, cells, right=("amount",)))
    if moved:
        columns = ("from", "to", "asset", "amount")
        cells = [[row["what"], *(row[title] for title in columns)] for row in moved]
        print(f"\n{table(('settled', *columns), cells, right=('amount',))}")


async def _settled(client: Client, height: int) -> list[SettledLine]:
    """Return the movements that ledger objects, such as instructions, settled in the block."""
    lines: list[SettledLine] = []
    while True:
        page = (await client.settled(height, skip=len(lines))).statement
        lines += page.lines
        if not page.lines or len(lines) >= page.count:
            return lines


def _row_of(operation: Operation, names: Names) -> dict[str, str]:
    """Return one operation as a row of the trade table."""
    from p2pledger.primitives.chain.transactions import (
        Define,
        Issue,
        Lock,
        Open,
        Pay,
        Redeem,
        Release,
        Report,
        SetFinality,
        SetPolicy,
        SetValidators,
        Stake,
        Transfer,
        Unstake,
    )
    from p2pledger.primitives.names import asset_text
    from p2pledger.primitives.text.amounts import amount_text

    decimals = names.decimals

    def name(account: bytes) -> str:
        return names.name_of(account) or account.hex()

    def row(
        what: str, deliverer: str, receiver: str, asset: bytes | None = None, units: int | None = None
    ) -> dict[str, str]:
        amount = "" if asset is None or units is None else amount_text(units, decimals.get(asset, 0))
        return {
            "what": what,
            "from": deliverer,
            "to": receiver,
            "asset": "" if asset is None else asset_text(asset),
            "amount": amount,
        }

    match operation:
        case Transfer(source, target, asset, amount):
            return row("transfer", name(source), name(target), asset, amount)
        case Lock(account, asset, amount, controller):
            return row("lock", name(account), name(controller), asset, amount)
        case Release(account, asset, amount, controller):
            return row("release", name(controller), name(account), asset, amount)
        case Issue(asset, target, amount):
            return row("issue", "", name(target), asset, amount)
        case Redeem(asset, source, amount):
            return row("redeem", name(source), "", asset, amount)
        case Define(asset, _, _, issuer, title):
            return row(f"define {title}", name(issuer), "", asset)
        case Open(opener, _, _):
            return row("open account", name(opener), "")
        case SetPolicy(account, _):
            return row("set policy", name(account), "")
        case Pay(source, target, amount):
            return {**row("pay", name(source), name(target)), "amount": f"{amount:,}"}
        case Stake(account, amount, _, key):
            return {**row("stake", name(account), names.node_name(key)), "amount": f"{amount:,}"}
        case Unstake(account, _):
            return row("unstake", "", name(account))
        case SetFinality(asset, confirmations):
            return row(f"set finality {confirmations}", "", "", asset)
        case SetValidators(epoch, seats, _):
            return row(f"seat {len(seats)} validators from epoch {epoch}", "", "")
        case Report():
            return row("report a contradiction", "", "")
    return _other_row(operation, row, name)


def _other_row(
    operation: Operation, row: Callable[..., dict[str, str]], name: Callable[[bytes], str]
) -> dict[str, str]:
    """Return a market operation's table row from its schema: its first two accounts, first asset and its amount."""
    from p2pledger.primitives.schema.fields import Account, Amount, AssetName
    from p2pledger.primitives.schema.schemas import operation_name

    def first(kind: type[Any], count: int) -> list[Any]:
        values = [getattr(operation, item.name) for item in operation.form if isinstance(item, kind)]
        return [value for value in values if value][:count]

    accounts = [name(account) for account in first(Account, 2)]
    [asset], [amount] = first(AssetName, 1) or [None], first(Amount, 1) or [None]
    what = operation_name(type(operation)).replace("_", " ")
    deliverer, receiver = (*accounts, "", "")[:2]
    return row(what, deliverer, receiver, asset, amount)


def _moment(time_ms: int) -> str:
    from datetime import UTC, datetime

    return datetime.fromtimestamp(time_ms / 1000, UTC).strftime("%Y-%m-%d %H:%M:%S.%f")[:-3] + " UTC"
