"""The FIX steps of a conformance test, as a client of the venue's gateway.

They use only sessions whose CompID begins with CONFORMANCE, because their logon resets the sequence numbers. Without
``book`` no message can reach a book: one lacks its side, and one names a symbol that no book can have. With it, the
order goes only to a book that never leaves its call, so that no auction runs.
"""

from __future__ import annotations

import secrets
import ssl
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import field
from decimal import Decimal
from pathlib import Path
from typing import Final

import trio

from p2pledger.engine.network.transport.listening import local_host
from p2pledger.engine.storage.files import read_bounded
from p2pledger.primitives.decimals import EXACT
from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.responses.trading import BookLine
from p2pledger.services.fix.acceptor import Credentials
from p2pledger.services.fix.connection import STREAM_ERRORS
from p2pledger.services.fix.dictionary import FIXT11
from p2pledger.services.fix.gateway.config import ALL, Config, Right, SessionConfig, TenantConfig, load_config
from p2pledger.services.fix.gateway.credentials import admits
from p2pledger.services.fix.initiator import open_stream
from p2pledger.services.fix.message import Message, Value, format_timestamp
from p2pledger.services.fix.tags import Tag
from p2pledger.services.venues.checklist import Checklist, Failed, Skipped
from p2pledger.services.venues.file import VenueEntry, VenueFile
from p2pledger.services.venues.fix_probe import Probe
from p2pledger.services.venues.gateway import gateway_config

PREFIX: Final = "CONFORMANCE"
_HEARTBEAT_S: Final = 3
_MAX_CLOCK_DIFFERENCE_S: Final = 30
_ORDER_LIFE_MS: Final = 300_000
_NO_SYMBOL: Final = "NO BOOK"
_UNKNOWN_SYMBOL: Final = "1"
"""The OrdRejReason for an unknown symbol."""
_LOG: Final = "The gateway's log gives the reason"
type _FindBook = Callable[[str], Awaitable[tuple[BookLine, int]]]


@dataclass(frozen=True, slots=True)
class FixOptions:
    """The options of the FIX steps.

    ``config`` is the gateway's own configuration file, if it has one. ``host``, ``port`` and ``authority`` override the
    configuration. ``certificate`` is a PEM file with the client's certificate and key. ``book`` names an order book in
    which to enter a real order.
    """

    config: Path | None = None
    password: str = field(default="", repr=False)
    host: str = ""
    port: int = 0
    authority: Path | None = None
    certificate: Path | None = None
    book: str = ""


class FixSteps:
    """The FIX steps of a conformance test. Run ``configuration`` first."""

    _config: Config
    _own: SessionConfig
    _stream: trio.abc.Stream
    _probe: Probe

    def __init__(self, file: VenueFile, entry: VenueEntry, options: FixOptions) -> None:
        self._file, self._entry, self._options = file, entry, options
        self.tenant: TenantConfig | None = None
        self._copies: Probe | None = None
        self._streams = AsyncExitStack()
        self._open_order: dict[int, Value] = {}
        self._references: list[str] = []
        self._clock_difference_s = 0.0

    async def run(self, steps: Checklist, find_book: _FindBook) -> None:
        async with self._streams:
            await steps.run(
                "fix_tcp", self._tcp, "Start 'p2pledger fix serve'; check port and firewall", essential=True
            )
            await steps.run("fix_tls", self._tls, "Check --authority, and the host in the certificate", essential=True)
            await steps.run("fix_credentials", self._credentials, essential=True)
            causes = "a gateway with older settings, a clock that is off by 120 s, or a second connection"
            await steps.run("fix_logon", self._log_on, f"{_LOG}, such as {causes}", essential=True)
            await steps.run("fix_clock", self._clock)
            await steps.run("fix_heartbeat", self._heartbeat, _LOG)
            await steps.run("fix_test_request", self._test_request, _LOG, essential=True)
            await steps.run("fix_sequence", self._sequence, _LOG, essential=True)
            await steps.run("fix_resend", self._resend, _LOG)
            await steps.run("fix_dictionary", self._dictionary, _LOG)
            await steps.run("fix_rejection", self._rejection, "The gateway may not reach the ledger. See its log")
            await steps.run("fix_order", lambda: self._order(find_book), _LOG)
            await steps.run("fix_replace", self._replace, _LOG)
            await steps.run("fix_cancel", self._cancel, "The order expires within five minutes")
            await steps.run("fix_drop_copy", self._drop_copy, _LOG)
            await steps.run("fix_logout", self._log_out, _LOG)

    def _session(self, right: Right) -> SessionConfig | None:
        assert self.tenant is not None
        reserved = (each for each in self.tenant.sessions if each.settings.target_comp_id.startswith(PREFIX))
        return next(
            (each for each in reserved if right in each.rights and (right is Right.ORDERS or each is not self._own)),
            None,
        )

    async def configuration(self) -> str:
        name, path = self._entry.name, self._options.config
        if path is None and not self._entry.fix:
            raise Skipped("the venue has no fix table", "Give --gateway if its gateway has a file of its own")
        self._config = gateway_config(self._file, [self._entry]) if path is None else load_config(path)
        self.tenant = next((each for each in self._config.tenants if each.party == name), None)
        if self.tenant is None:
            raise Failed(f"{name} is not a tenant of {path}", "Add it to the tenants")
        if self.tenant.venue not in ("", name):
            what = f"the gateway's tenant {name} sends its orders to another venue, {self.tenant.venue}"
            raise Failed(what, "Remove the setting 'venue' from the tenant")
        if (own := self._session(Right.ORDERS)) is None:
            advice = f'Add a session with comp_id = "{PREFIX}" and "orders" in its rights, and restart the gateway'
            raise Failed("no session is reserved for this test, which resets its sequence numbers", advice)
        self._own = own
        return f"session {own.settings.name}"

    @property
    def _address(self) -> tuple[str, int]:
        host = local_host(self._config.host)
        return self._options.host or host, self._options.port or self._config.port

    async def _connect(self) -> trio.abc.Stream:
        stream = await open_stream(*self._address)
        self._streams.push_async_callback(trio.aclose_forcefully, stream)
        return stream

    async def _secured(self, plain: trio.abc.Stream) -> trio.abc.Stream:
        tls, options = self._config.tls, self._options
        if tls is None:
            return plain
        if tls.client_authority and not options.certificate:
            raise Failed("the gateway demands a client certificate", "Give --certificate")
        try:
            context = ssl.create_default_context()
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
            if options.authority or tls.certificate.exists():
                context.load_verify_locations(options.authority or tls.certificate)
            if options.certificate:
                context.load_cert_chain(options.certificate, password=b"")
        except OSError as error:
            raise Failed(f"a certificate cannot be used: {error}", "Give PEM files, with the key unencrypted") from None
        stream = trio.SSLStream(plain, context, server_hostname=self._address[0].removesuffix("."))
        try:
            await stream.do_handshake()
        except STREAM_ERRORS as error:
            raise Failed(f"the handshake failed: {error.__cause__ or error}") from None
        return stream

    async def _tcp(self) -> str:
        self._stream = await self._connect()
        return "{}:{} accepts connections".format(*self._address)

    async def _tls(self) -> str:
        self._stream = stream = await self._secured(self._stream)
        return f"{stream.version()}" if isinstance(stream, trio.SSLStream) else "none: the gateway is on loopback"

    async def _credentials(self) -> str:
        """Check the credentials against the gateway's settings, since it refuses wrong ones without an answer."""
        password, certificate = self._options.password, None
        if path := self._options.certificate:
            try:
                text = read_bounded(path).decode("latin-1")
                start, end = text.index(ssl.PEM_HEADER), text.index(ssl.PEM_FOOTER)
                certificate = ssl.PEM_cert_to_DER_cert(text[start:end] + ssl.PEM_FOOTER)
            except (OSError, ValueError) as error:
                raise Failed(f"{path} has no certificate: {error}", "Give a PEM file") from None
        is_text = password.isascii() and password.isprintable()
        given = Credentials(self._own.username, password, certificate)
        if not is_text or not await trio.to_thread.run_sync(admits, self._own, given):
            raise Failed(
                "the password or the certificate is not the session's", "Check --password-file and --certificate"
            )
        return "they match the configuration"

    async def _logged_on(
        self, stream: trio.abc.Stream, session: SessionConfig, interval_s: int
    ) -> tuple[Probe, Message]:
        probe = Probe(stream, session.settings)
        logon: dict[int, Value] = {
            Tag.EncryptMethod: 0,
            Tag.HeartBtInt: interval_s,
            Tag.ResetSeqNumFlag: True,
            Tag.Username: session.username,
            Tag.Password: self._options.password,
            Tag.DefaultApplVerID: "9" if session.settings.begin_string == FIXT11 else None,
        }
        await probe.send("A", logon)
        return probe, await probe.expect("A")

    async def _log_on(self) -> str:
        self._probe, logon = await self._logged_on(self._stream, self._own, _HEARTBEAT_S)
        self._clock_difference_s = (logon.header.timestamp_ms(Tag.SendingTime) - self._probe.clock.utc_ms()) / 1_000
        return f"as {self._own.settings.target_comp_id}"

    async def _clock(self) -> str:
        found = f"the gateway's clock differs by {self._clock_difference_s:+.1f} s"
        if abs(self._clock_difference_s) > _MAX_CLOCK_DIFFERENCE_S:
            raise Failed(found, "Synchronise both machines: sessions end at 120 s")
        return found

    async def _heartbeat(self) -> str:
        await self._probe.expect("0")
        return f"it came with an interval of {_HEARTBEAT_S} s"

    async def _test_request(self) -> str:
        await self._probe.send("1", {Tag.TestReqID: (reference := _reference())})
        await self._probe.expect("0", lambda answer: answer.get(Tag.TestReqID) == reference)
        return "answered"

    async def _sequence(self) -> str:
        probe, skipped = self._probe, self._probe.next_out
        probe.next_out += 1
        await probe.send("0")
        await probe.expect("2", lambda request: request.integer(Tag.BeginSeqNo) == skipped)
        await probe.send("4", {Tag.GapFillFlag: True, Tag.NewSeqNo: skipped + 1}, instead_of=skipped)
        await self._test_request()
        return "a gap is noticed, and can be filled"

    async def _resend(self) -> str:
        await self._probe.send("2", {Tag.BeginSeqNo: 1, Tag.EndSeqNo: 0})
        await self._probe.expect("4", lambda answer: answer.sequence_number == 1 and answer.flag(Tag.GapFillFlag))
        return "a ResendRequest is served"

    def _request(self, symbol: str, quantity: str, price: str) -> dict[int, Value]:
        named = next((text for text in self._own.accounts if text != ALL), None)
        return {
            Tag.ClOrdID: _reference(),
            Tag.Account: named or next(filter(str.isascii, self._entry.accounts), self._entry.name),
            Tag.Symbol: symbol,
            Tag.Side: "1",
            Tag.TransactTime: format_timestamp(self._probe.clock.utc_ms()),
            Tag.OrderQty: quantity,
            Tag.OrdType: "2",
            Tag.Price: price,
        }

    async def _dictionary(self) -> str:
        number = await self._probe.send("D", self._request(_NO_SYMBOL, "1", "1") | {Tag.Side: None})
        reject = await self._probe.expect("3", lambda answer: answer.integer(Tag.RefSeqNum) == number)
        if reject.get(Tag.RefTagID) != str(Tag.Side.value):
            advice = "The session's dictionary must allow a plain limit order"
            raise Failed(
                f"an order without Side was rejected for a different reason than expected: {reject.get(Tag.Text)}",
                advice,
            )
        return "an order without Side (54) gets a Reject"

    async def _answer(self, type: str, request: dict[int, Value]) -> Message:
        await self._probe.send(type, request)
        return await self._probe.expect("8 9", lambda answer: answer.get(Tag.ClOrdID) == request[Tag.ClOrdID])

    async def _rejection(self) -> str:
        report = await self._answer("D", self._request(_NO_SYMBOL, "1", "1"))
        if report.get(Tag.OrdRejReason) != _UNKNOWN_SYMBOL:
            advice = "Check the session's accounts"
            raise Failed(
                "an order for an unknown symbol was refused for a different reason than expected: "
                f"{report.get(Tag.Text)}",
                advice,
            )
        return "an order for an unknown symbol is rejected"

    async def _executed(self, type: str, request: dict[int, Value], exec_type: str) -> None:
        if (report := await self._answer(type, request)).get(Tag.ExecType) != exec_type:
            raise Failed(
                f"it is refused: {report.get(Tag.Text)}", "Check the account's money, membership and authority"
            )
        self._references.append(str(request[Tag.ClOrdID]))

    async def _order(self, find_book: _FindBook) -> str:
        if not (symbol := self._options.book):
            raise Skipped("not asked for", "--book SYMBOL enters, replaces and cancels a real order")
        book, now_ms = await find_book(symbol)
        if book.calendar or {book.phase, *(each.phase for each in book.timetable)} != {"call"}:
            advice = 'Use a book that stays in its call auction: calendar = "" and timetable = ["00:00 call"]'
            raise Failed(f"an order in {book.symbol} could trade, so none was sent", advice)
        if copies := self._session(Right.DROP_COPY):
            self._copies, _ = await self._logged_on(await self._secured(await self._connect()), copies, 0)
        order = self._request(book.symbol, book.buy_lot or book.lot, book.lowest or book.tick)
        order |= {Tag.TimeInForce: "6", Tag.ExpireTime: format_timestamp(now_ms + _ORDER_LIFE_MS)}
        await self._executed("D", order, "0")
        self._open_order = order
        return f"a bid for {order[Tag.OrderQty]!s} at {order[Tag.Price]!s} rests in {book.symbol}"

    def _change(self) -> dict[int, Value]:
        if not self._open_order:
            raise Skipped("it needs the step 'fix_order' to pass first")
        return self._open_order | {Tag.ClOrdID: _reference(), Tag.OrigClOrdID: self._references[-1]}

    async def _replace(self) -> str:
        request = self._change()
        await self._executed(
            "G", request | {Tag.OrderQty: f"{EXACT.multiply(2, Decimal(str(request[Tag.OrderQty]))):f}"}, "5"
        )
        return "its quantity is doubled"

    async def _cancel(self) -> str:
        terms: dict[int, Value] = dict.fromkeys((Tag.OrdType, Tag.Price, Tag.TimeInForce, Tag.ExpireTime))
        await self._executed("F", {**self._change(), **terms}, "4")
        return "it is cancelled"

    async def _drop_copy(self) -> str:
        if not self._references:
            raise Skipped("it needs the step 'fix_order' to pass first")
        if self._copies is None:
            raise Skipped(
                "no session is reserved for it", f'Add one with comp_id = "{PREFIX}-COPY" and "drop_copy" in its rights'
            )
        wanted = set(self._references)
        await self._test_request()
        while wanted:
            wanted.discard((await self._copies.expect("8")).get(Tag.ClOrdID))
        return f"all {len(self._references)} reports are copied"

    async def _log_out(self) -> str:
        for probe in filter(None, (self._probe, self._copies)):
            await probe.send("5")
            await probe.expect("5")
        return "answered"


def _reference() -> str:
    return f"{PREFIX}-{secrets.token_hex(8)}"
