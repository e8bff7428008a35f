"""The proposal that a member makes so that an institution, or its new node key, is admitted."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from p2pledger.cluster.cards import toml_lines
from p2pledger.cluster.consortium import load_genesis
from p2pledger.cluster.institution import Institution
from p2pledger.storage.files import write_durably

__all__ = ["write_admission"]

_FILE: Final = "admission.toml"


def write_admission(institution: Institution, *, is_new_key: bool = False) -> Path | None:
    """The file for ``p2pledger proposal make``; None where the genesis admits it already, or admits anybody.

    ``is_new_key``: it was admitted, and only its node key has changed.
    """
    card, genesis = institution.card, load_genesis(institution.directory)
    is_public = genesis.profile == "public"
    changes: list[dict[str, object]] = []
    has_seat = genesis.validator_set.signer_of(bytes.fromhex(card.node_key)) is not None
    needs_seat = card.is_validator and genesis.engine == "simplex" and not has_seat
    is_member = is_new_key or any(member.name == card.name for member in genesis.members)
    if card.is_member and not is_member and (not is_public or card.roles or needs_seat):
        changes.append({"do": "admit_member", "name": card.name, "key": card.member_key, "roles": card.roles})
    if needs_seat:
        changes.append({"do": "seat_validator", "name": card.name, "key": card.node_key, "weight": card.weight})
    elif card.has_node and not has_seat and not is_public:
        if is_new_key and not card.is_validator:
            changes.append({"do": "drop_reader", "name": card.name})
        changes.append({"do": "admit_reader", "name": card.name, "key": card.node_key})
    if not changes:
        return None
    has_namesake = any(seat.name == card.name for seat in genesis.validators)
    title = (
        f"New node key for {card.name}"
        if is_new_key or (needs_seat and has_namesake)
        else f"Admit {card.name} as a {card.kind}"
    )
    text = toml_lines({"title": title}) + "".join(f"\n[[change]]\n{toml_lines(change)}" for change in changes)
    path = institution.directory / _FILE
    if is_new_key or not path.exists():  # Who joins again for newer addresses keeps the file that it has.
        write_durably(path, text.encode())
    return path
