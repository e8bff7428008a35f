"""Enacts a change in a sandbox whose epochs have ten blocks."""

from p2pledger.primitives.market.governance import CastVote, Option, Propose


def enact(sandbox, change):
    issuer = sandbox.account("issuer")
    proposal = Propose(issuer, bytes(16), "A change", (Option("yes", (change.encode(),)),))
    for operation in proposal, CastVote(issuer, proposal.id, (1,)):
        [receipt] = sandbox.execute(sandbox.build([sandbox.sign([operation], "issuer")])).receipts()
        assert receipt.succeeded
    for _ in range(40):
        sandbox.execute(sandbox.build())
