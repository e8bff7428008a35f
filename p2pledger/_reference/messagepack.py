"""Canonical MessagePack (docs/reference/protocol/encoding.md; native/messagepack.c)."""

from typing import Any

from p2pledger._reference.operation_schemas import Shape
from p2pledger._reference.values import MalformedBytes


def encode_uint(value: int) -> bytes:
    if value < 0x80:
        return bytes((value,))
    if value < 0x100:
        return bytes((0xCC, value))
    if value < 0x10000:
        return b"\xcd" + value.to_bytes(2, "big")
    if value < 0x100000000:
        return b"\xce" + value.to_bytes(4, "big")
    return b"\xcf" + value.to_bytes(8, "big")


def encode_array_head(count: int) -> bytes:
    if count < 16:
        return bytes((0x90 | count,))
    if count < 0x10000:
        return b"\xdc" + count.to_bytes(2, "big")
    return b"\xdd" + count.to_bytes(4, "big")


def _forbidden(head: int) -> bool:
    """Return whether canonical MessagePack forbids a type byte: maps, floats, signed integers, extensions and 0xc1."""
    return (
        0x80 <= head <= 0x8F
        or head == 0xC1
        or 0xC7 <= head <= 0xCB
        or 0xD0 <= head <= 0xD8
        or head in (0xDE, 0xDF)
        or head >= 0xE0
    )


class Reader:
    """Reads canonical items one after another; every refusal names the offset at which the item starts."""

    __slots__ = ("data", "end", "position")

    def __init__(self, data: bytes, position: int, end: int) -> None:
        self.data = data
        self.position = position
        self.end = end

    def _head(self) -> int:
        if self.position >= self.end:
            raise MalformedBytes("truncated", self.position)
        return self.data[self.position]

    def _refuse(self, head: int) -> MalformedBytes:
        return MalformedBytes("not_canonical" if _forbidden(head) else "wrong_type", self.position)

    def _number(self, width: int, least: int) -> int:
        """Read the big-endian number after a type byte. Refuse it if a shorter form could hold it."""
        start = self.position
        if self.end - start < 1 + width:
            raise MalformedBytes("truncated", start)
        value = int.from_bytes(self.data[start + 1 : start + 1 + width], "big")
        if value < least:
            raise MalformedBytes("not_canonical", start)
        self.position = start + 1 + width
        return value

    def uint(self) -> int:
        head = self._head()
        if head < 0x80:
            self.position += 1
            return head
        if head == 0xCC:
            return self._number(1, 0x80)
        if head == 0xCD:
            return self._number(2, 0x100)
        if head == 0xCE:
            return self._number(4, 0x10000)
        if head == 0xCF:
            return self._number(8, 0x100000000)
        raise self._refuse(head)

    def _body(self, start: int, length: int) -> bytes:
        if length > self.end - self.position:
            raise MalformedBytes("truncated", start)
        body = self.data[self.position : self.position + length]
        self.position += length
        return body

    def binary(self, width: int, most: int | None = None) -> bytes:
        """Read a byte string of exactly ``width`` bytes or, if ``most`` is given, of ``width`` to ``most`` bytes."""
        start, head = self.position, self._head()
        if head == 0xC4:
            length = self._number(1, 0)
        elif head == 0xC5:
            length = self._number(2, 0x100)
        elif head == 0xC6:
            length = self._number(4, 0x10000)
        else:
            raise self._refuse(head)
        body = self._body(start, length)
        if not width <= length <= (width if most is None else most):
            raise MalformedBytes("bad_form", start)
        return body

    def text(self) -> bytes:
        start, head = self.position, self._head()
        if 0xA0 <= head <= 0xBF:
            length = head & 0x1F
            self.position += 1
        elif head == 0xD9:
            length = self._number(1, 0x20)
        elif head == 0xDA:
            length = self._number(2, 0x100)
        elif head == 0xDB:
            length = self._number(4, 0x10000)
        else:
            raise self._refuse(head)
        body = self._body(start, length)
        try:
            body.decode("utf-8")
        except UnicodeDecodeError:
            raise MalformedBytes("not_canonical", start) from None
        return body

    def array(self) -> int:
        start, head = self.position, self._head()
        if 0x90 <= head <= 0x9F:
            count = head & 0x0F
            self.position += 1
        elif head == 0xDC:
            count = self._number(2, 0x10)
        elif head == 0xDD:
            count = self._number(4, 0x10000)
        else:
            raise self._refuse(head)
        # Every element has at least one byte, so a count beyond the bytes that are left is cut off for certain.
        if count > self.end - self.position:
            raise MalformedBytes("truncated", start)
        return count

    def fields(self, count: int) -> None:
        start = self.position
        if self.array() != count:
            raise MalformedBytes("bad_form", start)

    def versioned(self, count: int) -> None:
        """Read the start of an object, checking its version before its number of fields."""
        start = self.position
        fields = self.array()
        if fields == 0:
            raise MalformedBytes("bad_form", start)
        at = self.position
        if self.uint() != 1:
            raise MalformedBytes("unknown_version", at)
        if fields != count:
            raise MalformedBytes("bad_form", start)

    def policy(self) -> tuple[int, list[tuple[bytes, int]], int]:
        """Read an account's signing policy, and return (threshold, [(key, weight)], version)."""
        self.fields(3)
        threshold_at = self.position
        threshold = self.uint()
        keys_at = self.position
        count = self.array()
        if not 1 <= count <= 16:
            raise MalformedBytes("bad_form", keys_at)
        keys: list[tuple[bytes, int]] = []
        total = 0
        for _ in range(count):
            self.fields(2)
            key_at = self.position
            key = self.binary(32)
            if keys and key <= keys[-1][0]:
                raise MalformedBytes("bad_form", key_at)
            weight_at = self.position
            weight = self.uint()
            if not 1 <= weight < 2**32:
                raise MalformedBytes("bad_form", weight_at)
            total += weight
            keys.append((key, weight))
        if not 1 <= threshold <= total:
            raise MalformedBytes("bad_form", threshold_at)
        version_at = self.position
        version = self.uint()
        if version == 0:
            raise MalformedBytes("bad_form", version_at)
        return threshold, keys, version

    def switch(self) -> bool:
        head = self._head()
        if head not in (0xC2, 0xC3):
            raise self._refuse(head)
        self.position += 1
        return head == 0xC3

    def field(self, shape: Shape) -> Any:
        """Reads one field of an operation, of a shape in ``SCHEMAS``; returns the value by which lists order it."""
        at, kind = self.position, shape[0]
        if kind == "bytes":
            return self.binary(shape[1], shape[2])
        if kind == "bytes or nothing":
            data = self.binary(0, shape[1])
            if len(data) not in (0, shape[1]):
                raise MalformedBytes("bad_form", at)
            return data
        if kind == "number":
            number = self.uint()
            if not shape[1] <= number <= shape[2]:
                raise MalformedBytes("bad_form", at)
            return number
        if kind == "switch":
            return self.switch()
        if kind == "text":
            text = self.text()
            if not shape[1] <= len(text) <= shape[2]:
                raise MalformedBytes("bad_form", at)
            return text
        if kind == "policy":
            return self.policy()
        if kind == "record":
            self.fields(len(shape) - 1)
            first, *_ = [self.field(inside) for inside in shape[1:]]
            return first
        assert kind == "list", kind
        _, least, most, ascending, item = shape
        count = self.array()
        if not least <= count <= most:
            raise MalformedBytes("bad_form", at)
        previous: Any = None
        for i in range(count):
            at = self.position
            value = self.field(item)
            if ascending and i and not previous < value:
                raise MalformedBytes("bad_form", at)
            previous = value
        return None
