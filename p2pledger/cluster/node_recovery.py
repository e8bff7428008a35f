"""Gets a validator its seat back after it has lost its disk or its vote log.

    step                                                   is skipped if
    1. check the member key, the settings and the ports
    2. check that the seated key is silent                 the ledger has the new key. With ``--retire-key``, a key
                                                           that is at work needs a quorum of the others instead
    3. recreate the node's folder                          it has its configuration and genesis
    4. check that the others can and may seat a new key    the old key is of no use any more
    5. give the node a new key                             its vote log is empty, and is not a copy
    6. store the validators' addresses
    7. repeat step 2, which must now get its answers       the ledger has the new key
    8. submit ``ReplaceNodeKey``                           the ledger has the new key

Steps 5 and 8 cannot be undone, so each comes after the checks of everything that it relies on. Step 2 passes if nobody
answers, because a restart of the network also needs the new key.

No file records the progress, so a second run continues an interrupted one.

A disk that was rolled back looks intact, so no local check can show that a vote log is whole. A key whose seat has not
begun cannot have voted. Once it has begun, an empty vote log is accepted only if the key is silent and no searched
block shows a vote of it, and never with ``--retire-key``, which is the operator's command after a rollback.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.directory import CARD_FILE
from p2pledger.client.access.institution import Institution
from p2pledger.client.access.keyfiles import KeyFile
from p2pledger.client.access.remote import RemoteNetwork
from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import Refused
from p2pledger.client.api.preparing.names import rows_of_kind
from p2pledger.cluster.admitting import write_admission
from p2pledger.cluster.backups import rekey
from p2pledger.cluster.recovery_settings import SettingOptions, recovered_config, require_ports
from p2pledger.cluster.rules import read_standing
from p2pledger.cluster.seat_activity import hears, poll_validators, unused_seat_height
from p2pledger.cluster.validator_sets import sets_of
from p2pledger.engine.directory.config import (
    CONFIG_FILE,
    GENESIS_FILE,
    KEY_FILE,
    NEVER_VOTED_FILE,
    ServerConfig,
    load_config,
    load_keypair,
)
from p2pledger.engine.directory.contacts import Contact, Contacts
from p2pledger.engine.directory.restore_detection import (
    VIEW_FILE,
    has_later_vote,
    is_marked_original,
    require_newest_votes,
)
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.connection import ConnectionLost, TimedOut
from p2pledger.engine.rpc.staleness import StaleAnswer
from p2pledger.engine.server.safety_stop import require_no_stop, require_not_ended
from p2pledger.engine.signers.hardware import Pkcs11Token
from p2pledger.engine.signers.stopping import stop_signers
from p2pledger.engine.storage.errors import WrongStore
from p2pledger.engine.storage.files import sync_directory
from p2pledger.engine.storage.salvage import open_salvaging
from p2pledger.engine.storage.scratch import require_space
from p2pledger.engine.storage.tables import CHAIN_FILE
from p2pledger.market.features.governance import key_replacement
from p2pledger.market.features.governance.rows import LastReplacementRow
from p2pledger.market.rule import Refused as RuleRefused
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.governance import ReplaceNodeKey
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.policies import Policy

_POLL_INTERVAL_S: Final = 0.5
_SILENCE_S: Final = 25.0
"""How long the others may still count a validator as heard after its machine has lost power."""
_FIRST_CHECK_TIMEOUT_S: Final = 20.0
"""How long the first check of the seat waits for the other validators. A frozen one alone costs up to 10 s."""
_NON_VOTING_STATES: Final = ("observing", "following")
"""A validator in these states answers, but does not vote until its operator acts."""
_KEEPS_KEY_HINT: Final = (
    "The node keeps its key, and 'p2pledger node run' starts it. To give up the key all the same, as after a theft or "
    "a rollback, run 'p2pledger node rekey --yes' and repeat this. The new key then needs {}"
)
_MIN_FREE_BYTES: Final = 16 * 2**20
"""The room that a node needs to start."""
_NO_OPTIONS: Final = SettingOptions()


class _StillHeard(Exception):
    """The other validators hear the seated key, or have not noticed yet that its machine is gone."""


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
    options: SettingOptions = _NO_OPTIONS,
    member_key: Path | None = None,
    before_retiring: Callable[[Institution], None] = lambda institution: None,
    before_writing: Callable[[Institution], None] = lambda institution: None,
) -> Institution:
    """Give a stopped validator a folder and an unused key, unless it has them.

    Raises InvalidInput ``vote_log_intact`` if the old key may still be usable, unless ``retires_key``. Before such a
    key is retired, ``before_retiring`` can still refuse, as ``before_writing`` can before any setting is stored.
    ``member_key`` is copied if the directory has none.
    """
    institution = Institution.load(directory)
    genesis = load_genesis(directory)
    if genesis.engine != "simplex" or not institution.card.is_validator:
        hint = "Other nodes get a new key with: p2pledger node rekey"
        raise InvalidInput("only a validator of a simplex network can recover its seat", hint=hint, code="usage")
    _require_member_key(institution, member_key)
    config = recovered_config(institution, options, report)
    card = replace(institution.card, address=config.address or institution.card.address, region=config.region).check()
    if institution.node_folder.exists():
        with institution.lock_node_directory():  # A running node would also explain its ports.
            pass
    trio.run(require_ports, config)
    before_writing(institution)
    found = {path.name for path in institution.node_folder.glob("*")}
    if GENESIS_FILE not in found or found.isdisjoint({KEY_FILE, CHAIN_FILE}):  # A killed run may have left a part.
        config = _recreate_folder(institution, config)
    elif CONFIG_FILE not in found:
        institution.save_config(config)
    require_space(institution.node_folder, _MIN_FREE_BYTES)
    require_no_stop(institution.node_folder)
    require_not_ended(institution.node_folder, genesis)
    log = _inspect_vote_log(institution)
    if log is _VoteLog.POSSIBLY_WHOLE:
        if not retires_key:
            raise _intact_error("its vote log may be whole", "repeat this with --retire-key")
        before_retiring(institution)
    institution = replace(institution, card=card)
    institution.save_config(config)
    institution.save_card()
    if log is _VoteLog.UNUSED:
        report(f"continuing with the unused node key {institution.card.node_key}, whose protection stays as it is")
        return institution
    institution = rekey(institution, encrypt=encrypt, token=token)
    report(f"the new node key is {institution.card.node_key}. If this is interrupted, repeat the same command")
    return institution


def _require_member_key(institution: Institution, given: Path | None) -> None:
    path = institution.member_key_file
    if given is not None and not path.exists():
        if KeyFile.load(given).keypair.public_key.hex() != institution.card.member_key:
            what = f"this is not the member key in the card of {institution.card.name}"
            hint = f"Give the right file. If the key was rotated after {CARD_FILE} was saved, copy it to {path}"
            raise InvalidInput(what, where=str(given), hint=hint, code="no_key")
        path.parent.mkdir(mode=0o700, exist_ok=True)
        institution.import_member_key(given)
    if not path.exists():
        hint = "Give it as --member-key, or replace it (see 'p2pledger docs integrating/keys')"
        raise InvalidInput("the member key is missing", where=str(path), hint=hint, code="no_key")
    public_key = KeyFile.load(path).keypair.public_key
    if given is not None and KeyFile.load(given).keypair.public_key != public_key:
        hint = "Keys are never overwritten: move that file away, or leave out --member-key"
        raise InvalidInput("the directory has another member key", where=str(path), hint=hint, code="usage")


def _recreate_folder(institution: Institution, config: ServerConfig) -> ServerConfig:
    """Write the node's folder, and return its settings with those that the network file prescribes."""
    folder = institution.node_folder
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    sync_directory(folder.parent)
    sync_directory(institution.directory)
    institution.save_config(config)
    institution.join(institution.network(), {})
    return load_config(folder)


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
            require_newest_votes(folder, *store.vote_log_position())
        except BadConfiguration:
            return _VoteLog.LOST
    return _VoteLog.POSSIBLY_WHOLE if view else _VoteLog.UNUSED


def is_sole_validator(institution: Institution) -> bool:
    """Return whether the institution knows of no other validator."""
    return all(contact.name == institution.card.name for contact in institution.contacts())


async def check_seat(
    institution: Institution, report: Callable[[str], None], timeout_s: float, *, retires_key: bool = False
) -> None:
    """Check that the seat is not at work elsewhere, as it is if these files are a copy. It writes nothing.

    Raises InvalidInput ``seat_in_use``. With ``retires_key`` such a seat may be taken, but P2PLedgerError ``no_quorum``
    is raised if the network would halt without it.
    """
    key = bytes.fromhex(institution.card.node_key)

    async def is_at_work(client: Client, remote: RemoteNetwork) -> bool:
        _, _, sets, _ = await sets_of(client, client.genesis)
        if sets[0][1].signer_index(key) is None and sets[-1][1].signer_index(key) is not None:
            return False  # An earlier run has moved the seat.
        contacts, known_sets = await _fetch_contacts(client, institution), [validators for _, validators in sets]
        return await _takes_working_seat(institution, remote, contacts, known_sets, retires_key=retires_key)

    if is_sole_validator(institution):
        return
    try:
        if not await _retry_while_heard(institution, is_at_work, report, min(timeout_s, _FIRST_CHECK_TIMEOUT_S)):
            return
    except P2PLedgerError as error:
        if error.code != "no_quorum":
            raise
        report(f"it is unknown whether the seated key votes elsewhere: {error.why}")
        return
    try:
        await _with_other_validators(institution, partial(_require_quorum, institution=institution), report, timeout_s)
    except P2PLedgerError as error:
        if error.code == "no_quorum":
            error.hint = (
                "The seated key is at work, and the network would halt without it. Repeat this when they are back"
            )
        raise


async def require_replaceable_key(institution: Institution, report: Callable[[str], None], timeout_s: float) -> None:
    """Check that a new key would get the seat at once, before a usable key is given up.

    Raises P2PLedgerError ``no_quorum``, ``vote_needed`` or ``no_key``.
    """

    async def check(client: Client, remote: RemoteNetwork) -> None:
        await _require_quorum(client, remote, institution)
        if obstacle := await _find_obstacle(client, institution.card.name):
            hint = _KEEPS_KEY_HINT.format("a vote")
            raise P2PLedgerError("a new node key would need a vote", why=obstacle, hint=hint, code="vote_needed")
        await _require_signers(client, remote, institution.card.name, _KEEPS_KEY_HINT.format("the other key holders"))

    try:
        await _with_other_validators(institution, check, report, timeout_s)
    except P2PLedgerError as error:
        if error.code == "no_quorum":
            error.hint = (
                "The node keeps its key. Repeat this when they are back. To give up the key all the same, which may "
                "need a restart of the network, first run 'p2pledger node rekey --yes'"
            )
        raise


async def _require_quorum(client: Client, remote: RemoteNetwork, institution: Institution) -> None:
    """Raise CannotConnect unless the other validators that answer and can vote form a quorum."""
    _, _, [(_, present), *_], _ = await sets_of(client, client.genesis)
    others = {seat.key: seat.weight for seat in present.members if seat.name != institution.card.name}
    member_key = remote.consortium.keypair(institution.card.name)
    answers = await poll_validators(institution, member_key, await _fetch_contacts(client, institution), others)
    weight = sum(others[key] for key, health in answers.items() if health.state not in _NON_VOTING_STATES)
    if weight < present.quorum:
        raise CannotConnect(
            "too few of them answer and can vote", why=f"their weight is {weight}, of {present.quorum} needed"
        )


async def _find_obstacle(client: Client, name: str) -> str:
    """Return why the ledger would not let a member replace its node key now, or ""."""
    height, _, sets, convicted = await sets_of(client, client.genesis)
    present, planned, account = sets[0][1], sets[-1][1], genesis_account_id(name)
    if obstacle := await _find_unsupported_case(client, name, planned):
        return obstacle
    rows = await rows_of_kind(client, LastReplacementRow.table, LastReplacementRow.prefix())
    last = rows.get(LastReplacementRow.key(account))
    block_time_ms = Block.decode((await client.block(height)).block).header.time_ms if height else 0
    time_ms = max(block_time_ms, time.time_ns() // 1_000_000)
    key = next(seat.key for seat in planned.members if seat.name == name)
    try:
        key_replacement.require_interval(LastReplacementRow.decode(last) if last else None, time_ms)
        old = key_replacement.require_lasting_seat(present, planned, account, key, has_evidence=key in convicted)
        key_replacement.require_serving_quorum(present, planned, old)
    except RuleRefused as refusal:
        return refusal.rule
    return ""


async def _find_unsupported_case(client: Client, name: str, planned: Validators) -> str:
    """Return why no ``ReplaceNodeKey`` can be built for a member, or ""."""
    if (seats := sum(seat.name == name for seat in planned.members)) != 1:
        return f"{name} has {seats or 'no'} seats"
    if not ReplaceNodeKey.exists_in((await read_standing(client)).in_force):
        return f"a member replaces its own key only from rules version {ReplaceNodeKey.rules_version} on"
    return ""


async def _require_signers(client: Client, remote: RemoteNetwork, name: str, hint: str) -> list[Keypair]:
    """Return the local keys of a member. Raises InvalidInput ``no_key`` unless they satisfy its policy."""
    keypairs = await remote.keypairs(client, [name])
    policy = Policy.decode((await client.party(genesis_account_id(name))).policy)
    if not policy.satisfied_by([keypair.public_key for keypair in keypairs]):
        raise InvalidInput(f"the keys here do not suffice to sign for {name}", hint=hint, code="no_key")
    return keypairs


async def claim_seat(
    institution: Institution, report: Callable[[str], None], timeout_s: float, *, retires_key: bool = False
) -> int:
    """Have the ledger give the member's seat to its unused node key, and return the first height of that seat.

    Raises P2PLedgerError ``no_quorum``, ``vote_needed`` or ``vote_log_intact``, with the remedy in its hint. Unless
    ``retires_key``, it raises ``seat_in_use`` while a node with the seated key answers or is heard.
    """
    genesis = load_genesis(institution.directory)
    for validators in (genesis.validator_set, *(restart.validators for restart in genesis.restarts)):
        _require_not_serving(institution, validators)
    claim = partial(_claim_through, institution=institution, retires_key=retires_key)
    return await _retry_while_heard(institution, claim, report, timeout_s)


async def _retry_while_heard[T](
    institution: Institution,
    work: Callable[[Client, RemoteNetwork], Awaitable[T]],
    report: Callable[[str], None],
    timeout_s: float,
) -> T:
    """Like ``_with_other_validators``, but give the seated key time to fall silent. Raises ``seat_in_use``."""
    silent_by_s = trio.current_time() + _SILENCE_S
    while True:
        try:
            return await _with_other_validators(institution, work, report, timeout_s)
        except _StillHeard as heard:
            if trio.current_time() >= silent_by_s:
                raise _seat_in_use_error(str(heard)) from None
            report(f"waiting for the old key to fall silent: {heard}")
        await trio.sleep(_SILENCE_S / 5)


async def _with_other_validators[T](
    institution: Institution,
    work: Callable[[Client, RemoteNetwork], Awaitable[T]],
    report: Callable[[str], None],
    timeout_s: float,
) -> T:
    """Run ``work`` in the member's session, and again after each loss of the connection. Raises ``no_quorum``."""
    if is_sole_validator(institution):
        raise _no_quorum_error("no other validator is known")
    remote = RemoteNetwork(institution.directory)
    why = f"nothing became final within {timeout_s:g} s"
    with trio.move_on_after(timeout_s):
        while True:
            try:
                async with remote.connect(institution.card.name) as client:
                    return await work(client, remote)
            except (CannotConnect, ConnectionLost, StaleAnswer, TimedOut) as error:
                if why != error.what:
                    report(f"waiting for the other validators: {error.what}: {error.why}")
                why = error.what
            await trio.sleep(_POLL_INTERVAL_S)
    raise _no_quorum_error(why)


async def _claim_through(client: Client, remote: RemoteNetwork, institution: Institution, retires_key: bool) -> int:
    key = bytes.fromhex(institution.card.node_key)
    height, _, sets, _ = await sets_of(client, client.genesis)
    contacts, known_sets = await _fetch_contacts(client, institution), [validators for _, validators in sets]
    _store_contacts(institution, contacts, height, known_sets)
    if sets[0][1].signer_index(key) is not None:  # The seat has begun since an earlier run.
        if retires_key:
            hint = (
                "To finish an interrupted recovery, repeat this without --retire-key. Only if this key, too, was "
                "stolen or rolled back, run 'p2pledger node rekey --yes' first. Within 24 hours, that needs a vote"
            )
            why = "its key already has the seat"
            raise InvalidInput("this node may need no further key", why=why, hint=hint, code="vote_log_intact")
        await _require_silence(institution, remote.consortium.keypair(institution.card.name), contacts, known_sets)
        if (first_height := await unused_seat_height(client, key)) is None:
            what, why = "this node's vote log may have been rolled back", "it is empty, but its key may have voted"
            hint = "Run 'p2pledger node rekey --yes', and repeat this. Within 24 hours of a recovery, that needs a vote"
            raise InvalidInput(what, why=why, hint=hint, code="vote_log_intact")
        return first_height
    planned = sets[-1][1]
    if planned.signer_index(key) is None:
        if await _takes_working_seat(institution, remote, contacts, known_sets, retires_key=retires_key):
            await _require_quorum(client, remote, institution)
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
    if obstacle := await _find_unsupported_case(client, name, planned):
        return obstacle
    old_key = next(seat.key for seat in planned.members if seat.name == name)
    account = genesis_account_id(name)
    node_key = load_keypair(institution.node_folder)
    try:
        operation = ReplaceNodeKey.with_proof(client.genesis.network_id, account, old_key, node_key)
    finally:
        await stop_signers([node_key])
    hint = (
        f"Have this approved, and then run the node: p2pledger tx raw replace-node-key --by {shlex.quote(name)} "
        f"--old-key {old_key.hex()} --new-key {operation.new_key.hex()} --proof {operation.proof.hex()} --for-approval"
    )
    keypairs = await _require_signers(client, remote, name, hint)
    try:
        (await client.transact([operation], account, keypairs)).check()
    except Refused as refusal:
        return str(refusal)
    return ""


async def _takes_working_seat(
    institution: Institution, remote: RemoteNetwork, contacts: Contacts, sets: list[Validators], *, retires_key: bool
) -> bool:
    """Return whether the seated key is at work. Unless ``retires_key``, raise as ``_require_silence`` does instead."""
    member_key = remote.consortium.keypair(institution.card.name)
    try:
        await _require_silence(institution, member_key, contacts, sets)
    except _StillHeard, InvalidInput:
        if not retires_key:
            raise
        return True
    return False


async def _require_silence(
    institution: Institution, member_key: Keypair, contacts: Contacts, sets: list[Validators]
) -> None:
    """Refuse to take a seat from a node that answers. Raises _StillHeard if only the other validators report it."""
    name = institution.card.name
    names = {seat.key: seat.name for validators in sets for seat in validators.members}
    healths = await poll_validators(institution, member_key, contacts, names)
    for key in (key for key in names if names[key] == name):
        if key in healths:
            raise _seat_in_use_error(f"the node with the key {key.hex()} answers, and is {healths[key].state}")
        if witnesses := sorted(names[other] for other, health in healths.items() if hears(health, name, key)):
            raise _StillHeard(f"the key {key.hex()} is heard by {', '.join(witnesses)}")


async def _fetch_contacts(client: Client, institution: Institution) -> Contacts:
    known = Contacts.of(institution.contacts())
    for values in await client.query("contacts"):
        known.add_if_newer(Contact.decode(values), client.genesis.network_id)
    return known


def _store_contacts(institution: Institution, known: Contacts, height: int, sets: list[Validators]) -> None:
    """Store the other validators' addresses. A node that replays old blocks would not admit the newer ones."""
    others = {seat.key for validators in sets for seat in validators.members if seat.name != institution.card.name}
    with institution.lock_node_directory():
        Contacts.of((each for each in known.by_key.values() if each.key in others), height).save(
            institution.node_folder
        )


def _require_not_serving(institution: Institution, validators: Validators) -> None:
    if validators.signer_index(bytes.fromhex(institution.card.node_key)) is not None:
        remedy = "run 'p2pledger node rekey', and repeat this. Within 24 hours of a recovery, the new key needs a vote"
        raise _intact_error("its key already has the seat", remedy)


def _intact_error(why: str, remedy: str) -> InvalidInput:
    hint = f"Start it with 'p2pledger node run'. But after a restore, a rollback or a stolen key, {remedy}"
    return InvalidInput("this node may need no recovery", why=why, hint=hint, code="vote_log_intact")


def _seat_in_use_error(why: str) -> InvalidInput:
    hint = (
        "The seat is unchanged. To test a backup, use 'p2pledger node drill'. To replace that node, stop it for good "
        "and repeat this; if its key was stolen, add --retire-key"
    )
    return InvalidInput("the seat is still in use", why=why, hint=hint, code="seat_in_use")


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
