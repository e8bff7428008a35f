"""The state machine of the recorded replicas. It imports nothing of any p2pledger version."""


class EntryLog:
    """Keeps each entry's data, and answers with its number."""

    def __init__(self):
        self.restored, self.applied = [], []

    def apply(self, entry):
        self.applied.append(entry.data)
        return b"%d" % (len(self.restored) + len(self.applied))

    def snapshot(self):
        return b" ".join(self.restored + self.applied)

    def restore(self, snapshot):
        self.restored, self.applied = snapshot.split(), []
