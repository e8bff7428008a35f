"""False statements, disputes and an outage, played out on a running cluster.

Each party acts with its own keys alone. The product's own checks decide: the nodes for transactions, and the offline
verifiers for proofs. Only an excess issue is found from outside, by the announced size of the issue. A validator's
misbehaviour within consensus is the subject of ``sim attacks``.
"""

from __future__ import annotations

import os
from dataclasses import replace
from typing import Final

from p2pledger import core
from p2pledger.client.access.consortium import Consortium
from p2pledger.client.api.client import Client
from p2pledger.client.api.outcomes import Outcome
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.proofs import fetch_holding_proof
from p2pledger.engine.ledger import proofs
from p2pledger.engine.ledger.finality import FinalityProof, check_finality
from p2pledger.engine.ledger.receipts import Receipt
from p2pledger.engine.ledger.tables import Holding, Table, holding_key
from p2pledger.engine.network.transport.opening import CannotConnect
from p2pledger.engine.rpc.fetch import fetch_certified_headers
from p2pledger.lab.bench.costs.findings import (
    BANK,
    BOND,
    BROKER,
    FALSE_UNITS,
    ISSUER,
    PARTIES,
    VICTIM,
    Claim,
    Dispute,
    Falsehood,
    Injection,
    bond_totals,
    unreconciled,
)
from p2pledger.lab.load.cluster_queries import holdings_of, supply_of
from p2pledger.lab.sim.baseline import BONDS, CASH, REGISTERS
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.proofs.holding_proof import HoldingProof, check_holding, rows_to_prove
from p2pledger.primitives.chain.evidence import Equivocator, check_evidence
from p2pledger.primitives.chain.transactions import Issue, SignedTransaction, Transfer, delivery_versus_payment
from p2pledger.primitives.chain.votes import Certificate, Vote, VoteKind
from p2pledger.primitives.errors import P2PLedgerError, PeerFault
from p2pledger.primitives.keys import verify
from p2pledger.primitives.market.changes import SetParameter
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.primitives.names import asset_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.responses.governance import ProposalStatus
from p2pledger.primitives.schema.schemas import Operation

_TIMEOUT_S: Final = 120.0


async def _send(client: Client, consortium: Consortium, party: str, operation: Operation) -> Outcome:
    payer, keys = consortium.account(party), [consortium.keypair(party)]
    return await client.transact([operation], payer, keys, timeout_s=_TIMEOUT_S)


def _refusal(outcome: Outcome) -> str:
    return f"the nodes refuse it: {Reason(outcome.code).name.lower()}" if outcome.code else ""


def _rejection(consortium: Consortium, proof: bytes) -> str:
    try:
        check_holding(proof, consortium.genesis.hash)
    except PeerFault as fault:
        return f"the proof fails: {fault.code}"
    return ""


def _forged(consortium: Consortium, genuine: bytes, party: str) -> tuple[bytes, Vote]:
    """Forge a proof of a higher balance with one party's keys alone. Return the proof and that party's vote in it."""
    genesis, proof = consortium.genesis, HoldingProof.decode(genuine)
    proved = check_holding(genuine, genesis.hash)
    true_header, branch = proved.finality.header, genesis_state(genesis).branch()
    for table, key, row in (proofs.verify(true_header.parent_state_root, each) for each in proof.rows):
        if row is not None:
            branch.put(table, key, row)
    branch.put(Table.HOLDINGS, holding_key(proof.asset, proof.account), Holding(proved.free + FALSE_UNITS).encode())
    state = branch.commit()
    header = replace(true_header, parent_state_root=state.root())
    keypair = consortium.node_keys.get(party) or consortium.keypair(party)
    signer = genesis.validator_set.signer_index(keypair.public_key) or 0  # Without a seat it claims the first.
    vote = Vote.make(genesis.network_id, header.epoch, header.view, VoteKind.FINALISE, header.id, signer, keypair)
    finality = replace(
        FinalityProof.decode(proof.finality),
        headers=(header.encode(),),
        certificate=Certificate.of({signer: vote}).encode(),
    )
    rows = tuple(proofs.prove(state, *each) for each in rows_to_prove(proof.account, proved.owner, proof.asset))
    return replace(proof, finality=finality.encode(), rows=rows).encode(), vote


async def inject_false_statements(client: Client, consortium: Consortium) -> tuple[Injection, ...]:
    account, bond, found = consortium.account, asset_id(BOND), []
    genuine = await fetch_holding_proof(client, consortium.genesis, account(BROKER), bond)
    for party in dict.fromkeys((*PARTIES, *consortium.validators)):
        taken = await _send(client, consortium, party, Transfer(account(VICTIM), account(party), bond, FALSE_UNITS))
        forged, _ = _forged(consortium, genuine, party)
        found.append(Injection(party, Falsehood.DELIVERY, _refusal(taken)))
        found.append(Injection(party, Falsehood.BALANCE, _rejection(consortium, forged)))

    bonds = [f"{isin}@{register}" for isin in BONDS for register in REGISTERS]
    for party, statement, asset in ((BANK, Falsehood.MONEY, CASH), (ISSUER, Falsehood.BONDS, BOND)):
        issued = await _send(client, consortium, party, Issue(asset_id(asset), account(party), FALSE_UNITS))
        _, unbalanced = await supply_of(client)
        is_excess = unreconciled(bond_totals(await holdings_of(client, consortium.member_keys, bonds)))
        checks = (
            _refusal(issued),
            "the supply check" if unbalanced else "",
            "the size of the issue" if is_excess else "",
        )
        found.append(Injection(party, statement, next(filter(None, checks), "")))
    return tuple(found)


async def stage_disputes(client: Client, consortium: Consortium) -> tuple[Dispute, ...]:
    """Settle a trade, and test each false claim about it against the evidence that the ledger hands out."""
    genesis, seller, buyer = consortium.genesis, consortium.account(BROKER), consortium.account(VICTIM)
    keys = [consortium.keypair(BROKER), consortium.keypair(VICTIM)]
    legs = delivery_versus_payment(
        seller=seller, buyer=buyer, security=asset_id(BOND), quantity=1, money=asset_id(CASH), price=10_000
    )
    trade = await client.transact(legs, buyer, keys, timeout_s=_TIMEOUT_S)
    trade.check()
    genuine = await fetch_holding_proof(client, genesis, buyer, asset_id(BOND), least_height=trade.height)

    lines = (await client.transactions(trade.height)).lines
    line = next(each for each in lines if each.id == trade.id)
    signed = SignedTransaction.decode(line.signed)
    signature, other_terms = (
        dict(signed.signatures)[keys[0].public_key],
        replace(signed.transaction, operations=tuple(legs[1:])),
    )
    agreed, altered = (
        verify(keys[0].public_key, signature, each.message) for each in (signed.transaction, other_terms)
    )

    headers, certificate, _ = await fetch_certified_headers(client, trade.height + 1)
    final = check_finality(FinalityProof(genesis.encode(), (), headers, certificate).encode(), genesis.hash)
    path = core.merkle_proof([Receipt(each.id, each.code, each.operation).encode() for each in lines], line.index)
    settled, failed = (
        core.merkle_verify(final.header.parent_receipts_root, receipt.encode(), line.index, len(lines), path)
        for receipt in (Receipt(trade.id, 0, line.operation), Receipt(trade.id, 1, line.operation))
    )

    # The validator that lies must be among the quorum that signed the genuine certificate.
    true = Certificate.decode(FinalityProof.decode(HoldingProof.decode(genuine).finality).certificate)
    votes = {
        genesis.validator_set.members[signer].name: Vote(true.epoch, true.view, true.kind, true.block, signer, sign)
        for signer, sign in true.signatures
    }
    liar = min(votes)
    forged, false_vote = _forged(consortium, genuine, liar)
    culprit = check_evidence(
        votes[liar].encode(), false_vote.encode(), genesis.network_id, lambda _: genesis.validator_set
    )
    return (
        Dispute(Claim.NOT_AGREED, agreed and not altered),
        Dispute(Claim.NOT_SETTLED, settled and not failed),
        Dispute(Claim.OTHER_BALANCE, not _rejection(consortium, genuine) and bool(_rejection(consortium, forged))),
        Dispute(
            Claim.NOT_SIGNED, isinstance(culprit, Equivocator) and culprit.key == consortium.node_keys[liar].public_key
        ),
    )


async def count_rule_steps(client: Client, consortium: Consortium) -> int:
    """Change a parameter, and return the number of signed transactions that it took."""
    first, option = consortium.validators[0], Option("yes", (SetParameter("due_per_block", 2_048).encode(),))
    proposal, steps = Propose(consortium.account(first), os.urandom(16), "Costs", (option,)), 1
    (await _send(client, consortium, first, proposal)).check()
    for name in consortium.validators:
        if (await client.proposal(identifier=proposal.id)).statement.proposal.status is ProposalStatus.OPEN:
            (await _send(client, consortium, name, CastVote(consortium.account(name), proposal.id, (1,)))).check()
            steps += 1
    status = (await client.proposal(identifier=proposal.id)).statement.proposal.status
    if status not in (ProposalStatus.ACCEPTED, ProposalStatus.ENACTED):
        raise P2PLedgerError(f"the proposal to change a rule is {status} after {steps} steps", code="not_accepted")
    return steps


async def count_outage_steps(cluster: Cluster) -> int:
    """Kill a depository's node, and return the number of interventions until a payment settles."""
    consortium = cluster.consortium

    async def pay() -> None:
        payment = Transfer(consortium.account(BROKER), consortium.account(VICTIM), asset_id(CASH), 1)
        async with cluster.connect(BROKER) as client:
            (await _send(client, consortium, BROKER, payment)).check()

    await cluster.kill(ISSUER)
    try:
        await pay()
    except CannotConnect:
        await cluster.restart(ISSUER)
        await pay()
        return 1
    return 0
