"""Resolves the names in commands."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from p2pledger.cli.output import echo

if TYPE_CHECKING:
    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.client import Client
    from p2pledger.client.api.drafting.drafts import Draft
    from p2pledger.primitives.keys import Keypair
    from p2pledger.primitives.notation.values import Names
    from p2pledger.primitives.schema.schemas import Operation


_CARD_PATH: Final = r"[^\s,]+\.toml(?![^\s,:])"


def members_of(remote: RemoteNetwork) -> Mapping[str, bytes]:
    """Return the account of each genesis member, by name."""
    return {member.name: member.account for member in remote.consortium.genesis.members}


async def known_names(
    client: Client, remote: RemoteNetwork, operation: str = "", texts: Mapping[str, str] | None = None
) -> Names:
    """Return the resolver for all parties, nodes and assets."""
    from dataclasses import replace

    from p2pledger.client.access.on_demand_names import with_first_names
    from p2pledger.primitives.notation.operations import referenced_assets

    names = remote.names = await remote.fetch_names(client)
    decimals = names.decimals
    if operation and texts is not None and client._trusts_node:
        # An asset that does not exist has no decimals: its amounts are smallest units, and the ledger will refuse it.
        # A faulty validator and one that lags could hide a new one.
        decimals = {**dict.fromkeys(referenced_assets(operation, texts), 0), **decimals}
    return replace(with_first_names(names, members_of(remote)), decimals=decimals, echo=echo)


def account_named_by(names: Names, who: str) -> bytes:
    """Return the account that ``who`` identifies, as a party's name or in hexadecimal."""
    from p2pledger.primitives.notation.parser import parse_field
    from p2pledger.primitives.schema.fields import Account

    account: bytes = parse_field(Account("account"), who, names)
    return account


def read_policy_cards(policy: str) -> tuple[str, dict[bytes, str]]:
    """Replace each path of a card in a written policy by its member key. Also return the cards' names, by key."""
    from p2pledger.client.access.cards import parse_cards, read_toml
    from p2pledger.primitives.errors import InvalidInput
    from p2pledger.primitives.keys import format_public_key

    names: dict[bytes, str] = {}

    def member_key(path: re.Match[str]) -> str:
        cards = parse_cards(read_toml(Path(path[0]), "card"), path[0])
        if len(cards) != 1 or not cards[0].member_key:
            raise InvalidInput("a card in a policy must have exactly one member key", where=path[0], code="bad_field")
        names[bytes.fromhex(cards[0].member_key)] = cards[0].name
        return format_public_key(bytes.fromhex(cards[0].member_key))

    return re.sub(_CARD_PATH, member_key, policy), names


def keys_beside_cards(policy: str) -> set[bytes]:
    """Return the keys of the directories that a written policy's cards are in. A card that was copied has none."""
    from contextlib import suppress

    from p2pledger.client.access.key_folders import load_keys
    from p2pledger.engine.signers.retired import current_path
    from p2pledger.primitives.errors import P2PLedgerError
    from p2pledger.primitives.key_rings import public_keys_by_name

    keys: set[bytes] = set()
    for path in re.findall(_CARD_PATH, policy):
        with suppress(OSError, P2PLedgerError):  # They may be another user's.
            files = public_keys_by_name(load_keys(Path(path).parent)).items()
            keys.update(key for name, key in files if current_path(Path(name)) == Path(name))
    return keys


async def with_key_names(client: Client, operation: Operation, *, names: Mapping[bytes, str]) -> Operation:
    """Add the names from cards to a change of policy. They stay in the blocks for ever."""
    from dataclasses import replace

    from p2pledger.primitives.chain.key_names import KeyName, find_name_fault
    from p2pledger.primitives.chain.transactions import SetPolicy
    from p2pledger.primitives.errors import InvalidInput

    assert isinstance(operation, SetPolicy)
    if operation.key_names or not names:
        raise InvalidInput("--publish-names needs cards in --policy, and no --key-names", code="usage")
    key_names = tuple(KeyName(*each) for each in names.items())
    if fault := find_name_fault(key_names):
        raise InvalidInput("the cards' names cannot be used", why=fault, hint="Give --key-names", code="bad_field")
    echo(f"this publishes names in the ledger's blocks, for ever: {', '.join(names.values())}")
    return replace(operation, key_names=key_names)


def keys_named(draft: Draft, who: str, directory: Path) -> list[Keypair]:
    """Return the key file of this name, or else the local keys that the draft needs from this party. Needs no node."""
    from p2pledger.client.access.key_folders import load_keys
    from p2pledger.client.access.keyfiles import KeyFile, key_path
    from p2pledger.primitives.errors import BadConfiguration
    from p2pledger.primitives.key_rings import by_public_key
    from p2pledger.primitives.names import match_known_name

    if (path := key_path(directory / "keys", who)).exists():
        return [KeyFile.load(path).keypair]
    keys = load_keys(directory)
    if (name := match_known_name(who, keys)) in keys:
        return [keys[name]]
    policy = draft.asked.get(draft.names.find_account(who) or b"")
    local = by_public_key(keys.values())
    if policy and (found := [local[key] for key, _ in policy.keys if key in local]):
        return found
    raise BadConfiguration("there is no such key file", where=str(path), code="no_key")
