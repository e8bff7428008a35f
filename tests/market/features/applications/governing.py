"""Votes, further accounts and plain transactions in a sandbox."""

from p2pledger import Keypair
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.market.applications import CallApplication
from p2pledger.primitives.market.governance import CastVote, Option, Propose
from p2pledger.primitives.reasons import Reason

KEY = Keypair.from_seed(bytes(range(32)))


def send(sandbox, operations, *signers):
    result = sandbox.execute(sandbox.build([sandbox.sign(operations, *signers)]))
    return result.receipts()[0].code, result.rules.get(0, "")


def vote(sandbox, change):
    issuer = sandbox.account("issuer")
    proposal = Propose(issuer, sandbox.height.to_bytes(16), "A change", (Option("yes", (change.encode(),)),))
    outcome = send(sandbox, [proposal, CastVote(issuer, proposal.id, (1,))], "issuer")
    sandbox.advance("1s")
    return outcome


def call_as(sandbox, account, key):
    call = CallApplication(bytes(account), "append")
    signed = Transaction(sandbox.genesis.network_id, sandbox.height + 9, bytes(16), bytes(account), (call,)).sign([key])
    result = sandbox.execute(sandbox.build([signed]))
    return result.receipts()[0].code, result.rules.get(0, "")


def open_account(sandbox, by, key):
    opening = sandbox.operation("open", opener=by, policy=f"1 of {key.public_key.hex()}")
    assert send(sandbox, [opening], by)[0] == Reason.OK
    return sandbox.record_id(opening)
