"""p2pledger company offering subscribe, bid, withdraw, secret and reveal; company campaign report, vote and leave."""

from __future__ import annotations

import hashlib
import re
import secrets
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from p2pledger.cli.holdings.offerings import CampaignArgument, OfferingArgument
from p2pledger.cli.options import JsonOption, SignerArgument
from p2pledger.cli.output import command, echo, emit
from p2pledger.cli.trading.book_sending import sends
from p2pledger.engine.storage.files import read_bounded, write_durably
from p2pledger.primitives.errors import InvalidInput
from p2pledger.primitives.text.saved_text import decode_text

_HEX_32: Final = re.compile(r"[0-9a-fA-F]{64}")
_Quantity = Annotated[str, typer.Argument(metavar="QUANTITY", help="In whole units, such as 100 or 2.5.")]
_SecretFile = Annotated[Path, typer.Argument(metavar="FILE", help="The file of the secret.")]
_REPORT_HELP: Final = "The report's file, which stays on this machine, or its SHA-256 hash."


@sends("subscribe")
def subscribe(
    who: SignerArgument,
    offering: OfferingArgument,
    quantity: _Quantity,
    price: Annotated[str, typer.Option("--price", metavar="PRICE", help="In a price auction: your limit.")] = "",
) -> dict[str, Any]:
    """Subscribe to an offering or a campaign, and set the money aside. A second subscription adds to the first.

    In an auction, a bid without --price is non-competitive: it is filled first, at the auction's price.

    \b
    Example: p2pledger company offering subscribe broker-1 3fa2c1 500
    """
    return {"investor": who, "offering": offering, "quantity": quantity, "price": price}


@sends("bid_rate")
def bid(
    who: SignerArgument,
    offering: OfferingArgument,
    quantity: _Quantity,
    rate: Annotated[str, typer.Argument(metavar="RATE", help="The lowest yield or discount rate that you accept.")],
    net_long: Annotated[
        str, typer.Option("--net-long", metavar="QUANTITY", help="Your net long position, which lowers your cap.")
    ] = "",
) -> dict[str, Any]:
    """Bid a yield or a discount rate in an auction, and set the money aside.

    \b
    Example: p2pledger company offering bid broker-1 3fa2c1 1000000 3.665%
    """
    return {"investor": who, "offering": offering, "quantity": quantity, "rate": rate, "net_long": net_long}


@sends("withdraw_subscription")
def withdraw(who: SignerArgument, offering: OfferingArgument) -> dict[str, Any]:
    """Withdraw a subscription with all its bids, before the cut-off."""
    return {"investor": who, "offering": offering}


@command
def secret(file: _SecretFile, as_json: JsonOption = False) -> None:
    """Write a new secret for one lottery, and print its hash for --issuer-hash or --witness-hash.

    \b
    Example: p2pledger company offering secret issuer.secret
    """
    value = secrets.token_bytes(32)
    try:
        write_durably(file, f"{value.hex()}\n".encode(), mode=0o600, fresh=True)
    except FileExistsError:
        hint = "Name a new file: each lottery needs its own secret"
        raise InvalidInput(f"{file} exists already", hint=hint, code="usage") from None
    digest = hashlib.sha256(value).hexdigest()
    if as_json:
        emit("p2pledger.secret/1", {"file": str(file), "hash": digest})
    else:
        print(digest)
    echo(f"Keep {file} to yourself until the close. Without it the lottery fails")


@sends("reveal_secret")
def reveal(who: SignerArgument, offering: OfferingArgument, file: _SecretFile) -> dict[str, Any]:
    """Reveal your secret of a lottery. It is sent only when it is due: the issuer's first, then the witness's."""
    text = decode_text(read_bounded(file, 1_024), str(file)).strip()
    if not _HEX_32.fullmatch(text):
        hint = "Name the file that 'p2pledger company offering secret' wrote"
        raise InvalidInput(f"{file} does not contain a secret", hint=hint, code="bad_field")
    return {"by": who, "offering": offering, "secret": text}


def _digest_of(report: str) -> str:
    if not report or _HEX_32.fullmatch(report):
        return report
    with Path(report).open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


@sends("report_milestone")
def report(
    who: SignerArgument,
    campaign: CampaignArgument,
    milestone: Annotated[str, typer.Argument(metavar="MILESTONE", help="Its number, from 1.")],
    document: Annotated[str, typer.Argument(metavar="REPORT", help=_REPORT_HELP)],
) -> dict[str, Any]:
    """Report that a milestone is reached, which opens the investors' vote.

    \b
    Example: p2pledger company campaign report CCDC 3fa2c1 1 prototype.pdf
    """
    return {"by": who, "campaign": campaign, "milestone": milestone, "report": _digest_of(document)}


@sends("vote_in_campaign")
def vote(
    who: SignerArgument,
    campaign: CampaignArgument,
    verdict: Annotated[str, typer.Argument(metavar="VERDICT", help="release, reject, stop or abstain.")],
    document: Annotated[str, typer.Argument(metavar="[REPORT]", help=_REPORT_HELP, show_default=False)] = "",
) -> dict[str, Any]:
    """Vote on the report that you have read, or vote to stop the campaign. It replaces your earlier vote.

    \b
    Example: p2pledger company campaign vote broker-1 3fa2c1 release prototype.pdf
    Example: p2pledger company campaign vote broker-1 3fa2c1 stop
    """
    return {"investor": who, "campaign": campaign, "verdict": verdict, "report": _digest_of(document)}


@sends("leave_campaign")
def leave(
    who: SignerArgument,
    campaign: CampaignArgument,
    keep: Annotated[
        bool, typer.Option("--keep", help="After a stop: return nothing, and waive the repayment to the issuer.")
    ] = False,
) -> dict[str, Any]:
    """Leave a campaign, and get back your money that is not yet released.

    You return the securities that this money paid for.

    You may leave while a report is under vote. After a stop, this claims a repayment that was withheld.

    \b
    Example: p2pledger company campaign leave broker-1 3fa2c1
    """
    return {"investor": who, "campaign": campaign, "keep": keep}
