"""The Cancun state tests of ethereum/tests: storage, balances, logs and exact gas."""

import json
import lzma
import random

import pytest

from p2pledger import _reference, core
from p2pledger.core import evm
from tests.sizes import FULL_SIZE, sized


class Accounts:
    """A host over the accounts of a test case."""

    def __init__(self, listed):
        self.accounts = {
            raw(address): evm.AccountState(
                raw(each.get("code", "0x")), int(each["balance"], 16), each["nonce"] != "0x00"
            )
            for address, each in listed.items()
        }
        self.storage = {
            (raw(address), word(key)): word(value)
            for address, each in listed.items()
            for key, value in each["storage"].items()
        }

    def account(self, address):
        return self.accounts.get(address, evm.AccountState())

    def load(self, address, key):
        return self.storage.get((address, key), bytes(32))

    def credit(self, address, amount):
        self.accounts[address] = self.account(address)._replace(balance=self.account(address).balance + amount)

    def nonzero(self):
        balances = {address: each.balance for address, each in self.accounts.items() if each.balance}
        return balances, {slot: value for slot, value in self.storage.items() if any(value)}


def raw(text):
    return bytes.fromhex(text[2:])


def word(text):
    return int(text, 16).to_bytes(32, "big")


def bloom_of(logs):
    hashes = (core.keccak256(item) for log in logs for item in (log.address, *log.topics))
    return sum({1 << int.from_bytes(each[at : at + 2], "big") % 2_048 for each in hashes for at in (0, 2, 4)})


def check(case, run):
    """Run a case as a transaction, and compare everything that it expects."""
    block, call, host = case["block"], case["call"], Accounts(case["pre"])
    sender, coinbase, data = raw(call["sender"]), raw(block["coinbase"]), raw(call["data"])
    limit, price, value = (int(call[name], 16) for name in ("gasLimit", "gasPrice", "value"))
    names = "timestamp", "number", "gasLimit", "baseFeePerGas", "mixHash"
    time, number, block_limit, base_fee, randomness = (int(block[name], 16) for name in names)
    environment = evm.Environment(time, number, 1, False, coinbase, price, block_limit, base_fee, 1, randomness)
    host.credit(sender, -limit * price)
    host.accounts[sender] = host.accounts[sender]._replace(has_nonce=True)
    gas = limit - 21_000 - sum(16 if byte else 4 for byte in data)
    result = run(host, environment, evm.Message(sender, raw(call["to"]), data, gas, value))
    host.storage |= result.storage
    for address, balance in result.balances.items():
        host.credit(address, balance - host.account(address).balance)
    used = limit - result.gas_left
    used -= min(used // 5, result.refund)
    host.credit(sender, (limit - used) * price)
    host.credit(coinbase, used * (price - base_fee))
    assert (used, bloom_of(result.logs)) == (int(case["gasUsed"], 16), int(case["bloom"], 16)), case["name"]
    assert host.nonzero() == Accounts(case["post"]).nonzero(), case["name"]


@pytest.fixture
def cases(shared_data):
    with lzma.open(shared_data / "vectors/evm-cancun.jsonl.xz", "rt") as lines:
        found = list(lines)
    assert len(found) == 6_697
    return found


@pytest.mark.slow
def test_the_compiled_core_passes_all_cases(compiled, cases):
    for line in cases:
        check(json.loads(line), compiled.run_program)


@pytest.mark.slow
@pytest.mark.reference_core
def test_the_reference_passes_and_ends_like_the_core(cases):
    def run(*arguments):
        result = _reference.run_program(*arguments)
        assert result == core.run_program(*arguments)
        return result

    for case in map(json.loads, random.Random(1).sample(cases, sized(600, full=len(cases)))):
        if FULL_SIZE or int(case["gasUsed"], 16) < 500_000:
            check(case, run)
