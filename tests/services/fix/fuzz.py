"""Fuzzes the FIX layer from a seed: framing, validation, dictionary files, one session, and two sessions together.

    python -m tests.services.fix.fuzz [--seconds 20] [--seed 1] [--only session] [--dictionaries DIR]

A round is made from the seed and its number alone, and both are printed when it fails. Seconds are processor time.
"""

import argparse
import logging
import random
import tempfile
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

from p2pledger.primitives.errors import BadConfiguration
from p2pledger.services.fix.codec import Framer, encode, frame
from p2pledger.services.fix.dictionary import FIX44, FIXT11
from p2pledger.services.fix.message import Message
from p2pledger.services.fix.quickfix import read_dictionary
from p2pledger.services.fix.session import Session, State
from p2pledger.services.fix.settings import Settings
from p2pledger.services.fix.standard import standard_dictionary
from p2pledger.services.fix.store import Store
from tests.services.fix.harness import ORDER, FakeClock, Recorder, Script, drained, framed, frames_of, order, report
from tests.services.fix.small_dictionary import XML

HEADER = "34=2|49=C|56=V|52=20270115-08:00:00.000"
PARTIES = "453=2|448=B|447=D|452=1|802=1|523=x|803=1|448=F|452=3"
BODIES = {
    "D": f"{ORDER}|{PARTIES}|38=5|44=1.5|354=3|355=a|b|78=1|79=X|539=1|524=N|80=5",
    "AE": f"571=T|570=N|32=1|31=2|75=20260101|60=20260101-00:00:00|552=2|54=1|37=O|{PARTIES}|54=2|37=P",
    "J": "70=A|71=0|626=1|857=1|73=1|11=A|54=1|53=5|6=1|75=20260101|78=2|79=X|80=2|79=Y|80=3",
    "A": "98=0|108=30|95=2|96=|||384=1|372=D|385=S",
    "0": "112=x",
    "1": "112=x",
    "3": "45=1",
    "5": "58=bye",
    "j": "372=D|380=1",
}
TAGS = [0, -1, 7, 8, 9, 10, 16, 34, 35, 36, 43, 52, 54, 78, 89, 93, 97, 115, 122, 123, 141, 354, 355, 448, 453, 789,
        802, 1128, 5000, "", "x", "007"]  # fmt: skip
VALUES = ["", "0", "1", "2", "-1", "Y", "N", "9" * 18, "9" * 5_000, "1e5", "\xb2", ".", "=", "20270115-08:00:00",
          "00000000-00:00:00", "\x01", "8=FIX.4.4"]  # fmt: skip
DICTIONARIES = [standard_dictionary(FIX44), standard_dictionary(FIXT11)]


def bent(data, rng):
    result = bytearray(data)
    for _ in range(rng.choice((0, 1, 1, 2, 5))):
        at, size = rng.randrange(len(result) + 1), rng.choice((0, 1, 1, 9, 60))
        source = rng.randrange(len(data))
        result[at : at + size] = rng.choice((b"", b"\x01", b"99", rng.randbytes(1), data[source : source + 30]))
    return bytes(result)


def bent_frame(text, version, rng, changes=(0, 1, 1, 2, 4)):
    """A frame with a right length and checksum, whose fields were changed."""
    fields = text.split("|")
    for _ in range(rng.choice(changes)):
        at = rng.randrange(len(fields))
        tag, value = fields[at].partition("=")[0], rng.choice(VALUES)
        other = f"{rng.choice(TAGS)}={value}"
        choices = ([], [f"{tag}={value}"], [fields[at], other], [fields[at], rng.choice(fields)])
        fields[at : at + 1] = rng.choice(choices)
        fields = fields or [other]
    fields[0] = fields[0] if fields[0].startswith("35=") else "35=" + fields[0]
    return framed("|".join(fields), version)


def sample(rng):
    kind = rng.choice(list(BODIES))
    return f"35={kind}|{HEADER}|{BODIES[kind]}"


def framing(rng):
    """The frames of a stream do not depend on how it is cut, and each has a right length and checksum."""
    data = b"".join(bent(framed(sample(rng)), rng) for _ in range(4))
    results = []
    for size in (len(data), rng.choice((1, 7, 100))):
        framer, frames = Framer(1_000), []
        for at in range(0, len(data), size):
            framer.feed(data[at : at + size])
            frames += [each for each in iter(framer.next, None) if isinstance(each, bytes)]
        results.append(frames)
    assert results[0] == results[1]
    for raw in results[0]:
        _, length, rest = raw.split(b"\x01", 2)
        assert (len(rest) - 7, raw[-7:]) == (int(length[2:]), b"10=%03d\x01" % (sum(raw[:-7]) % 256))
        DICTIONARIES[0].read(raw)


def validation(rng):
    """A frame is refused by a Reject, or gives a message that survives encoding."""
    dictionary = rng.choice(DICTIONARIES)
    raw = bent_frame(sample(rng), dictionary.begin_string, rng)
    if rng.random() < 0.2:
        raw = frame(dictionary.begin_string, b"35=" + bent(raw[raw.index(b"35=") + 3 : -8], rng) + b"\x01")
    message, fault = dictionary.read(raw)
    if fault is None:
        header = {tag: value for tag, value in message.header.items() if tag not in (8, 9, 35)}
        again = encode(dictionary.begin_string, Message(message.type, message, header), "", dictionary.data_fields)
        assert all(dictionary.parse(again).get(tag) == message.get(tag) for tag in (11, 38, 44, 453, 552, 355))


def dictionary_file(rng):
    """A damaged file is refused, or gives a dictionary that can be used."""
    lines = XML.splitlines()
    for _ in range(rng.randrange(3)):
        lines.insert(rng.randrange(1, len(lines)), lines.pop(rng.randrange(1, len(lines) - 1)))
    data = "\n".join(lines).encode()
    with tempfile.NamedTemporaryFile() as file, suppress(BadConfiguration):
        file.write(bent(data, rng) if rng.random() < 0.5 else data)
        file.flush()
        read_dictionary(Path(file.name)).read(bent_frame(sample(rng), FIX44, rng))


def session(rng):
    """Whatever arrives, a session writes valid frames in sequence, and delivers each number at most once."""
    dictionary = rng.choice(DICTIONARIES)
    script = Script(version=dictionary.begin_string, dictionary=dictionary, history=rng.choice((0, 100)))
    own, sent, delivered = script.session, 0, 0
    with script.store:
        for _ in range(40):
            number = own.next_in + rng.choice((0, 0, 0, 0, 0, 0, 1, 3, -1))
            near = rng.randrange(own.next_out + 2)
            logon = "98=0|108=30" + "|1137=9" * (script.version == FIXT11) + rng.choice(("", "|141=Y", f"|789={near}"))
            kind, body = rng.choice([
                *BODIES.items(), ("A", logon), ("2", f"7={near}|16={rng.randrange(9)}"),
                ("4", f"36={number + rng.randrange(-1, 5)}|123={rng.choice('YN')}"),
            ])  # fmt: skip
            if own.state is State.DISCONNECTED:
                kind, body = "A", logon
            body = rng.choice(("", "", "43=Y|122=20270115-08:00:00|")) + body
            text = script.raw(kind, number, body).decode("latin-1").split("\x01", 2)[2][:-8].replace("\x01", "|")
            raw = bent_frame(text, script.version, rng, (0, 0, 0, 1, 2))
            resets = script.store.log(own.name).numbers.resets
            (own.accept if own.state is State.DISCONNECTED else own.receive)(raw)
            if resets != script.store.log(own.name).numbers.resets:
                sent = delivered = 0
            if rng.random() < 0.2:
                own.send(report("E"))
            script.clock.seconds += rng.choice((0, 0, 0, 1, 35))
            own.tick()
            for message in map(dictionary.parse, drained(own)):
                assert message.header.flag(43) or message.sequence_number > sent
                sent = max(sent, message.sequence_number)
            while script.application.received:
                assert delivered < (delivered := script.application.received.pop(0).sequence_number)
            if own.state is State.CLOSING:
                own.disconnected()


def recovery(rng):
    """Two sessions whose connections break and damage frames still deliver every message once, in order."""
    version, clock = rng.choice((FIX44, FIXT11)), FakeClock()
    logs_out = rng.random() < 0.5
    history = 1_000 if logs_out else 0  # A Logout confirms messages that a damaged connection may still lose.
    # The protocol rejects, and so uses up, a message that travelled for longer than the clocks may differ.
    common = {"history": history, "max_clock_difference_s": 10_000}
    with Store() as store:
        venue = Session(Settings(version, "V", "C", **common), store, Recorder(), clock)
        settings = Settings(version, "C", "V", **common, send_next_expected=rng.random() < 0.5)
        client = Session(settings, store, Recorder(), clock)
        sent, flying = {venue: [], client: []}, {venue: [], client: []}

        def disconnect():
            for each in (venue, client):
                each.disconnected()
                flying[each].clear()

        def step(source, loss):
            target = venue if source is client else client
            if client.state is State.DISCONNECTED:
                client.initiate()
            source.tick()
            flying[source] += frames_of(source.data_to_send())
            for _ in range(min(len(flying[source]), rng.choice((1, 3, 100)) if loss else 10_000)):
                raw = flying[source].pop(0)
                if rng.random() >= loss:
                    (target.accept if target.state is State.DISCONNECTED else target.receive)(raw)
            if source.state is State.CLOSING and not flying[source]:
                disconnect()

        for count in range(60):
            source, action = rng.choice((venue, client)), rng.random()
            if action < 0.3:
                sent[source].append(str(count))
                source.send(report(count) if source is venue else order(count))
            elif action < 0.35:
                disconnect()
            elif action < 0.38 and logs_out:
                source.logout()
            elif action < 0.45:
                clock.seconds += rng.choice((1, 15, 31))
            else:
                step(source, 0.1)
        for count in range(80):
            clock.seconds += 2
            step((venue, client)[count % 2], 0)
        assert [each[11] for each in venue.application.received] == sent[client]
        assert [each[17] for each in client.application.received] == sent[venue]


TARGETS = {"framing": 20, "validation": 100, "dictionary_file": 5, "session": 2, "recovery": 1}
"""Each with its share of the rounds."""
SCHEDULE = [name for name, share in TARGETS.items() for _ in range(share)]


def play(name, seed, number):
    try:
        globals()[name](random.Random(f"{seed} {number}"))
    except Exception as error:
        error.add_note(f"target {name}, seed {seed}, round {number}")
        raise


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=20)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", choices=list(TARGETS))
    parser.add_argument("--dictionaries", type=Path)
    options = parser.parse_args()
    logging.disable(logging.WARNING)
    if folder := options.dictionaries:
        DICTIONARIES.append(read_dictionary(folder / "FIX44.xml"))
        DICTIONARIES.append(read_dictionary(folder / "FIX50SP2.xml", folder / "FIXT11.xml"))
    rounds = Counter()
    while time.process_time() < options.seconds:
        name = options.only or SCHEDULE[rounds.total() % len(SCHEDULE)]
        play(name, options.seed, rounds.total())
        rounds[name] += 1
    print(f"{rounds.total():,} rounds without a fault: {dict(rounds)}")


if __name__ == "__main__":
    main()
