"""p2pledger confidential serve: run a keeper's service."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, HostOption, MetricsOption, PortOption
from p2pledger.cli.output import command


@command
def serve(
    keeper: Annotated[str, typer.Argument(help="The depository that keeps the pools' registers, such as CSDC.")],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    host: HostOption = "127.0.0.1",
    port: PortOption = 0,
    address: Annotated[
        str, typer.Option("--address", metavar="HOST:PORT", help="The address for wallets, if it is another.")
    ] = "",
    store: Annotated[
        Path | None, typer.Option("--store", metavar="DIR", help="Its files; by default in keepers/ of the directory.")
    ] = None,
    quota: Annotated[int, typer.Option("--quota", min=10, help="The requests of one account in a minute.")] = 1_200,
    metrics: MetricsOption = "",
) -> None:
    """Run a keeper's service for all pools of its registers, until Ctrl-C or SIGTERM.

    It publishes its address on the ledger, co-signs and pays for transactions, and distributes income.

    \b
    Example: p2pledger confidential serve CSDC --port 7435
    """
    import logging

    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.engine.server.hosting.runner import Runner
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.services.keeper import service

    if host in ("", "0.0.0.0", "::") and not address:
        raise InvalidInput("wallets cannot reach a wildcard address", hint="Add --address HOST:PORT", code="usage")
    remote = RemoteNetwork(directory, hides_lookups=True)
    account, keypairs = remote.consortium.account(keeper), list(remote.consortium.member_keys.values())
    own_node, folder = remote.node_of(account), store or directory / "keepers" / account.hex()[:16]
    settings = service.Settings(account, keypairs, folder, host, port, address, quota, bool(own_node), remote.ahead_ms)

    async def run() -> None:
        async with remote.connect("" if own_node else keeper, own_node) as client, trio.open_nursery() as nursery:
            published = await nursery.start(service.serve, client, settings, runner.probe)
            print(f"The keeper's service is at {published}", flush=True)
            runner.notify_started()

    runner = Runner("keeper", metrics)
    runner.run(run, logging.INFO)
