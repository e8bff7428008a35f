"""Sells a bond on a local cluster for a token on py-evm, a Python implementation of Ethereum.

pip install '.[ethereum]' && python examples/ethereum/demo.py
"""

import hashlib
import secrets
from decimal import Decimal

from eth_account import Account
from swap import Buyer, Seller, Terms, compile_contract, contract_at, send
from web3 import EthereumTesterProvider, Web3
from web3.middleware import SignAndSendRawMiddlewareBuilder

from p2pledger import sync

BOND, HOUR_S = "CND100000017@CSDC", 3_600
TOKEN_DECIMALS = 6


def connect_new_account(chain: EthereumTesterProvider) -> Web3:
    """Return a connection that signs with a new key of its own, and has ether for gas."""
    web3, account = Web3(chain), Account.create()
    web3.eth.send_transaction({"from": web3.eth.accounts[0], "to": account.address, "value": Web3.to_wei(9, "ether")})
    web3 = Web3(EthereumTesterProvider(chain.ethereum_tester))
    web3.middleware_onion.inject(SignAndSendRawMiddlewareBuilder.build(account), layer=0)
    web3.eth.default_account = account.address
    return web3


def deploy(web3: Web3, name: str, *arguments: int) -> tuple[str, str]:
    """Return the new contract's address, and the hash of the transaction that has created it."""
    compiled = compile_contract(name)
    factory = web3.eth.contract(abi=compiled["abi"], bytecode=compiled["bytecode"])
    receipt = send(web3, factory.constructor(*arguments))
    return str(receipt["contractAddress"]), receipt["transactionHash"].to_0x_hex()


def agree(seller: Web3, buyer: Web3, secret_hash: bytes, now_s: int) -> Terms:
    """Deploy the contracts, and return the terms of 50 bonds for 5,012.50 in a token with six decimals."""
    locks, locks_creation = deploy(seller, "hash_lock")
    token, _ = deploy(buyer, "token", 100_000_000_000)
    return Terms(
        seller="broker-1",
        buyer="broker-2",
        bond=BOND,
        quantity=50,
        bond_deadline_s=now_s + 24 * HOUR_S,
        chain_id=buyer.eth.chain_id,
        locks=locks,
        locks_creation=locks_creation,
        token=token,
        seller_address=str(seller.eth.default_account),
        buyer_address=str(buyer.eth.default_account),
        price=5_012_500_000,
        cash_deadline_s=now_s + 6 * HOUR_S,
        secret_hash=secret_hash,
    )


def main() -> None:
    chain, secret = EthereumTesterProvider(), secrets.token_bytes(32)
    wallets = connect_new_account(chain), connect_new_account(chain)
    with sync.Cluster(1, seed=7) as cluster:
        ledgers = cluster.ledger("broker-1"), cluster.ledger("broker-2")
        terms = agree(*wallets, hashlib.sha256(secret).digest(), ledgers[0].clock_ms() // 1_000)
        seller, buyer = Seller(terms, ledgers[0], wallets[0]), Buyer(terms, ledgers[1], wallets[1])
        held = buyer.ledger.holdings(terms.buyer)[BOND]

        locked = seller.lock_bond(secret)
        buyer.lock_cash(locked.height, locked.id)
        seller.claim_cash(secret)
        buyer.claim_bond()
        seller.withdraw_cash()

        print("the buyer got", buyer.ledger.holdings(terms.buyer)[BOND] - held, "bonds")
        cash = contract_at(seller.web3, "token", terms.token).functions.balanceOf(terms.seller_address).call()
        print(f"the seller got {Decimal(cash).scaleb(-TOKEN_DECIMALS):,.2f} tokens")


if __name__ == "__main__":
    main()
