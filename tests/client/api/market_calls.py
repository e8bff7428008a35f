"""Calls that the tests of batching, name lookups and bulk calls share."""

import os
from collections import Counter
from contextlib import contextmanager

import pytest
import trio

from p2pledger import Cluster, Keypair, Ledger, accept_risk
from p2pledger.primitives.errors import P2PLedgerError

BOND, CASH = "CND100000017@CSDC", "CNY@ICBC"
BY_HEIGHTS = {"replay_window": 999}
"""Clients then sign for heights. A call that misses a deadline is signed again, and so never ends as expired."""


def local_cluster(validators=1, **options):
    return Cluster(validators, seed=7, **{"processes": validators > 1, "index": False} | options)


def new_key():
    return Keypair.from_seed(os.urandom(32))


def policy(key, version=1):
    return f"1 of {key.checked_public_key} version {version}"


async def hand_over(ledger, account, key, version):
    """Give an account to a key that this ledger need not have."""
    with accept_risk("unchecked-key,former-key,lockout"):
        return (await ledger.do("set_policy", account=account, policy=policy(key, version))).check()


async def ledger_with(cluster, *keys, node=""):
    return Ledger(await cluster.client("broker-8", node), [*cluster.consortium.member_keys.values(), *keys])


async def register(ledger, name, account=""):
    """Register or rename an investor, who signs with the key of a founder. Return its digits."""
    if not account:
        [(key, _)] = (await ledger.client.party(ledger.client.genesis.members[0].account)).policy[1]
        account = (await ledger.do("open", opener="CSDC", policy=f"1 of {key.hex()}")).check().made
    fields = {"sponsor": "CSDC", "party": account, "name": name, "country": "CN", "roles": "investor"}
    (await ledger.do("register_party", **fields)).check()
    return account


async def bonds(ledger, who):
    return (await ledger.holdings(who)).get(BOND, 0)


def transfer_call(target="broker-2", amount=1, source="broker-1", **more):
    return "transfer", {"source": source, "target": target, "asset": BOND, "amount": amount, **more}


async def send_transfer(ledger, *arguments, **named):
    name, fields = transfer_call(*arguments, **named)
    return await ledger.do(name, **fields)


async def gather(*calls):
    """Return the result or the error of each coroutine."""
    results = [None] * len(calls)

    async def run(at):
        try:
            results[at] = await calls[at]
        except P2PLedgerError as error:
            results[at] = error

    async with trio.open_nursery() as nursery:
        for at in range(len(calls)):
            nursery.start_soon(run, at)
    return results


@contextmanager
def requests_of(ledger):
    """Count the requests that are sent, by the kind of query, the name of the view, or "submit"."""
    counted, client = Counter(), ledger.client
    ask = client._send_request  # The public counters have no kinds.

    def counting(kind, first, *rest):
        counted[rest[0][0] if first == "view" else first if rest else "submit"] += 1
        return ask(kind, first, *rest)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(client, "_send_request", counting)
        yield counted
