"""The operations of programs, and their limits. Specification: docs/reference/protocol/programs.md."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Final

from p2pledger.primitives.chain.parameters import CALL_WORK, MAX_GAS, WAKE_UP_GAS
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import object_id
from p2pledger.primitives.schema.field_types import Account, Amount, AssetName, Digest, Salt
from p2pledger.primitives.schema.properties import ArticleTerms, Command, Role, Work
from p2pledger.primitives.schema.schemas import OPTIONAL, Operation, SchemaRecord, within, zero_is

ADDRESS_BYTES: Final = 20
DEFAULT_GAS: Final = 1_000_000
MAX_CODE_BYTES: Final = 24_576
MAX_DATA_BYTES: Final = 16_384
MAX_FILE_BYTES: Final = 61_440
MAX_ALLOWANCES: Final = 8
MAX_PROGRAMS: Final = 256
"""The maximum number of unfinished programs of one party."""
MAX_SLOTS: Final = 262_144
"""The maximum number of storage slots that one party may reserve for its programs."""


def address_of(account: bytes) -> bytes:
    """Return the address by which programs know an account or another program."""
    return account[:ADDRESS_BYTES]


@dataclass(frozen=True, slots=True)
class Allowance(SchemaRecord):
    """The most that a program may take of one asset during one call."""

    asset: AssetName
    amount: Amount


Allowances = Annotated[tuple[Allowance, ...], within(0, MAX_ALLOWANCES)]
Slots = Annotated[int, within(0, MAX_SLOTS)]


_CALLING_ARTICLE: Final = ArticleTerms(49, "owners call programs")


@dataclass(frozen=True, slots=True)
class DeployProgram(Operation):
    """Deploys a program of EVM bytecode. It gets an account of the deployer's party, which only its code controls."""

    code: ClassVar[int] = 217
    rules_version: ClassVar[int] = 5
    article = ArticleTerms(
        48,
        "institutions deploy programs",
        roles=(Role.OPERATOR, Role.DEPOSITORY, Role.VENUE, Role.ISSUER, Role.BANK, Role.BROKER),
    )
    command = Command("program raw deploy", "Deploy compiled bytecode.")
    work = Work(15_000, per_byte=3)  # It reads rows that its bytes do not show.

    by: Account
    """The deployer. The constructor sees it as the caller."""
    salt: Salt
    name: Annotated[str, within(1, 64)]
    """The program's display name. It need not be unique."""
    bytecode: Annotated[bytes, within(1, 2 * MAX_CODE_BYTES)]
    """The creation code, followed by the constructor's arguments. It returns the program's code."""
    gas: Annotated[int, within(1, MAX_GAS)] = MAX_GAS
    """The gas limit."""
    allowances: Allowances = ()
    """The most that the constructor may take from the deployer."""
    slots: Slots = 1_024
    """The storage slots of 32 bytes that are reserved for the program."""
    source: Annotated[Digest, OPTIONAL] = b""
    """The SHA-256 of the source file."""
    abi: Annotated[Digest, OPTIONAL] = b""
    """The SHA-256 of the ABI file."""
    compiler: Annotated[str, within(0, 64)] = ""
    """The compiler and its version, such as `vyper 0.4.3`."""

    @property
    def id(self) -> bytes:
        """The identifier of the program, which is also that of its account."""
        return object_id(self.code, self.by, self.salt)


@dataclass(frozen=True, slots=True)
class CallProgram(Operation):
    """Calls a program. It can take from the caller only what the allowances state, and only during this call."""

    code: ClassVar[int] = 218
    rules_version: ClassVar[int] = 5
    article = _CALLING_ARTICLE
    command = Command("program raw call", "Call a program with encoded data.")
    work = Work(CALL_WORK)

    by: Account
    """The caller."""
    program: Account
    """The program's account."""
    data: Annotated[bytes, within(0, MAX_DATA_BYTES)] = b""
    """The function's selector and arguments, in ABI coding."""
    gas: Annotated[int, within(1, MAX_GAS)] = DEFAULT_GAS
    """The gas limit."""
    allowances: Allowances = ()
    """The most that the program may take from the caller."""

    def is_allowed_for_expelled(self, signer: bytes) -> bool:
        return not self.allowances  # It may collect what a program owes it, but pays nothing in.


@dataclass(frozen=True, slots=True)
class PublishProgramFile(Operation):
    """Publishes a program's source or ABI on the ledger. The file must have the hash that was given at deployment."""

    code: ClassVar[int] = 219
    rules_version: ClassVar[int] = 5
    article = _CALLING_ARTICLE
    command = Command("program raw publish", "Publish a program's source or ABI.")
    work = Work(1_500, per_byte=3)
    winds_down = True

    by: Account
    """Any account."""
    program: Account
    """The program's account."""
    content: Annotated[bytes, within(1, MAX_FILE_BYTES)]
    """The content of the source or ABI file."""


@dataclass(frozen=True, slots=True)
class WakeProgram(Operation):
    """Retries a program's failed scheduled run (wake-up) now, instead of waiting for the ledger's next attempt."""

    code: ClassVar[int] = 220
    rules_version: ClassVar[int] = 5
    article = _CALLING_ARTICLE
    command = Command("program raw wake", "Retry a program's failed wake-up.")
    work = Work(1_500)
    winds_down = True

    by: Account
    """Any account. The program is not told who sent the operation."""
    program: Account
    """The program's account."""
    gas: Annotated[int, within(WAKE_UP_GAS, MAX_GAS)] = MAX_GAS
    """The gas limit."""


@dataclass(frozen=True, slots=True)
class GrowProgram(Operation):
    """Reserves more storage for a program. A reservation never shrinks."""

    code: ClassVar[int] = 221
    rules_version: ClassVar[int] = 5
    article = _CALLING_ARTICLE
    command = Command("program raw grow", "Reserve more storage for a program.")
    winds_down = True

    by: Account
    """An account of the deployer's party."""
    program: Account
    """The program's account."""
    slots: Slots
    """The new number of reserved slots."""


@dataclass(frozen=True, slots=True)
class SweepProgram(Operation):
    """Moves a finished program's free units of one asset to the heir that the program has named. Signed by the heir."""

    code: ClassVar[int] = 222
    rules_version: ClassVar[int] = 5
    article = _CALLING_ARTICLE
    command = Command("program raw sweep", "Collect the units of a finished program.")
    winds_down = True

    by: Account
    """The heir: the account that the program named when it finished."""
    program: Account
    """The program's account."""
    asset: AssetName
    amount: Annotated[Amount, zero_is("all")] = 0
    """The amount to move. `all` moves the free units that no regulatory order holds."""


PROGRAM_OPERATIONS: Final[tuple[type[Operation], ...]] = (
    DeployProgram,
    CallProgram,
    PublishProgramFile,
    WakeProgram,
    GrowProgram,
    SweepProgram,
)
RunningOperation = DeployProgram | CallProgram | WakeProgram
"""The operations that run a program's code."""
_CODE_RUNNING_OPERATIONS: Final = DeployProgram, CallProgram, WakeProgram


def gas_limit_of(operations: Iterable[Operation]) -> int:
    """Return the sum of the gas limits of a transaction's operations."""
    return sum([each.gas for each in operations if isinstance(each, _CODE_RUNNING_OPERATIONS)])
