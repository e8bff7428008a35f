"""Confidential trades on real validators, from prepared proofs: ``p2pledger bench confidential``.

Each trade is a delivery versus payment of two legs with proofs of their own, so no validator has seen any of them
before. Proofs depend on neither the network nor the notes that a leg spends, so they can be kept in a file. The spent
notes enter the pools before the measurement, and all share one proof.
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from itertools import count
from pathlib import Path
from typing import Final

from p2pledger.client.access.consortium import BANK, MemberPlan
from p2pledger.client.confidential.keys import ViewingKey
from p2pledger.client.confidential.legs import prove_leg
from p2pledger.client.confidential.notes import NoteContents, new_ticket, note_keypair, seal
from p2pledger.cluster.local import Cluster
from p2pledger.cluster.opening import AssetPlan, carry_out
from p2pledger.lab.load.direct import DirectSession
from p2pledger.lab.load.generator import Load, percentile
from p2pledger.lab.load.orders import Order
from p2pledger.lab.load.trades import Trade
from p2pledger.primitives.chain.transactions import Transaction, decode_operation
from p2pledger.primitives.codec import encode
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError, PeerFault
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.market.confidential import EnterPool, NoteLeg, OpenPool, TransferNotes, note_id
from p2pledger.primitives.names import AssetKind, asset_id, genesis_account_id
from p2pledger.primitives.responses.confidential import PoolKeys, PoolLine
from p2pledger.primitives.schema.schemas import Operation

_KEEPER, _REGULATOR, _SELLER, _BUYER = "CSDC", "regulator", "broker-1", "broker-2"
_BOND, _MONEY = "CND100000017@CSDC", "CNY@ICBC"
_SIDES: Final = ((_BOND, _SELLER, _BUYER), (_MONEY, _BUYER, _SELLER))
"""Each leg of a trade: asset, deliverer, receiver."""
_NOTE_UNITS: Final = 10**12
_ENTRIES_AT_ONCE: Final = 16
_TIMEOUT_S: Final = 120.0
_FILE_HEAD: Final = b"p2pledger confidential legs 1\n"


@dataclass(frozen=True, slots=True)
class ConfidentialRun:
    """The result of a run.

    ``trades_per_s`` counts up to the last receipt. ``validator_cpu_ms`` is one validator's mean time for a trade.
    """

    submitted: int
    settled: int
    trades_per_s: float
    p50_ms: float
    p99_ms: float
    validator_cpu_ms: float
    trade_bytes: int


def _seed(*words: object) -> bytes:
    """Derive a seed from words. The benchmark's secrets are public, so that one file of proofs serves every run."""
    return sha256(repr(words).encode()).digest()


class _Prover:
    """Builds the notes and legs of all trades.

    For trade ``n``, leg ``2n`` moves the bond and leg ``2n + 1`` the money.
    """

    def __init__(self) -> None:
        self.viewers = regulator, keeper = [ViewingKey.derive(_seed(name)) for name in (_REGULATOR, _KEEPER)]
        self._keys = PoolKeys(1, regulator.public, keeper.public, regulator.box_key, keeper.box_key)
        self._empty = NoteContents(new_ticket(_seed(), genesis_account_id(_KEEPER), _seed()), 0, _seed("empty"))
        self._entry = prove_leg({}, (self._spent(0), self._empty), self._keys, entering=_NOTE_UNITS)

    def _spent(self, number: int) -> NoteContents:
        owner = _SIDES[number % 2][1]
        return NoteContents(
            new_ticket(_seed(owner), genesis_account_id(owner), _seed(number)), _NOTE_UNITS, _seed("spent")
        )

    def entry(self, number: int) -> tuple[NoteLeg, Keypair]:
        """Return a set-up leg, and the key of the note that it creates. The timed leg ``number`` spends that note."""
        spent = self._spent(number)
        keypair = note_keypair(_seed(_SIDES[number % 2][1]), spent.ticket)
        return replace(self._entry, outputs=(seal(spent, self._keys), self._entry.outputs[1])), keypair

    def prove(self, number: int) -> TransferNotes:
        asset, deliverer, receiver = _SIDES[number % 2]
        amount = random.Random(number).randrange(1, _NOTE_UNITS)
        outputs = [
            NoteContents.new(new_ticket(_seed(owner), genesis_account_id(owner)), units)
            for owner, units in ((receiver, amount), (deliverer, _NOTE_UNITS - amount))
        ]
        return TransferNotes(asset_id(asset), prove_leg({bytes(32): self._spent(number)}, outputs, self._keys))


def _read_legs(path: Path) -> list[TransferNotes]:
    head, *lines = path.read_bytes().splitlines(keepends=True) or [_FILE_HEAD]
    try:
        found = [decode_operation(bytes.fromhex(line.decode())) for line in lines]
        legs = [each for each in found if isinstance(each, TransferNotes) and len(each.leg.inputs) == 1]
        if head == _FILE_HEAD and len(legs) == len(found):
            return legs
    except ValueError, PeerFault:
        pass
    raise InvalidInput(f"{path} is not a file of prepared proofs", hint="Name a new file", code="bad_file")


def _prepare(prover: _Prover, wanted: int, path: Path | None, echo: Callable[[str], None]) -> list[TransferNotes]:
    """Return ``wanted`` legs. Each new one is appended to the file at once, so an interrupted run loses none."""
    legs = _read_legs(path) if path and path.exists() else []
    if len(legs) < wanted:
        echo(f"proving {wanted - len(legs):,} legs")
        if path and not legs:
            path.write_bytes(_FILE_HEAD)
    for number in range(len(legs), wanted):
        legs.append(prover.prove(number))
        if path:
            with path.open("a", encoding="ascii") as file:
                file.write(encode(legs[-1].values()).hex() + "\n")
    return legs[:wanted]


class _Market:
    """Sets up and checks the confidential pools of the bond and the money. The bond's keeper sends all transactions."""

    def __init__(self, cluster: Cluster, prover: _Prover) -> None:
        self._cluster, self._prover, self._salts = cluster, prover, count()

    def _body(self, operations: Sequence[Operation]) -> Transaction:
        genesis, salt = self._cluster.genesis, next(self._salts).to_bytes(16, "big")
        valid_until, fee = genesis.parameters.replay_window, genesis.parameters.least_fee * len(operations)
        return Transaction(genesis.network_id, valid_until, salt, genesis_account_id(_KEEPER), tuple(operations), fee)

    def _keys(self, *members: str) -> list[Keypair]:
        return [self._cluster.consortium.keypair(name) for name in (_KEEPER, BANK, *members)]

    async def open(self, legs: Sequence[TransferNotes]) -> list[Order]:
        """Open the pools, create the note that each leg spends, and return the signed trades."""
        plans = [AssetPlan(_BOND, AssetKind.SECURITY, 0, "Bond"), AssetPlan(_MONEY, AssetKind.MONEY, 2, "Yuan")]
        await self._cluster.open_ledger(plans, {(asset, owner): len(legs) * _NOTE_UNITS for asset, owner, _ in _SIDES})
        keys = [viewer.pool_key() for viewer in self._prover.viewers]
        opening = self._body([OpenPool(asset_id(each[0]), genesis_account_id(_REGULATOR), *keys) for each in _SIDES])
        ready: list[tuple[TransferNotes, Keypair]] = []
        async with self._cluster.connect(_KEEPER) as client:
            send = partial(carry_out, client, failure="the benchmark could not be set up", timeout_s=_TIMEOUT_S)
            await send([opening.sign(self._keys(_REGULATOR))])
            for first in range(0, len(legs), _ENTRIES_AT_ONCE):
                part = legs[first : first + _ENTRIES_AT_ONCE]
                entries = [self._prover.entry(first + at) for at in range(len(part))]
                owners = (genesis_account_id(_SIDES[at % 2][1]) for at in count())
                body = self._body(
                    [
                        EnterPool(owner, each.asset, _NOTE_UNITS, entry)
                        for owner, each, (entry, _) in zip(owners, part, entries, strict=False)
                    ]
                )
                await send([body.sign(self._keys(_SELLER, _BUYER))])
                for at, (each, (_, keypair)) in enumerate(zip(part, entries, strict=True)):
                    spent = replace(each.leg.inputs[0], note=note_id(body.id, 2 * at))
                    ready.append((replace(each, leg=replace(each.leg, inputs=(spent,))), keypair))
        return list(self._orders(ready))

    def _orders(self, ready: Sequence[tuple[TransferNotes, Keypair]]) -> Iterator[Order]:
        for number, ((bond, seller), (money, buyer)) in enumerate(zip(ready[::2], ready[1::2], strict=True)):
            body, trade = self._body((bond, money)), Trade(number, _SELLER, _BUYER, _BOND, _BOND, 0, _MONEY, 0)
            yield Order(trade, body.id, body.valid_until, body.sign([*self._keys(), seller, buyer]))

    async def cpu_s(self) -> float:
        times = [(await self._cluster.node(name).stats()).cpu_s for name in self._cluster.nodes]
        return sum(times) / len(times)

    async def recount(self, trades: int, settled: int) -> None:
        """Raise P2PLedgerError unless each pool has kept its units, and gained a note with each trade."""
        async with self._cluster.connect(_KEEPER) as client:
            for asset, _, _ in _SIDES:
                pool = (await client.view(PoolLine, "pool", asset_id(asset))).statement
                if (pool.units, pool.notes) != (trades * _NOTE_UNITS, 2 * trades + settled):
                    raise P2PLedgerError(f"the pool of {asset} does not match the trades", code="not_settled")


async def measure(
    rate: float,
    seconds: float,
    validators: int,
    proofs: Path | None,
    echo: Callable[[str], None],
    *,
    overrides: Mapping[str, int] | None = None,
    network: Path | None = None,
    keep: Callable[[str], None] = lambda line: None,
) -> ConfidentialRun:
    """Offer ``rate`` trades a second to a new cluster. ``proofs`` keeps the prepared legs for later runs.

    ``keep`` gets a summary of the settled trades, even if the load is interrupted.
    """
    trades, prover = max(1, round(rate * seconds)), _Prover()
    legs = _prepare(prover, 2 * trades, proofs, echo)
    echo(f"starting {validators} validator{'s' * (validators != 1)}")
    members, overrides = [MemberPlan(_REGULATOR, ("regulator",))], {"replay_window": 10_000_000, **(overrides or {})}
    async with Cluster(
        validators, seed=1, opening=False, index=False, members=members, overrides=overrides, network=network
    ) as cluster:
        market = _Market(cluster, prover)
        echo(f"creating {4 * trades:,} notes")
        orders = await market.open(legs)

        @asynccontextmanager
        async def gateway(index: int) -> AsyncIterator[DirectSession]:
            async with cluster.connect(_KEEPER, cluster.nodes[index]) as client:
                yield DirectSession(client)

        moments = [number / rate for number in range(trades)]
        load = Load(iter(orders), moments=moments, nodes=validators, gateways=1, connect=gateway, max_wait_s=_TIMEOUT_S)
        echo(f"settling {trades:,} trades")
        await load.sign_ahead()
        before_s = await market.cpu_s()
        try:
            await load.run()
        finally:
            latencies_s = sorted(load.latencies_s.values())
            p50_ms, p99_ms = (round(1_000 * percentile(latencies_s, share), 1) for share in (0.5, 0.99))
            if latencies_s:
                keep(f"{load.sent:,} of {trades:,} trades sent, {len(latencies_s):,} settled so far")
                keep(f"those were final after {p50_ms:,.1f} ms (p50), {p99_ms:,.1f} ms (p99)")
        cpu_ms, result = 1_000 * (await market.cpu_s() - before_s) / trades, load.result()
        await market.recount(trades, result.committed)
    per_s = round(result.committed / max(result.last_final_s, result.window_s), 1)
    return ConfidentialRun(trades, result.committed, per_s, p50_ms, p99_ms, round(cpu_ms, 2), len(orders[0].data))
