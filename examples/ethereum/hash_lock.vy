# pragma version 0.4.3
"""
@title Hash locks for ERC-20 tokens
@notice A lock pays its payee if the secret is revealed by the deadline, and otherwise its payer.
        Its key is the hash of all its terms, so a lock with any other term is not found.
"""

from ethereum.ercs import IERC20

struct Lock:
    payer: address
    payee: address
    token: address
    amount: uint256
    secret_hash: bytes32  # SHA-256, as on the ledger
    deadline_s: uint256

flag Status:
    OPEN
    CLAIMED
    ENDED

statuses: HashMap[bytes32, Status]
secrets: HashMap[bytes32, bytes32]


@external
@nonreentrant
def open(lock: Lock):
    key: bytes32 = keccak256(abi_encode(lock))
    assert msg.sender == lock.payer, "not the payer"
    assert self.statuses[key] == empty(Status), "exists"
    assert block.timestamp <= lock.deadline_s, "late"
    token: IERC20 = IERC20(lock.token)
    before: uint256 = staticcall token.balanceOf(self)
    assert extcall token.transferFrom(msg.sender, self, lock.amount, default_return_value=True), "not paid"
    assert staticcall token.balanceOf(self) == before + lock.amount, "the token takes a fee"
    self.statuses[key] = Status.OPEN


@external
@nonreentrant
def claim(lock: Lock, secret: bytes32):
    """
    @notice Moves no tokens, so that a paused token cannot undo a claim whose secret is public.
    """
    key: bytes32 = keccak256(abi_encode(lock))
    assert self.statuses[key] == Status.OPEN, "not open"
    assert block.timestamp <= lock.deadline_s, "late"
    assert sha256(secret) == lock.secret_hash, "wrong secret"
    self.statuses[key] = Status.CLAIMED
    self.secrets[key] = secret


@external
@nonreentrant
def withdraw(lock: Lock):
    key: bytes32 = keccak256(abi_encode(lock))
    receiver: address = lock.payee
    if self.statuses[key] != Status.CLAIMED:
        assert self.statuses[key] == Status.OPEN, "not open"
        assert block.timestamp > lock.deadline_s, "early"
        receiver = lock.payer
    self.statuses[key] = Status.ENDED
    assert extcall IERC20(lock.token).transfer(receiver, lock.amount, default_return_value=True), "not paid"


@external
@view
def read(lock: Lock) -> (Status, bytes32):
    key: bytes32 = keccak256(abi_encode(lock))
    return self.statuses[key], self.secrets[key]
