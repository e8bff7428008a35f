"""Reads a running cluster's rules version, and installs the file that activates the successor of version 1."""

from __future__ import annotations

from collections.abc import Set
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from p2pledger import core
from p2pledger.client.access.consortium import load_genesis
from p2pledger.client.access.remote import RemoteNetwork, TableReader, table_rows
from p2pledger.client.api.client import Client
from p2pledger.client.api.sending.business_rules import fetch_rules_version
from p2pledger.engine.ledger.approvals import EPOCHS_AHEAD
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.rules_in_force import activations, is_approved, rules_version_after
from p2pledger.engine.ledger.tables import Table, ValidatorsRow
from p2pledger.engine.server.rules_file import RULES_FILE, RulesProposal
from p2pledger.primitives.chain.activation import ActivateRules, rules_message
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.retired_rules import upgrade_notice
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.chain.versions import NEWEST_RULES, Gate
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError

_NOTICE_TIMEOUT_S: Final = 3.0


@dataclass(frozen=True, slots=True)
class RulesStanding:
    """A network's rules versions.

    ``in_force`` is the next block's, and ``to_come`` has ascending (version, first epoch) pairs.
    """

    height: int
    epoch: int
    in_force: int
    to_come: tuple[tuple[int, int], ...]
    validators: Validators
    """The validators of the current epoch."""

    @property
    def newest(self) -> int:
        """The newest version that is in force or activated."""
        return max([self.in_force, *(version for version, _ in self.to_come)])

    @property
    def earliest_epoch(self) -> int:
        """The earliest epoch from which a transaction can activate a further version."""
        return max([self.epoch + EPOCHS_AHEAD, *(since + 1 for _, since in self.to_come)])

    def is_quorum(self, node_keys: Set[bytes]) -> bool:
        return sum(seat.weight for seat in self.validators.members if seat.key in node_keys) >= self.validators.quorum


async def fetch_upgrade_notice(directory: Path) -> str:
    """Return a sentence if a directory's network is not on the newest rules; "" if it is, or if no node answers."""
    if load_genesis(directory).rules < NEWEST_RULES:
        with trio.move_on_after(_NOTICE_TIMEOUT_S), suppress(P2PLedgerError):
            async with RemoteNetwork(directory).connect() as client:
                return upgrade_notice(await fetch_rules_version(client))
    return ""


async def rules_standing(remote: RemoteNetwork, node: str = "") -> RulesStanding:
    """Ask a node for the rules version in force and for the scheduled ones."""
    async with remote.connect(node=node) as client:
        return await read_standing(client, remote.directory)


async def read_standing(client: Client, directory: Path | None = None) -> RulesStanding:
    """Return the rules version in force and the scheduled ones, over an open connection.

    An upgrade from version 1 is not recorded in the ledger, so it is read from the nodes' files in ``directory``.
    """
    spec = Chainspec.of(client.genesis)
    height, tables = await table_rows(client, (Table.VALIDATORS,))
    header = Block.decode((await client.block(height)).block).header if height else None
    in_force = header.protocol_version if header else client.genesis.rules
    tables |= (await table_rows(client, (Table.RULES,)))[1]
    state, epoch = TableReader(tables), spec.epoch_of(height + 1)
    sets = {int.from_bytes(key, "big"): data for key, data in tables[Table.VALIDATORS].items()}
    present = ValidatorsRow.decode(sets[max(first for first in sets if first <= epoch)]).validators(epoch)
    signed = []
    if directory and not Gate.ACTIVATION_BY_OPERATION.applies(in_force):
        signed = [each for each in _activations_in(directory) if is_approved(each, state, epoch, spec)]
    activated = {each.version: max(each.epoch, epoch + 1) for each in reversed(signed)} | activations(state)
    if header:
        in_force = max(rules_version_after(header, state, spec, signed=each) for each in (None, *signed))
    to_come = sorted((version, since) for version, since in activated.items() if version > in_force)
    return RulesStanding(height, epoch, in_force, tuple(to_come), present)


def _activations_in(directory: Path) -> list[ActivateRules]:
    proposals = map(RulesProposal.load, sorted(directory.glob(f"nodes/*/{RULES_FILE}")))
    return [each.operation() for each in proposals if each.approvals]


def require_quorum(proposal: RulesProposal, standing: RulesStanding) -> None:
    """Refuse a rules file unless it names a later version, and a quorum has approved it."""
    if proposal.version <= standing.in_force:
        raise P2PLedgerError(
            f"rules version {proposal.version} can no longer be activated",
            why=f"version {standing.in_force} is in force",
            hint="Make a new proposal: p2pledger network rules propose",
            code="bad_activation",
        )
    message = rules_message(proposal.network_id, proposal.version, proposal.epoch)
    keys = b"".join(key for key, _ in proposal.approvals)
    flags = core.verify_batch(keys, b"".join(text for _, text in proposal.approvals), [message] * (len(keys) // 32))
    validators = standing.validators
    known = [validators.signer_index(key) for (key, _), flag in zip(proposal.approvals, flags, strict=True) if flag]
    weight = validators.weight_of(signer for signer in known if signer is not None)
    if weight < validators.quorum:
        raise P2PLedgerError(
            f"the valid approvals have a total weight of {weight}, but a quorum needs {validators.quorum}",
            hint="Let more validators sign: p2pledger network rules approve",
            code="too_few_approvals",
        )


def lay_out(proposal: RulesProposal, directory: Path) -> list[str]:
    """Write the rules file into the directory of each local node of a cluster, and return those nodes' names."""
    names = []
    for folder in sorted(path for path in (directory / "nodes").iterdir() if path.is_dir()):
        try:
            proposal.save(folder / RULES_FILE)
        except InvalidInput as error:
            raise BadConfiguration(
                "the proposal cannot be saved in the node's directory", where=str(folder), why=error.why
            ) from None
        names.append(folder.name)
    return names
