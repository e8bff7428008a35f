# pragma version 0.4.3
"""
@title Revenue share
@notice A company deploys it, and has its revenue paid into the program's account, by transfer or by `pay_in`.
        Its backers get a share of that revenue, in proportion to their weights, until they have had the cap
        together or the agreement ends. The company gets the rest. The program distributes every `period_days`.
        A payee that the ledger refuses keeps its claim, and holds up nobody else.
        When all backers are paid after the end, the company becomes the heir and sweeps later revenue.
@custom:units amount, cap, revenue, pool, owed, paid: money; share: rate; ends: time
"""

interface Ledger:
    def take(asset: bytes16, amount: uint256): nonpayable
    def pay(asset: bytes16, to: address, amount: uint256): nonpayable
    def holding(asset: bytes16) -> uint256: view
    def encumbered(asset: bytes16) -> uint256: view
    def wake_at(time: uint256): nonpayable
    def finish(heir: address): nonpayable

LEDGER: constant(address) = 0x0000000000000000000000000000000000010000
ONE: constant(uint256) = 10**18
DAY: constant(uint256) = 86_400
MAX_BACKERS: constant(uint256) = 8  # So many payments fit the gas of a wake-up.

struct Backer:
    account: address
    weight: uint256

event Paid:
    payee: indexed(address)
    amount: uint256

event PaymentRefused:
    payee: indexed(address)
    amount: uint256

company: public(immutable(address))
money: public(immutable(bytes16))
share: public(immutable(uint256))
cap: public(immutable(uint256))
ends: public(immutable(uint256))
period_days: public(immutable(uint256))
backers: public(immutable(DynArray[Backer, MAX_BACKERS]))
total_weight: immutable(uint256)

# All sums run from the start, so frequent small distributions lose nothing to rounding.
revenue: public(uint256)
pool: public(uint256)  # The backers' part of the revenue.
paid: public(HashMap[address, uint256])
total_paid: uint256
has_ended: public(bool)
next_due: uint256


@deploy
def __init__(
    money_: bytes16,
    backers_: DynArray[Backer, MAX_BACKERS],
    share_: uint256,
    cap_: uint256,
    ends_: uint256,
    period_days_: uint256,
):
    assert share_ > 0 and share_ <= ONE, "the share must be above 0% and at most 100%"
    assert cap_ > 0, "the cap is zero"
    assert ends_ > block.timestamp, "the end has passed"
    assert period_days_ > 0 and period_days_ <= 366, "the period has 1 to 366 days"
    assert len(backers_) > 0, "there is no backer"
    seen: DynArray[address, MAX_BACKERS] = []
    weights: uint256 = 0
    for backer: Backer in backers_:
        assert backer.account != msg.sender and backer.account not in seen, "an account is named twice"
        assert backer.weight > 0 and backer.weight < 2**64, "a weight is zero or too large"
        extcall Ledger(LEDGER).pay(money_, backer.account, 0)  # It fails if there is no such account.
        seen.append(backer.account)
        weights += backer.weight
    company = msg.sender
    money = money_
    share = share_
    cap = cap_
    ends = ends_
    period_days = period_days_
    backers = backers_
    total_weight = weights
    self._schedule()


@external
def pay_in(amount: uint256):
    """@notice Pay revenue in. A plain transfer to the program's account does the same."""
    extcall Ledger(LEDGER).take(money, amount)


@external
def wake():
    """@notice Distribute. The ledger calls it in each period, and anybody else may call it at any time."""
    self._count()
    held: uint256 = self._held()
    covered: uint256 = self._covered(held)
    for backer: Backer in backers:
        amount: uint256 = self._payable(backer, covered, held)
        if self._try_pay(backer.account, amount):
            held -= amount
    claims: uint256 = self._claims()
    held = self._held()
    self._try_pay(company, held - min(claims, held))
    if self.has_ended and claims == 0:
        extcall Ledger(LEDGER).finish(company)
    else:
        self._schedule()


@external
def collect():
    """@notice A backer takes its own part. It costs little gas, so it works even if a distribution fails."""
    self._count()
    for backer: Backer in backers:
        if backer.account == msg.sender:
            held: uint256 = self._held()
            amount: uint256 = self._payable(backer, self._covered(held), held)
            assert self._try_pay(backer.account, amount), "the ledger refuses the payment"
            return
    raise "only a backer collects"


@external
@view
def owed(account: address) -> uint256:
    """@notice A backer's unpaid part of the revenue that has been counted."""
    for backer: Backer in backers:
        if backer.account == account:
            return self._owed(backer)
    return 0


@internal
def _count():
    if not self.has_ended:
        frozen: uint256 = staticcall Ledger(LEDGER).encumbered(money)
        self.revenue = max(self.revenue, self._held() + frozen + self.total_paid)
        self.pool = min(self.revenue * share // ONE, cap)
        self.has_ended = self.pool == cap or block.timestamp >= ends


@internal
@view
def _owed(backer: Backer) -> uint256:
    return self.pool * backer.weight // total_weight - self.paid[backer.account]


@internal
@view
def _claims() -> uint256:
    """Return the money that is kept from the company. Until the end it includes the backers' rounding remainder."""
    claims: uint256 = 0
    left: uint256 = self.pool
    for backer: Backer in backers:
        claims += self._owed(backer)
        left -= self.paid[backer.account]
    return claims if self.has_ended else left


@internal
@view
def _covered(held: uint256) -> uint256:
    """Return the pool, less what a regulatory order has frozen or taken of it. The backers bear that in proportion."""
    covered: uint256 = held
    for backer: Backer in backers:
        covered += self.paid[backer.account]
    return min(covered, self.pool)


@internal
@view
def _payable(backer: Backer, covered: uint256, held: uint256) -> uint256:
    due: uint256 = covered * backer.weight // total_weight
    return min(due - min(due, self.paid[backer.account]), held)


@internal
def _try_pay(payee: address, amount: uint256) -> bool:
    if amount == 0:
        return True
    data: Bytes[100] = abi_encode(money, payee, amount, method_id=method_id("pay(bytes16,address,uint256)"))
    if not raw_call(LEDGER, data, revert_on_failure=False):
        log PaymentRefused(payee=payee, amount=amount)
        return False
    self.paid[payee] += amount
    self.total_paid += amount
    log Paid(payee=payee, amount=amount)
    return True


@internal
@view
def _held() -> uint256:
    return staticcall Ledger(LEDGER).holding(money)


@internal
def _schedule():
    if block.timestamp >= self.next_due:  # An early call must not put off the next distribution.
        self.next_due = block.timestamp + period_days * DAY
    extcall Ledger(LEDGER).wake_at(self.next_due if self.has_ended else min(self.next_due, ends))
