"""The settings with which a recovered validator runs, and the check that it can listen with them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from p2pledger.client.access.directory import CONFIG_COPY_FILE
from p2pledger.client.access.institution import Institution, with_fixed_index_port
from p2pledger.engine.directory.config import CONFIG_FILE, ServerConfig, load_config, load_network
from p2pledger.engine.directory.contacts import host_and_port
from p2pledger.engine.network.transport.listening import open_listeners
from p2pledger.primitives.errors import InvalidInput


@dataclass(frozen=True, slots=True)
class SettingOptions:
    """The settings that the operator gives to ``node recover``. None keeps the earlier value."""

    address: str | None = None
    listen: str | None = None
    region: str | None = None
    metrics: str | None = None
    index: bool | None = None
    keep_blocks: int | None = None
    from_snapshot: bool | None = None


def recovered_config(institution: Institution, options: SettingOptions, report: Callable[[str], None]) -> ServerConfig:
    """Return the node's settings, those of their copy, or the defaults, with the options applied. It writes nothing."""
    card, folder, copy = institution.card, institution.node_folder, institution.directory / CONFIG_COPY_FILE
    is_lost = not (folder / CONFIG_FILE).exists() and not copy.exists()
    if (folder / CONFIG_FILE).exists():
        config = load_config(folder)
    elif copy.exists():
        config = load_config(folder, path=copy)
        report(f"{folder / CONFIG_FILE} was lost: the settings come from {copy}")
        if config.network and not (folder / config.network).exists():
            report(f"not restored: the setting network, since {config.network} was lost")
            config = replace(config, network="")
    else:
        config = ServerConfig(folder, card.name, *host_and_port(card.address), address=card.address, region=card.region)
        config = replace(config, index=not options.keep_blocks)  # An index would undo the bound on the disk.
        report(f"{folder / CONFIG_FILE} was lost, and there is no {copy}")
        report(f"not restored: {_describe_lost(options, options.address or card.address)}")
    listened_at_address = config.address and host_and_port(config.address) == (config.listen_host, config.listen_port)
    if listen := options.listen or (listened_at_address and options.address):
        host, port = host_and_port(listen)
        config = replace(config, listen_host=host, listen_port=port)
    names = ("address", "region", "metrics", "index", "keep_blocks", "from_snapshot")
    config = replace(config, **{name: value for name in names if (value := getattr(options, name)) is not None})
    load_network(config)
    return (with_fixed_index_port(config) if is_lost else config).check()


def _describe_lost(options: SettingOptions, address: str) -> str:
    defaults = (
        (options.listen, f"--listen (now {address})"),
        (options.metrics, "--metrics (now off)"),
        (options.index, "--index (now off)" if options.keep_blocks else "--no-index (now an index)"),
        (options.keep_blocks, "--keep (now all blocks)"),
    )
    lost = [text for given, text in defaults if given is None]
    return ", ".join([*lost, f"any other edit of {CONFIG_FILE}, such as peers or index_port"])


async def require_ports(config: ServerConfig) -> None:
    """Open all of the node's ports together, and close them. Raises InvalidInput ``cannot_listen``."""
    places = [(config.listen_host, config.listen_port, "--listen")]
    if config.metrics:
        places.append((*host_and_port(config.metrics), "--metrics"))
    if config.index:
        places.append((config.listen_host, config.index_port, f"index_port in {CONFIG_FILE} or {CONFIG_COPY_FILE}"))
    listeners = []
    try:
        for host, port, setting in places:
            try:
                listeners += await open_listeners(host, port)
            except OSError as error:
                raise InvalidInput(
                    f"cannot listen on {host}:{port}",
                    why=error.strerror or str(error),
                    hint="The key and the seat are unchanged. If the validator still runs there, it needs no recovery. "
                    f"Otherwise free the port, or change {setting}",
                    code="cannot_listen",
                ) from None
    finally:
        for listener in listeners:
            listener.socket.close()
