"""The cost of idempotency keys: execution time with the state root, and bytes in blocks and in the state.

python benchmarks/bench_once.py [--blocks 20] [--transactions 5000]
"""

from __future__ import annotations

import argparse
from dataclasses import replace
from statistics import median

from p2pledger.lab.bench.chain import START_MS, Chain
from p2pledger.lab.bench.interruption import run_script
from p2pledger.market.features.idempotency.rules import KeyPeriod, UsedKey
from p2pledger.primitives.chain.idempotency import Once, key_digest
from p2pledger.primitives.chain.transactions import Define, Issue, SignedTransaction, Transfer
from p2pledger.primitives.names import AssetKind, asset_id, genesis_account_id
from p2pledger.primitives.reasons import Reason
from p2pledger.primitives.text.dates import DAY_MS

CASH, BANK, PAYEE = asset_id("CNY@ICBC"), genesis_account_id("icbc"), genesis_account_id("csdc")


def funded_chain() -> Chain:
    chain = Chain({"csdc": (), "icbc": ()})
    opening = Define(CASH, int(AssetKind.MONEY), 2, BANK, "cash"), Issue(CASH, BANK, 2**60)
    chain.block(START_MS, [chain.signed(each, "icbc") for each in opening])
    return chain


def payment(chain: Chain, key: str, reference: str) -> bytes:
    data = chain.signed(Transfer(BANK, PAYEE, CASH, 1, reference), "icbc")
    if not key:
        return data
    signed = SignedTransaction.decode(data)
    once = Once(key_digest(key), bytes(16), bytes(16), earliest_ms=START_MS, latest_ms=START_MS)
    return replace(signed.transaction, once=once).signed(dict(signed.signatures))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--blocks", type=int, default=20)
    parser.add_argument("--transactions", type=int, default=5_000, help="in each block")
    options = parser.parse_args()
    plain, keyed, count = funded_chain(), funded_chain(), options.transactions
    cases = (
        ("reference", funded_chain(), Reason.OK),
        ("no key", plain, Reason.OK),
        ("new key", keyed, Reason.OK),
        ("repeat", keyed, Reason.ALREADY_DONE),
    )
    for name, chain, reason in cases:
        times_s, reference = [], "INV-2026-000017" if name == "reference" else ""
        for block in range(options.blocks):
            sent = [payment(chain, f"{block} {at}" if chain is keyed else "", reference) for at in range(count)]
            outcome, taken_s = chain.block(chain.header.time_ms + 1, sent, may_fail=True)
            assert {receipt.code for receipt in outcome.receipts()} == {reason}
            assert not outcome.told, "a transaction has left the bulk path"
            times_s.append(taken_s)
        print(f"{name}: {median(times_s) / count * 1e6:.2f} us of CPU time and {len(sent[0])} bytes for each transfer")
    rows = keyed.version.scan(UsedKey.table, UsedKey.prefix(), limit=count * options.blocks)
    print(f"state: {sum(len(key) + len(value) for key, value in rows) / len(rows):.0f} bytes for each key's row")
    with keyed.version.branch() as branch:  # Skip the blocks of two periods.
        branch.put(KeyPeriod.table, KeyPeriod.key(), KeyPeriod(3, START_MS, 0).encode())
        keyed.version = branch.commit()
    _, taken_s = keyed.block(START_MS + 2 * DAY_MS)
    left = keyed.version.scan(UsedKey.table, UsedKey.prefix(), limit=len(rows))
    print(f"expiry: {len(rows) - len(left):,} of {len(rows):,} keys in {taken_s * 1e3:.1f} ms")


if __name__ == "__main__":
    run_script(main)
