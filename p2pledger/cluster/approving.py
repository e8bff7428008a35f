"""Signs any kind of proposal with a validator's node key from a cluster's directory."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol, Self

from p2pledger.client.access.consortium import Consortium, load_node_key
from p2pledger.client.access.institution import stored_nodes
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import suggest_name


class _Proposal(Protocol):
    @property
    def network_id(self) -> bytes: ...
    def approved_by(self, keypair: Keypair) -> Self: ...
    def save(self, path: Path) -> None: ...


def approve[ProposalT: _Proposal](proposal: ProposalT, file: Path, validator: str, directory: Path) -> ProposalT:
    """Add a validator's approval to a proposal file, and return the proposal.

    Raises InvalidInput for an unknown node, or for another network's proposal.
    """
    consortium = Consortium.load(directory)
    seats = stored_nodes(directory)
    if validator not in seats:
        hint = suggest_name(validator, list(seats))
        raise InvalidInput(f"there is no node {validator!r}", hint=hint, code="unknown_node")
    require_network(proposal, file, consortium)
    proposal = proposal.approved_by(load_node_key(directory, seats[validator]))
    proposal.save(file)
    return proposal


def require_network(proposal: _Proposal, file: Path, consortium: Consortium) -> None:
    """Raise InvalidInput if the proposal is for another network."""
    if proposal.network_id != consortium.genesis.network_id:
        raise InvalidInput("the proposal is for another network", where=str(file), code="wrong_network")
