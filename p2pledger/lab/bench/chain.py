"""A ledger that runs without a node, for timing the execution of blocks."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import Final

from p2pledger import core
from p2pledger.engine.ledger.chainspec import Chainspec
from p2pledger.engine.ledger.outcome import Outcome
from p2pledger.market.catalogue import load_market
from p2pledger.market.execution.genesis_state import genesis_state
from p2pledger.market.execution.transition import execute_block
from p2pledger.primitives.chain.blocks import Header, sign_batch
from p2pledger.primitives.chain.genesis import Genesis, Member, Register
from p2pledger.primitives.chain.parameters import Parameters
from p2pledger.primitives.chain.transactions import Transaction
from p2pledger.primitives.chain.validators import Validator
from p2pledger.primitives.chain.versions import NEWEST_RULES
from p2pledger.primitives.codec import encode
from p2pledger.primitives.keys import Keypair
from p2pledger.primitives.names import genesis_account_id
from p2pledger.primitives.policies import Policy
from p2pledger.primitives.schema.schemas import Operation

START_MS: Final = 1_772_409_600_000
_LIMITS: Final = core.Limits(100_000, 256, 16, 65_536, 100_000)


class Chain:
    """A ledger whose members are named by ``roles``.

    They include csdc and icbc, who keep the registers CSDC and ICBC.
    """

    def __init__(self, roles: Mapping[str, tuple[str, ...]]) -> None:
        self._keys = {name: Keypair.from_seed(sha256(name.encode()).digest()) for name in roles}
        self._maker = self._keys["csdc"]
        genesis = Genesis(
            name="bench",
            time_ms=START_MS,
            validators=(Validator(self._maker.public_key, 1, "csdc"),),
            members=tuple(Member(name, Policy.of(self._keys[name].public_key), of) for name, of in roles.items()),
            registers=(Register("CSDC", "csdc", "securities"), Register("ICBC", "icbc", "cash")),
            parameters=Parameters(replay_window=1_000_000),
            exact_parameters=True,
        ).check()
        self._spec, self._salts, self._height = Chainspec.of(genesis), 0, 0
        load_market()  # No timed block may include an import.
        self.version = genesis_state(genesis)

    def block(
        self, time_ms: int, transactions: Sequence[bytes] = (), *, may_fail: bool = False
    ) -> tuple[Outcome, float]:
        """Execute a block, and return its outcome and its processor time in seconds."""
        self._height += 1
        columns = []
        if transactions:
            unsigned = core.encode_batch(self._spec.network_id, self._maker.public_key, 0, self._height, transactions)
            columns = [core.scan_batch(sign_batch(unsigned, self._maker), self._spec.network_id, _LIMITS)]
        zero, height = bytes(32), self._height
        self.header = Header(
            self._spec.network_id,
            0,
            height,
            height,
            zero,
            time_ms,
            self._maker.public_key,
            zero,
            zero,
            zero,
            zero,
            protocol_version=NEWEST_RULES,
        )
        begun = time.thread_time()
        outcome = execute_block(self.version, columns, header=self.header, spec=self._spec)
        taken = time.thread_time() - begun
        assert may_fail or not any(outcome.codes), (outcome.receipt(0), outcome.rules)
        self.version = outcome.version
        return outcome, taken

    def signed(self, operation: Operation, *signers: str) -> bytes:
        return self.signed_all((operation,), *signers)

    def signed_all(self, operations: Sequence[Operation], *signers: str) -> bytes:
        """Return one encoded transaction with all-zero signatures.

        This ledger checks who signs, but not the signatures.
        """
        self._salts += 1
        salt, payer = self._salts.to_bytes(16, "big"), genesis_account_id(signers[0])
        body = Transaction(self._spec.network_id, self._height + 100_000, salt, payer, tuple(operations)).encode()
        keys = sorted(self._keys[name].public_key for name in signers)
        return b"\x92" + body + encode([(key, bytes(64)) for key in keys])
