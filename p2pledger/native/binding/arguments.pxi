# Part of _core.pyx: checks and conversions of arguments.

cdef object as_view(object value, str name):
    if type(value) is bytearray or (type(value) is memoryview and PyMemoryView_GET_BUFFER(value).itemsize == 1):
        return memoryview(value)
    return _arguments.as_view(value, name)


cdef bytes as_bytes(object value, str name):
    """The bytes of any buffer. They never change while C works on them."""
    if type(value) is bytes:
        return <bytes> value
    return as_view(value, name).tobytes()


# The next five accept the usual argument at once, and leave conversions and errors to the shared checks.

cdef bytes as_width(object value, object width, str name):
    if type(value) is bytes and PyBytes_GET_SIZE(value) == width:
        return <bytes> value
    return _arguments.as_width(value, width, name)


cdef object as_index(object value, object size, str name):
    return value if PyLong_CheckExact(value) and 0 <= value < size else _arguments.as_index(value, size, name)


cdef object as_limit(object value):
    return value if PyLong_CheckExact(value) and 0 <= value < 2**31 else _arguments.as_limit(value)


cdef object as_uint64(object value, str name):
    return value if PyLong_CheckExact(value) and 0 <= value <= _UINT64_MAX else _arguments.as_uint64(value, name)


cdef object as_gas(object gas):
    if type(gas) is not tuple or len(gas) != 7 or type(gas[6]) is not bytes or len(gas[6]) % 40:
        return _arguments.as_gas(gas)
    for number in gas[:6]:
        as_uint64(number, "gas")


cdef list as_bytes_list(object values, str name):
    """A list of its own, whatever the caller does to his meanwhile."""
    cdef list items = list(values)
    cdef Py_ssize_t i
    for i in range(len(items)):
        if type(items[i]) is not bytes:
            items[i] = as_bytes(items[i], name)
    return items


cdef inline const uint8_t *pointer(bytes data) noexcept:
    return <const uint8_t *> PyBytes_AS_STRING(data)


cdef inline bytes copied(const uint8_t *data, size_t size):
    return PyBytes_FromStringAndSize(<const char *> data, <Py_ssize_t> size)


cdef inline p2l_span span_of(bytes data) noexcept:
    cdef p2l_span span
    span.data = pointer(data)
    span.size = <size_t> PyBytes_GET_SIZE(data)
    return span


cdef p2l_span *spans_of(list items) except NULL:
    """Spans over the items, which must outlive them. The caller frees."""
    cdef p2l_span *spans = <p2l_span *> calloc(len(items) + 1, sizeof(p2l_span))
    cdef Py_ssize_t i
    if spans == NULL:
        raise MemoryError
    for i in range(len(items)):
        spans[i] = span_of(<bytes> items[i])
    return spans


cdef object borrow(object value, str name, p2l_span *span):
    """Point a span at a buffer, and return the object that keeps it valid. Only a buffer with gaps is copied.

    Another thread may write to the buffer meanwhile, so C may hash the span, but must never parse or keep it.
    """
    if type(value) is not bytes:
        view = as_view(value, name)
        if view.c_contiguous and view.nbytes:
            span.data = <const uint8_t *> PyMemoryView_GET_BUFFER(view).buf
            span.size = <size_t> PyMemoryView_GET_BUFFER(view).len
            return view
        value = view.tobytes()
    span[0] = span_of(<bytes> value)
    return value


cdef list borrow_buffers(object values, str name, p2l_span **spans, size_t *total):
    """The general case of borrow_all: the rows of an array, or the buffers of any iterable."""
    cdef object matrix = _arguments.as_matrix(values, name)
    cdef list owners = []
    if type(values) is list or type(values) is tuple:
        owners = list(values)
    elif matrix is None:  # A generator may fill the same buffer again for its next item.
        owners = [as_bytes(value, name) for value in values]
    cdef size_t count = len(owners) if matrix is None else len(matrix), i
    cdef p2l_span whole
    cdef p2l_span *out = <p2l_span *> calloc(count + 1, sizeof(p2l_span))
    if out == NULL:
        raise MemoryError
    try:
        if matrix is None:
            for i in range(count):
                owners[i] = borrow(owners[i], name, &out[i])
        else:
            owners.append(borrow(matrix, name, &whole))
            for i in range(count):
                out[i].size = whole.size // count
                out[i].data = whole.data + i * out[i].size
    except BaseException:
        free(out)
        raise
    spans[0] = out
    total[0] = count
    return owners


cdef list borrow_all(object values, str name, p2l_span **spans, size_t *total):
    """Borrow each item, and return the objects that keep the spans valid. The caller frees the spans.

    Of a list or tuple of bytes every item is touched once only: they may be spread over more memory than the caches
    hold.
    """
    cdef list items
    cdef PyObject **given
    cdef p2l_span *out
    cdef Py_ssize_t count, i
    if type(values) is list or type(values) is tuple:
        count = len(values)
        items = PyList_New(count)  # may collect garbage, and so run anything
        if len(values) == count:
            out = spans[0] = <p2l_span *> malloc((count + 1) * sizeof(p2l_span))
            if out == NULL:
                raise MemoryError
            given = PySequence_Fast_ITEMS(values)
            for i in range(count):
                if not is_bytes(given[i]):
                    break
                out[i].data = data_of(given[i])
                out[i].size = <size_t> size_of(given[i])
                keep_item(items, i, counted(given[i]))
            else:
                total[0] = count
                return items
            free(out)
        items = None  # nobody ever sees a list with holes
    return borrow_buffers(values, name, spans, total)
