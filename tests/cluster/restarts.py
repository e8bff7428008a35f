"""The survivors of a halted network, and forged histories for its restart."""

from dataclasses import replace

from p2pledger.cluster.restart_choice import Report, report_of
from p2pledger.cluster.restart_plan import Plan, propose
from p2pledger.engine.directory.contacts import Contact
from p2pledger.engine.ledger.finality import (
    NO_VALIDATOR_PROOF,
    FinalityProof,
    ValidatorSetProof,
    build_validator_proof,
    restarted_epochs,
)
from p2pledger.engine.network.peer import Peer
from p2pledger.engine.node.archive import Recovery
from p2pledger.engine.node.replay import replay
from p2pledger.primitives.chain.blocks import Block, Header
from p2pledger.primitives.chain.genesis import Genesis
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.records import VoteRecord
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from tests.engine.network.small_network import CLIENT_KEY, NODE_KEYS, SmallNetwork, genesis_of

OK = bytes(4)


class Survivors(SmallNetwork):
    """Nodes 0 to 3 are the founders, and 4 and 5 spares. Only nodes with the same genesis hash are connected."""

    @classmethod
    def founded(cls, epoch_blocks: int = 1_000, rules: int = 5) -> Survivors:
        network = cls(replace(genesis_of(4, Parameters(epoch_blocks=epoch_blocks)), rules=rules))
        network.stop(4, 5)
        network.found()
        return network

    @property
    def size(self) -> int:
        return 6

    def _make(self, number: int, recovery: Recovery | None = None) -> Peer:
        return Peer(self.genesis, NODE_KEYS[number], name=f"v{number}", archive=self.disks[number], recovery=recovery)

    def stop(self, *numbers: int) -> None:
        self.down.update(numbers)
        for number in numbers:
            self.crash(number)
        self.run(5)

    def report(self, number: int) -> Report:
        disk = self.disks[number]
        return report_of(self.genesis, NODE_KEYS[number], f"v{number}", disk, disk.recovery())

    def final(self, number: int):
        return replay(self.genesis, self.disks[number], self.disks[number].recovery())[0].root

    def plan(self, reports: list[Report], seated: tuple[int, ...]) -> Plan:
        own = max(reports, key=lambda report: report.final_height)
        number, keys = int(own.name[1:]), {each: NODE_KEYS[each].public_key for each in seated}
        seats = [(Validator(key, 1, f"v{at}"), Contact(key, f"v{at}", "localhost", 1)) for at, key in keys.items()]
        plan = propose(self.genesis, self.disks[number], self.final(number), own.blocks[0], reports, seats)
        for report in reports:
            self.disks[number].batches |= report.batches
        approvals = ((CLIENT_KEY.public_key, CLIENT_KEY.sign(plan.restart.message)),)
        return Plan.decode(replace(plan, restart=replace(plan.restart, approvals=approvals)).encode())

    def recover(self, survivors: tuple[int, ...], seated: tuple[int, ...]) -> Plan:
        self.stop(*range(6))
        plan = self.plan([self.report(number) for number in survivors], seated)
        assert plan.check(self.genesis).risks == ()
        checked = [plan.check_state(self.genesis, self.disks[number], self.final(number)) for number in survivors]
        assert any(checked)
        self.accept(plan, *seated)
        return plan

    def accept(self, plan: Plan, *numbers: int) -> None:
        self.genesis = Genesis.decode(self.genesis.restarted(plan.restart).encode())
        for number in numbers:
            self.restart(number)
        self.run(10_000)

    def trade(self, number: int) -> None:
        self.heard.clear()
        self.submit(number, self.transfer())
        self.run(5_000)
        assert list(self.settled().values()) == [OK]
        assert len({peer.node.final_block.id for at, peer in enumerate(self.peers) if at not in self.down}) == 1
        assert self.halted == self.ended == []

    def proof(self, number: int, height: int) -> bytes:
        disk, genesis, turns = self.disks[number], self.genesis, list[ValidatorSetProof]()
        blocks = [Block.decode(disk.final_block(at)) for at in range(1, max(disk.finals) + 1)]
        certified = [block for block in blocks if block.id in disk.finalisations]
        top = next(block for block in certified if block.height >= height)
        for epoch in range(2, top.header.epoch + 1):
            if any(epoch in restarted_epochs(restart, genesis) for restart in genesis.restarts):
                turns.append(NO_VALIDATOR_PROOF)
                continue
            block = next(block for block in certified if block.header.epoch == epoch - 1)
            before = replay(genesis, disk, Recovery(final_height=block.height - 1))[0].root.outcome.version
            turns.append(
                build_validator_proof(before, [block.header], Certificate.decode(disk.finalisations[block.id]))
            )
        headers = tuple(block.header.encode() for block in blocks[height - 1 : top.height])
        return FinalityProof(genesis.encode(), tuple(turns), headers, disk.finalisations[top.id]).encode()


def voted_by_one() -> tuple[Survivors, Block]:
    """Node 0 alone of the survivors has voted to finalise a block, which 2 and 3 hold as final."""
    network = Survivors.founded()
    while network.peers[0].node.validators.leader(
        network.peers[0].node.view
    ) == network.genesis.validator_set.signer_index(NODE_KEYS[1].public_key):
        network.trade(0)
    network.stop(1)
    height, count = network.peers[0].final_height, len(network.disks[0].records)
    network.submit(2, network.transfer())
    while not any(
        isinstance(record, VoteRecord) and record.kind == VoteKind.FINALISE
        for record in network.disks[0].records[count:]
    ):
        network.run(1)
    network.down.add(0)
    network.run(50)
    assert list(network.settled().values())[-1] == OK
    assert network.heights()[:4] == [height, height, height + 1, height + 1]
    return network, network.peers[2].node.final_block


def certified(genesis: Genesis, header: Header, *signers: int) -> bytes:
    """Return a proof of a header of epoch 0, signed by these validators of the last restart."""
    validators = genesis.restarts[-1].validators
    subject = genesis.network_id, 0, header.view, VoteKind.FINALISE, header.id
    places = {validators.signer_index(NODE_KEYS[number].public_key): NODE_KEYS[number] for number in signers}
    certificate = Certificate.of({at: Vote.make(*subject, at, key) for at, key in places.items()})
    return FinalityProof(genesis.encode(), (), (header.encode(),), certificate.encode()).encode()


def rewritten_past(network: Survivors) -> bytes:
    """Return another first block, certified by the only validator of the last restart, node 4."""
    later = network.genesis.restarts[-1].header
    return certified(network.genesis, replace(later, height=1, view=later.view + 1), 4)
