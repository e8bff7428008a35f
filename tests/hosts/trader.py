"""Open-loop load from inside a host: trader.py MEMBER OFFER RATE

The member takes one lot of a standing offer RATE times a second, which is delivery versus payment with its own key.
For each final trade it prints when it was due, on the machine's monotonic clock, and how long it took from then.
When its standard input ends, it waits for the open trades. Any trade that fails makes the program fail.
"""

import sys
import time

import trio

import p2pledger
from p2pledger.cli.options import DEFAULT_DIRECTORY
from p2pledger.client.access.consortium import Consortium

LONGEST_S = 300


async def main(member: str, offer: str, rate: int) -> None:
    keypair = Consortium.load(DEFAULT_DIRECTORY).keypair(member)
    async with p2pledger.connect(DEFAULT_DIRECTORY, member=member) as ledger, trio.open_nursery() as trades:
        taking = await ledger.operation("take_offer", offer=offer, by=member, lots=1)

        async def trade(due_s: float) -> None:
            (await ledger.client.transact([taking], taking.by, [keypair], timeout_s=LONGEST_S)).check()
            print(due_s, time.monotonic() - due_s, flush=True)

        begun_s = time.monotonic()
        for number in range(LONGEST_S * rate):
            due_s = begun_s + number / rate
            with trio.move_on_after(max(0, due_s - time.monotonic())):
                await trio.lowlevel.wait_readable(sys.stdin)
                break
            trades.start_soon(trade, due_s)


trio.run(main, sys.argv[1], sys.argv[2], int(sys.argv[3]))
