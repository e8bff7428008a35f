"""Reads a running cluster's rules version, and installs the file that activates the successor of version 1."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from p2pledger import core
from p2pledger.client.access.remote import RemoteNetwork, TableReader, table_rows
from p2pledger.client.api.client import Client
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.rules_in_force import activations, rules_version_after
from p2pledger.engine.ledger.tables import Table, ValidatorsRow
from p2pledger.engine.server.rules_file import RULES_FILE, RulesProposal
from p2pledger.primitives.chain.activation import ActivateRules, rules_message
from p2pledger.primitives.chain.blocks import Block
from p2pledger.primitives.chain.validators import Validators
from p2pledger.primitives.chain.versions import Gate
from p2pledger.primitives.errors import BadConfiguration, InvalidInput, P2PLedgerError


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
    tables[Table.RULES], signed = {}, []
    if Gate.ACTIVATION_BY_OPERATION.applies(in_force):  # Older nodes do not know the table.
        tables |= (await table_rows(client, (Table.RULES,)))[1]
    elif directory:
        signed = _activations_in(directory)
    state = TableReader(tables)
    activated = {each.version: each.epoch for each in reversed(signed)} | activations(state)
    if header:
        in_force = max(rules_version_after(header, state, spec, signed=each) for each in (None, *signed))
    epoch = spec.epoch_of(height + 1)
    sets = {int.from_bytes(key, "big"): data for key, data in tables[Table.VALIDATORS].items()}
    present = ValidatorsRow.decode(sets[max(first for first in sets if first <= epoch)]).validators(epoch)
    to_come = sorted((version, since) for version, since in activated.items() if version > in_force)
    return RulesStanding(height, epoch, in_force, tuple(to_come), present)


def _activations_in(directory: Path) -> list[ActivateRules]:
    proposals = map(RulesProposal.load, sorted(directory.glob(f"nodes/*/{RULES_FILE}")))
    return [each.operation() for each in proposals if each.approvals]


def require_quorum(proposal: RulesProposal, standing: RulesStanding) -> None:
    """Refuse a rules file unless it names a later version and a future epoch, and a quorum has approved it."""
    if proposal.version <= standing.in_force or proposal.epoch <= standing.epoch:
        raise P2PLedgerError(
            f"rules version {proposal.version} can no longer be activated from epoch {proposal.epoch}",
            why=f"version {standing.in_force} is in force, and epoch {standing.epoch} has begun",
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
