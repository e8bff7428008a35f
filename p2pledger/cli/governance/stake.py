"""p2pledger network stake and network delegates: stake native money on block producers.

Under pos a stake lets its key produce blocks, under dpos it votes for its key as a delegate: one operation, two names.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import Common, Only
from p2pledger.cli.output import command, counted, echo, emit, list_command, print_list, print_rows
from p2pledger.cli.shared.sending import DirectSending, Sending
from p2pledger.cli.shared.views import line_of
from p2pledger.cli.usage import native_money

if TYPE_CHECKING:
    from p2pledger.primitives.chain.blocks import Header


app = typer.Typer(help="Stake native money on block producers.", no_args_is_help=True)
delegates_app = typer.Typer(help="Elect block producers (dpos).", no_args_is_help=True)

_Staking = Annotated[
    Sending, Only("directory", "node", "simulate", "timeout", "max_fee", "as_json", "once", "for_approval")
]
KeyArgument = Annotated[str, typer.Argument(metavar="KEY", help="A node's name, or a key of 64 hexadecimal digits.")]
AmountArgument = Annotated[
    int, typer.Argument(parser=native_money, metavar="AMOUNT", help="The amount of native money.")
]
MemberArgument = Annotated[str, typer.Argument(help="The owner of the native money, such as broker-1.")]
StakeArgument = Annotated[str, typer.Argument(metavar="ID", help="The identifier, as 'network stake show' prints it.")]


@delegates_app.callback()
def delegates() -> None:
    """Elect block producers (dpos)."""


@app.command("show")
@list_command
def stake_show(
    member: Annotated[str, typer.Argument(help="A member or a node; by default all.")] = "", *, common: Common
) -> None:
    """List stakes with their owner, amount, key and coin-age.

    \b
    Example: p2pledger network stake show VENUE-A
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork, table_rows
    from p2pledger.engine.ledger.elections.pos import coin_age
    from p2pledger.engine.ledger.tables import Native, Stake, Table

    remote = RemoteNetwork(common.directory)
    consortium, names = remote.consortium, remote.names
    wanted = set()
    if member:
        wanted = {names.find_account(member) or consortium.account(member), names.find_account(f"node {member}")}

    def owner(account: bytes) -> str:
        return names.name_of(account) or account.hex()

    async def run() -> tuple[int, dict[int, dict[bytes, bytes]]]:
        async with remote.connect(node=common.node) as client:
            return await table_rows(client, (Table.STAKES, Table.NATIVE))

    height, tables = trio.run(run)
    cap = consortium.genesis.parameters.coin_age_cap
    lines: list[dict[str, Any]] = []
    for identifier, data in tables[Table.STAKES].items():
        row = Stake.decode(data)
        if not wanted or row.account in wanted:
            lines.append(
                {
                    "id": identifier.hex(),
                    "owner": owner(row.account),
                    "amount": row.amount,
                    "since_height": row.since_height,
                    "key": row.key.hex(),
                    "node": remote.names.node_name(row.key),
                    "coin_age": coin_age(row, height + 1, cap),
                }
            )
    lines.sort(key=lambda line: (line["owner"], line["since_height"], line["id"]))
    free = {
        owner(account): Native.decode(data).free
        for account, data in tables[Table.NATIVE].items()
        if not wanted or account in wanted
    }
    if common.as_json:
        emit("p2pledger.stake/1", {"height": height, "stakes": lines, "free": free})
        return
    ages = consortium.genesis.engine == "pos"
    titles = ("owner", ">amount", ">since", ">coin-age" if ages else "-", "for", "id")
    cells = [
        (
            line["owner"],
            f"{line['amount']:,}",
            line["since_height"],
            f"{line['coin_age']:,}" if ages else "",
            line["node"],
            line["id"],
        )
        for line in lines
    ]
    print_rows(titles, cells)
    if member:
        echo(f"free native money: {sum(free.values()):,}")
    age = f"; coin-age for a block at height {height + 1}" if ages else ""
    echo(f"{counted(len(lines), 'stake')} at height {height}{age}")


@app.command("add")
@command
def stake_add(member: MemberArgument, amount: AmountArgument, key: KeyArgument, sending: _Staking) -> None:
    """Stake native money on a block producer's key.

    \b
    Example: p2pledger network stake add broker-1 5000 VENUE-A
    """
    _stake(member, amount, key, sending)


@app.command("remove")
@command
def stake_remove(member: MemberArgument, stake: StakeArgument, sending: DirectSending) -> None:
    """Withdraw a whole stake.

    \b
    Example: p2pledger network stake remove broker-1 ID
    """
    _unstake(member, stake, sending)


@command
def delegate(
    member: MemberArgument,
    amount: AmountArgument,
    key: Annotated[str, typer.Argument(metavar="DELEGATE", help="A node's name, or a key of 64 hexadecimal digits.")],
    sending: _Staking,
) -> None:
    """Vote for a delegate with native money (dpos). The vote counts from the next election.

    \b
    Example: p2pledger network delegates vote broker-1 5000 VENUE-A
    """
    _stake(member, amount, key, sending)


@command
def undelegate(member: MemberArgument, stake: StakeArgument, sending: DirectSending) -> None:
    """Withdraw a vote for a delegate, and its money (dpos).

    \b
    Example: p2pledger network delegates unvote broker-1 ID
    """
    _unstake(member, stake, sending)


@delegates_app.command("show")
@list_command
def delegates_show(common: Common) -> None:
    """Show the delegates, their performance and their schedule.

    The schedule is recomputed from the state, and compared with the producers of this round's final blocks. Exit code 1
    if they differ.

    \b
    Example: p2pledger network delegates show
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork, TableReader, table_rows
    from p2pledger.engine.ledger.elections.dpos import Schedule, last_epoch, shuffle_keys
    from p2pledger.engine.ledger.tables import Staked, Table
    from p2pledger.primitives.chain.blocks import Block
    from p2pledger.primitives.errors import InvalidInput

    remote = RemoteNetwork(common.directory)
    consortium, parameters = remote.consortium, remote.consortium.genesis.parameters
    if consortium.genesis.engine != "dpos":
        raise InvalidInput(f"there are no delegates under {consortium.genesis.engine}", code="wrong_engine")

    async def run() -> tuple[int, dict[int, dict[bytes, bytes]], list[Header]]:
        async with remote.connect(node=common.node) as client:
            height, tables = await table_rows(client, (Table.ENGINE, Table.STAKED, Table.EVIDENCE))
            headers: list[Header] = []
            first = max(1, height - parameters.delegates + 1)
            for number in range(height, first - 1, -1):
                headers.append(Block.decode((await client.block(number)).block).header)
            return height, tables, headers

    height, tables, headers = trio.run(run)
    if not height:
        raise InvalidInput("no block is final yet", hint="Try again in a few seconds", code="not_ready")
    state = TableReader({**tables, Table.SHARED: {}})  # Without the ranking, an election reads the stakes.
    schedule = Schedule.read(state, parameters)
    # Worked out here, from the seed and the keys alone: the same as anybody else would.
    order = shuffle_keys([delegate.key for delegate in schedule.delegates], schedule.seed, schedule.round)
    mine = [header for header in headers if header.view // parameters.delegates == schedule.round]
    wrong = [header for header in mine if order[header.view % parameters.delegates % len(order)] != header.proposer]
    staked = {key: Staked.decode(row).amount for key, row in tables[Table.STAKED].items()}
    past_epoch, past = last_epoch(state)
    names = [remote.names.node_name(key) for key in order]
    following = [remote.names.node_name(key) for key in schedule.producer_order(schedule.round + 1)]
    lines = [
        {
            "delegate": remote.names.node_name(each.key),
            "key": each.key.hex(),
            "staked": staked.get(each.key, 0),
            "made": each.made,
            "missed": each.missed,
            "withheld": each.withheld,
        }
        for each in schedule.delegates
    ]
    if common.as_json:
        emit(
            "p2pledger.delegates/1",
            {
                "height": height,
                "slot": schedule.slot,
                "round": schedule.round,
                "epoch": schedule.epoch,
                "seed": schedule.seed.hex(),
                "order": names,
                "order_next_round": following,
                "delegates": lines,
                "last_epoch": past_epoch,
                "last_epoch_faulty": [remote.names.node_name(each.key) for each in past if each.is_faulty],
                "blocks_compared": len(mine),
                "blocks_out_of_order": [header.height for header in wrong],
            },
        )
    else:
        print_list(
            lines,
            ("delegate", lambda line: line["delegate"]),
            (">staked", lambda line: f"{line['staked']:,}"),
            (">made", lambda line: line["made"]),
            (">missed", lambda line: line["missed"]),
            (">withheld", lambda line: line["withheld"]),
            ("+key", lambda line: line["key"]),
        )
        print(f"order      round {schedule.round:,}: {', '.join(names)}")
        print(f"then       {', '.join(following)}; unless another secret is revealed in this round")
        print(f"seed       {schedule.seed.hex()}")
        blocks = counted(len(mine), "final block")
        print(f"compared   {blocks} of this round: {'as ordered' if not wrong else 'NOT AS ORDERED'}")
        echo(f"height {height}, slot {schedule.slot:,}, epoch {schedule.epoch:,}")
    if wrong:
        raise SystemExit(1)


def _stake(member: str, amount: int, key: str, sending: Sending) -> None:
    import os

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.chain.transactions import Stake

    remote = RemoteNetwork(sending.directory)
    operation = Stake(remote.consortium.account(member), amount, os.urandom(16), remote.names.node_key(key))
    identifier = operation.id.hex()
    ending = sending.send(remote, [member], [], lambda decimals: [operation], stake=identifier)
    if ending and ending.first:
        identifier = ending.first.made
    if not sending.simulate:
        echo(f"stake {identifier}")


def _unstake(member: str, stake: str, sending: Sending) -> None:
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.primitives.chain.transactions import Unstake
    from p2pledger.primitives.errors import InvalidInput

    remote = RemoteNetwork(sending.directory)
    if re.fullmatch(r"[0-9a-fA-F]{4,63}", stake):
        stake = line_of(sending.directory, sending.node, "stake", stake).id.hex()
    if not re.fullmatch(r"[0-9a-fA-F]{64}", stake):
        raise InvalidInput(f"{stake!r} is not the id of a stake", why="give 4 to 64 hexadecimal digits", code="bad_id")
    operation = Unstake(remote.consortium.account(member), bytes.fromhex(stake))
    sending.send(remote, [member], [], lambda decimals: [operation])
