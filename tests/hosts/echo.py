"""Measures a link from inside a host.

echo.py                        answers datagrams
echo.py ADDRESS COUNT BYTES    sends so many at once, and prints the round trip of each answer in milliseconds
"""

import json
import socket
import struct
import sys
import time
from contextlib import suppress

PORT = 7007
SILENCE_S = 0.7

with socket.socket(type=socket.SOCK_DGRAM) as link:
    if len(sys.argv) == 1:
        link.bind(("", PORT))
        print("ready", flush=True)
        while True:
            data, sender = link.recvfrom(2_048)
            link.sendto(data[:8], sender)
    address, count, size_bytes = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    for _ in range(count):
        link.sendto(struct.pack("d", time.monotonic()).ljust(size_bytes), (address, PORT))
    link.settimeout(SILENCE_S)
    trips_ms = []
    with suppress(TimeoutError):
        while len(trips_ms) < count:
            [sent] = struct.unpack("d", link.recv(8))
            trips_ms.append(1_000 * (time.monotonic() - sent))
    print(json.dumps(trips_ms))
