"""p2pledger confidential serve: run a keeper's service."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Final

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, DirectoryOption, HostOption, MetricsOption
from p2pledger.cli.output import command

_DEFAULT_PORT: Final = 7435


def default_port(host: str, address: str) -> int:
    """Return a port that survives a restart, since a closed pool keeps its keeper's last address.

    Only a service that no other machine can reach takes a free one, so that a local cluster can have several.
    """
    from p2pledger.engine.directory.contacts import host_and_port

    if address:
        return host_and_port(address)[1]
    return 0 if host in ("localhost", "::1") or host.startswith("127.") else _DEFAULT_PORT


@command
def serve(
    keeper: Annotated[str, typer.Argument(help="The depository that keeps the pools' registers, such as CSDC.")],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    host: HostOption = "127.0.0.1",
    port: Annotated[
        int | None,
        typer.Option(
            "--port",
            min=0,
            max=65_535,
            help="The port; 0 picks a free one.",
            show_default=f"that of --address, or else {_DEFAULT_PORT}; a free one on loopback",
        ),
    ] = None,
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
    port = default_port(host, address) if port is None else port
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
