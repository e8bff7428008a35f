"""Gets a validator its seat back after it has lost its disk or its vote log.

    step                                  is skipped if
    1. recreate the node's folder         it has its configuration and genesis
    2. give the node a new key            its vote log is empty, and is not a copy
    3. submit ``ReplaceNodeKey``          the ledger has the new key
    4. store the validators' addresses

No file records the progress, so a second run continues an interrupted one.

A disk that was rolled back looks intact, so no local check can show that a vote log is whole. Recovery therefore only
succeeds for a key whose seat has not begun on the ledger. Such a key cannot have voted.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable
from dataclasses import replace
from enum import Enum, auto
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.directory import CARD_FILE
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.client import CannotConnect, Client, ConnectionLost
from p2pledger.client.api.outcomes import Refused
from p2pledger.cluster.admitting import write_admission
from p2pledger.cluster.backups import rekey
from p2pledger.cluster.rules import read_standing
from p2pledger.cluster.validator_sets import sets_of
from p2pledger.engine.directory.config import (
    CONFIG_FILE,
    GENESIS_FILE,
    KEY_FILE,
    NEVER_VOTED_FILE,
    ServerConfig,
    load_keypair,
    write_config,
)
from p2pledger.engine.directory.contacts import Contact, Contacts, host_and_port
from p2pledger.engine.directory.restore_detection import (
    VIEW_FILE,
    has_later_vote,
    is_marked_original,
    require_newest_votes,
)
from p2pledger.engine.rpc.connection import TimedOut
from p2pledger.engine.rpc.staleness import StaleAnswer
from p2pledger.engine.server.safety_stop import require_no_stop, require_not_ended
from p2pledger.engine.signers.hardware import Pkcs11Token
from p2pledger.engine.signers.stopping import stop_signers
from p2pledger.engine.storage.errors import WrongStore
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.salvage import open_salvaging
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError
from p2pledger.primitives.market.governance import ReplaceNodeKey
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.policies import Policy

_POLL_INTERVAL_S: Final = 0.5


class _VoteLog(Enum):
    LOST = auto()
    UNUSED = auto()
    POSSIBLY_WHOLE = auto()


def prepare_node(
    directory: Path,
    report: Callable[[str], None],
    *,
    retires_key: bool = False,
    encrypt: bool = False,
    token: Pkcs11Token | None = None,
) -> Institution:
    """Give a stopped validator a folder and an unused key, unless it has them.

    Raises InvalidInput ``vote_log_intact`` if the old key may still be usable, unless ``retires_key``.
    """
    institution = Institution.load(directory)
    genesis = load_genesis(directory)
    if genesis.engine != "simplex" or not institution.card.is_validator:
        hint = "Other nodes get a new key with: p2pledger node rekey"
        raise InvalidInput("only a validator of a simplex network can recover its seat", hint=hint, code="usage")
    if not institution.member_key_file.exists():
        hint = "Put it there, or replace it (see 'p2pledger docs integrating/keys')"
        raise InvalidInput(
            "the member key is missing", where=str(institution.member_key_file), hint=hint, code="no_key"
        )
    _recreate_folder(institution, report)
    require_no_stop(institution.node_folder)
    require_not_ended(institution.node_folder, genesis)
    log = _inspect_vote_log(institution)
    if log is _VoteLog.UNUSED:
        report(f"continuing with the unused node key {institution.card.node_key}, whose protection stays as it is")
        return institution
    if log is _VoteLog.POSSIBLY_WHOLE and not retires_key:
        raise _intact_error("its vote log may be whole", "repeat this with --retire-key")
    institution = rekey(institution, encrypt=encrypt, token=token)
    report(f"the new node key is {institution.card.node_key}. If this is interrupted, repeat the same command")
    return institution


def _recreate_folder(institution: Institution, report: Callable[[str], None]) -> None:
    card, folder = institution.card, institution.node_folder
    if not (folder / CONFIG_FILE).exists():
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        sync_directory(folder.parent)
        sync_directory(institution.directory)
        host, port = host_and_port(card.address)
        write_config(ServerConfig(folder, card.name, host, port, address=card.address, region=card.region))
        report(f"{folder / CONFIG_FILE} was lost: the node listens on {card.address}, with default settings")
    if not (folder / GENESIS_FILE).exists():
        institution.join(institution.network(), {})


def _inspect_vote_log(institution: Institution) -> _VoteLog:
    """Apply the checks of a node's start. Like a start, this sets damaged files aside."""
    folder, key = institution.node_folder, bytes.fromhex(institution.card.node_key)
    has_key = (folder / KEY_FILE).exists()
    if has_key and (folder / NEVER_VOTED_FILE).exists():
        return _VoteLog.POSSIBLY_WHOLE
    try:
        store = open_salvaging(
            folder,
            network_id=institution.node_genesis().network_id,
            node_key=key,
            name="p2pledger node recover",
            fresh=False,
            has_peers=not is_sole_validator(institution),
        )
    except WrongStore:
        if has_key:
            raise
        return _VoteLog.LOST  # A change of the key was interrupted.
    with store:
        if not has_key or not store.has_complete_vote_log or has_later_vote(folder, key):
            return _VoteLog.LOST
        view = store.highest_voted_view()
        if not view and not (folder / VIEW_FILE).exists():
            return _VoteLog.LOST  # The same, just before its last step.
        if not is_marked_original(folder):
            return _VoteLog.POSSIBLY_WHOLE
        try:
            require_newest_votes(folder, view)
        except BadConfiguration:
            return _VoteLog.LOST
    return _VoteLog.POSSIBLY_WHOLE if view else _VoteLog.UNUSED


def is_sole_validator(institution: Institution) -> bool:
    """Return whether the institution knows of no other validator."""
    return all(contact.name == institution.card.name for contact in institution.contacts())


async def claim_seat(institution: Institution, report: Callable[[str], None], timeout_s: float) -> int:
    """Have the ledger give the member's seat to its unused node key, and return the first height of that seat.

    Raises P2PLedgerError ``no_quorum``, ``vote_needed`` or ``vote_log_intact``, with the remedy in its hint.
    """
    genesis = load_genesis(institution.directory)
    for validators in (genesis.validator_set, *(restart.validators for restart in genesis.restarts)):
        _require_not_serving(institution, validators)
    if is_sole_validator(institution):
        raise _no_quorum_error("no other validator is known")
    remote = RemoteNetwork(institution.directory)
    why = f"nothing became final within {timeout_s:g} s"
    with trio.move_on_after(timeout_s):
        while True:
            try:
                async with remote.connect(institution.card.name) as client:
                    return await _claim_through(client, remote, institution)
            except (CannotConnect, ConnectionLost, StaleAnswer, TimedOut) as error:
                if why != error.what:
                    report(f"waiting for the other validators: {error.what}: {error.why}")
                why = error.what
            await trio.sleep(_POLL_INTERVAL_S)
    raise _no_quorum_error(why)


async def _claim_through(client: Client, remote: RemoteNetwork, institution: Institution) -> int:
    key = bytes.fromhex(institution.card.node_key)
    height, _, sets, _ = await sets_of(client, client.genesis)
    _require_not_serving(institution, sets[0][1])
    await _store_contacts(client, institution, height, [validators for _, validators in sets])
    planned = sets[-1][1]
    if planned.signer_index(key) is None:
        refusal = await _submit_replacement(client, remote, institution, planned)
        # Despite a refusal, the transaction of an interrupted run may have succeeded.
        _, _, sets, _ = await sets_of(client, client.genesis)
        if sets[-1][1].signer_index(key) is None:
            raise _vote_needed_error(institution, planned, refusal or "the seat was removed meanwhile")
    epoch = next(first for first, validators in sets if validators.signer_index(key) is not None)
    return epoch * client.genesis.parameters.epoch_blocks + 1


async def _submit_replacement(
    client: Client, remote: RemoteNetwork, institution: Institution, planned: Validators
) -> str:
    """Submit the replacement. Return why the ledger does not allow it, or "" once it is final."""
    name = institution.card.name
    seats = [seat for seat in planned.members if seat.name == name]
    if len(seats) != 1:
        return f"{name} has {len(seats) or 'no'} seats"
    if not ReplaceNodeKey.exists_in((await read_standing(client)).in_force):
        return f"a member replaces its own key only from rules version {ReplaceNodeKey.rules_version} on"
    account = genesis_account_id(name)
    node_key = load_keypair(institution.node_folder)
    try:
        operation = ReplaceNodeKey.with_proof(client.genesis.network_id, account, seats[0].key, node_key)
    finally:
        await stop_signers([node_key])
    keypairs = await remote.keypairs(client, [name])
    policy = Policy.decode((await client.party(account)).policy)
    if not policy.satisfied_by([keypair.public_key for keypair in keypairs]):
        raise InvalidInput(
            f"the keys here do not suffice to sign for {name}",
            hint=f"Have this approved, and then run the node: p2pledger tx raw replace-node-key "
            f"--by {shlex.quote(name)} --old-key {operation.old_key.hex()} --new-key {operation.new_key.hex()} "
            f"--proof {operation.proof.hex()} --for-approval",
            code="no_key",
        )
    try:
        (await client.transact([operation], account, keypairs)).check()
    except Refused as refusal:
        return str(refusal)
    return ""


async def _store_contacts(client: Client, institution: Institution, height: int, sets: list[Validators]) -> None:
    """Store the other validators' addresses. A node that replays old blocks would not admit the newer ones."""
    known = Contacts.of(institution.contacts())
    for values in await client.query("contacts"):
        known.add_if_newer(Contact.decode(values), client.genesis.network_id)
    others = {seat.key for validators in sets for seat in validators.members if seat.name != institution.card.name}
    with institution.lock_node_directory():
        Contacts.of((each for each in known.by_key.values() if each.key in others), height).save(
            institution.node_folder
        )


def _require_not_serving(institution: Institution, validators: Validators) -> None:
    if validators.signer_index(bytes.fromhex(institution.card.node_key)) is not None:
        raise _intact_error("its key already has the seat", "run 'p2pledger node rekey', and repeat this")


def _intact_error(why: str, remedy: str) -> InvalidInput:
    hint = f"Start it with 'p2pledger node run'. But after a restore, a rollback or a stolen key, {remedy}"
    return InvalidInput("this node may need no recovery", why=why, hint=hint, code="vote_log_intact")


def _no_quorum_error(why: str) -> P2PLedgerError:
    hint = (
        "Repeat this when they are back. If their keys or addresses have changed, first run 'p2pledger node join' with "
        "a new invitation. If they cannot form a quorum without this node, restart the network"
    )
    return P2PLedgerError("no quorum of other validators can seat the new key", why=why, hint=hint, code="no_quorum")


def _vote_needed_error(institution: Institution, planned: Validators, why: str) -> P2PLedgerError:
    card = institution.card
    weight = next((seat.weight for seat in planned.members if seat.name == card.name), card.weight)
    proposal = write_admission(replace(institution, card=replace(card, weight=weight)), is_new_key=True)
    hint = f"Send {proposal} to a member, who runs 'p2pledger network proposal make'. Then: p2pledger node run"
    return P2PLedgerError("the new node key needs a vote", why=why, hint=hint, code="vote_needed")


def restart_instructions(institution: Institution) -> str:
    """Return the steps of the network restart that seats the institution's new key."""
    card = shlex.quote(str(institution.directory / CARD_FILE))
    if is_sole_validator(institution):
        introduction = (
            "The restart keeps only the blocks that a node reports, so restore your newest backup first, and add the "
            "reports of any read-only nodes. Over two thirds of the members must sign"
        )
        steps = [
            "report own.report --yes",
            f"propose draft.restart own.report --validator {card} --accept-risk",
            "sign draft.restart --genesis-hash HASH --accept-risk",
            "assemble draft.restart *.approval --out signed.restart",
            "accept signed.restart --genesis-hash HASH --accept-risk",
        ]
    else:
        introduction = f"For a restart, the survivors report, and one proposes it with your {card}. Then run"
        steps = ["sign draft.restart --genesis-hash HASH", "accept signed.restart --genesis-hash HASH"]
    commands = [*(f"network restart {step}" for step in steps), "node run"]
    lines = [f"  p2pledger {command} -d {shlex.quote(str(institution.directory))}" for command in commands]
    return "\n".join([f"{introduction}:", *lines, "'propose' prints HASH. See 'p2pledger docs disaster-recovery'"])
