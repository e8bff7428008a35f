# pragma version 0.4.3
"""
@title Escrow with an arbiter
@notice The buyer deploys it and pays the price in. The buyer can release the money, and the seller can refund it.
        Until the deadline either can call the arbiter, who then has 30 days to divide it.
        Without a decision in time, the money returns to the buyer.
        If the network is down at a deadline, that deadline moves, once, to a day after the outage.
        While the seller cannot be paid, the program keeps the award and tries again daily.
        Then the buyer becomes its heir, and collects anything left with `p2pledger program sweep`.
@custom:units amount, award, owed, held: money; deadline: time
"""

interface Ledger:
    def take(asset: bytes16, amount: uint256): nonpayable
    def pay(asset: bytes16, to: address, amount: uint256): nonpayable
    def holding(asset: bytes16) -> uint256: view
    def wake_at(time: uint256): nonpayable
    def outage() -> uint256: view
    def finish(heir: address): nonpayable

LEDGER: constant(address) = 0x0000000000000000000000000000000000010000
DAY: constant(uint256) = 86_400
ARBITRATION: constant(uint256) = 30 * DAY

event Disputed:
    by: indexed(address)
    deadline: uint256

event Extended:
    deadline: uint256

event Decided:
    award: uint256

event Paid:
    payee: indexed(address)
    amount: uint256

event PaymentRefused:
    payee: indexed(address)
    amount: uint256

buyer: public(immutable(address))
seller: public(immutable(address))
arbiter: public(immutable(address))
money: public(immutable(bytes16))
amount: public(immutable(uint256))
deadline: public(uint256)
extended_to: uint256
is_disputed: public(bool)
is_decided: public(bool)
owed: public(uint256)  # Awarded to the seller, and not paid yet.


@deploy
def __init__(seller_: address, arbiter_: address, money_: bytes16, amount_: uint256, deadline: uint256):
    assert seller_ != msg.sender and arbiter_ not in [msg.sender, seller_], "it needs three different accounts"
    assert amount_ > 0, "the amount is zero"
    # A currency has three letters. A security can be reorganised, and `amount` would not follow.
    assert convert(money_, uint128) % 2**32 == convert(money_, uint128) % 2**104, "the asset is no money"
    assert deadline > block.timestamp, "the deadline has passed"
    buyer = msg.sender
    seller = seller_
    arbiter = arbiter_
    money = money_
    amount = amount_
    self.deadline = deadline
    extcall Ledger(LEDGER).pay(money_, seller_, 0)  # It moves nothing, but fails if there is no such account.
    extcall Ledger(LEDGER).pay(money_, arbiter_, 0)
    extcall Ledger(LEDGER).take(money_, amount_)
    extcall Ledger(LEDGER).wake_at(deadline)


@external
def release():
    """@notice The buyer gives everything to the seller."""
    assert msg.sender == buyer, "only the buyer releases"
    self._decide(amount)


@external
def refund():
    """@notice The seller gives everything back to the buyer, even an award that could not be paid."""
    assert msg.sender == seller, "only the seller refunds"
    self.is_decided = False
    self._decide(0)


@external
def dispute():
    """@notice Either side calls the arbiter."""
    assert msg.sender in [buyer, seller], "only the buyer or the seller disputes"
    self._extend_after_outage()
    assert not self.is_decided and block.timestamp < self.deadline, "it is too late"
    assert not self.is_disputed, "it is disputed already"
    self.is_disputed = True
    self.deadline = max(self.deadline, block.timestamp + ARBITRATION)
    extcall Ledger(LEDGER).wake_at(self.deadline)
    log Disputed(by=msg.sender, deadline=self.deadline)


@external
def rule(award: uint256):
    """@notice The arbiter awards an amount to the seller, and the rest to the buyer."""
    assert msg.sender == arbiter, "only the arbiter rules"
    assert self.is_disputed, "there is no dispute"
    self._extend_after_outage()
    assert block.timestamp < self.deadline, "it is too late"
    assert award <= amount, "the award exceeds the amount"
    self._decide(award)


@external
def wake():
    """@notice The ledger calls it at the deadline. It only does what is due, so anybody else may call it too."""
    if self.is_decided:
        self._settle()
    elif not self._extend_after_outage():
        assert block.timestamp >= self.deadline, "the deadline has not come"
        self._decide(0)


@external
@view
def held() -> uint256:
    return self._held()


@internal
@view
def _held() -> uint256:
    return staticcall Ledger(LEDGER).holding(money)


@internal
def _extend_after_outage() -> bool:
    if self.is_decided or block.timestamp < self.deadline or self.deadline == self.extended_to:
        return False
    if staticcall Ledger(LEDGER).outage() == 0:
        return False
    self.deadline = block.timestamp + DAY
    self.extended_to = self.deadline
    extcall Ledger(LEDGER).wake_at(self.deadline)
    log Extended(deadline=self.deadline)
    return True


@internal
def _decide(award: uint256):
    assert not self.is_decided, "it is decided already"
    self.is_decided = True
    self.owed = award
    log Decided(award=award)
    self._settle()


@internal
def _settle():
    # A regulatory order against the buyer can freeze or take the program's money. The seller ranks first.
    held: uint256 = self._held()
    part: uint256 = min(self.owed, held)
    if self._try_pay(seller, part):
        self.owed -= part
    self._try_pay(buyer, held - part)
    if self.owed == 0:
        extcall Ledger(LEDGER).finish(buyer)
    else:
        extcall Ledger(LEDGER).wake_at(block.timestamp + DAY)


@internal
def _try_pay(payee: address, units: uint256) -> bool:
    if units == 0:
        return True
    data: Bytes[100] = abi_encode(money, payee, units, method_id=method_id("pay(bytes16,address,uint256)"))
    if raw_call(LEDGER, data, revert_on_failure=False):
        log Paid(payee=payee, amount=units)
        return True
    log PaymentRefused(payee=payee, amount=units)
    return False
