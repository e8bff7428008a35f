"""A host in memory that records what it is asked."""

from p2pledger.core import evm

SYSTEM = int.from_bytes(evm.SYSTEM_ADDRESS, "big")


def address(number):
    return number.to_bytes(20, "big")


def word(number):
    return (number % 2**256).to_bytes(32, "big")


class RecordingHost:
    """The first byte of a system call decides its answer: if odd it fails, and it uses 100 times as much gas."""

    def __init__(self, accounts, storage=()):
        self.accounts, self.storage = accounts, dict(storage)
        self.asked, self.standing = [], []

    def account(self, address):
        self.asked.append(("account", address))
        return self.accounts.get(address, evm.AccountState())

    def load(self, address, key):
        self.asked.append(("load", address, key))
        return self.storage.get((address, key), bytes(32))

    def system(self, call):
        self.asked.append(("system", call))
        first = call.data[0] if call.data else 0
        if first % 2 == 0:
            self.standing.append(call.data)
        return first % 2 == 0, 100 * first, word(len(self.standing)) + call.data[:40]

    def undo(self, count):
        assert count < len(self.standing)
        self.asked.append(("undo", count))
        del self.standing[count:]
