# pragma version 0.4.3
"""
@title Autocallable note with memory coupons
@notice The issuer deploys it and pays in all coupons. The strike is the underlying's latest published price.
        The investor has two days to pay in the notional, which stays in the program. Nobody needs to call it again.
        After each observation date (a UTC day), that day's price is compared with the strike:
        at the barrier or above, the coupon is paid, with all that were missed;
        at the trigger or above, the note is called and repays the notional.
        After the last date it repays the notional, or below the barrier the notional times price over strike.
        The issuer gets the rest.
        Without a price for the date, the first one of the next five days counts, and then the last one before.
        A correction counts if it is made by the end of the observed day, or for a late price before it is used.
        After an outage of the network, the publisher first gets a day to supply a missing price.
        If the underlying is named after an asset, a split or a stock dividend adjusts the strike.
        A merger or a spin-off ends the note after the observations up to its record date. It repays as at maturity,
        at the last price up to that date, but without a coupon. Before rules version 6 the ledger voids these prices,
        and the note ends at the last one that it has read.
        A refused payment to the investor is tried again daily. After the last one, the issuer becomes the heir.
@custom:units notional, coupon, amount, owed, redemption: money; strike, last_price, price: price;
        trigger, barrier: rate; dates, date, schedule, offer_ends, record_date: time
"""

interface Ledger:
    def take(asset: bytes16, amount: uint256): nonpayable
    def pay(asset: bytes16, to: address, amount: uint256): nonpayable
    def holding(asset: bytes16) -> uint256: view
    def price(publisher: address, name: String[64], time: uint256) -> (int256, uint256): view
    def wake_at(time: uint256): nonpayable
    def outage() -> uint256: view
    def finish(heir: address): nonpayable

LEDGER: constant(address) = 0x0000000000000000000000000000000000010000
ONE: constant(uint256) = 10**18
HOUR: constant(uint256) = 3_600
DAY: constant(uint256) = 86_400
OFFER: constant(uint256) = 2 * DAY
GRACE_DAYS: constant(uint256) = 5
LONG_STOP: constant(uint256) = 30 * DAY
MAX_DATES: constant(uint256) = 40
MAX_PRICE: constant(int256) = 10**36  # So that no product overflows.

event Subscribed:
    amount: uint256

event StrikeAdjusted:
    strike: uint256

event Observed:
    date: uint256
    price: uint256
    coupon: uint256

event Ended:
    reason: String[16]
    redemption: uint256

event Paid:
    payee: indexed(address)
    amount: uint256

event PaymentRefused:
    payee: indexed(address)
    amount: uint256

issuer: public(immutable(address))
investor: public(immutable(address))
money: public(immutable(bytes16))
notional: public(immutable(uint256))
coupon: public(immutable(uint256))
publisher: public(immutable(address))
underlying: public(immutable(String[64]))
trigger: public(immutable(uint256))
barrier: public(immutable(uint256))
offer_ends: public(immutable(uint256))
dates: DynArray[uint256, MAX_DATES]

strike: public(uint256)
last_price: public(uint256)
last_day: uint256
waits_until: uint256  # For the prices that an outage has kept out.
is_subscribed: public(bool)
has_ended: public(bool)
record_date: public(uint256)  # Of the merger or spin-off that ends the note.
observations: public(uint256)
coupons_earned: public(uint256)
owed: public(uint256)  # Due to the investor, and not paid yet.


@deploy
def __init__(
    investor_: address,
    money_: bytes16,
    notional_: uint256,
    coupon_: uint256,
    publisher_: address,
    underlying_: String[64],
    trigger_: uint256,
    barrier_: uint256,
    dates: DynArray[uint256, MAX_DATES],
):
    assert investor_ != msg.sender, "the issuer cannot be the investor"
    assert notional_ > 0 and notional_ < 2**64, "the notional is zero or too large"
    assert barrier_ <= min(trigger_, ONE), "the barrier is above the trigger or the strike"
    assert trigger_ <= 10 * ONE, "the trigger is above 1000%"
    assert len(dates) > 0, "there is no observation date"
    issuer = msg.sender
    investor = investor_
    money = money_
    notional = notional_
    coupon = coupon_
    publisher = publisher_
    underlying = underlying_
    trigger = trigger_
    barrier = barrier_
    offer_ends = block.timestamp + OFFER

    earliest: uint256 = offer_ends // DAY * DAY
    for date: uint256 in dates:
        assert date % DAY == 0, "an observation date has a time of day"
        assert date >= earliest, "the dates must ascend, from the day after tomorrow"
        self.dates.append(date)
        earliest = date + DAY

    self.last_price, self.last_day = self._price(block.timestamp)
    assert self.last_price > 0, "no price of the underlying is published"
    assert self.last_day + (GRACE_DAYS + 1) * DAY > block.timestamp, "the latest price is stale"
    self.strike = self._corrected(self.last_price, self.last_day, 0)
    assert self.strike > 0, "no price of the underlying is published"
    extcall Ledger(LEDGER).pay(money_, investor_, 0)  # It moves nothing, but fails if there is no such account.
    extcall Ledger(LEDGER).take(money_, coupon_ * len(dates))
    self._wake_tomorrow()


@external
def subscribe():
    """@notice The investor pays in the notional."""
    assert msg.sender == investor, "only the investor subscribes"
    assert not self.is_subscribed, "it is subscribed already"
    assert not self.has_ended and block.timestamp < offer_ends, "the offer has ended"
    assert self._held() >= coupon * len(self.dates), "the coupons are not covered"
    self.is_subscribed = True
    extcall Ledger(LEDGER).take(money, notional)
    log Subscribed(amount=notional)


@external
def cancel():
    """@notice The issuer withdraws an offer that is not subscribed."""
    assert msg.sender == issuer, "only the issuer cancels"
    assert not self.is_subscribed and not self.has_ended, "the offer has ended"
    self._end("cancelled", 0)
    self._settle()


@external
def wake():
    """@notice The ledger calls it every day. It only does what is due, so anybody else may call it too."""
    if not self.has_ended:
        if staticcall Ledger(LEDGER).outage() > HOUR and block.timestamp >= self.waits_until + DAY:
            self.waits_until = block.timestamp + DAY
        is_comparable: bool = self._follow_price()
        if not self.is_subscribed:
            if block.timestamp >= offer_ends or not is_comparable:
                self._end("lapsed", 0)
        elif not is_comparable:
            if self.record_date == 0:
                self.record_date = self._final_price(self.last_day, self.last_day)[2]
                if self.record_date != 0:
                    extcall Ledger(LEDGER).wake_at(block.timestamp + 1)
                    return
            self._end("reorganised", self._redemption(self._corrected(self.last_price, self.last_day, 0)))
        elif self.record_date != 0 and self.record_date < self.dates[self.observations]:
            if block.timestamp >= max(self.record_date + DAY, self.waits_until):
                self._end("reorganised", self._redemption(self._corrected(self.last_price, self.last_day, 0)))
        elif self._observe() and not self.has_ended:
            self._try_owed()
            extcall Ledger(LEDGER).wake_at(block.timestamp + 1)  # After a delay, the next date may be due too.
            return
    self._settle()


@external
def wind_up():
    """@notice If wake-ups keep failing, anybody ends the note 30 days after its last date, at the last price."""
    assert block.timestamp >= self.dates[len(self.dates) - 1] + LONG_STOP, "it is too early"
    if not self.has_ended:
        self._end("wound up", self._redemption(self.last_price) if self.is_subscribed else 0)
    self._settle()


@external
@view
def schedule() -> DynArray[uint256, MAX_DATES]:
    return self.dates


@internal
@view
def _price(time: uint256) -> (uint256, uint256):
    """Return the latest price up to a day as first published, for today's units, and its day, or 0 if there is none.

    After a merger or a spin-off, the prices and the units are those up to its record date.
    """
    price: int256 = 0
    day: uint256 = 0
    record_date: uint256 = self.record_date
    selector: Bytes[4] = method_id("first_price(address,string,uint256,uint256)")
    data: Bytes[228] = concat(selector, abi_encode(publisher, underlying, time, record_date))
    is_answered: bool = False
    answer: Bytes[64] = b""
    is_answered, answer = raw_call(LEDGER, data, max_outsize=64, is_static_call=True, revert_on_failure=False)
    assert len(answer) > 0, "out of gas"
    if is_answered:
        price, day = abi_decode(answer, (int256, uint256))
    elif record_date == 0:  # Before rules version 10, these two functions ignore corrections.
        price, day = staticcall Ledger(LEDGER).price(publisher, underlying, time)
    else:
        price, day, record_date = self._final_price(time, record_date)
    return convert(max(0, min(price, MAX_PRICE)), uint256), day


@internal
@view
def _final_price(time: uint256, since: uint256) -> (int256, uint256, uint256):
    """Return a price as it was before a merger or a spin-off, its day, and the record date. Older rules give zeros."""
    selector: Bytes[4] = method_id("final_price(address,string,uint256,uint256)")
    data: Bytes[228] = concat(selector, abi_encode(publisher, underlying, time, since))
    is_answered: bool = False
    answer: Bytes[96] = b""
    is_answered, answer = raw_call(LEDGER, data, max_outsize=96, is_static_call=True, revert_on_failure=False)
    if not is_answered:
        assert len(answer) > 0, "out of gas"  # A caller must not end the note by starving this call.
        return 0, 0, 0
    return abi_decode(answer, (int256, uint256, uint256))


@internal
@view
def _corrected(price: uint256, day: uint256, cut_off: uint256) -> uint256:
    """Return a day's price as corrected before a time, or until now if it came later. Older rules correct nothing."""
    selector: Bytes[4] = method_id("fixing(address,string,uint256,uint256,uint256)")
    for as_of: uint256 in [cut_off, 0]:
        data: Bytes[260] = concat(selector, abi_encode(publisher, underlying, day, as_of, self.record_date))
        is_answered: bool = False
        answer: Bytes[64] = b""
        is_answered, answer = raw_call(LEDGER, data, max_outsize=64, is_static_call=True, revert_on_failure=False)
        if not is_answered:
            assert len(answer) > 0, "out of gas"
            break
        found: int256 = 0
        found_day: uint256 = 0
        found, found_day = abi_decode(answer, (int256, uint256))
        if found_day == day:
            return convert(max(0, min(found, MAX_PRICE)), uint256)
    return price


@internal
def _follow_price() -> bool:
    """
    The ledger restates old prices after a split, and voids them after a merger or a spin-off. So a change in a price
    that was read before is the adjustment. It is read daily, because old prices leave the ledger's state.
    """
    price: uint256 = 0
    day: uint256 = 0
    price, day = self._price(self.last_day)
    if day != self.last_day:
        return False
    if price != self.last_price and self.last_price > 0:
        self.strike = max(1, min(self.strike * price // self.last_price, convert(MAX_PRICE, uint256)))
        self.last_price = price
        log StrikeAdjusted(strike=self.strike)
    price, day = self._price(block.timestamp)
    if day > self.last_day:
        self.last_price = price
        self.last_day = day
    return True


@internal
def _observe() -> bool:
    """Apply the next observation, if its day has ended and its price is known."""
    date: uint256 = self.dates[self.observations]
    price: uint256 = self.last_price
    price_day: uint256 = self.last_day
    for delay: uint256 in range(GRACE_DAYS + 1):
        if block.timestamp < date + (delay + 1) * DAY:
            return False
        found: uint256 = 0
        day: uint256 = 0
        found, day = self._price(date + delay * DAY)
        if day != 0:
            price = found
            price_day = day
        if day >= date:
            break
        if block.timestamp < self.waits_until:
            return False
        if date + delay * DAY == self.record_date:
            break

    price = self._corrected(price, price_day, max(date, price_day) + DAY)
    self.observations += 1
    earned: uint256 = 0
    if price * ONE >= self.strike * barrier:
        earned = coupon * (self.observations - self.coupons_earned)
        self.coupons_earned = self.observations
        self.owed += earned
    log Observed(date=date, price=price, coupon=earned)
    if self.observations == len(self.dates):
        self._end("matured", self._redemption(price))
    elif price * ONE >= self.strike * trigger:
        self._end("called", notional)
    return True


@internal
@view
def _redemption(price: uint256) -> uint256:
    return notional if price * ONE >= self.strike * barrier else notional * price // self.strike


@internal
def _end(reason: String[16], redemption: uint256):
    self.has_ended = True
    self.owed += redemption
    log Ended(reason=reason, redemption=redemption)


@internal
def _settle():
    """Pay all that is due. The investor ranks before the issuer."""
    self._try_owed()
    if self.has_ended:
        held: uint256 = self._held()
        self._try_pay(issuer, held - min(self.owed, held))
        if self.owed == 0:
            extcall Ledger(LEDGER).finish(issuer)
            return
    self._wake_tomorrow()


@internal
def _try_owed():
    # A regulatory order against the issuer can freeze or take some, so it may hold less than it owes.
    amount: uint256 = min(self.owed, self._held())
    if self._try_pay(investor, amount):
        self.owed -= amount


@internal
def _try_pay(payee: address, amount: uint256) -> bool:
    if amount == 0:
        return True
    data: Bytes[100] = abi_encode(money, payee, amount, method_id=method_id("pay(bytes16,address,uint256)"))
    if raw_call(LEDGER, data, revert_on_failure=False):
        log Paid(payee=payee, amount=amount)
        return True
    log PaymentRefused(payee=payee, amount=amount)
    return False


@internal
@view
def _held() -> uint256:
    return staticcall Ledger(LEDGER).holding(money)


@internal
def _wake_tomorrow():
    extcall Ledger(LEDGER).wake_at((block.timestamp // DAY + 1) * DAY)
