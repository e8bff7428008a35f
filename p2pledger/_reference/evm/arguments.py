"""The checks of a call and of the host's answers, for both interpreters: a wrong type raises TypeError, a wrong size
ValueError."""

from p2pledger._reference.evm.values import MAX_GAS, AccountState, Environment, Message

_NUMBERS = "timestamp", "number", "chain_id", "gas_price", "gas_limit", "base_fee", "blob_base_fee", "prevrandao"


def check_bytes(value: object, name: str, width: int | None = None) -> bytes:
    if type(value) is not bytes:
        raise TypeError(f"{name} must be bytes, not {type(value).__name__}")
    if width is not None and len(value) != width:
        raise ValueError(f"{name} must have {width} bytes, not {len(value)}")
    return value


def _check_number(value: object, name: str, most: int = 2**256 - 1) -> None:
    if not isinstance(value, int):
        raise TypeError(f"{name} must be an int, not {type(value).__name__}")
    if not 0 <= value <= most:
        raise ValueError(f"{name} must be 0 .. 2^{most.bit_length()} - 1")


def check_call(environment: object, message: object) -> None:
    if not isinstance(environment, Environment) or not isinstance(message, Message):
        raise TypeError("a call needs an Environment and a Message")
    for name in _NUMBERS:
        _check_number(getattr(environment, name), name)
    check_bytes(environment.coinbase, "coinbase", 20)
    check_bytes(message.sender, "sender", 20)
    check_bytes(message.target, "target", 20)
    check_bytes(message.data, "data")
    _check_number(message.gas, "gas", MAX_GAS)
    _check_number(message.value, "value")
    if message.code is not None:
        check_bytes(message.code, "code")


def check_account(account: AccountState) -> AccountState:
    if not isinstance(account, AccountState):
        raise TypeError(f"an account must be an AccountState, not {type(account).__name__}")
    check_bytes(account.code, "an account's code")
    _check_number(account.balance, "an account's balance")
    return account


def check_system_answer(answer: tuple[bool, int, bytes]) -> tuple[bool, int, bytes]:
    """Check the host's answer to a system call, and return it with its gas capped to fit 64 bits.

    The cap changes no outcome, since any gas above ``MAX_GAS`` is out of gas.
    """
    has_succeeded, gas, output = answer
    _check_number(gas, "the gas of a system call")
    return bool(has_succeeded), min(gas, MAX_GAS + 1), check_bytes(output, "the output of a system call")
