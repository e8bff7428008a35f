"""A process with a replica of the example's store: CLUSTER PARTY DIRECTORY LOOP FIRST VERSION.

It appends the tokens PARTY:FIRST, PARTY:FIRST+1, ..., and prints each result. After a line of input it finishes its
writes and prints `stopped`. After a second line it prints the store; version 2 prints the witnesses' versions,
and the store after a third. With version 0 it also runs on release 0.4.0.
"""

import json
import runpy
import sys
from itertools import count
from pathlib import Path

import anyio

import p2pledger
from p2pledger import aio
from p2pledger.replication import replicate

Store = runpy.run_path(str(Path(__file__).parents[3] / "examples/key_value_store.py"))["Store"]


class SizedStore(Store):
    """Version 2, whose snapshot has another format."""

    def snapshot(self):
        return add_size(super().snapshot())

    def restore(self, snapshot):
        self.values = json.loads(snapshot)["values"]


def add_size(snapshot):
    values = json.loads(snapshot)
    return json.dumps({"size": len(values), "values": values}).encode()


def say(*values):
    print(json.dumps(values), flush=True)


async def main(cluster, party, directory, loop, first, version):
    numbers, is_stopping = count(int(first)), False

    async def write():
        while not is_stopping:
            number = next(numbers)
            key, token = f"key-{number // 8}", f"{party}:{number};"
            result = await replica.submit(json.dumps(["append", key, token]).encode(), once=token, timeout_s=120)
            say("acknowledged", number, key, token, json.loads(result))
            await anyio.sleep(0.03)

    options = {"by": party, "directory": directory, "checkpoint_every": 25, "save_every_s": 0.05, "timeout_s": 120}
    store = SizedStore() if version == "2" else Store()
    if version == "2":  # One party replays the channel instead of migrating.
        options |= {"version": 2, "migrations": {} if party == "broker-3" else {0: add_size}}
    async with (
        (p2pledger if loop == "trio" else aio).connect(cluster, member=party) as ledger,
        replicate(ledger, store, owner="broker-1", channel="store", **options) as replica,
    ):
        async with anyio.create_task_group() as tasks:
            for _ in range(3):
                tasks.start_soon(write)
            await anyio.to_thread.run_sync(sys.stdin.readline, abandon_on_cancel=True)
            is_stopping = True
        say("stopped")
        await anyio.to_thread.run_sync(sys.stdin.readline, abandon_on_cancel=True)
        if version == "2":
            say("versions", [*replica.status().witness_versions.values()])
            await anyio.to_thread.run_sync(sys.stdin.readline, abandon_on_cancel=True)
        say("store", (await replica.read()).values, len(replica.disagreements))


if __name__ == "__main__":
    anyio.run(main, *sys.argv[1:], backend=sys.argv[4])
