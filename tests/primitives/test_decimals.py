"""The package's decimal contexts."""

import decimal
from decimal import Decimal

from p2pledger.primitives.decimals import exactly, make_context
from p2pledger.primitives.text.amounts import amount_of
from tests.foreign_values import one_digit_context


def test_a_new_context_ignores_the_applications_defaults():
    with one_digit_context():
        assert make_context(3).divide(2, 3) == Decimal("0.667")


def test_exact_arithmetic_leaves_the_applications_context_unchanged():
    largest = 2**64 - 1
    with one_digit_context():
        assert exactly(lambda amount: amount * amount)(amount_of(largest, 18)) == amount_of(largest**2, 36)
        assert decimal.getcontext().prec == 1
