"""A simulated external signer, which can be slow or away."""

from __future__ import annotations

from dataclasses import dataclass

from p2pledger.primitives.errors import SignerFailed
from p2pledger.primitives.keys import Keypair


@dataclass(slots=True)
class SimulatedSigner:
    """The signer's condition. ``waited_us`` sums the delays, which the simulated machine has to spend."""

    is_away: bool = False
    delay_us: int = 0
    waited_us: int = 0

    def wrap(self, keypair: Keypair) -> Keypair:
        """Return the same key, held by this signer."""
        return _SignerKeypair(keypair.public_key, keypair.seed + keypair.public_key, self)


@dataclass(frozen=True, slots=True, eq=False)
class _SignerKeypair(Keypair):
    signer: SimulatedSigner

    @property
    def signer_fault(self) -> str:
        return "the simulated signer is away" if self.signer.is_away else ""

    @property
    def signing_ms(self) -> int:
        return self.signer.delay_us // 1_000

    def sign(self, message: bytes) -> bytes:
        if self.signer.is_away:
            raise SignerFailed(self.signer_fault)
        self.signer.waited_us += self.signer.delay_us
        return Keypair.sign(self, message)
