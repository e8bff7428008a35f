"""Measures the FIX layer, in messages per second of processor time, on an ExecutionReport with nested groups.

python -m tests.services.fix.speed
"""

import tempfile
import time
from pathlib import Path

import trio

from p2pledger.services.fix.codec import Framer, encode
from p2pledger.services.fix.dictionary import FIX44
from p2pledger.services.fix.standard import standard_dictionary
from tests.services.fix.echo_server import assert_echoes, serving
from tests.services.fix.harness import report

COUNT = 20_000


def measure(name, work):
    start = time.process_time()
    work()
    print(f"{name}: {COUNT / (time.process_time() - start):,.0f} a second")


def main():
    message, dictionary, framer = report("E1"), standard_dictionary(FIX44), Framer()
    stamp = "34=2\x0149=V\x0156=C\x0152=20260101-00:00:00.000\x01"
    raw = encode(FIX44, message, stamp)
    framer.feed(raw * COUNT)
    print(f"{len(raw)} bytes, {raw.count(1)} fields")
    measure("encode", lambda: all(encode(FIX44, message, stamp) for _ in range(COUNT)))
    measure("frame, parse and validate", lambda: all(dictionary.parse(each) for each in iter(framer.next, None)))

    async def echo():
        with tempfile.TemporaryDirectory() as directory:
            async with serving(Path(directory)) as (port, _):
                await assert_echoes(port, count=COUNT)

    measure("orders echoed over a socket with a synced store, the client included", lambda: trio.run(echo))


if __name__ == "__main__":
    main()
