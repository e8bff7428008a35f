"""A state machine that keeps what it was given."""


class Journal:
    """``lines`` is the state, and ``entries`` has what this instance has applied. A result is the line's number."""

    def __init__(self):
        self.lines, self.entries = [], []

    def apply(self, entry):
        self.entries.append(entry)
        self.lines.append(entry.data)
        return b"%d" % len(self.lines)

    def snapshot(self):
        return "".join(f"{line.hex()}\n" for line in self.lines).encode()

    def restore(self, snapshot):
        self.lines = [bytes.fromhex(line) for line in snapshot.decode().split("\n")[:-1]]


class Faulty(Journal):
    def apply(self, entry):
        result = super().apply(entry)
        return result if entry.data != b"poison" else 1 / 0
