"""An application's own numbers, arrays and decimal context."""

import ctypes
import decimal
from contextlib import contextmanager


class Int64:
    """An integer that, like NumPy's, is not an int. It has no arithmetic, so code that does not convert it fails."""

    def __init__(self, value):
        self._value = value

    def __index__(self):
        return self._value


class Text(str):
    """A text that, like an item of a NumPy array, is not a plain str."""


def byte_array(data):
    """Return a buffer that is neither bytes, a bytearray nor a memoryview."""
    return (ctypes.c_uint8 * len(data)).from_buffer_copy(data)


@contextmanager
def one_digit_context():
    """Make decimal arithmetic on more than one digit raise, in this thread and in new ones."""
    default, before = decimal.DefaultContext, decimal.DefaultContext.copy()
    with decimal.localcontext(prec=1, traps=[decimal.Rounded]):
        default.prec, default.traps[decimal.Rounded] = 1, True
        try:
            yield
        finally:
            default.prec, default.traps = before.prec, before.traps
