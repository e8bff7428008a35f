"""p2pledger message: import ISO 20022 instructions, write advices and statements, and manage the exceptions queue."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import typer

from p2pledger.cli.options import DEFAULT_DIRECTORY, CsvOption, DirectoryOption, JsonOption, NodeOption, Target
from p2pledger.cli.output import command, counted, echo, emit, one_format
from p2pledger.cli.shared.names import account_named_by, known_names
from p2pledger.cli.shared.report_options import plain, print_lines
from p2pledger.cli.shared.views import AtOption, WhoArgument, source_at
from p2pledger.primitives.errors import InvalidInput, P2PLedgerError
from p2pledger.primitives.text.dates import day_text
from p2pledger.primitives.text.display import escape_invisible

if TYPE_CHECKING:
    from p2pledger.client.api.client import Client
    from p2pledger.primitives.market.definitions import Definition
    from p2pledger.services.iso20022.answering import Answers
    from p2pledger.services.iso20022.entering import Processed
    from p2pledger.services.iso20022.inbox import Inbox, Message


app = typer.Typer(help="Receive and write ISO 20022 messages.", no_args_is_help=True)
out_app = typer.Typer(help="Write advices, confirmations and statements.", no_args_is_help=True)
app.add_typer(out_app, name="out")

_ASK_VOTE_S: Final = 5.0

MemberOption = Annotated[
    str, typer.Option("--as", metavar="NAME", help="Act as this member, using only its key and its messages.")
]
ForOption = Annotated[
    str,
    typer.Option("--for", metavar="WHO", help="The party that receives the message; by default the instructing party."),
]
OutOption = Annotated[Path | None, typer.Option("--out", help="The file to write; by default stdout.")]
InstructionArgument = Annotated[str, typer.Argument(help="A TxId, a reference, or a prefix of an identifier.")]
NumberArgument = Annotated[int, typer.Argument(help="The message's number in the queue.")]


@dataclass(frozen=True, slots=True)
class _Acting(Target):
    member: MemberOption = ""


@dataclass(frozen=True, slots=True)
class _Mailbox:
    """The message inbox as one member may see it.

    With an empty ``member``, it is the operator's view of all messages.
    """

    inbox: Inbox
    member: str
    account: bytes

    def may_see(self, message: Message) -> bool:
        return self.account in (b"", message.account)

    def get(self, number: int) -> Message:
        message = self.inbox.get(number)
        if not self.may_see(message):
            raise InvalidInput(f"message {number} does not belong to {self.member}", code="not_entitled")
        return message

    @property
    def _definitions_file(self) -> Path:
        return self.inbox.path.with_suffix(".definitions")

    def recall_definitions(self) -> tuple[Definition, ...]:
        """Return the rulebook's definitions as last read."""
        from p2pledger.primitives.market.definitions import ISO20022_BYLAW, read_definitions

        path = self._definitions_file
        return read_definitions(ISO20022_BYLAW, path.read_text("ascii", "replace")) if path.exists() else ()

    async def refresh_definitions(self, client: Client) -> tuple[Definition, ...]:
        """Return the rulebook's definitions, and keep them for rejections written while no node answers."""
        from p2pledger.engine.storage.files import write_durably
        from p2pledger.primitives.market.definitions import ISO20022_BYLAW
        from p2pledger.services.definitions import fetch_definitions

        voted = await fetch_definitions(client, ISO20022_BYLAW)
        if voted != self.recall_definitions():
            write_durably(self._definitions_file, "\n".join(map(str, voted)).encode())
        return voted


@contextmanager
def _mailbox(directory: Path, member: str) -> Iterator[_Mailbox]:
    from p2pledger.client.access.remote import load_consortium
    from p2pledger.primitives.names import match_known_name
    from p2pledger.services.iso20022.inbox import Inbox

    consortium = load_consortium(directory)
    member, account = match_known_name(member, consortium.member_keys), consortium.account(member) if member else b""
    with closing(Inbox(directory, consortium.genesis.network_id)) as inbox:
        yield _Mailbox(inbox, member, account)


@app.command("in")
@command
def take(
    paths: Annotated[
        list[Path], typer.Argument(metavar="FILE...", help="Files, folders of .xml files, or - for stdin.")
    ],
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    member: MemberOption = "",
    as_json: JsonOption = False,
) -> None:
    """Enter instructions (sese.023) and cancellations (sese.020).

    A file may hold many messages. A message is entered only once, however often it arrives. Rejected messages go to the
    exceptions queue, with exit code 1. Messages are unsigned, so a directory with several keys needs --as.

    \b
    Example: p2pledger message in sell.xml --as broker-1
    """
    from p2pledger.client.access.remote import load_consortium
    from p2pledger.services.iso20022.bulk import MAX_FILE_BYTES, split
    from p2pledger.services.iso20022.entering import identify_sender
    from p2pledger.services.iso20022.inbox import MAX_BYTES

    identify_sender(member, load_consortium(directory).member_keys)  # Before anything is stored.
    files: list[Path] = []
    for path in paths:
        if str(path) != "-" and not path.exists():
            raise InvalidInput(f"there is no file {path}", hint="Nothing was entered", code="no_file")
        files += sorted(filter(Path.is_file, path.glob("*.[xX][mM][lL]"))) if path.is_dir() else [path]

    def read_messages() -> Iterator[tuple[bytes, str]]:
        for path in files:
            with sys.stdin.buffer if str(path) == "-" else path.open("rb") as file:
                data, source = file.read(MAX_FILE_BYTES + 1), os.fsencode(path.name).decode(errors="replace")
            bodies = split(data)
            for place, body in enumerate(bodies, 1):
                yield body[: MAX_BYTES + 1], f"{source}#{place}" if len(bodies) > 1 else source

    with _mailbox(directory, member) as box:
        _process(box, box.inbox.receive_all(read_messages(), box.member, box.account), directory, node, as_json)


def _process(box: _Mailbox, numbers: Sequence[int], directory: Path, node: str, as_json: bool) -> None:
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.services.iso20022.entering import Gateway
    from p2pledger.services.iso20022.settings import Settings

    done: list[Processed] = []

    def report(processed: Processed) -> None:
        done.append(processed)
        if not as_json:
            print(_outcome_text(processed), flush=True)

    async def run() -> None:
        settings, remote = Settings.load(directory), RemoteNetwork(directory)
        keys = remote.consortium.member_keys
        async with remote.connect(remote.member_if_local(box.member), node) as client:
            if box.member:
                named, own = keys.get(box.member), await remote.keypairs(client, [box.member])
                keys = {box.member if key is named else key.public_key.hex(): key for key in own}
            await box.refresh_definitions(client)
            gateway = await Gateway.open(client, box.inbox, settings, keys, box.member)
            await gateway.process_all(numbers, report)

    try:
        trio.run(run)
    finally:
        if left := len(numbers) - len(done):
            echo(f"{counted(left, 'message')} kept but not processed; continue with: p2pledger message retry --all")
    if as_json:
        lines = [{"outcome": x.outcome, **plain(x.message), "without_effect": list(x.without_effect)} for x in done]
        emit("p2pledger.message.in/1", {"lines": lines})
    elif stored := sorted({path for each in done for path in each.without_effect}):
        echo(f"stored without effect: {', '.join(stored)}")
    if not numbers:
        echo("there is no message to process")
    if any(each.outcome == "entered" for each in done):
        echo("an instruction or cancellation may wait for the counterparty's: see 'message out status'")
    if queued := len({each.message.number for each in done if each.outcome == "queued"}):
        echo(f"{counted(queued, 'message')} in the exceptions queue: p2pledger message queue")
        raise SystemExit(1)


def _outcome_text(done: Processed) -> str:
    message = done.message
    name, instruction = message.tx_id or message.source, f"instruction {message.instruction.hex()[:16]}"
    if done.outcome == "queued":
        return escape_invisible(f"{name}: queued as number {message.number}, {message.code}: {message.reason}")
    outcome = "entered" if done.outcome == "entered" else "duplicate, entered before"
    what = instruction if message.tx_id else f"number {message.number}, a request to cancel {instruction}"
    return escape_invisible(f"{name}: {outcome} as {what}")


@app.command()
@command
def queue(
    with_closed: Annotated[
        bool, typer.Option("--all", help="Include entered, dismissed and replaced messages.")
    ] = False,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    member: MemberOption = "",
    as_json: JsonOption = False,
    as_csv: CsvOption = False,
) -> None:
    """List the messages that were not entered, with the reasons.

    \b
    Example: p2pledger message queue --all
    """
    from p2pledger.services.iso20022.inbox import Message

    hidden = (
        "sender",
        "account",
        "attempts",
        "changed_ms",
        "instruction",
        *(() if with_closed else ("status", "note")),
    )
    with _mailbox(directory, member) as box:
        lines = filter(box.may_see, box.inbox.messages(with_closed=with_closed))
        print_lines(one_format(as_json, as_csv), "message.queue", {}, Message, lines, hidden)


@app.command()
@command
def show(
    number: NumberArgument,
    out: OutOption = None,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    member: MemberOption = "",
) -> None:
    """Write a queued message as received, for correction.

    \b
    Example: p2pledger message show 3 --out sell.xml
    """
    with _mailbox(directory, member) as box:
        _write(box.inbox.body(box.get(number).number), out)


@app.command()
@command
def retry(
    numbers: Annotated[list[int] | None, typer.Argument(help="Message numbers in the queue.")] = None,
    everything: Annotated[bool, typer.Option("--all", help="Retry all open messages.")] = False,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    member: MemberOption = "",
    as_json: JsonOption = False,
) -> None:
    """Retry queued messages.

    \b
    Example: p2pledger message retry 3 4
    """
    if bool(numbers) == everything:
        raise InvalidInput("no message to retry is given", hint="Give numbers, or --all", code="usage")
    with _mailbox(directory, member) as box:
        chosen = list(map(box.get, numbers) if numbers else filter(box.may_see, box.inbox.messages()))
        for message in chosen:
            if message.status not in ("open", "entered"):
                hint = "To enter it anyway, send it again with 'p2pledger message in'"
                raise InvalidInput(f"message {message.number} was {message.status}", hint=hint, code="not_open")
        _process(box, [message.number for message in chosen], directory, node, as_json)


@app.command()
@command
def dismiss(
    numbers: Annotated[list[int], typer.Argument(help="Message numbers in the queue.")],
    note: Annotated[str, typer.Option("--note", help="The reason, which is stored with the message.")] = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    member: MemberOption = "",
    as_json: JsonOption = False,
) -> None:
    """Dismiss queued messages. They stay on record.

    \b
    Example: p2pledger message dismiss 3 --note 'sent in error'
    """
    done = []
    with _mailbox(directory, member) as box:
        for message in [box.get(number) for number in dict.fromkeys(numbers)]:
            done.append(plain(box.inbox.dismiss(message.number, note)))
            echo(f"message {message.number} is dismissed")
    if as_json:
        emit("p2pledger.message.dismiss/1", {"lines": done})


@app.command("example")
@command
def write_example(
    receive: Annotated[bool, typer.Option("--receive", help="Write the buyer's side instead of the seller's.")] = False,
    out: OutOption = None,
) -> None:
    """Write a sese.023 that a new cluster accepts today.

    \b
    Example: p2pledger message example --out sell.xml
    """
    from p2pledger.services.iso20022.example import example

    _write(example(day_text(int(time.time()) // 86_400), delivers=not receive), out)


def _write(data: bytes, out: Path | None) -> None:
    from p2pledger.engine.storage.files import write_output

    if out is not None:
        if not out.parent.is_dir() or (out.exists() and not out.is_file()):
            raise InvalidInput(f"{out} cannot be written", hint="Name a file in a folder that exists", code="no_file")
        write_output(out, data)
    elif sys.stdout.isatty():  # A message from outside must not command a terminal.
        print(*map(escape_invisible, data.decode(errors="replace").expandtabs().splitlines()), sep="\n")
    else:
        sys.stdout.buffer.write(data)
        sys.stdout.buffer.flush()


def _answer[T](make: Callable[[Client, Answers, bytes], Awaitable[T]], who: str, acting: _Acting, at: str) -> T:
    """Return the message that ``make`` writes for the account of ``who``, from the newest or an earlier state."""
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.services.iso20022.answering import Answers
    from p2pledger.services.iso20022.settings import Settings, translated

    async def run(box: _Mailbox) -> T:
        settings, remote = Settings.load(acting.directory), RemoteNetwork(acting.directory)
        async with remote.connect(acting.member, acting.node) as client, source_at(client, at) as requested:
            names = await known_names(client, remote)
            spelling = None if who in names.accounts else translated(settings.accounts, who)
            account = account_named_by(names, settings.accounts.get(who, spelling or who)) if who else b""
            settings = replace(settings, voted=await box.refresh_definitions(client))
            answers = Answers(
                requested,
                box.inbox,
                await settings.with_ledger_face_values(requested),
                names,
                box.may_see,
                remote.ahead_ms(),
            )
            return await make(client, answers, account)

    with _mailbox(acting.directory, acting.member) as box:
        return trio.run(run, box)


@out_app.command()
@command
def status(
    instructions: Annotated[
        list[str], typer.Argument(metavar="INSTRUCTION...", help="TxIds, references, or prefixes of identifiers.")
    ],
    who: ForOption = "",
    out: OutOption = None,
    folder: Annotated[
        Path | None, typer.Option("--folder", help="Write each advice into this folder, as INSTRUCTION.xml.")
    ] = None,
    at: AtOption = "",
    *,
    acting: _Acting,
) -> None:
    """Write status advices (sese.024). Several need --folder, and none is written if one of them is unknown.

    \b
    Examples: p2pledger message out status SELL-1
              p2pledger message out status SELL-1 SELL-2 --folder advices
    """
    if (folder and out) or (not folder and len(instructions) > 1):
        hint = "Give --folder for several advices, or --out for one"
        raise InvalidInput("each advice needs a file of its own", hint=hint, code="usage")
    if folder and not folder.is_dir():
        raise InvalidInput(f"there is no folder {folder}", hint="Name a folder that exists", code="no_file")

    async def make(_: Client, answers: Answers, side: bytes) -> dict[str, bytes]:
        return {each: await answers.status(each, side) for each in dict.fromkeys(instructions)}

    advices = _answer(make, who, acting, at)
    if folder:
        _write_all(advices, folder)
        echo(f"wrote {counted(len(advices), 'status advice')} into {folder}")
    else:
        _write(advices[instructions[0]], out)


def _write_all(messages: dict[str, bytes], folder: Path) -> None:
    from concurrent.futures import ThreadPoolExecutor

    from p2pledger.client.access.keyfiles import key_path

    paths = [key_path(folder, name).with_suffix(".xml") for name in messages]  # A TxId may have a slash.
    with ThreadPoolExecutor(16) as pool:  # The files wait for the disk together.
        list(pool.map(_write, messages.values(), paths))


@out_app.command("rejection")
@command
def write_rejection(
    number: NumberArgument,
    out: OutOption = None,
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    member: MemberOption = "",
) -> None:
    """Write the sese.024 or sese.027 for a queued message.

    \b
    Example: p2pledger message out rejection 3
    """
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.services.iso20022.incoming import cancellation_in
    from p2pledger.services.iso20022.outgoing import cancellation_advice, rejection
    from p2pledger.services.iso20022.settings import Settings

    async def refresh(box: _Mailbox) -> None:
        with suppress(P2PLedgerError), trio.move_on_after(_ASK_VOTE_S):  # A rejection needs no node.
            async with RemoteNetwork(directory).connect(member) as client:
                await box.refresh_definitions(client)

    with _mailbox(directory, member) as box:
        message, request = box.get(number), cancellation_in(box.inbox.body(number))
    if message.instruction:
        answer = f"cancellation {number}" if request else f"status {message.instruction.hex()[:16]}"
        hint = f"Write its status: p2pledger message out {answer}"
        raise InvalidInput(f"message {number} has already been entered on the ledger", hint=hint, code="not_open")
    trio.run(refresh, box)
    settings = replace(Settings.load(directory), voted=box.recall_definitions())
    _write(cancellation_advice(message, request, None, settings) if request else rejection(message, settings), out)


@out_app.command()
@command
def cancellation(number: NumberArgument, out: OutOption = None, *, acting: _Acting) -> None:
    """Write the status of a cancellation request (sese.027).

    \b
    Example: p2pledger message out cancellation 3
    """
    with _mailbox(acting.directory, acting.member) as box:
        message = box.get(number)
    _write(_answer(lambda _, answers, side: answers.cancellation(message), "", acting, ""), out)


@out_app.command()
@command
def confirmation(
    instruction: InstructionArgument,
    part: Annotated[
        int, typer.Option("--part", min=0, help="The part, counted from 1, of an instruction that settles in parts.")
    ] = 0,
    who: ForOption = "",
    out: OutOption = None,
    *,
    acting: _Acting,
) -> None:
    """Write a settlement confirmation (sese.025).

    \b
    Example: p2pledger message out confirmation TRADE-1 --for broker-2
    """
    data = _answer(lambda _, answers, side: answers.confirmation(instruction, side, part), who, acting, "")
    _write(data, out)


@out_app.command()
@command
def holdings(who: WhoArgument, out: OutOption = None, at: AtOption = "", *, acting: _Acting) -> None:
    """Write a statement of holdings (semt.002).

    \b
    Example: p2pledger message out holdings broker-1 --at 2026-03-02
    """
    from p2pledger.primitives.chain.blocks import Block
    from p2pledger.services.iso20022.outgoing import Recipient, statement_of_holdings

    async def make(client: Client, answers: Answers, account: bytes) -> bytes:
        held = await answers.client.positions(account)
        time_ms = held.time_ms or Block.decode((await client.block(held.height)).block).header.time_ms
        recipient = Recipient(account, answers.names, answers.settings)
        return statement_of_holdings(held.statement, held.height, time_ms, recipient)

    _write(_answer(make, who, acting, at), out)


@out_app.command()
@command
def transactions(
    who: WhoArgument,
    first: Annotated[str, typer.Option("--from", metavar="DAY", help="The first day, such as 2026-03-01.")],
    last: Annotated[str, typer.Option("--to", metavar="DAY", help="The last day; by default up to now.")] = "",
    out: OutOption = None,
    *,
    acting: _Acting,
) -> None:
    """Write a statement of transactions (semt.017).

    \b
    Example: p2pledger message out transactions broker-1 --from 2026-03-01 --to 2026-03-31
    """
    from p2pledger.services.iso20022.postings import statement_of_transactions

    async def make(client: Client, answers: Answers, account: bytes) -> bytes:
        return await statement_of_transactions(client, answers, account, first, last)

    _write(_answer(make, who, acting, ""), out)
