"""Confidential legs beside the crate solana-zk-sdk: it must accept the proofs of settled trades; then both are timed.

    python benchmarks/peer_solana_zk.py                 # needs cargo; the crate is built here, and is no dependency
    python benchmarks/peer_solana_zk.py --trades 32 --rounds 5 --level portable

One validator settles the trades. Their proofs are read back from its blocks, and go to a program that is built from
the crate alone, with the proofs of the pools' keys and of opened amounts. Each of them with one bit changed must fail.

Both contenders then run once a round, in one thread, and each begins every second round. Times are medians of processor
time, from bytes to a verdict or to bytes. The crate has no batches, so it verifies 64 legs one by one. Our proving
includes the boxes. The exit code is 1 if the crate disagrees or a target is missed.
"""

from __future__ import annotations

import argparse
import ctypes
import os
import random
import statistics
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import trio

from p2pledger import Cluster, core
from p2pledger.client.access.consortium import MemberPlan
from p2pledger.client.api.reading.block_contents import fetch_transactions
from p2pledger.client.confidential.keys import ViewingKey, wallet_seed
from p2pledger.client.confidential.legs import prove_leg
from p2pledger.client.confidential.notes import (
    NoteContents,
    SignedTicket,
    new_ticket,
    note_keypair,
    prove_amount,
    read_as_viewer,
    zero_statement,
)
from p2pledger.engine.system import cpu_model
from p2pledger.lab.bench.interruption import run_script
from p2pledger.primitives.market.confidential import EnterPool, NoteLeg, OpenPool, TransferNotes, note_id
from p2pledger.primitives.names import asset_id, genesis_account_id
from p2pledger.primitives.responses.confidential import PoolKeys, PoolLine
from p2pledger.primitives.schema.schemas import Operation

PACKAGE = Path(__file__).parent / "peers" / "solana_zk"
BATCH = 64
SECURITY, MONEY = asset_id("CND100000017@CSDC"), asset_id("CNY@ICBC")
KEEPERS = {SECURITY: "CSDC", MONEY: "ICBC"}
SELLER, BUYER, REGULATOR = "broker-1", "broker-2", "regulator"

Proof = tuple[int, bytes]
"""A kind, and a statement with its proof."""


def build() -> tuple[Path, ctypes.CDLL]:
    """Return the crate's checking program, and the same code as a library."""
    release = Path(os.environ.get("CARGO_TARGET_DIR", PACKAGE / "target")) / "release"
    subprocess.run(["cargo", "build", "--release", "--quiet"], cwd=PACKAGE, check=True)
    library = ctypes.CDLL(str(release / "libzk_peer.so"))
    library.peer_verify.argtypes = [ctypes.c_char_p, ctypes.c_size_t]
    library.peer_prove.argtypes = [ctypes.c_char_p, ctypes.c_uint64, ctypes.c_uint64, ctypes.c_char_p]
    return release / "peer_solana_zk", library


def proofs_of(leg: NoteLeg) -> list[Proof]:
    commitments = b"".join(note.low[:32] + note.high[:32] for note in leg.outputs)
    keys = leg.regulator_key + leg.keeper_key
    validity = [
        (core.ProofKind.VALIDITY, keys + note.low + note.high + proof)
        for note, proof in zip(leg.outputs, leg.validity_proofs, strict=True)
    ]
    return [*validity, (core.ProofKind.RANGE, core.range_statement(commitments) + leg.range_proof)]


async def settle_trades(count: int) -> tuple[list[tuple[NoteLeg, ...]], list[bytes], PoolKeys]:
    """Return the legs of each trade as the blocks have them, the key and zero proofs, and one pool's keys."""
    generator = random.Random(7)
    members = [MemberPlan(REGULATOR, ("regulator",))]
    async with Cluster(1, seed=7, members=members, processes=False) as cluster, cluster.connect("CSDC") as client:
        network_id, keypairs = cluster.genesis.network_id, cluster.consortium.member_keys
        seeds = {name: wallet_seed(keypair, network_id) for name, keypair in keypairs.items()}
        viewers = {asset: ViewingKey.derive(seeds[REGULATOR], 1, asset) for asset in KEEPERS}
        keys: dict[bytes, PoolKeys] = {}
        held: dict[bytes, dict[bytes, NoteContents]] = {}

        def ticket(name: str) -> SignedTicket:
            return new_ticket(seeds[name], genesis_account_id(name)).with_signatures(network_id, [keypairs[name]])

        async def send(operations: Sequence[Operation], *signing: object) -> bytes:
            outcome = await client.transact(operations, genesis_account_id("CSDC"), [keypairs["CSDC"], *signing])
            return outcome.check().id

        sides = ((SECURITY, SELLER, BUYER, 5), (MONEY, BUYER, SELLER, 5_000))
        for asset, deliverer, _, most in sides:
            keeper = ViewingKey.derive(seeds[KEEPERS[asset]], 1, asset)
            opening = OpenPool(asset, genesis_account_id(REGULATOR), viewers[asset].pool_key(), keeper.pool_key())
            await send([opening], *keypairs.values())
            keys[asset] = (await client.view(PoolLine, "pool", asset)).statement.keys
            made = NoteContents.new(ticket(deliverer), most * count), NoteContents.new(ticket(deliverer), 0)
            leg = prove_leg({}, made, keys[asset], entering=most * count)
            entry = await send([EnterPool(genesis_account_id(deliverer), asset, most * count, leg)], *keypairs.values())
            held[asset] = {note_id(entry, 0): made[0]}
        for _ in range(count):
            operations, signing, change = [], [keypairs["ICBC"]], []
            for asset, deliverer, receiver, most in sides:
                (note,) = held[asset].values()
                paid = NoteContents.for_payment(
                    ticket(receiver), generator.randint(1, most), seeds[deliverer], held[asset]
                )
                change.append(NoteContents.new(ticket(deliverer), note.amount - paid.amount))
                operations.append(TransferNotes(asset, prove_leg(held[asset], (change[-1], paid), keys[asset])))
                signing.append(note_keypair(seeds[deliverer], note.ticket))
            trade = await send(operations, *signing)
            held = {SECURITY: {note_id(trade, 0): change[0]}, MONEY: {note_id(trade, 2): change[1]}}

        trades, others = [], []
        for height in range(1, await client.final_height() + 1):
            for signed, code in await fetch_transactions(client, cluster.genesis, await client.block(height)):
                first, *_ = operations = (None,) if code else signed.transaction.operations
                if isinstance(first, OpenPool):
                    others += [key.key + key.proof for key in (first.regulator_key, first.keeper_key)]
                elif isinstance(first, TransferNotes):
                    trades.append(tuple(operation.leg for operation in operations))
                    note, viewer = first.leg.outputs[1], viewers[first.asset]
                    amount = read_as_viewer(note, viewer).amount
                    statement = zero_statement(note, amount, viewer.public, first.leg)
                    others.append(statement + prove_amount(note, amount, viewer, first.leg))
        return trades, others, keys[SECURITY]


def judged(program: Path, proofs: Sequence[bytes]) -> str:
    lines = "".join(f"{data.hex()}\n" for data in proofs)
    return subprocess.run([program], input=lines, text=True, capture_output=True, check=False).stdout.strip()


def medians_ms(rounds: int, *contenders: Callable[[int], bool]) -> list[float]:
    """Return each contender's median. It gets the round's number; the first round only warms the caches."""
    taken: dict[Callable[[int], bool], list[float]] = {contender: [] for contender in contenders}
    for number in range(rounds + 1):
        for contender in contenders if number % 2 else contenders[::-1]:
            begun = time.thread_time_ns()
            succeeded = contender(number)
            taken[contender].append((time.thread_time_ns() - begun) / 1e6)
            assert succeeded
    return [statistics.median(times[1:]) for times in taken.values()]


def main() -> None:
    parser = argparse.ArgumentParser(description="Confidential legs beside the crate solana-zk-sdk.")
    parser.add_argument("--trades", type=int, default=100, help=f"of two legs each; at least {BATCH // 2}")
    parser.add_argument("--rounds", type=int, default=21, help="of each measurement")
    parser.add_argument("--level", choices=core.levels(), default=core.level(), help="of our core")
    arguments = parser.parse_args()
    if arguments.trades < BATCH // 2 or arguments.rounds < 1:
        parser.error(f"a batch needs {BATCH // 2} trades, and a median needs a round")
    core.set_level(arguments.level)
    program, crate = build()

    trades, others, keys = trio.run(settle_trades, arguments.trades)
    legs = [proofs_of(leg) for trade in trades for leg in trade]
    proofs = [data for leg in legs for _, data in leg] + others
    generator = random.Random(7)
    changed = [(int.from_bytes(p) ^ 1 << generator.randrange(8 * len(p))).to_bytes(len(p)) for p in proofs]
    verdicts = judged(program, proofs), judged(program, changed)
    print(f"{len(trades)} settled trades, by the crate: {verdicts[0]}; with one bit changed: {verdicts[1]}")
    expected = f"{len(proofs)} proofs accepted, 0 refused", f"0 proofs accepted, {len(proofs)} refused"
    ok = verdicts == expected and len(trades) == arguments.trades

    def verifying(size: int) -> tuple[Callable[[int], bool], Callable[[int], bool]]:
        def chosen(number: int) -> list[Proof]:
            return [proof for at in range(size) for proof in legs[(number * size + at) % len(legs)]]

        return (
            lambda number: all(core.verify_proofs(chosen(number))),
            lambda number: all(crate.peer_verify(data, len(data)) for _, data in chosen(number)),
        )

    ticket, out = new_ticket(bytes(32), bytes(32)), ctypes.create_string_buffer(1_832)
    amounts = [(generator.getrandbits(64), generator.getrandbits(64)) for _ in range(arguments.rounds + 1)]

    def we_prove(number: int) -> bool:
        outputs = [NoteContents.new(ticket, amount) for amount in amounts[number]]
        return bool(prove_leg({}, outputs, keys, entering=sum(amounts[number])))

    def crate_proves(number: int) -> bool:
        return bool(crate.peer_prove(keys.regulator_key + keys.keeper_key, *amounts[number], out))

    print(f"{cpu_model()}; level {arguments.level}; milliseconds a leg")
    for title, size, contenders, target in (
        ("verify one leg", 1, verifying(1), 1.0),
        (f"verify {BATCH} legs", BATCH, verifying(BATCH), 1 / 3),
        ("prove a leg", 1, (we_prove, crate_proves), 4.0),
    ):
        ours, theirs = (median / size for median in medians_ms(arguments.rounds, *contenders))
        ok &= ours <= target * theirs
        ratio = f"{ours / theirs:.2f} of its time (at most {target:.2f})"
        print(f"{title:15} p2pledger {ours:6.2f}, solana-zk-sdk {theirs:6.2f}: {ratio}", flush=True)
    made = (
        (core.ProofKind.VALIDITY, out[:416]),
        (core.ProofKind.VALIDITY, out[416:832]),
        (core.ProofKind.RANGE, out[832:]),
    )
    raise SystemExit(not (ok and all(core.verify_proofs(made))))


if __name__ == "__main__":
    run_script(main)
