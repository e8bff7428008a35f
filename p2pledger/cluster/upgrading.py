"""Votes a network up to later rules, with the keys in the directory of an institution or a cluster.

Each member takes the same step, and may repeat it. The way depends on the rules that are in force:

    version    the members                                        the later version begins
    1          sign with their node keys; each node gets a file   with the next epoch
    3          sign with their node keys; one submits that        with the epoch after the next
    4 and on   vote on one proposal with every later version      one version in each epoch, from the one after the next

Versions 1 and 3 have no proposals, so the signatures cannot meet on the ledger. A member leaves its own in its node's
rules file, and asks the other validators for theirs. All sign the same terms, since those follow from the state.
Under version 1 a quorum of nodes must hold the complete file. An interrupted command leaves only its own signature
there, so the other members wait until it is repeated.

If one directory holds the node keys of a quorum, they activate the last version directly, which saves the epochs in
between. ``voted_powers`` forbids that.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from math import inf
from pathlib import Path
from typing import Final

import trio

from p2pledger.client.access.consortium import load_node_key
from p2pledger.client.access.institution import stored_nodes
from p2pledger.client.access.node_selection import other_endpoints
from p2pledger.client.access.remote import RemoteNetwork, TableReader, table_rows
from p2pledger.client.api.checks.upgrade_risks import confirm_upgrades
from p2pledger.client.api.client import Client
from p2pledger.client.api.ledger import Ledger
from p2pledger.client.api.reading.queries import Queries
from p2pledger.client.api.sending.business_rules import fetch_rules_version
from p2pledger.cluster.rules import RulesStanding, lay_out, read_standing, require_quorum
from p2pledger.cluster.voting import Voters
from p2pledger.engine.ledger.books import Books
from p2pledger.engine.ledger.tables import ParameterRow
from p2pledger.engine.rpc.connection import Endpoint, TimedOut
from p2pledger.engine.server.rules_file import RULES_FILE_QUERY, RulesProposal
from p2pledger.market.conditions.parties import powers_need_votes
from p2pledger.primitives.chain.activation import rules_message
from p2pledger.primitives.chain.retired_rules import is_retired, upgrade_notice
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError
from p2pledger.primitives.key_rings import join_keypairs
from p2pledger.primitives.keys import Keypair, verify
from p2pledger.primitives.market.changes import ActivateRules
from p2pledger.primitives.market.governance import Propose
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.governance import ProposalStatus
from p2pledger.primitives.text.dates import time_text

_POLL_S: Final = 0.5
_PEER_TIMEOUT_S: Final = 5.0
_STALL_S: Final = 60.0
"""A starting cluster gives up its upgrade if the vote, or any later block, takes longer than this."""
_log: Final = logging.getLogger("p2pledger")


class Upgrade:
    """One member's part in the upgrade to the rules version ``target``. ``report`` gets a sentence for each step."""

    def __init__(self, remote: RemoteNetwork, client: Client, target: int, report: Callable[[str], object]) -> None:
        self._remote, self._client, self._target, self._report = remote, client, target, report
        self._node_keys: dict[str, Keypair] = {}
        for seat in stored_nodes(remote.directory).values():
            try:
                self._node_keys[seat.name] = load_node_key(remote.directory, seat)
            except BadConfiguration as error:  # The other keys may be enough.
                report(f"warning: {error}")
        keypairs = join_keypairs(remote.consortium.member_keys, self._node_keys.values())
        self._ledger = Ledger(client, keypairs, remote.ahead_ms)

    async def standing(self) -> RulesStanding:
        return await read_standing(self._client, self._remote.directory)

    async def vote(self) -> str:
        """Support the upgrade. Return what it still waits for, or "" if the version is activated."""
        standing = await self.standing()
        if standing.newest < self._target:
            if Propose.exists_in(standing.in_force) and not await self._may_activate_alone(standing):
                return await self._vote_on_proposal(standing)
            await self._sign_activation(standing)
        if self._remote.institution is not None:
            await self._wait_for_complete_files()
        return ""

    async def wait_until_in_force(self, stall_s: float = inf) -> None:
        """Wait for the first block of the version. Raises TimedOut if no block is made for ``stall_s``."""
        height, moved_s = 0, trio.current_time()
        while await fetch_rules_version(self._client) < self._target:
            if height < (height := (await self._client.status()).final_height):
                moved_s = trio.current_time()
            elif trio.current_time() > moved_s + stall_s:
                raise TimedOut(f"no block has followed height {height:,}")
            await trio.sleep(_POLL_S)

    def _seated_keys(self, standing: RulesStanding) -> dict[str, Keypair]:
        """Return the local node keys that have a seat, by name. Raises InvalidInput ``not_a_voter`` without any."""
        seated = {seat.key for seat in standing.validators.members}
        if keys := {name: keypair for name, keypair in self._node_keys.items() if keypair.public_key in seated}:
            return keys
        why = "only the members that run a validator vote on the rules"
        raise InvalidInput("no node in this directory has a seat", why=why, code="not_a_voter")

    async def _may_activate_alone(self, standing: RulesStanding) -> bool:
        if not standing.is_quorum({keypair.public_key for keypair in self._node_keys.values()}):
            return False
        return not powers_need_votes(Books(TableReader((await table_rows(self._client, (ParameterRow.table,)))[1])))

    async def _vote_on_proposal(self, standing: RulesStanding) -> str:
        changes = [ActivateRules(version) for version in range(standing.newest + 1, self._target + 1)]
        own = self._remote.institution
        voters = Voters(self._ledger, own.card.name if own else next(iter(self._seated_keys(standing))))
        title = f"Upgrade to rules version {self._target}"
        await confirm_upgrades(self._client, [await voters.proposal(title, changes)])
        identifier = await voters.join_proposal(title, changes)
        versions = ", ".join(str(change.version) for change in changes)
        self._report(f"voting for proposal {identifier.hex()[:16]}, which only activates the rules versions {versions}")
        await voters.cast_votes(identifier)
        while True:
            found = (await self._client.proposal(identifier=identifier)).statement
            line = found.proposal
            if line.status is ProposalStatus.ENACTED:
                return ""
            if line.status is ProposalStatus.OPEN:
                missing = ", ".join(voter.name for voter in found.voters if voter.ranking is None)
                return f"proposal {line.number} needs more votes; still to vote: {missing}"
            if line.status is not ProposalStatus.ACCEPTED:
                raise P2PLedgerError(f"proposal {line.number} is {line.status}", why=line.why, code="proposal_failed")
            if line.unlocked_ms > await self._ledger.clock_ms() + 1_000 * _STALL_S:
                return f"proposal {line.number} is accepted, and its time lock ends at {time_text(line.unlocked_ms)}"
            await trio.sleep(_POLL_S)

    async def _sign_activation(self, standing: RulesStanding) -> None:
        """Sign with the local node keys, wait for the signatures of a quorum, and activate the version."""
        is_by_file = not Gate.ACTIVATION_BY_OPERATION.applies(standing.in_force)
        if is_by_file and standing.to_come:  # Nodes with different files could refuse each other's blocks.
            what, hint = f"a rules file activates version {standing.newest}", "Repeat this when that is in force"
            raise P2PLedgerError(what, hint=hint, code="bad_activation")
        own, reported = None, ""
        while standing.newest < self._target:
            keys, epoch = self._seated_keys(standing), 1 if is_by_file else standing.earliest_epoch
            if own is None or own.epoch != epoch:
                own = RulesProposal(self._client.genesis.network_id, self._target, epoch)
                for keypair in keys.values():
                    own = own.approved_by(keypair)
                await confirm_upgrades(self._client, [own.operation()])
                self._report(f"signing the activation of rules version {self._target} as {', '.join(keys)}")
                if self._remote.institution is None:
                    require_quorum(own, standing)
                else:
                    lay_out(own, self._remote.directory)
            proposal = await self._with_peers_approvals(own, standing)
            signed = {key for key, _ in proposal.approvals}
            if not standing.is_quorum(signed):
                if reported != (reported := _names_except(signed, standing)):
                    self._report(f"waiting for a quorum to run this command; still to sign: {reported}")
                await trio.sleep(_POLL_S)
            elif is_by_file:
                lay_out(proposal, self._remote.directory)
                return
            else:
                payer, keypairs = await self._ledger.signing([], payer=next(iter(keys)))
                outcome = await self._client.transact([proposal.operation()], payer, keypairs)
                if outcome.code != Reason.BAD_ACTIVATION:  # Otherwise another member was first, or an epoch has ended.
                    outcome.check()
                    return
            standing = await self.standing()

    async def _wait_for_complete_files(self) -> None:
        """Under version 1, wait until a quorum of nodes has a rules file that a quorum has signed."""
        reported = ""
        # Without the directory, since the own file promises a version that the others may refuse.
        while not Gate.ACTIVATION_BY_OPERATION.applies((standing := await read_standing(self._client)).in_force):
            ready = {keypair.public_key for keypair in self._seated_keys(standing).values()}
            files = await self._fetch_peers_files(standing)
            ready |= {key for key, (_, signers) in files.items() if standing.is_quorum(signers)}
            if standing.is_quorum(ready):
                return
            if reported != (reported := _names_except(ready, standing)):
                self._report(f"waiting for a quorum to finish this command; still to run or repeat it: {reported}")
            await trio.sleep(_POLL_S)

    async def _with_peers_approvals(self, own: RulesProposal, standing: RulesStanding) -> RulesProposal:
        """Add the valid approvals in the rules files of the other validators."""
        approvals, message = dict(own.approvals), rules_message(own.network_id, own.version, own.epoch)
        for key, (signature, _) in (await self._fetch_peers_files(standing)).items():
            if len(signature) == 64 and verify(key, signature, message):
                approvals[key] = signature
        return replace(own, approvals=tuple(sorted(approvals.items())))

    async def _fetch_peers_files(self, standing: RulesStanding) -> dict[bytes, tuple[bytes, set[bytes]]]:
        """Return (its own signature, all signers) of the rules file of each other validator that answers, by key."""
        if (institution := self._remote.institution) is None:
            return {}
        [(name, keypair)] = self._node_keys.items()
        genesis, files = self._client.genesis, {}

        async def collect(at: Endpoint, key: bytes) -> None:
            with trio.move_on_after(_PEER_TIMEOUT_S), suppress(P2PLedgerError):
                async with Queries.connect(at.host, at.port, genesis, keypair, name=name, node_key=key) as peer:
                    match await peer.query(RULES_FILE_QUERY):
                        case (bytes(signature), [*signers]):
                            files[key] = signature, {each for each in signers if isinstance(each, bytes)}

        async with trio.open_nursery() as nursery:
            for _, endpoint in other_endpoints(institution):
                if endpoint.node_key and standing.validators.signer_index(endpoint.node_key) is not None:
                    nursery.start_soon(collect, endpoint, endpoint.node_key)
        return files


def _names_except(keys: set[bytes], standing: RulesStanding) -> str:
    return ", ".join(sorted(seat.name for seat in standing.validators.members if seat.key not in keys))


async def leave_retired_rules(directory: Path) -> None:
    """Upgrade a running development cluster whose rules are retired. If that fails, warn: it can still be read.

    Only Simplex is waited for. The other engines take many minutes for the blocks of two epochs.
    """
    remote = RemoteNetwork(directory)
    try:
        async with remote.connect() as client:
            if not is_retired(version := await fetch_rules_version(client)):
                return
            _log.warning("upgrading the cluster from rules version %d to %d", version, NEWEST_RULES)
            upgrade, obstacle = Upgrade(remote, client, NEWEST_RULES, _log.info), "the vote has timed out"
            with trio.move_on_after(_STALL_S):
                obstacle = await upgrade.vote()
            if obstacle:
                _log.warning("%s (%s)", upgrade_notice(version), obstacle)
            elif client.genesis.engine == "simplex":
                await upgrade.wait_until_in_force(_STALL_S)
            else:
                _log.warning(
                    "business is refused until the upgrade ends; 'p2pledger network rules show' gives the height"
                )
    except P2PLedgerError as error:
        _log.warning("the cluster keeps its rules, since their upgrade has failed: %s", error)
