"""Writes an opening (``opening.py``) from the ledger and a party's keys alone.

| keys of | disclose |
|---|---|
| a party | the notes that it received or paid, by their blinders, and that it owned its inputs |
| the regulator or the keeper | all outputs, by zero proofs, and the owners of all inputs |
| nobody | nothing: the file proves that the transaction settled |

The amounts of inputs and of change are left out, since they tell a balance and not a trade.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from itertools import islice
from typing import Final

from p2pledger.client.api.client import Client
from p2pledger.client.confidential.keys import ViewingKey, wallet_seed
from p2pledger.client.confidential.notes import (
    MAX_APPROVALS,
    NoteContents,
    SignedTicket,
    decrypt_amount,
    prove_amount,
    read_as_owner,
    read_as_payer,
    read_as_viewer,
)
from p2pledger.client.confidential.opening import (
    Disclosure,
    OpeningFile,
    Settlement,
    StateRows,
    check_opening,
    legs_in,
    notes_of,
)
from p2pledger.client.confidential.past_blocks import PastBlocks
from p2pledger.engine.ledger.tables import Account, Table
from p2pledger.engine.rpc.failover import private_reads
from p2pledger.market.proofs.holding_proof import owner_in
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair, verify
from p2pledger.primitives.market.confidential import NewNote, NoteLeg
from p2pledger.primitives.responses.confidential import PoolLine

_ROWS_PER_REQUEST: Final = 64


async def write_opening(
    client: Client, transaction: bytes, keypairs: Iterable[Keypair] = (), *, with_change: bool = False
) -> bytes:
    """Return a checked file that proves a settled transaction, and discloses the notes that these keys can read.

    Give replaced keys too, if the notes were made for them. The client's node learns the disclosed accounts, but no
    amount, so keys need your own node or one that you have named. Raises InvalidInput ``untrusted_node``,
    ``unknown_transaction``, ``nothing_to_open`` (the keys read no note), ``not_entitled`` or ``wrong_engine``.
    """
    keypairs = list(keypairs)
    with reads_for(client, keypairs):
        return await _write_opening(client, transaction, keypairs, with_change)


def reads_for(client: Client, keypairs: Sequence[Keypair]) -> AbstractContextManager[None]:
    """Return the context of an opening's reads: private with keys. Raises InvalidInput ``untrusted_node``."""
    if keypairs and not client._trusts_node:
        hint = "Name your own node or the keeper's, with --node or node="
        raise InvalidInput("the validators that are asked would learn who has traded", hint=hint, code="untrusted_node")
    return private_reads() if keypairs else nullcontext()


async def _write_opening(client: Client, transaction: bytes, keypairs: list[Keypair], with_change: bool) -> bytes:
    past = PastBlocks(client)
    height, settled = await past.transaction(transaction)
    writer = _OpeningWriter(client, past, height, keypairs)
    writer.settlements.append(await past.prove_settlement(height, settled))
    legs, made = legs_in(settled), iter(notes_of(settled))
    for asset, leg, _ in legs if writer.keypairs else ():
        await writer.disclose_leg(asset, leg, list(islice(made, 2)), with_change)
    if writer.keypairs and not writer.disclosures:
        hint = "If the keys were replaced after the transaction, give the old ones too"
        raise InvalidInput(
            "the given keys cannot decrypt any note of the transaction", hint=hint, code="nothing_to_open"
        )
    await writer.prove_rows([(Table.ASSETS, asset) for asset, _, _ in legs])
    await writer.add_tickets()
    data = OpeningFile(
        client.genesis.encode(),
        tuple(past.validator_proofs),
        tuple(dict.fromkeys(writer.settlements)),
        tuple(writer.states),
        tuple(dict.fromkeys(writer.origins)),
        tuple(writer.disclosures.values()),
    ).encode()
    check_opening(data, client.genesis.hash)
    return data


class _OpeningWriter:
    """Collects the parts of one opening file."""

    def __init__(self, client: Client, past: PastBlocks, height: int, keypairs: list[Keypair]) -> None:
        self._client, self._past_blocks, self._height = client, past, height
        self._network_id = client.genesis.network_id
        self._seeds = [wallet_seed(keypair, self._network_id) for keypair in keypairs]
        self._tickets: dict[bytes, SignedTicket] = {}
        self.keypairs = keypairs
        self.settlements: list[Settlement] = []
        self.states: list[StateRows] = []
        self.origins: list[bytes] = []
        self.disclosures: dict[bytes, Disclosure] = {}

    async def disclose_leg(self, asset: bytes, leg: NoteLeg, identifiers: Sequence[bytes], with_change: bool) -> None:
        version = (await self._client.view(PoolLine, "pool", asset)).statement.keys.version
        payers = set()
        for spent in leg.inputs:
            if origin := await self._past_blocks.find_note_origin(asset, spent.note, self._height):
                note, its_leg = notes_of(origin[1])[spent.note]
                if contents := self._decrypt_note(note, (), self._find_viewing_key(asset, version, its_leg)):
                    payers.add(contents.ticket.account)
                    self.origins.append(origin[1].encode())
                    self._disclose(Disclosure(spent.note), contents)

        viewer, inputs = self._find_viewing_key(asset, version, leg), [spent.note for spent in leg.inputs]
        read = [self._decrypt_note(note, inputs, viewer) for note in leg.outputs]
        # A payer knows its payment even where the blocks of its inputs are out of reach.
        is_paid = [any(read_as_payer(note, seed, inputs) for seed in self._seeds) for note in leg.outputs]
        is_change = [
            contents is not None and (contents.ticket.account in payers or is_paid[1 - at])
            for at, contents in enumerate(read)
        ]
        for identifier, note, contents, change in zip(identifiers, leg.outputs, read, is_change, strict=True):
            if change and not with_change and not all(is_change):
                continue
            if viewer is not None:
                amount = contents.amount if contents else decrypt_amount(note, viewer, leg)
                evidence = viewer.public + prove_amount(note, amount, viewer, leg)
                self._disclose(Disclosure(identifier, b"", amount, evidence), contents)
            elif contents is not None:
                self._disclose(Disclosure(identifier, b"", contents.amount, contents.blinder), contents)

    def _find_viewing_key(self, asset: bytes, version: int, leg: NoteLeg) -> ViewingKey | None:
        found = (ViewingKey.find(seed, asset, version, leg.regulator_key, leg.keeper_key) for seed in self._seeds)
        return next(filter(None, found), None)

    def _decrypt_note(self, note: NewNote, inputs: Sequence[bytes], viewer: ViewingKey | None) -> NoteContents | None:
        own = (read_as_owner(note, seed) or read_as_payer(note, seed, inputs) for seed in self._seeds)
        return next(filter(None, own), None) or (read_as_viewer(note, viewer) if viewer else None)

    def _disclose(self, disclosure: Disclosure, contents: NoteContents | None) -> None:
        self.disclosures[disclosure.note] = disclosure
        if contents is not None:
            self._tickets[disclosure.note] = contents.ticket

    async def prove_rows(self, places: Iterable[tuple[int, bytes]]) -> dict[tuple[int, bytes], bytes | None]:
        wanted, rows = list(dict.fromkeys(places)), list[bytes | None]()
        for start in range(0, len(wanted), _ROWS_PER_REQUEST):
            state, found = await self._past_blocks.prove_rows(wanted[start : start + _ROWS_PER_REQUEST])
            self.states.append(state)
            rows += found
        return dict(zip(wanted, rows, strict=True))

    async def add_tickets(self) -> None:
        """Add the tickets, with the names of their accounts and the policies under which they were signed."""
        accounts = [ticket.account for ticket in self._tickets.values()]
        rows = await self.prove_rows((table, each) for each in accounts for table in (Table.ACCOUNTS, Table.OWNERS))
        await self.prove_rows((Table.PARTIES, owner_in(each, rows[Table.OWNERS, each])) for each in accounts)
        for note, ticket in self._tickets.items():
            signed = await self._prove_ticket_policy(ticket, rows[Table.ACCOUNTS, ticket.account])
            self.disclosures[note] = replace(self.disclosures[note], ticket=signed.encode())

    async def _prove_ticket_policy(self, ticket: SignedTicket, row: bytes | None) -> SignedTicket:
        """Return a ticket with its valid signatures, and add the proof of its policy if the file lacks one."""
        message, signers = ticket.message(self._network_id), ticket.signers(self._network_id)
        ticket = replace(
            ticket, approvals=tuple(each for each in ticket.approvals if verify(each[0], each[1], message))
        )
        current = [] if row is None else [Account.decode(row).policy]
        first = [member.policy for member in self._client.genesis.members if member.account == ticket.account]
        if not signers or any(policy.satisfied_by(signers) for policy in (*current, *first)):
            return ticket
        if found := await self._past_blocks.find_policy_change(ticket.account, signers, self._height):
            self.settlements.append(await self._past_blocks.prove_settlement(*found))
            return ticket
        # No transaction shows keys that came by a vote or a recovery. The account itself can sign again.
        for policy in current:
            own = [keypair for keypair in self.keypairs if keypair.public_key in dict(policy.keys)][:MAX_APPROVALS]
            if policy.satisfied_by(keypair.public_key for keypair in own):
                return replace(ticket, approvals=()).with_signatures(self._network_id, own)
        return ticket
