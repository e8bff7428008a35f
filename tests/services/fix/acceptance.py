"""Plays QuickFIX's acceptance definitions against ``p2pledger fix echo``, over real sockets and in real time.

    python -m tests.services.fix.acceptance FOLDER      (with fix44/, fix50sp2/ and dictionaries/)

The runner shares no code with the product. A message must have the expected tags and values, in any order. Tags 9 and
10 are checked against the bytes, the wording of 58 is free, and 42, 52, 60 and 122 may hold any time.
"""

import re
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path

VERSIONS = ("fix44", "fix50sp2")
TIMES = (b"42", b"52", b"60", b"122")


def completed(line, now_s):
    """A definition's message with its times filled in, and with tags 9 and 10 where they are absent."""

    def timestamp(found):
        return datetime.fromtimestamp(now_s + int(found[1] or 0), UTC).strftime("%Y%m%d-%H:%M:%S").encode()

    line = re.sub(rb"<TIME([+-]\d+)?>", timestamp, line)
    trailer = re.search(rb"(?<=\x01)10=\d+\x01$", line)
    line = line[: trailer.start()] if trailer else line
    if b"\x019=" not in line:
        first, _, body = line.partition(b"\x01")
        line = b"%b\x019=%d\x01%b" % (first, len(body), body)
    return line + (trailer[0] if trailer else b"10=%03d\x01" % (sum(line) % 256))


def comparable(message):
    pairs = (field.split(b"=", 1) for field in message.rstrip(b"\x01").split(b"\x01"))
    return sorted((tag, b"" if tag in TIMES else value) for tag, value in pairs if tag not in (b"9", b"10", b"58"))


class Wire:
    """One connection, cut into messages. Subclasses have ``send``, ``read`` and ``close``."""

    buffer = b""

    def message(self):
        """The next message, or None when the other side has closed."""
        while True:
            head = re.match(rb"8=[^\x01]+\x019=(\d+)\x01", self.buffer)
            if head and len(self.buffer) >= (end := head.end() + int(head[1])) + 7:
                raw, self.buffer = self.buffer[: end + 7], self.buffer[end + 7 :]
                assert raw[end:] == b"10=%03d\x01" % (sum(raw[:end]) % 256), raw
                return raw
            if not (data := self.read()):
                assert not self.buffer, self.buffer
                return None
            self.buffer += data


class SocketWire(Wire):
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        self.send, self.close = self.socket.sendall, self.socket.close

    def read(self):
        try:
            return self.socket.recv(65_536)
        except ConnectionResetError:
            return b""


def play(path, connect, now_s=time.time):
    """Play one definition. Raises AssertionError with the line that failed."""
    wires = {}
    try:
        for number, line in enumerate(path.read_bytes().splitlines(), 1):
            if not (found := re.fullmatch(rb"([iIeE])(?:(\d),)?(.+)", line)):
                assert not line.strip() or line.startswith(b"#"), line
                continue
            action, name, text = found.groups()
            where = f"{path.parent.name}/{path.name}:{number}"
            if action == b"I":
                wires[name].send(completed(text, now_s()))
            elif action == b"E":
                got = wires[name].message()
                assert got, f"{where}: disconnected"
                assert comparable(got) == comparable(text), f"{where}: expected {text}, got {got}"
            elif text == b"CONNECT":
                wires[name] = connect()
            else:
                got = wires[name].message() if action == b"e" else None
                assert got is None, f"{where}: expected a disconnection, got {got}"
                wires.pop(name).close()
    finally:
        for wire in wires.values():
            wire.close()


@contextmanager
def echo_command(*arguments):
    """Run ``p2pledger fix echo`` and yield its port. It must stop cleanly."""
    command = [sys.executable, "-m", "p2pledger", "fix", "echo", "--port", "0", *map(str, arguments)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield int(process.stdout.readline().rsplit(":", 1)[1])
        finally:
            process.terminate()
    assert process.returncode == 0


def play_all(folder, skipped=()):
    """Play both versions at once against one command. Return the number of definitions and the failures."""

    def failures_of(paths):
        for path in paths:
            try:
                play(path, lambda: SocketWire(port))
            except (AssertionError, OSError) as error:
                yield f"{path.name}: {error}"

    paths = [[path for path in sorted((folder / name).glob("*.def")) if path.stem not in skipped] for name in VERSIONS]
    with echo_command("--dictionaries", folder / "dictionaries") as port, ThreadPoolExecutor() as threads:
        failures = [failure for each in threads.map(list, map(failures_of, paths)) for failure in each]
    return sum(map(len, paths)), failures


if __name__ == "__main__":
    count, failed = play_all(Path(sys.argv[1]), sys.argv[2:])
    print(*failed, f"{count - len(failed)} of {count} definitions passed", sep="\n")
    sys.exit(bool(failed) or not count)
