"""Prepares calls: builds their operations, checks them, and finds their payers and keys.

Each call is prepared by ``Preparer.prepare`` in its own task, so its errors, its cancellation and the risks that it
accepts concern no other call. Calls share only reads.

A *group* is the concurrent calls that wait at one moment, or some items of a bulk call. A lone call is a group of one.
The group first reads ahead what its calls mention: their names, their likely signers' keys, their books and the fee.
That usually takes one request, after which a payment needs no task switch. Reading ahead decides nothing. If it fails,
is stale or misses something, a call reads what it needs when it gets there.

Every read starts after all calls of its group, and is forgotten with the group. So no call sees an older state than it
would alone.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from functools import partial
from typing import Any, Final

from p2pledger.client.api.checks.confirmed_terms import WITH_CHECKED_TERMS, with_confirmed_terms
from p2pledger.client.api.checks.hash_locks import CLAIMING, OPEN_ESCROW, confirm_claims, require_deliverable
from p2pledger.client.api.checks.upgrade_risks import UPGRADE_OPERATIONS, confirm_upgrades
from p2pledger.client.api.client import Client
from p2pledger.client.api.preparing.amendments import build_amendment
from p2pledger.client.api.preparing.expected_terms import with_expected_terms
from p2pledger.client.api.preparing.mentions import Mentions, PlainCall
from p2pledger.client.api.preparing.own_sides import (
    AFFIRM,
    WITH_MARKET_DEFAULTS,
    SideDefaults,
    names_booking,
    parse_with_defaults,
    require_no_rival_side,
)
from p2pledger.client.api.preparing.places import require_one_place
from p2pledger.client.api.preparing.private_salts import with_private_salts
from p2pledger.client.api.preparing.references import expand_references, lookup_plan
from p2pledger.client.api.preparing.resolver import PartialNames, Resolver
from p2pledger.client.api.preparing.signers import fetch_required_signers, named_signers
from p2pledger.client.api.reading.shared_reads import ReadGroup
from p2pledger.client.api.sending.deliveries import FEE_QUERY
from p2pledger.engine.rpc.batching import Batcher
from p2pledger.engine.rpc.connection import ConnectionLost
from p2pledger.engine.rpc.staleness import allow_stale, allow_stale_while_preparing
from p2pledger.primitives.chain.transactions import Open
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.notation.parser import parse_operation, try_parse_operation
from p2pledger.primitives.notation.values import Names
from p2pledger.primitives.schema.salts import WITH_DERIVED_SALTS
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.typed_text import ignore_note

MAX_CALLS: Final = 256
"""The most calls in a group."""
_MAX_FEE_AGE_S: Final = 1.0
"""How long a call may use the fee that was read ahead. A passphrase prompt can delay the call for longer."""
_COMPLETED: Final = WITH_CHECKED_TERMS | WITH_DERIVED_SALTS
"""The operations, besides those with expected terms, that ``build`` checks or completes after parsing."""
_GUARDED: Final = UPGRADE_OPERATIONS | CLAIMING | {AFFIRM, OPEN_ESCROW}
"""The operations that ``prepare`` checks before they are signed. A new check must add its operations here."""


@dataclass(slots=True)
class PreparedCall:
    operations: list[Operation]
    signers: Sequence[bytes] = ()
    """The first one pays the fee."""
    keypairs: Sequence[Keypair] = ()
    fee_age_s: float = 0.0
    """How long the fee that was read with the call may be used."""


@dataclass(frozen=True, slots=True)
class Group:
    """What a group has read from a current node."""

    reads: ReadGroup
    names: PartialNames | None = None
    keys: Mapping[bytes, list[Keypair]] = field(default_factory=dict)
    fee_age_s: float = 0.0


class Preparer:
    """Prepares the calls of one ``Ledger``."""

    def __init__(self, client: Client, resolver: Resolver) -> None:
        self._client = client
        self._resolver = resolver
        self._batcher = Batcher(client, self._form_group, max_items=MAX_CALLS, max_in_flight=1)

    async def prepare(self, mentions: Mentions, group: Group | None = None, *, is_signed: bool = False) -> PreparedCall:
        """Prepare a call, in a group with the concurrent ones unless it has a group.

        A call that ``is_signed`` already is only built.
        """
        if group is None:
            [group] = await self._batcher.run([mentions], 0)
        work = partial(self._prepare_with_names, mentions.call, group, is_signed)
        with group.reads, allow_stale_while_preparing():
            return await self._resolver.run(work, mentions.accounts, to_sign=True, known=group.names)

    async def _prepare_with_names(self, call: PlainCall, group: Group, is_signed: bool, names: Names) -> PreparedCall:
        client, resolver = self._client, self._resolver
        made = await self.build(call, names, is_draft=False)
        if is_signed:  # What it refers to may be gone since: nobody can say who signs it now.
            return PreparedCall(made)
        is_guarded = not _GUARDED.isdisjoint([type(each).__name__ for each in made])
        if is_guarded:
            await confirm_upgrades(client, made)
            await require_no_rival_side(client, made)
        signers = named_signers(made, resolver.understood_rules) or await self._fetch_signers(made)
        keypairs = await resolver.keys(signers, names, group.keys)
        if is_guarded:
            await require_deliverable(client, made, keypairs)
            await confirm_claims(client, made)
        return PreparedCall(made, signers, keypairs, group.fee_age_s)

    async def _fetch_signers(self, operations: Sequence[Operation]) -> Sequence[bytes]:
        """Ask the node about signers that depend on the state, and about operations that may be too new for it."""
        signers, resolver = await fetch_required_signers(self._client, operations), self._resolver
        for operation in operations:
            if operation.grown > resolver.understood_rules:
                resolver.understood_rules = max(resolver.understood_rules, operation.min_rules_version())
        return signers

    async def build(self, call: PlainCall, names: Names, *, is_draft: bool = True) -> list[Operation]:
        """Build the operations of one transaction. An amendment builds on an earlier one of the same record."""
        made: list[Operation] = []
        for name, fields in call:
            made.append(await self.build_operation(name, fields, names, made))
        if not any(each.expects or type(each).__name__ in _COMPLETED for each in made):
            return made
        made = await with_confirmed_terms(self._client, made, [fields for _, fields in call])
        made = await with_private_salts(self._client, made)
        return await with_expected_terms(self._client, made, is_draft=is_draft)

    async def build_operation(
        self, name: str, fields: Mapping[str, Any], names: Names, earlier: Sequence[Operation] = ()
    ) -> Operation:
        """Build one operation, which follows the ``earlier`` ones in its transaction."""
        client, plan = self._client, lookup_plan(name)
        salt = os.urandom(16) if plan.has_salt or plan.kind.amends else b""
        if plan.kind.amends:
            fields, names = await expand_references(client, names, name, fields)
            amendment = await build_amendment(client, plan.kind, fields, names, salt, earlier=earlier)
            require_one_place(amendment)
            return amendment
        if names_booking(name, fields):
            from p2pledger.client.api.preparing.affirming import build_affirmation

            return await build_affirmation(client, names, fields)
        operation = None
        if plan.is_self_contained:
            operation = parse_with_defaults(
                name, fields, lambda x: try_parse_operation(name, x, names, ignore_note, salt)
            )
        if operation is None:
            if "policy" in fields:  # Another process may have made or rotated a key since the last read.
                names = replace(names, keys=self._resolver.read_key_files())
            fields, names = await expand_references(client, names, name, fields, self._resolver.keypairs)
            operation = parse_with_defaults(name, fields, lambda x: parse_operation(name, x, names, salt))
        if plan.name in WITH_MARKET_DEFAULTS:
            return await SideDefaults().apply(client, operation, fields)
        if isinstance(operation, Open):
            from p2pledger.client.api.checks.new_keys import confirm_first_keys

            await confirm_first_keys(client, names, operation)
        return operation

    async def _form_group(self, calls: list[Mentions]) -> list[Group]:
        return [await self.read_ahead(calls, ReadGroup(self._client), reads_fee=True)] * len(calls)

    async def read_ahead(self, calls: Sequence[Mentions], reads: ReadGroup, *, reads_fee: bool = False) -> Group:
        """Return the group of these calls. The groups of one bulk call share ``reads``. Raises ConnectionLost."""
        if not calls:
            return Group(reads)
        resolver = self._resolver
        signers = {text for call in calls for text in call.signers}
        reads.expected = [FEE_QUERY] if reads_fee else []
        reads.expected += resolver.predict_key_queries(signers)
        if books := {text for call in calls for text in call.books}:
            from p2pledger.client.api.preparing.book_names import predict_book_queries

            reads.expected += predict_book_queries(books, resolver.guess_account)
        try:
            with reads, allow_stale() as marks:
                names = await resolver.look_up({text for call in calls for text in call.accounts})
                keys = await resolver.find_keys({*filter(None, map(resolver.guess_account, signers))})
                if reads_fee:
                    await self._client.least_fee()
        except ConnectionLost:
            raise
        except P2PLedgerError:  # The calls that it concerns meet it again.
            return Group(reads)
        return Group(reads) if marks else Group(reads, names, keys, _MAX_FEE_AGE_S if reads_fee else 0.0)
