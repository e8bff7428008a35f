"""Proves claims (``claims.py``) by Merkle proofs of their rows, under a header that a quorum has finalised.

A party's name or LEI is proved by its row in the table of look-alikes, ``node NAME`` by a seat whose key has not
retired, and decimals by the asset's row. A reader's admission proves nothing, since it outlasts a replaced key.

Only rows that exist are asked for, since a guest may not see the proof of an absence. So a node's name without
``node`` cannot be proved: it means the node only if no party has that name.
A header certifies the state before its block, so a new row can be proved one block later.

The node chooses the header. So a proof shows that an account has had the name, not that it still has it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final, TypeAlias

import trio

from p2pledger.client.api.claims import Claim, Claims, DecimalsClaim, NameClaim
from p2pledger.client.api.names import (
    LEI_KIND,
    PARTY_NAME_KIND,
    decode_name_row,
    decode_seats,
    fetch_rows,
    rows_of_kind,
)
from p2pledger.client.api.prefixes import is_reserved_spelling
from p2pledger.client.api.shared_reads import SharedReads
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.finality import decode_validators
from p2pledger.engine.ledger.tables import Asset, Table
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.engine.rpc.recent_finality import first_checkpoint, verify_recent_header
from p2pledger.primitives.backoff import Backoff
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.market.lookalikes import name_keys
from p2pledger.primitives.names import account_of_key, asset_text, genesis_account_id
from p2pledger.primitives.notation.values import Names

_Place: TypeAlias = tuple[int, bytes]
"""A row's table and key."""
PROOF_TIMEOUT_S: Final = 20.0
"""How long a node may take to prove the rows of one query."""
_BACKOFF_S: Final = Backoff(0.01, 0.5)
_CODES_TO_RETRY: Final = ("not_ready", "node_behind", "no_turns", "busy", "not_entitled")
"""A guest gets the last for a row that is too new to be in the certified state."""
_ROWS_PER_QUERY: Final = 64
_ROWS_PER_OLD_QUERY: Final = 16
_FIRST_LARGE_WIRE_VERSION: Final = 4
_TRUSTED_NODE: Final = "use --node or node= with a trusted node from your network file ('p2pledger docs trust')"
_HINT: Final = f"Nothing was signed. Connect again, or {_TRUSTED_NODE}"
_QUOTES_HINT: Final = f"Nothing was signed. Connect again with the quoted name or the 64 digits, or {_TRUSTED_NODE}"


async def prove_claims(client: SharedReads, claims: Claims, wanted: Collection[Claim]) -> None:
    """Prove and accept these claims. Raises InvalidInput ``unproved``, TimedOut, or PeerFault for an invalid proof."""
    places: dict[Claim, _Place] = {x: (Table.ASSETS, x.asset) for x in wanted if isinstance(x, DecimalsClaim)}
    founders = Names({member.name: member.account for member in client.genesis.members})
    names = []
    for claim in wanted:
        if isinstance(claim, NameClaim):
            if not claim.is_lei and _follows_from_text(claim, founders):
                claims.accept(claim)
            else:
                names.append(claim)
    pending = [*places.items(), *await _find_name_rows(client, names)]
    while pending:
        count = _ROWS_PER_QUERY if client.node.wire_version >= _FIRST_LARGE_WIRE_VERSION else _ROWS_PER_OLD_QUERY
        await _prove_rows(client, claims, pending[:count])
        del pending[:count]


def _follows_from_text(claim: NameClaim, founders: Names) -> bool:
    """Return whether the text is a founder's name, an account's digits, or a member's first name."""
    name = claim.text.strip()
    return founders.find_account(claim.text) == claim.account or (
        name.isprintable() and not is_reserved_spelling(name) and genesis_account_id(name) == claim.account
    )


async def _find_name_rows(client: SharedReads, names: Sequence[NameClaim]) -> list[tuple[Claim, _Place]]:
    """Return the row that will prove each claim, by the node's newest state. Raises InvalidInput if there is none."""
    keys = {x: name_keys(LEI_KIND if x.is_lei else PARTY_NAME_KIND, x.text) for x in names}
    rows = await fetch_rows(client, int(Table.LOOKALIKES), [key for each in keys.values() for key in each])
    found: list[tuple[Claim, _Place]] = []
    sets: dict[bytes, bytes] = {}
    for claim in names:
        place = _last_confirming({(Table.LOOKALIKES, key): rows[key] for key in keys[claim] if key in rows}, claim)
        if place is None and not claim.is_lei and claim.text.strip().startswith("node "):
            sets = sets or await rows_of_kind(client, int(Table.VALIDATORS))
            place = _last_confirming({(Table.VALIDATORS, key): row for key, row in sets.items()}, claim)
        if place is None:
            raise _unproved_error(client, claim)
        found.append((claim, place))
    return found


def _is_retired_set(place: _Place, row: bytes, header: Header) -> bool:
    """Return whether a row lists past validators. The state keeps those, but their keys may be lost or stolen."""
    epoch = int.from_bytes(place[1])
    is_past = place[0] == Table.VALIDATORS and epoch < header.epoch
    return is_past and decode_validators(row, epoch).hash != header.validators_hash


def _last_confirming(rows: Mapping[_Place, bytes], claim: Claim) -> _Place | None:
    return next((place for place, row in reversed([*rows.items()]) if _confirms(place, row, claim)), None)


def _confirms(place: _Place, row: bytes, claim: Claim) -> bool:
    if isinstance(claim, DecimalsClaim):
        return Asset.decode(row).decimals == claim.decimals
    if place[0] == Table.VALIDATORS:
        key = Names(nodes=dict(decode_seats(row))).find_node(claim.text.strip().removeprefix("node "))
        return key is not None and account_of_key(key) == claim.account
    if is_reserved_spelling(claim.text):  # The node may have hidden the account or the node that it really means.
        return False
    name, owner = decode_name_row(row)
    return Names({name: owner}).find_account(claim.text) == claim.account


async def _prove_rows(client: SharedReads, claims: Claims, wanted: Sequence[tuple[Claim, _Place]]) -> None:
    pause_s, why, is_absent = _BACKOFF_S.first, "it gave no answer", False
    with trio.move_on_after(PROOF_TIMEOUT_S):
        while True:
            try:
                header, rows = await _fetch_certified_rows(client, claims, [place for _, place in wanted])
            except P2PLedgerError as error:
                if error.code not in _CODES_TO_RETRY:
                    raise
                why, is_absent = error.what, error.code == "not_entitled"
            else:
                missing = []
                for (claim, place), row in zip(wanted, rows, strict=True):
                    if row is not None and _is_retired_set(place, row, header):
                        raise _unproved_error(client, claim)
                    if row is not None and _confirms(place, row, claim):
                        claims.accept(claim)
                    elif row is not None and isinstance(claim, DecimalsClaim):  # Decimals never change.
                        raise _unproved_error(client, claim)
                    else:
                        missing.append((claim, place))
                if not missing:
                    return
                wanted, is_absent = missing, True
            await trio.sleep(pause_s)
            pause_s = _BACKOFF_S.after(pause_s)
    if is_absent:
        raise _unproved_error(client, wanted[0][0])
    what = f"node {client.node.name} did not prove {_describe(wanted[0][0])} within {PROOF_TIMEOUT_S:g} s"
    raise TimedOut(what, why=why, hint=_HINT)


async def _fetch_certified_rows(
    client: SharedReads, claims: Claims, places: Sequence[_Place]
) -> tuple[Header, list[bytes | None]]:
    if claims.checkpoint is None:
        claims.checkpoint = first_checkpoint(client.genesis, claims.known_headers())
    answer = await client.proofs(places)
    header, rows = Block.decode(answer.block).header, []
    try:
        claims.checkpoint = await verify_recent_header(client, claims.checkpoint, header, answer.finalisation)
        for place, proof in zip(places, answer.proofs, strict=True):
            table, key, row = proofs.verify(header.parent_state_root, proof)
            if (table, key) != place:
                raise PeerFault("the proof is for the wrong row", code="wrong_row")
            rows.append(row)
    except PeerFault as fault:
        fault.where, fault.hint = f"a proof of node {client.node.name}", _HINT
        raise
    return header, rows


def _describe(claim: Claim) -> str:
    """Name a claim's subject without the node's answer, which a reader might copy into the next attempt."""
    if isinstance(claim, DecimalsClaim):
        return f"the decimals of {asset_text(claim.asset)}"
    return f"the account of {claim.text!r}"


def _unproved_error(client: SharedReads, claim: Claim) -> InvalidInput:
    why, hint = "a node has answered falsely, or the asset is not in a certified block yet", _HINT
    if isinstance(claim, NameClaim) and is_reserved_spelling(claim.text):
        why = "a node has answered falsely, or it is a node without a seat, or a party named like a node or an account"
        hint = _QUOTES_HINT
    elif isinstance(claim, NameClaim) and claim.is_lei:
        why = "a node has answered falsely, or the party does not have this LEI in a certified block"
    elif isinstance(claim, NameClaim):
        why = "a node has answered falsely, the party is new or was renamed, or it is a node: write 'node NAME'"
    return InvalidInput(f"node {client.node.name} cannot prove {_describe(claim)}", why=why, hint=hint, code="unproved")
