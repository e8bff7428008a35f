# pragma version 0.4.3
"""
@title A tip jar
@notice Anybody pays in, and the deployer takes out. Replace it by your own program.
@custom:units amount, total: money
"""

# The ledger's functions. Amounts are smallest units, and times are seconds since 1970.
interface Ledger:
    def take(asset: bytes16, amount: uint256): nonpayable
    def pay(asset: bytes16, to: address, amount: uint256): nonpayable
    def holding(asset: bytes16) -> uint256: view
    def encumbered(asset: bytes16) -> uint256: view
    def allowance(asset: bytes16) -> uint256: view
    def decimals(asset: bytes16) -> uint8: view
    def fixing(publisher: address, name: String[64], time: uint256, as_of: uint256, since: uint256) -> (int256, uint256): view
    def outturn(asset: bytes16, amount: uint256, since: uint256, into: bytes16) -> uint256: view
    def wake_at(time: uint256): nonpayable
    def outage() -> uint256: view
    def finish(heir: address): nonpayable

LEDGER: constant(address) = 0x0000000000000000000000000000000000010000

event Paid:
    payer: indexed(address)
    amount: uint256

owner: public(immutable(address))
money: public(immutable(bytes16))


@deploy
def __init__(money_: bytes16):
    owner = msg.sender
    money = money_


@external
def pay_in(amount: uint256):
    extcall Ledger(LEDGER).take(money, amount)
    log Paid(payer=msg.sender, amount=amount)


@external
def take_out(amount: uint256):
    assert msg.sender == owner, "only the owner takes out"
    extcall Ledger(LEDGER).pay(money, owner, amount)


@external
@view
def total() -> uint256:
    return staticcall Ledger(LEDGER).holding(money)
