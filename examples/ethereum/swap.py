"""A bond on the ledger against an ERC-20 token on Ethereum, through two locks with the hash of one secret.

    1. The seller, who alone knows the secret, locks the bond.    Seller.lock_bond
    2. The buyer checks that lock, and locks the cash.            Buyer.lock_cash
    3. The seller checks that lock, and claims the cash.          Seller.claim_cash
    4. The buyer reads the secret, and claims the bond.           Buyer.claim_bond

A party that is late with its claim can lose its side: see 'p2pledger docs ethereum'.
"""

import hashlib
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import vyper  # type: ignore[import-untyped]
from web3 import Web3
from web3.contract import Contract
from web3.exceptions import TransactionNotFound
from web3.types import BlockIdentifier, TxReceipt

from p2pledger import Outcome, SignedTransaction, accept_risk, sync

CLAIM_MARGIN_S = 2 * 3_600
"""The time that the seller's claim gets to become final on Ethereum."""
DEADLINE_GAP_S = 12 * 3_600
"""The time that the buyer gets to claim the bond, if the seller claims at the last moment."""
SECRET_BYTES = 32
OPEN = 1


class Unsafe(Exception):
    """The next step could lose this party's side, so nothing was sent."""


@dataclass(frozen=True)
class Terms:
    """The agreement of the parties. ``price`` is in the token's smallest units, and deadlines are Unix times.

    ``locks`` is the address of hash_lock.vy, and ``locks_creation`` the hash of the transaction that created it.
    """

    seller: str
    buyer: str
    bond: str
    quantity: int
    bond_deadline_s: int
    chain_id: int
    locks: str
    locks_creation: str
    token: str
    seller_address: str
    buyer_address: str
    price: int
    cash_deadline_s: int
    secret_hash: bytes

    @property
    def bond_lock(self) -> dict[str, Any]:
        """The fields of ``open_escrow``."""
        units = {"account": self.seller, "beneficiary": self.buyer, "asset": self.bond, "amount": self.quantity}
        condition = {"preimage_hash": self.secret_hash, "expires_ms": self.bond_deadline_s * 1_000}
        return {**units, **condition, "salt": self.secret_hash[:16]}

    @property
    def cash_lock(self) -> tuple[str, str, str, int, bytes, int]:
        """The ``Lock`` of hash_lock.vy."""
        return self.buyer_address, self.seller_address, self.token, self.price, self.secret_hash, self.cash_deadline_s


@cache
def compile_contract(name: str) -> dict[str, Any]:
    source = Path(__file__).with_name(f"{name}.vy").read_text()
    return dict(vyper.compile_code(source, output_formats=["abi", "bytecode"]))


def contract_at(web3: Web3, name: str, address: str) -> Contract:
    return web3.eth.contract(Web3.to_checksum_address(address), abi=compile_contract(name)["abi"])


def send(web3: Web3, call: Any) -> TxReceipt:
    """Send a call from the connection's account, and wait until it is in a block."""
    receipt = web3.eth.wait_for_transaction_receipt(call.transact())
    if not receipt["status"]:
        raise RuntimeError(f"transaction {receipt['transactionHash'].hex()} has reverted")
    return receipt


def has_genuine_locks(web3: Web3, terms: Terms) -> bool:
    """Return whether a final transaction has created the agreed contract from hash_lock.vy.

    Comparing the contract's code is not enough: other creation code could store an open lock without any tokens, and
    then return the genuine code.
    """
    final_block = web3.eth.get_block("finalized")["number"]
    identifier: Any = terms.locks_creation
    try:
        creation, receipt = web3.eth.get_transaction(identifier), web3.eth.get_transaction_receipt(identifier)
    except TransactionNotFound:
        return False
    return (
        creation["input"].to_0x_hex() == compile_contract("hash_lock")["bytecode"]
        and receipt["contractAddress"] == Web3.to_checksum_address(terms.locks)
        and receipt["status"] == 1
        and receipt["blockNumber"] <= final_block
    )


class Party:
    """One side of a trade, with its own connections and keys. It stores nothing, so it can restart at any step."""

    def __init__(self, terms: Terms, ledger: sync.Ledger, web3: Web3) -> None:
        if web3.eth.chain_id != terms.chain_id:
            raise Unsafe("the terms name another chain")
        if terms.bond_deadline_s < terms.cash_deadline_s + DEADLINE_GAP_S:
            raise Unsafe("the bond's deadline is not long enough after that of the cash")
        self.terms, self.ledger, self.web3 = terms, ledger, web3
        self.locks = contract_at(web3, "hash_lock", terms.locks).functions

    def require_genuine_locks(self) -> None:
        """Check the contract before locking. Later steps must work even if the node has forgotten its creation."""
        if not has_genuine_locks(self.web3, self.terms):
            raise Unsafe("the terms name another contract")

    def read_cash_lock(self, block: BlockIdentifier) -> tuple[int, bytes]:
        """Return the status of the agreed lock, and its secret or zeros."""
        status, secret = self.locks.read(self.terms.cash_lock).call(block_identifier=block)
        return status, secret

    def withdraw_cash(self) -> None:
        """Pay the cash to the seller if it is claimed, and otherwise to the buyer after its deadline."""
        send(self.web3, self.locks.withdraw(self.terms.cash_lock))


class Seller(Party):
    def lock_bond(self, secret: bytes) -> Outcome:
        """Lock the bond, which returns by itself after its deadline. The buyer needs the outcome's height and id."""
        self._require_secret(secret)  # Under a hash of its own, the buyer could take the bond without paying.
        self.require_genuine_locks()
        once = f"swap-{self.terms.secret_hash.hex()}"
        return self.ledger.do("open_escrow", once=once, **self.terms.bond_lock).check()

    def claim_cash(self, secret: bytes) -> None:
        """Reveal the secret. Even a claim that fails publishes it, so all checks come first."""
        self._require_secret(secret)  # Another one may unlock the bond of another trade.
        if self.read_cash_lock("finalized")[0] != OPEN:
            raise Unsafe("no final lock has the agreed cash")
        # A node that lags has an old block, so the local clock counts too.
        now_s = max(self.web3.eth.get_block("latest")["timestamp"], self.ledger.clock_ms() // 1_000)
        if now_s + CLAIM_MARGIN_S > self.terms.cash_deadline_s:
            raise Unsafe("the claim could be late")
        send(self.web3, self.locks.claim(self.terms.cash_lock, secret))

    def _require_secret(self, secret: bytes) -> None:
        if len(secret) != SECRET_BYTES or hashlib.sha256(secret).digest() != self.terms.secret_hash:
            raise Unsafe("the terms do not have the hash of the seller's secret of 32 bytes")


class Buyer(Party):
    def lock_cash(self, height: int, transaction: bytes) -> None:
        """Lock the cash, if this transaction has locked the bond on exactly the agreed terms."""
        self.require_genuine_locks()
        agreed, client = self._build_escrow(), self.ledger.client
        lines = [line for line in client.transactions(height, [transaction]).lines if line.signed and not line.code]
        if not any(agreed in SignedTransaction.decode(line.signed).transaction.operations for line in lines):
            raise Unsafe("the bond is not locked on the agreed terms")
        if client.hash_lock(agreed.id).statement.status != "open":
            raise Unsafe("the bond's lock has ended")
        token = contract_at(self.web3, "token", self.terms.token).functions
        if token.allowance(self.terms.buyer_address, self.terms.locks).call():
            send(self.web3, token.approve(self.terms.locks, 0))  # USDT does not replace one allowance by another.
        send(self.web3, token.approve(self.terms.locks, self.terms.price))
        send(self.web3, self.locks.open(self.terms.cash_lock))

    def claim_bond(self) -> Outcome | None:
        """Claim the bond, or return None while the secret is unknown.

        Repeat this until the bond is claimed, or the cash has returned to the buyer in a final block.
        """
        _, secret = self.read_cash_lock("latest")  # A secret stays valid even if its block is replaced.
        if hashlib.sha256(secret).digest() != self.terms.secret_hash:
            return None
        escrow = self._build_escrow().id
        with accept_risk("exposed-secret"):  # It is public, so even a claim at the last moment can only gain.
            return self.ledger.do("fulfil_escrow", signers=[self.terms.buyer], escrow=escrow, preimage=secret).check()

    def _build_escrow(self) -> Any:
        return self.ledger.operation("open_escrow", **self.terms.bond_lock)
