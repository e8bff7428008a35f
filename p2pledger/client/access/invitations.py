"""Invitations: the file with which a new party joins a network and accepts its registration, in one step.

The registration is a draft on the ledger, so it lasts for days at any rate of blocks. The file is a network file with
one more field, which names that draft. It holds no secret: the account was opened for the party's own public key.

Whoever has once held a key of an account may have bound it, for example by naming guardians or affirming a later trade.
The ledger keeps no list of such acts. So the party accepts only an account that has never had another key.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Final

from p2pledger.client.access.cards import read_small_file
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.client.access.network_file import NetworkFile
from p2pledger.client.access.node_selection import other_endpoints
from p2pledger.client.access.trust_anchor import load_known_headers
from p2pledger.client.api.client import Client
from p2pledger.client.api.drafting.posted import verified_operations
from p2pledger.engine.directory.signed_files import parse_hex
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import NodeRefused, RequestFailed
from p2pledger.engine.rpc.witnesses import Trust
from p2pledger.engine.storage.files import make_output_folder, write_output
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.drafts import ExecuteDraft, SignDraft
from p2pledger.primitives.market.parties import RegisterParty
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.keys import DraftLine
from p2pledger.primitives.schema.schemas import Operation
from p2pledger.primitives.text.parsers import parse_json
from p2pledger.primitives.text.saved_text import parse_json_file, require_text

_FIELD: Final = "invitation"


@dataclass(frozen=True, slots=True)
class Invitation:
    """The name and the account of a new party, and the posted draft that registers it."""

    name: str
    account: bytes
    draft: bytes

    def save(self, path: Path, network: NetworkFile) -> None:
        values = {"name": self.name, "account": self.account.hex(), "draft": self.draft.hex()}
        make_output_folder(path.parent)
        text = json.dumps({_FIELD: values, **parse_json(network.encode())}, indent=2)
        write_output(path, f"{text}\n".encode())

    @classmethod
    def load(cls, path: Path) -> Invitation | None:
        """Return the invitation in a file; None if it is a plain network file. Raises BadConfiguration."""
        whole = parse_json_file(read_small_file(path, "invitation"), str(path), "invitation", error=BadConfiguration)
        if not isinstance(whole, dict) or _FIELD not in whole:
            return None
        try:
            values = whole[_FIELD]
            account, draft = (parse_hex(require_text(values[each], each), 32) for each in ("account", "draft"))
            return cls(require_text(values["name"], "name"), account, draft)
        except KeyError, TypeError, ValueError:
            raise BadConfiguration("the invitation is damaged", where=str(path), hint="Ask for it again") from None


def find_registration(operations: Sequence[Operation]) -> RegisterParty | None:
    """Return the registration of a party, if the operations do nothing else."""
    return operations[0] if len(operations) == 1 and isinstance(operations[0], RegisterParty) else None


async def accept_invitation(invitation: Invitation, institution: Institution) -> int:
    """Sign an invitation's draft with the institution's key. It is safe to repeat after any error.

    Return 0 if the party is registered, or else the deadline in milliseconds by which its sponsor must sign. Raises
    InvalidInput ``invitation_ended`` or ``unsafe_invitation``, and ``Refused``.
    """
    key, account = KeyFile.load(institution.member_key_file).keypair, invitation.account
    async with _connect(institution, account, key) as client:
        if await _fetch_name(client, account, key) == invitation.name:
            return 0
        while True:
            draft, registration = await _fetch_registration(client, invitation)
            if account in draft.signed:
                return draft.expires_ms
            is_last = len(draft.missing) == 1
            operations = [ExecuteDraft(draft.id, account), registration] if is_last else [SignDraft(draft.id, account)]
            outcome = await client.transact(operations, account, [key])
            if outcome.code != Reason.LAST_SIGNATURE:  # The sponsor signed at the same time.
                outcome.check()
                return 0 if is_last else draft.expires_ms


async def _fetch_name(client: Client, account: bytes, key: Keypair) -> str:
    """Return the name under which an account is registered, if it has never had another key; empty if it has none."""
    found = await client.party(account)
    if Policy.decode(found.policy) != Policy.of(key.public_key):
        raise _unsafe_error("its account has, or has had, a key other than yours")
    return found.name


async def _fetch_registration(client: Client, invitation: Invitation) -> tuple[DraftLine, RegisterParty]:
    """Return the invitation's open draft and its only operation, if it is safe to sign."""
    try:
        draft = (await client.posted_draft(invitation.draft)).statement
    except RequestFailed as error:
        if error.code != "unknown_draft":
            raise
        raise _ended_error() from None
    if draft.status != "open":
        raise _ended_error()
    registration = find_registration(verified_operations(draft, invitation.draft))
    if registration is None or (registration.name, registration.party) != (invitation.name, invitation.account):
        raise _unsafe_error(f"its draft does something other than register {invitation.name}")
    return draft, registration


@asynccontextmanager
async def _connect(institution: Institution, account: bytes, key: Keypair) -> AsyncIterator[Client]:
    """Connect under the account's identifier, since it has no name yet."""
    genesis, places = institution.network().genesis, [place for _, place in other_endpoints(institution)]
    failures: list[P2PLedgerError] = []
    async with AsyncExitStack() as stack:
        for place in places:
            opening = Client.connect(
                place.host, place.port, genesis, key, name=account.hex(), node_key=place.node_key, places=lambda: places
            )
            try:
                client = await stack.enter_async_context(opening)
            except (CannotConnect, NodeRefused) as error:
                failures.append(error)
            else:
                client._trust_only(Trust(genesis, (), partial(load_known_headers, institution.directory, genesis)))
                yield client
                return
    failure = next((each for each in failures if isinstance(each, NodeRefused)), failures[0])
    raise _ended_error() if failure.code == "stranger" else failure


def _ended_error() -> InvalidInput:
    return InvalidInput(
        "the invitation cannot be accepted",
        why="it has expired, was withdrawn or is for another key, or the network admits only members",
        hint="Ask the inviter for a new one, for the member key in your card.toml",
        code="invitation_ended",
    )


def _unsafe_error(why: str) -> InvalidInput:
    hint = "Nothing was signed. Ask the inviter to import your name with your public key"
    return InvalidInput("the invitation is not safe to accept", why=why, hint=hint, code="unsafe_invitation")
