"""Small networks whose validators or rules change."""

from contextlib import contextmanager

import pytest

import p2pledger.engine.node.rules as node_rules
from p2pledger.engine.ledger import rules_in_force
from p2pledger.primitives.chain import activation as rules
from p2pledger.primitives.chain.transactions import SetValidators, SignedTransaction, approval_message
from p2pledger.primitives.chain.validators import Validator
from tests.engine.network.small_network import NODE_KEYS, SmallNetwork

EPOCH_BLOCKS = 6


class ChangingNetwork(SmallNetwork):
    """Five nodes, of which the first four are validators at first; the fifth only observes until it is seated."""

    def __post_init__(self) -> None:
        self.node_count = 5
        super().__post_init__()

    @property
    def size(self) -> int:
        return self.node_count

    def seat(self, *numbers: int) -> bytes:
        """Hand in the validators of the epoch after the next, signed by a quorum of the present ones; the id."""
        node = self.peers[0].node
        seats = tuple(
            sorted((Validator(NODE_KEYS[at].public_key, 1, f"v{at}") for at in numbers), key=lambda seat: seat.key)
        )
        epoch = node.epochs.epoch_after(node.final_height) + 2
        message = approval_message(self.genesis.network_id, epoch, seats)
        present = node.validators
        signers = [key for key in NODE_KEYS if present.signer_index(key.public_key) is not None]
        approvals = tuple(sorted((key.public_key, key.sign(message)) for key in signers[: present.quorum]))
        order = self.transaction(SetValidators(epoch, seats, approvals))
        self.submit(0, order)
        return SignedTransaction.decode(order).id


def epochs(network: SmallNetwork) -> list[int]:
    return [peer.node.validators.epoch for peer in network.peers]


@contextmanager
def rules_known(known):
    """As a program that knows these rules versions."""
    with pytest.MonkeyPatch.context() as program:
        for module in (rules, rules_in_force, node_rules):
            program.setattr(module, "RULES_VERSIONS", known)
            program.setattr(module, "NEWEST_RULES", known[-1])
        yield
