# Part of _core.pyx: canonical MessagePack.

cdef unsigned MAX_DEPTH = _reference_codec.MAX_DEPTH


cdef size_t write_head(uint8_t *out, size_t length, uint8_t fixed, size_t fixes, uint8_t one, uint8_t two) except 0:
    """Writes a length: below `fixes` added to `fixed`, else in one byte after `one` (0 for arrays, which have no
    such form), in two after `two`, or in four after `two` + 1."""
    cdef size_t width, i
    if length < fixes:
        out[0] = fixed | length
        return 1
    if length >> 16 >> 16:
        raise ValueError
    width = 1 if length < 0x100 and one else 2 if length < 0x10000 else 4
    out[0] = one if width == 1 else two + (width == 4)
    for i in range(width):
        out[width - i] = <uint8_t> (length >> 8 * i)
    return 1 + width


cdef size_t write_value(object value, uint8_t *out, unsigned depth) except 0:
    """Writes a value, or only measures it where `out` is NULL, and returns its size."""
    cdef uint8_t spare[9]
    cdef uint8_t *head = &spare[0] if out == NULL else out
    cdef const char *body
    cdef Py_ssize_t length, i
    cdef size_t size
    cdef PyObject **items
    if type(value) is int:
        return p2l_write_uint(head, <uint64_t> value)
    if type(value) is bytes:
        body, length = PyBytes_AS_STRING(value), PyBytes_GET_SIZE(value)
        size = write_head(head, length, 0, 0, 0xc4, 0xc5)
    elif type(value) is str:
        body = PyUnicode_AsUTF8AndSize(value, &length)
        size = write_head(head, length, 0xa0, 32, 0xd9, 0xda)
    elif (type(value) is tuple or type(value) is list) and depth > 0:
        items, length = PySequence_Fast_ITEMS(value), len(value)
        size = write_head(head, length, 0x90, 16, 0, 0xdc)
        for i in range(length):
            size += write_value(<object> items[i], NULL if out == NULL else out + size, depth - 1)
        return size
    elif value is None or value is False or value is True:
        head[0] = 0xc0 if value is None else 0xc2 if value is False else 0xc3
        return 1
    else:
        raise ValueError
    if out != NULL:
        memcpy(out + size, body, length)
    return size + length


def encode_value(value):
    """The canonical encoding of a value. TypeError or ValueError for a value outside the allowed types."""
    cdef size_t size = 0
    cdef bytes data
    try:
        size = write_value(value, NULL, MAX_DEPTH)
    except (ValueError, OverflowError):
        pass
    if size == 0:
        return _reference_codec.encode_value(value)
    # No Python code and no garbage collection runs between the two passes, so a list cannot change.
    data = PyBytes_FromStringAndSize(NULL, size)
    write_value(value, <uint8_t *> PyBytes_AS_STRING(data), MAX_DEPTH)
    return data


cdef object read_value(p2l_reader *reader):
    """The next value of bytes that p2l_skip_value has accepted."""
    cdef uint8_t head = reader.data[reader.position]
    cdef const uint8_t *body = NULL
    cdef uint64_t number = 0, i
    if head < 0x80 or 0xcc <= head <= 0xcf:
        p2l_read_uint(reader, &number)
        return number
    if 0xc4 <= head <= 0xc6:
        p2l_read_binary(reader, 0, SIZE_MAX, &body)
        return copied(body, reader.data + reader.position - body)
    if 0xa0 <= head <= 0xbf or 0xd9 <= head <= 0xdb:
        p2l_read_text(reader, 0, SIZE_MAX, &body)
        return PyUnicode_DecodeUTF8(<const char *> body, reader.data + reader.position - body, NULL)
    if 0xc0 <= head <= 0xc3:
        reader.position += 1
        return None if head == 0xc0 else head == 0xc3
    p2l_read_array(reader, &number)
    items = PyTuple_New(number)
    for i in range(number):
        item = read_value(reader)
        Py_INCREF(item)
        PyTuple_SET_ITEM(items, i, item)
    return items


def decode_value(data):
    """The value of canonical bytes; arrays become tuples. ValueError for all other bytes."""
    cdef p2l_reader reader
    cdef bytes whole
    if type(data) is bytes or type(data) is memoryview:
        whole = as_bytes(data, "data")
        reader = p2l_reader_over(span_of(whole))
        # Nothing is allocated before all bytes are checked.
        if p2l_skip_value(&reader, MAX_DEPTH) and reader.position == reader.end:
            reader.position = 0
            return read_value(&reader)
    return _reference_codec.decode_value(data)


@cython.boundscheck(True)
cdef int fits(object value, tuple shape) except -1:
    cdef Py_ssize_t i
    cdef str kind = shape[0]
    if kind == "number":
        return type(value) is int and shape[1] <= value <= shape[2]
    if kind == "bytes":
        return type(value) is bytes and <size_t> shape[1] <= <size_t> PyBytes_GET_SIZE(value) <= <size_t> shape[2]
    if kind == "record":
        if type(value) is not tuple or len(<tuple> value) != len(shape) - 1:
            return False
        for i in range(len(shape) - 1):
            if not fits((<tuple> value)[i], shape[i + 1]):
                return False
        return True
    if kind != "list":
        raise ValueError(f"shape {kind!r} is not supported")
    if type(value) is not tuple or not shape[1] <= len(<tuple> value) <= shape[2]:
        return False
    previous = None
    for item in <tuple> value:
        if not fits(item, shape[4]):
            return False
        if shape[3]:
            while type(item) is tuple:
                item = (<tuple> item)[0]
            if previous is not None and not previous < item:
                return False
            previous = item
    return True


def has_shape(value, shape):
    """Whether a decoded value has a shape made of "number", "bytes", "record" and "list" (schema/fields.py)."""
    return fits(value, shape) == 1
