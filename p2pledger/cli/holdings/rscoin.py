"""p2pledger money rscoin: a wallet, the central bank's commands, and a mintette."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import asdict, replace
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2pledger.cli.options import (
    DEFAULT_DIRECTORY,
    Common,
    DirectoryOption,
    KeyOption,
    MetricsOption,
    NodeOption,
    Target,
)
from p2pledger.cli.output import Column, command, counted, echo, emit, list_command, print_list
from p2pledger.cli.shared.views import PublicQuery, emit_response
from p2pledger.cli.unfinished import current_command
from p2pledger.primitives.chain.idempotency import NO_KEY
from p2pledger.primitives.errors import InvalidInput

if TYPE_CHECKING:
    from p2pledger.primitives.market.rscoin import MintetteAddress
    from p2pledger.services.rscoin.bank import Bank
    from p2pledger.services.rscoin.party import Party
    from p2pledger.services.rscoin.wallet import Wallet

_Who = Annotated[str, typer.Argument(metavar="WHO", help="The party whose key owns the notes.")]
_Bank = Annotated[str, typer.Argument(metavar="BANK", help="The party that issues the money.")]
_Asset = Annotated[str, typer.Argument(metavar="MONEY", help="A base money, such as CNY@PBOC.")]
_Amount = Annotated[str, typer.Argument(metavar="AMOUNT", help="A decimal amount.")]

_Folder = Annotated[
    Path | None, typer.Option("--folder", metavar="DIR", help="Keep the notes here; by default in DIRECTORY/rscoin.")
]
_Key = Annotated[Path | None, typer.Option("--key", metavar="FILE", help="Use the notes of this former key.")]
_Wait = Annotated[float, typer.Option("--wait", min=0.1, max=3_600, help="Seconds that a mintette may take to answer.")]
_MAX_RECEIPT_BYTES = 65_536


def _as_party[T](who: str, asset: str, target: Target, work: Callable[[Party], Awaitable[T]]) -> T:
    import trio

    from p2pledger.client.access.remote import RemoteNetwork
    from p2pledger.client.api.ledger import Ledger
    from p2pledger.services.rscoin.party import Party

    async def run() -> T:
        remote = RemoteNetwork(target.directory)
        async with remote.connect(remote.member_if_local(who), target.node) as client:
            keypairs = remote.consortium.member_keys.values()
            return await work(await Party.among(Ledger(client, ()), who, asset, keypairs))

    return trio.run(run)


def _with_wallet[T](
    who: str,
    asset: str,
    target: Target,
    folder: Path | None,
    work: Callable[[Wallet], Awaitable[T]],
    key: Path | None = None,
) -> T:
    from p2pledger.client.access.keyfiles import KeyFile
    from p2pledger.services.rscoin.wallet import Wallet

    former, place = KeyFile.load(key).keypair if key else None, folder or target.directory / "rscoin"
    return _as_party(who, asset, target, lambda party: work(Wallet(replace(party, note_key=former), place)))


def _bank(party: Party, directory: Path, folder: Path | None, wait_s: float) -> Bank:
    from p2pledger.services.rscoin.bank import Bank

    return Bank(party, folder or directory / "rscoin", timeout_s=wait_s)


def _report(kind: str, values: dict[str, Any], text: str, as_json: bool) -> None:
    if as_json:
        plain = {name: f"{value:f}" if isinstance(value, Decimal) else value for name, value in values.items()}
        emit(f"p2pledger.money.rscoin.{kind}/1", plain)
    else:
        print(text)


def _require_reached(keys: Sequence[str]) -> None:
    """Exit with a failure if these mintettes lack the period."""
    for key in keys:
        echo(f"mintette {key[:16]} lacks the period: start it, and run 'p2pledger money rscoin resume'")
    if keys:
        raise SystemExit(1)


def _notice(ends_ms: int) -> str:
    day = datetime.fromtimestamp(ends_ms // 1_000, UTC)
    return f"the bank may end the notes from {day:%Y-%m-%d %H:%M} UTC: redeem and collect them before"


def _read_receipt(path: Path) -> bytes:
    from p2pledger.engine.storage.files import read_bounded

    try:
        return read_bounded(path, _MAX_RECEIPT_BYTES)
    except OSError as error:
        why = error.strerror or str(error)
        raise InvalidInput("the receipt cannot be read", where=str(path), why=why, code="bad_receipt") from None


@list_command
def show(asset: _Asset, query: PublicQuery) -> None:
    """Show the current period, its mintettes and the reserve.

    \b
    Example: p2pledger money rscoin show CNY@PBOC
    """
    from p2pledger.primitives.market.rscoin import SHARD_SIZE
    from p2pledger.primitives.names import asset_id
    from p2pledger.primitives.responses.rscoin import RscoinScheme
    from p2pledger.primitives.text.amounts import amount_text

    money = asset_id(asset)
    answer, _ = query.read(lambda client, _: client.view(RscoinScheme, "rscoin", money))
    if query.as_json:
        emit_response("money.rscoin.show", answer)
        return
    scheme = answer.statement
    if not scheme.mintettes:
        echo(f"the notes ended in period {scheme.period}")
        return
    seats = {each.key: (str(at // SHARD_SIZE), f"{each.host}:{each.port}") for at, each in enumerate(scheme.mintettes)}
    columns: tuple[Column[Any], ...] = (
        ("mintette", lambda line: line.key.hex()),
        (">shard", lambda line: seats.get(line.key, ("", ""))[0]),
        ("address", lambda line: seats.get(line.key, ("", ""))[1]),
        ("(expelled for)", lambda line: line.offence),
    )
    print_list(scheme.named, *columns)
    total, reserve = (amount_text(each, scheme.decimals) for each in (scheme.total, scheme.reserve))
    waiting = counted(scheme.entries - scheme.included, "issue or redemption", "issues or redemptions")
    echo(f"period {scheme.period} began with {total} in notes; after {waiting} the reserve is {reserve}")
    if scheme.ends_ms:
        echo(_notice(scheme.ends_ms))


@command
def issue(who: _Who, asset: _Asset, amount: _Amount, once: KeyOption = NO_KEY, *, common: Common) -> None:
    """Lock money in the reserve, for a note that can be spent in the next period.

    \b
    Example: p2pledger money rscoin issue ICBC CNY@PBOC 1000
    """
    once = once or current_command().automatic_key()
    outcome = _with_wallet(who, asset, common, None, lambda wallet: wallet.issue(amount, once=once))
    values = {"transaction": outcome.id.hex(), "height": outcome.height}
    _report(
        "issue", values, f"issued at height {outcome.height}; the note can be spent in the next period", common.as_json
    )


@command
def balance(who: _Who, asset: _Asset, folder: _Folder = None, key: _Key = None, *, common: Common) -> None:
    """Finish pending payments, and show a wallet's notes.

    \b
    Example: p2pledger money rscoin balance ICBC CNY@PBOC
    """
    values = asdict(_with_wallet(who, asset, common, folder, lambda wallet: wallet.balance(), key))
    shown = {name: value for name, value in values.items() if name != "ends_ms"}
    lines = [f"{name:<11} {value:{',f' if isinstance(value, Decimal) else ''}}" for name, value in shown.items()]
    if values["ends_ms"]:
        echo(_notice(values["ends_ms"]))
    _report("balance", values, "\n".join(lines), common.as_json)


@command
def pay(
    who: _Who,
    payee: Annotated[str, typer.Argument(metavar="PAYEE", help="A party, or key:HEX with the key's check digits.")],
    asset: _Asset,
    amount: _Amount,
    once: KeyOption = NO_KEY,
    folder: _Folder = None,
    key: _Key = None,
    *,
    common: Common,
) -> None:
    """Pay with notes, and print the path of the receipt for the payee.

    \b
    Example: p2pledger money rscoin pay ICBC broker-1 CNY@PBOC 12.50 --once invoice-7
    """
    from p2pledger.engine.storage.files import write_output

    once = once or current_command().automatic_key(is_untracked=True)
    paid = _with_wallet(who, asset, common, folder, lambda wallet: wallet.pay(payee, amount, once=once), key)
    path = (folder or common.directory / "rscoin") / f"{paid.id[:16]}.receipt"
    if paid.receipt:
        write_output(path, paid.receipt)
    text = str(path) if paid.receipt else "paid in an earlier period; the payee needs no receipt"
    _report("pay", {"payment": paid.id, "receipt": str(path) if paid.receipt else ""}, text, common.as_json)


@command
def receive(
    who: _Who,
    asset: _Asset,
    file: Annotated[Path, typer.Argument(metavar="RECEIPT", help="The payer's receipt.")],
    folder: _Folder = None,
    *,
    common: Common,
) -> None:
    """Verify a receipt, and take its notes.

    \b
    Example: p2pledger money rscoin receive broker-1 CNY@PBOC invoice-7.receipt
    """
    receipt = _read_receipt(file)
    amount = _with_wallet(who, asset, common, folder, lambda wallet: wallet.receive(receipt))
    _report("receive", {"amount": amount}, f"received {amount:,f}", common.as_json)


@command
def redeem(
    who: _Who, asset: _Asset, amount: _Amount, once: KeyOption = NO_KEY, folder: _Folder = None, *, common: Common
) -> None:
    """Set notes aside, to collect their money in the next period.

    \b
    Example: p2pledger money rscoin redeem broker-1 CNY@PBOC 12.50
    """
    once = once or current_command().automatic_key(is_untracked=True)
    paid = _with_wallet(who, asset, common, folder, lambda wallet: wallet.redeem(amount, once=once))
    _report("redeem", {"payment": paid.id}, "set aside; run 'collect' once the period is closed", common.as_json)


@command
def collect(who: _Who, asset: _Asset, folder: _Folder = None, key: _Key = None, *, common: Common) -> None:
    """Collect the money of redeemed notes on the ledger.

    \b
    Example: p2pledger money rscoin collect broker-1 CNY@PBOC
    """
    amount = _with_wallet(who, asset, common, folder, lambda wallet: wallet.collect(), key)
    _report("collect", {"amount": amount}, f"collected {amount:,f}", common.as_json)


@command
def open_first(
    who: _Bank,
    asset: _Asset,
    mintettes: Annotated[list[str], typer.Argument(metavar="KEY@HOST:PORT...", help="Four mintettes for each shard.")],
    wait_s: _Wait = 20.0,
    folder: _Folder = None,
    *,
    common: Common,
) -> None:
    """As the central bank, open the first period.

    \b
    Example: p2pledger money rscoin open PBOC CNY@PBOC $(cat mintettes.txt)
    """
    unreached = _as_party(
        who, asset, common, lambda party: _bank(party, common.directory, folder, wait_s).open(mintettes)
    )
    _report("open", {"unreached": unreached}, "the period is open", common.as_json)
    _require_reached(unreached)


@command
def close(
    who: _Bank,
    asset: _Asset,
    mintettes: Annotated[
        list[str] | None,
        typer.Option("--mintette", metavar="KEY@HOST:PORT", help="The next period's mintettes; by default the same."),
    ] = None,
    spares: Annotated[
        list[str] | None, typer.Option("--spare", metavar="KEY@HOST:PORT", help="A replacement for an expelled one.")
    ] = None,
    receipts: Annotated[
        list[Path] | None, typer.Option("--receipt", metavar="FILE", help="A receipt to check against the logs.")
    ] = None,
    cover: Annotated[
        str, typer.Option("--cover", metavar="AMOUNT", help="The most that the bank pays to honour double spends.")
    ] = "0",
    force: Annotated[bool, typer.Option("--force", help="Close without enough logs. It can lose payments.")] = False,
    wait_s: _Wait = 20.0,
    folder: _Folder = None,
    *,
    common: Common,
) -> None:
    """As the central bank, audit the period, expel its cheats, and open the next.

    \b
    Example: p2pledger money rscoin close PBOC CNY@PBOC
    """
    shown = [_read_receipt(path) for path in receipts or ()]
    closing = _as_party(
        who,
        asset,
        common,
        lambda party: _bank(party, common.directory, folder, wait_s).close(
            mintettes=mintettes or (), spares=spares or (), receipts=shown, cover=cover, force=force
        ),
    )
    lines = [
        f"period {closing.period} closed with {counted(closing.payments, 'payment')}",
        *(f"expelled  {key}: {offence}" for key, offence in closing.expelled.items()),
        *(f"silent    {key}" for key in closing.silent),
        *(f"void      {payment}" for payment in closing.void),
        *[f"covered   {closing.covered:,f}"] * bool(closing.covered),
        f"period {closing.period + 1} begins with {closing.total:,f} in {counted(closing.notes, 'note')}",
    ]
    _report("close", asdict(closing), "\n".join(lines), common.as_json)
    _require_reached(closing.unreached)


@command
def resume(who: _Bank, asset: _Asset, wait_s: _Wait = 20.0, folder: _Folder = None, *, common: Common) -> None:
    """As the central bank, give the current period to the mintettes that lack it.

    \b
    Example: p2pledger money rscoin resume PBOC CNY@PBOC
    """
    unreached = _as_party(who, asset, common, lambda party: _bank(party, common.directory, folder, wait_s).resume())
    _report("resume", {"unreached": unreached}, f"{counted(len(unreached), 'mintette')} not reached", common.as_json)
    _require_reached(unreached)


@command
def end(who: _Bank, asset: _Asset, folder: _Folder = None, *, common: Common) -> None:
    """As the central bank, end the notes. If any are outstanding, this stops issuance and gives a year's notice.

    \b
    Example: p2pledger money rscoin end PBOC CNY@PBOC
    """
    from p2pledger.services.rscoin.bank import Bank

    scheme = _as_party(who, asset, common, lambda party: Bank(party, folder or common.directory / "rscoin").end())
    text = _notice(scheme.ends_ms) if scheme.mintettes else "the notes have ended; the mintettes can stop"
    _report("end", {"ended": not scheme.mintettes, "ends_ms": scheme.ends_ms}, text, common.as_json)


@command
def mintette(
    asset: _Asset,
    folder: Annotated[Path, typer.Argument(metavar="FOLDER", help="For its key and its log; made at the first start.")],
    port: Annotated[int, typer.Option("--port", min=1, max=65_535, help="The port on which it listens.")],
    host: Annotated[str, typer.Option("--host", help="The address on which it listens.")] = "127.0.0.1",
    bank_key: Annotated[
        str, typer.Option("--bank-key", metavar="HEX", help="The key that opens periods; by default the issuer's.")
    ] = "",
    directory: DirectoryOption = DEFAULT_DIRECTORY,
    node: NodeOption = "",
    metrics: MetricsOption = "",
) -> None:
    """Run a mintette until Ctrl-C or SIGTERM. It prints the address by which the central bank names it.

    \b
    Example: p2pledger money rscoin mintette CNY@PBOC mintette-1 --port 7501
    """
    import signal

    from p2pledger.client.access.remote import RemoteNetwork, issuer_of
    from p2pledger.client.api.preparing.party_cache import fetch_names
    from p2pledger.engine.server.hosting.runner import Runner
    from p2pledger.primitives.keys import parse_public_key
    from p2pledger.primitives.market.rscoin import scheme_id
    from p2pledger.services.rscoin.committee import address_text
    from p2pledger.services.rscoin.party import asset_named, follow_bank_keys, key_named
    from p2pledger.services.rscoin.server import serve

    def announce(address: MintetteAddress) -> None:
        print(address_text(address), flush=True)
        runner.notify_started()

    async def run() -> None:
        async with RemoteNetwork(directory).connect("", node) as client:
            names = await fetch_names(client)
            money = asset_named(names, asset)
            issuer = await issuer_of(client, money) or b""
            scheme = scheme_id(client.genesis.network_id, money)
            key = parse_public_key(bank_key) if bank_key else await key_named(client, names, issuer.hex())
            keys = {key}
            if key in dict((await client.party(issuer)).policy[1]):  # Otherwise the ledger has not granted it.
                client.start_task(lambda: follow_bank_keys(client, issuer, keys, key if bank_key else b""))
            await serve(folder, scheme, key, host, port, announce, probe=runner.probe, bank_keys=keys)

    runner = Runner("mintette", metrics)
    runner.run(run)
    if runner.stopped_by is signal.SIGINT:
        raise KeyboardInterrupt  # Its exit code for Ctrl-C is 130.
