"""For the commands that read a node's files: whether the node is current, and whose rights apply."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from p2pledger.cli.marks import note
from p2pledger.cli.output import echo

if TYPE_CHECKING:
    from p2pledger.market.index.past import Past

_WRITTEN_WITHIN_S: Final = 2.0


def reader_key(directory: Path, past: Past, reader: str) -> bytes:
    """Return the public key whose rights ``--as`` applies.

    The institution's card counts too, since a service's sandbox hides the key files, or shows copies from its start.
    """
    from p2pledger.client.access.directory import is_institution
    from p2pledger.client.access.institution import Institution
    from p2pledger.client.access.remote import load_consortium
    from p2pledger.primitives.errors import InvalidInput

    consortium = load_consortium(directory)
    card = Institution.load(directory).card if is_institution(directory) else None
    keys = [bytes.fromhex(card.member_key)] if card and card.name == reader and card.member_key else []
    if not keys or reader in consortium.member_keys:
        try:
            keys.insert(0, consortium.keypair(reader).public_key)
        except InvalidInput as error:
            if error.code == "no_key":
                error.hint = "--as needs the member's key. Without --as, the node's own rights apply"
            raise
    for key in keys:
        if not past.reader(key, reader).is_withdrawn:
            return key
    echo(f"warning: the key of {reader} here does not sign for it, and lacks its rights")
    return keys[0]


def ends_earlier(past: Past, last: str) -> bool:
    """Return whether a period that ends at this height, time or day lies wholly in the index."""
    from p2pledger.client.api.reading.index import parse_moment
    from p2pledger.market.index.past import NotKept
    from p2pledger.primitives.errors import InvalidInput

    if not last or past.index.height < 0:
        return False
    try:
        kind, number = parse_moment(last)
        if kind == "height":
            return number <= past.index.height
        return past.moment(kind, number, b"", final=past.index.height).height < past.index.height
    except InvalidInput, NotKept:
        return False  # The command reports it.


def check_current(folder: Path, past: Past) -> None:
    """Raise StaleAnswer if the node runs and is not current. If it is stopped, flag the answer as possibly stale."""
    import trio

    from p2pledger.client.api.client import Client
    from p2pledger.cluster.index_folder import places_of
    from p2pledger.engine.directory.config import KEY_FILE, load_config, load_keypair
    from p2pledger.engine.rpc.failover import FAILOVER_TIMEOUT_S, SILENCE_TIMEOUT_S
    from p2pledger.engine.rpc.staleness import StaleAnswer
    from p2pledger.engine.signers.passphrases import passphrase_from_environment
    from p2pledger.primitives.errors import P2PLedgerError
    from p2pledger.primitives.keys import Keypair
    from p2pledger.primitives.responses.freshness import Staleness

    config, keypair = load_config(folder), load_keypair(folder)

    async def query() -> int | None:
        for place in places_of(config, keypair.public_key):
            with trio.move_on_after(FAILOVER_TIMEOUT_S + 2 * SILENCE_TIMEOUT_S):
                try:
                    async with Client.connect(
                        place.host, place.port, past.genesis, keypair, name=config.name, node_key=place.node_key
                    ) as client:
                        return await client.final_height()
                except StaleAnswer:
                    raise
                except P2PLedgerError:
                    break
        return None

    would_prompt = (
        type(keypair) is not Keypair and not keypair.is_external and not passphrase_from_environment(folder / KEY_FILE)
    )
    height = None if would_prompt else trio.run(query)
    if height is None:
        note(
            Staleness(config.name, "unchecked" if would_prompt else "unreachable", past.finals.newest_durable_height())
        )
        return
    until_s = time.monotonic() + _WRITTEN_WITHIN_S
    while past.finals.newest_durable_height() < height and time.monotonic() < until_s:
        time.sleep(0.02)
