"""A key-value store that three parties replicate over four validators. Run: python key_value_store.py"""

import json

import trio

import p2pledger
from p2pledger.replication import Entry, replicate


class Store:
    """A command is a JSON list: ["put", key, text] or ["append", key, text]. Its result is the key's new value."""

    def __init__(self) -> None:
        self.values: dict[str, str] = {}

    def apply(self, entry: Entry) -> bytes:
        try:
            command = json.loads(entry.data.decode())
        except ValueError, RecursionError:  # An exception would stop every replica.
            command = None
        match command:
            case ["put", str(key), str(text)]:
                self.values[key] = text
            case ["append", str(key), str(text)]:
                self.values[key] = self.values.get(key, "") + text
            case _:
                return b"null"
        return json.dumps(self.values[key]).encode()

    def snapshot(self) -> bytes:
        return json.dumps(self.values, sort_keys=True).encode()

    def restore(self, snapshot: bytes) -> None:
        self.values = json.loads(snapshot)


async def run_party(cluster: p2pledger.Cluster, party: str, node: str, last_position: int) -> None:
    ledger = await cluster.ledger(party, node)
    async with replicate(ledger, Store(), owner="broker-1", channel="store", by=party, version=1) as replica:
        command = json.dumps(["append", "guests", f"{party};"]).encode()
        result = await replica.submit(command, once="arrival")
        assert await replica.submit(command, once="arrival") == result  # A repeat is not applied again.
        store = await replica.wait_for(last_position)
        print(f"{party} at position {replica.position}: {store.values}")


async def main() -> None:
    parties = ["broker-1", "broker-2", "broker-3"]
    async with p2pledger.Cluster(validators=4, processes=False) as cluster:
        ledger = await cluster.ledger("broker-1")
        (await ledger.market.open_channel(owner="broker-1", channel="store", writers=parties[1:])).check()
        async with trio.open_nursery() as nursery:
            for party, node in zip(parties, cluster.nodes, strict=False):
                nursery.start_soon(run_party, cluster, party, node, len(parties))


if __name__ == "__main__":
    trio.run(main)
