"""An archive for tests that keep everything in memory."""


class EmptyArchive:
    def batch(self, digest: bytes) -> bytes | None:
        return None

    def block(self, block_id: bytes) -> bytes | None:
        return None

    def final_block(self, height: int) -> bytes | None:
        return None

    def finalisation(self, height: int) -> bytes | None:
        return None

    def receipts(self, height: int) -> bytes | None:
        return None
