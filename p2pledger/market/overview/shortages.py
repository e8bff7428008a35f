"""The view of shortages by account, asset and amount. A refusal or status code gives no such detail."""

from __future__ import annotations

from p2pledger.engine.ledger.books import Books
from p2pledger.market.catalogue import RULES
from p2pledger.market.reading.access import NoView, Reading, operations_of
from p2pledger.market.reading.shortfalls import short_line
from p2pledger.market.rule import BlockContext, Refused
from p2pledger.primitives.chain.parameters import MAX_GAS
from p2pledger.primitives.codec import Fields
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.market.programs import gas_limit_of
from p2pledger.primitives.responses.views import Shortages


def shortages(read: Reading, fields: Fields) -> Shortages:
    """Simulate operations as one transaction, and return the shortage of units that would make it fail, if any.

    The reader must have access to all accounts that send the operations, since the result would reveal their holdings.
    """
    operations = list(operations_of(fields))
    books, now = Books(read.version), read.block
    most = now.spec.parameters.max_operations
    if len(operations) > most:
        raise NoView("bad_arguments", f"a transaction may have at most {most} operations")
    if gas_limit_of(operations) > MAX_GAS:
        raise NoView("bad_arguments", f"the gas limits of a transaction may total at most {MAX_GAS} gas")
    block = BlockContext(now.height + 1, now.time_ms + 1, now.spec, now.rules_version)
    try:
        # As in a block, the signers of all operations are determined before any is executed.
        signers = [account for each in operations for account in RULES[type(each)].must_sign(books, each)]
        if not all(map(read.scope.may_read, signers)):
            return Shortages(())
        for operation in operations:
            RULES[type(operation)].execute(books, operation, block)
    except Refused as refusal:
        if refusal.missing is not None and read.scope.may_read(*refusal.missing[:2]):
            return Shortages((short_line(read, *refusal.missing),))
    except InvalidInput as error:  # It would stop the node; other errors only fail the query.
        raise RuntimeError("a ledger rule failed unexpectedly") from error
    return Shortages(())
