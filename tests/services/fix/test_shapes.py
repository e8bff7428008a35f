"""A reader that remembers shapes returns exactly what the dictionary returns."""

import random

import pytest

from p2pledger.services.fix.codec import frame
from p2pledger.services.fix.dictionary import FIX44, FIXT11, Dictionary
from p2pledger.services.fix.shapes import ShapeReader
from p2pledger.services.fix.standard import standard_dictionary

HEADER = "34=2|49=C|56=V|52=20260101-00:00:00.000|"
ORDER = "11=A|1=one|55=S|54=1|38=10|40=2|44=9.50|59=0|60=20260101-00:00:00"
MESSAGES = [
    f"35=D|{HEADER}{ORDER}",
    f"35=D|{HEADER}50=desk|{ORDER}|5001=own",
    f"35=D|{HEADER}5001=own|43=Y|{ORDER}|5001=again",
    f"35=D|{HEADER}{ORDER}|453=0",
    f"35=D|{HEADER}{ORDER}|453=1|448=B|452=3",
    f"35=D|{HEADER}{ORDER}|354=2|355=ab",
    f"35=F|{HEADER}{ORDER}|41=B",
    f"35=U7|{HEADER}5001=own",
    f"35=1|{HEADER}112=T",
]
VALUES = [
    "",
    "0",
    "1",
    "2",
    "01",
    "N",
    "Y",
    "x",
    "9.5",
    "-",
    "a=b",
    "=",
    "a|b",
    "|",
    "a|11=b",
    "20260101-25:00:00",
    "é",
]


def described(message, fault):
    return message.type, [*message.header.items()], [*message.items()], fault and (fault.reason, fault.tag)


@pytest.mark.slow
@pytest.mark.parametrize("version", [FIX44, FIXT11])
def test_changed_values_and_tags_are_read_as_the_dictionary_reads_them(version):
    dictionary, generator = standard_dictionary(version), random.Random(7)
    reader, faults = ShapeReader(dictionary), 0
    for _ in range(6_000):
        fields = [each.split("=") for each in generator.choice(MESSAGES).split("|")]
        for _ in range(generator.choice([0, 1, 1, 2])):
            field = generator.choice(fields[1:])
            if generator.random() < 0.9:
                field[1] = generator.choice(VALUES)
            else:
                field[0] = generator.choice(["", "011", "11", "34", "10", "-1"])
        raw = frame(version, ("|".join(map("=".join, fields)) + "|").replace("|", "\x01").encode("latin-1"))
        assert described(*reader.read(raw)) == described(*dictionary.read(raw)), raw
        faults += dictionary.read(raw)[1] is not None
    assert 1_000 < faults < 5_000


def test_a_known_shape_does_not_reach_the_dictionary(monkeypatch):
    reader = ShapeReader(standard_dictionary(FIX44))
    raw = frame(FIX44, f"{MESSAGES[1]}|".replace("|", "\x01").encode())
    first = described(*reader.read(raw))
    monkeypatch.setattr(Dictionary, "read", None)
    assert described(*reader.read(raw)) == first
