"""Writes the proposal by which a member asks the network to admit an institution, or its new node key."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from p2pledger.client.access.cards import InstitutionCard, toml_lines
from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.development import STAKED_ENGINES
from p2pledger.client.access.institution import Institution
from p2pledger.engine.storage.files import write_durably
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.text.typed_text import NoteCallback, ignore_note

_FILE: Final = "admission.toml"


def write_admission(
    institution: Institution, *, is_new_key: bool = False, echo: NoteCallback = ignore_note
) -> Path | None:
    """Write an institution's admission proposal for ``p2pledger network proposal make``, and return its path.

    Return None if the genesis already admits the institution, or admits anybody.

    ``is_new_key`` means that the institution is already admitted, and only its node key has changed. ``echo`` gets a
    note for each part of the card that the file omits or changes.
    """
    card, genesis = institution.card, load_genesis(institution.directory)
    is_public = genesis.profile == "public"
    changes: list[dict[str, object]] = []
    has_seat = genesis.validator_set.signer_index(bytes.fromhex(card.node_key)) is not None
    needs_seat = card.is_validator and genesis.engine == "simplex" and not has_seat
    is_member = is_new_key or any(member.name == card.name for member in genesis.members)
    registers = [] if is_new_key or not card.is_member else _new_registers(card, genesis)
    is_admitted_now = card.is_member and not is_member and bool(not is_public or card.roles or needs_seat or registers)
    if is_admitted_now:
        roles = card.roles or ("investor",)
        if not card.roles:
            echo(f"a vote admits no member without a role, so {card.name} asks for the role investor")
        changes.append({"do": "admit_member", "name": card.name, "key": card.member_key, "roles": roles})
    changes += registers
    produces_by_stake = card.is_validator and not has_seat and genesis.engine in STAKED_ENGINES
    if card.weight != 1 and not (has_seat or needs_seat or is_new_key):
        echo(f"warning: the weight of {card.name} has no effect, since it gets no seat")
    if produces_by_stake and not is_new_key:
        echo(f"under {genesis.engine} it gets no seat; it produces blocks after 'p2pledger network stake add'")
    if needs_seat:
        changes.append({"do": "seat_validator", "name": card.name, "key": card.node_key, "weight": card.weight})
    elif card.has_node and not has_seat and (not is_public or (is_admitted_now and card.is_validator)):
        # A public network needs no admission, but this gives the node its name.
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
    return _write(institution.directory / _FILE, title, changes, echo, replaces=is_new_key)


def _new_registers(card: InstitutionCard, genesis: Genesis) -> list[dict[str, object]]:
    founded = {register.code for register in genesis.registers}
    return [
        {"do": "open_register", "register": code, "keeper": card.name} for code in card.registers if code not in founded
    ]


def _write(
    path: Path, title: str, changes: Sequence[dict[str, object]], echo: NoteCallback, *, replaces: bool = False
) -> Path:
    text = toml_lines({"title": title}) + "".join(f"\n[[change]]\n{toml_lines(change)}" for change in changes)
    if path.exists() and path.read_bytes() == text.encode():
        return path
    if replaces or not path.exists():  # Who joins again for newer addresses keeps the file that it has.
        write_durably(path, text.encode())
    else:
        echo(f"{path} is kept, although the card asks for something else; to renew it, delete it and join again")
    return path
