/* Keys, and the reads and writes of Books, as in engine/ledger/tables.py and engine/ledger/books.py. */

#include "rows/rows.h"

#include "internal.h"

#include <string.h>

enum name { KIND, TABLE, KEY_WIDTH, DECODE, ENCODE, GET, STATE, JOURNAL, ROW_CACHE, MAX_CACHED_ROWS, NAME_COUNT };
static PyObject *names[NAME_COUNT];

int p2l_rows_intern_names(void)
{
    static const char *const TEXTS[NAME_COUNT] = {"kind", "table",  "key_width", "decode",     "encode",
                                                  "get",  "_state", "_journal",  "_row_cache", "_max_cached_rows"};
    for (int i = 0; i < NAME_COUNT; i++)
        if ((names[i] = PyUnicode_InternFromString(TEXTS[i])) == nullptr)
            return -1;
    return 0;
}

/* An attribute. A missing one declines. */
static PyObject *get_attribute(PyObject *owner, enum name name)
{
    PyObject *value = PyObject_GetAttr(owner, names[name]);
    if (value == nullptr && PyErr_ExceptionMatches(PyExc_AttributeError))
        PyErr_Clear();
    return value;
}

/* Negative unless the value is a natural number that fits. */
static long as_natural(PyObject *value)
{
    int overflow;
    return value != nullptr && PyLong_Check(value) ? PyLong_AsLongAndOverflow(value, &overflow) : -1;
}

static long get_natural(PyObject *owner, enum name name)
{
    PyObject *value = get_attribute(owner, name);
    const long number = as_natural(value);
    Py_XDECREF(value);
    return number;
}

/* The dict `getattr(books, name)[key]`. A missing one is added, or else given as None. */
static PyObject *get_inner_dict(PyObject *books, enum name name, PyObject *key, int adds)
{
    PyObject *outer = get_attribute(books, name), *inner = nullptr;
    if (outer != nullptr && PyDict_Check(outer)) {
        inner = Py_XNewRef(PyDict_GetItemWithError(outer, key));
        if (inner != nullptr && !PyDict_CheckExact(inner)) {
            Py_CLEAR(inner);
        } else if (inner == nullptr && !PyErr_Occurred()) {
            inner = adds ? PyDict_New() : Py_NewRef(Py_None);
            if (adds && inner != nullptr && PyDict_SetItem(outer, key, inner) < 0)
                Py_CLEAR(inner);
        }
    }
    Py_XDECREF(outer);
    return inner;
}

/* PartRow.key(cls, *identifiers) and PartRow.prefix. Context: the width to pad to; 0 for a prefix. */
PyObject *p2l_rows_key(const struct p2l_python_call *call)
{
    const long kind = call->count > 0 ? get_natural(call->arguments[0], KIND) : -1;
    Py_ssize_t size = 1, width;
    PyObject *key;
    char *out;
    if (kind < 0 || kind > UINT8_MAX)
        return nullptr;
    for (Py_ssize_t i = 1; i < call->count; i++) {
        if (!PyBytes_CheckExact(call->arguments[i]) || PyBytes_GET_SIZE(call->arguments[i]) > PY_SSIZE_T_MAX - size)
            return nullptr;
        size += PyBytes_GET_SIZE(call->arguments[i]);
    }
    if ((width = as_natural(call->context[0])) == 0)
        width = size;
    if (size > width || (key = PyBytes_FromStringAndSize(nullptr, width)) == nullptr)
        return nullptr;
    out = PyBytes_AS_STRING(key);
    *out++ = (char)kind;
    for (Py_ssize_t i = 1; i < call->count; i++) {
        memcpy(out, PyBytes_AS_STRING(call->arguments[i]), (size_t)PyBytes_GET_SIZE(call->arguments[i]));
        out += PyBytes_GET_SIZE(call->arguments[i]);
    }
    memset(out, 0, (size_t)(width - size));
    return key;
}

/* tagged_hash(tag, data), of which many keys are made. Long data is for hashlib, which releases the GIL. */
PyObject *p2l_rows_hash(const struct p2l_python_call *call)
{
    enum { TAG_SIZE = 8, DATA_SIZE_MAX = 256 };
    uint8_t hash[32];
    if (call->count != 2)
        return nullptr;
    PyObject *tag = call->arguments[0], *data = call->arguments[1];
    if (!PyBytes_CheckExact(tag) || PyBytes_GET_SIZE(tag) != TAG_SIZE || !PyBytes_CheckExact(data) || PyBytes_GET_SIZE(data) > DATA_SIZE_MAX)
        return nullptr;
    p2l_sha256_tagged(PyBytes_AS_STRING(tag), (const uint8_t *)PyBytes_AS_STRING(data), (size_t)PyBytes_GET_SIZE(data), hash);
    return PyBytes_FromStringAndSize((const char *)hash, sizeof hash);
}

/* decode_row(kind, stored). Context: a dict of the decoders that replace a class's own. */
PyObject *p2l_rows_decode_any(const struct p2l_python_call *call)
{
    PyObject *decode, *row;
    if (call->count != 2 || !PyType_Check(call->arguments[0]))
        return nullptr;
    decode = Py_XNewRef(PyDict_GetItemWithError(call->context[0], call->arguments[0]));
    if (decode == nullptr && (PyErr_Occurred() || (decode = get_attribute(call->arguments[0], DECODE)) == nullptr))
        return nullptr;
    row = PyObject_CallOneArg(decode, call->arguments[1]);
    Py_DECREF(decode);
    return row != nullptr ? row : p2l_rows_decline_invalid();
}

/* A row's bytes in the state, or None. The read may be metered, so the caller must not decline after it. */
static PyObject *read_stored(PyObject *books, PyObject *table, PyObject *key)
{
    PyObject *state, *stored;
    if (PyBytes_GET_SIZE(key) != get_natural(table, KEY_WIDTH) || (state = get_attribute(books, STATE)) == nullptr)
        return nullptr;
    PyObject *const reading[] = {state, table, key};
    stored = PyObject_VectorcallMethod(names[GET], reading, 3, nullptr);
    Py_DECREF(state);
    return stored;
}

/* Books.read(self, table, key), of a row that these books have not written. */
PyObject *p2l_rows_read(const struct p2l_python_call *call)
{
    PyObject *journal;
    int is_written;
    if (call->count != 3)
        return nullptr;
    PyObject *books = call->arguments[0], *table = call->arguments[1], *key = call->arguments[2];
    if (!PyBytes_CheckExact(key) || (journal = get_inner_dict(books, JOURNAL, table, 0)) == nullptr)
        return nullptr;
    is_written = journal == Py_None ? 0 : PyDict_Contains(journal, key);
    Py_DECREF(journal);
    return is_written == 0 ? read_stored(books, table, key) : nullptr;
}

static PyObject *load_row(PyObject *books, PyObject *kind, PyObject *table, PyObject *key, PyObject *decode_row)
{
    PyObject *stored = read_stored(books, table, key), *row;
    if (stored == nullptr || stored == Py_None)
        return stored;
    PyObject *const decoding[] = {kind, stored};
    row = PyObject_Vectorcall(decode_row, decoding, 2, nullptr);
    Py_DECREF(stored);
    return row;
}

static PyObject *get_stored_row(PyObject *books, PyObject *kind, PyObject *table, PyObject *key, PyObject *decode_row)
{
    PyObject *cache = get_inner_dict(books, ROW_CACHE, kind, 1), *row;
    if (cache == nullptr)
        return nullptr;
    row = Py_XNewRef(PyDict_GetItemWithError(cache, key));
    if (row == nullptr && !PyErr_Occurred() && PyDict_GET_SIZE(cache) < get_natural(books, MAX_CACHED_ROWS)) {
        row = load_row(books, kind, table, key, decode_row);
        if (row != nullptr && PyDict_SetItem(cache, key, row) < 0)
            Py_CLEAR(row);
    }
    Py_DECREF(cache);
    return row;
}

/* Books.row(self, kind, key). Context: decode_row. */
PyObject *p2l_rows_get(const struct p2l_python_call *call)
{
    PyObject *table, *journal, *row = nullptr;
    if (call->count != 3)
        return nullptr;
    PyObject *books = call->arguments[0], *kind = call->arguments[1], *key = call->arguments[2];
    if (!PyBytes_CheckExact(key) || (table = get_attribute(kind, TABLE)) == nullptr)
        return nullptr;
    if ((journal = get_inner_dict(books, JOURNAL, table, 0)) != nullptr) {
        PyObject *written = journal == Py_None ? nullptr : PyDict_GetItemWithError(journal, key);
        if (written == nullptr)
            row = PyErr_Occurred() ? nullptr : get_stored_row(books, kind, table, key, call->context[0]);
        else if (written == Py_None || (PyObject *)Py_TYPE(written) == kind)
            row = Py_NewRef(written);
        Py_DECREF(journal);
    }
    Py_DECREF(table);
    return row;
}

/* Books.numbered_rows(self, kind, prefix). Context: decode_row. It may decline midway, since the rows read so far are cached. */
PyObject *p2l_rows_numbered(const struct p2l_python_call *call)
{
    uint8_t bytes[P2L_KEY_WIDTH_MAX];
    Py_ssize_t size;
    PyObject *rows;
    if (call->count != 3 || !PyBytes_CheckExact(call->arguments[2]) ||
        (size = PyBytes_GET_SIZE(call->arguments[2])) > P2L_KEY_WIDTH_MAX - 4 || (rows = PyList_New(0)) == nullptr)
        return nullptr;
    memcpy(bytes, PyBytes_AS_STRING(call->arguments[2]), (size_t)size);
    for (uint32_t number = 0;; number++) {
        PyObject *key, *row = nullptr;
        p2l_store32(bytes + size, number);
        if ((key = PyBytes_FromStringAndSize((const char *)bytes, size + 4)) != nullptr) {
            PyObject *const getting[] = {call->arguments[0], call->arguments[1], key};
            row = p2l_rows_get(&(struct p2l_python_call){call->context, getting, 3, nullptr});
            Py_DECREF(key);
        }
        if (row == nullptr || (row != Py_None && PyList_Append(rows, row) < 0))
            Py_CLEAR(rows);
        const int is_over = rows == nullptr || row == Py_None;
        Py_XDECREF(row);
        if (is_over)
            return rows;
    }
}

/* _keys_written(journal, prefix, after), without an `after`. */
PyObject *p2l_rows_written(const struct p2l_python_call *call)
{
    PyObject *keys, *key;
    Py_ssize_t position = 0;
    if (call->count != 3 || !PyDict_CheckExact(call->arguments[0]) || !PyBytes_CheckExact(call->arguments[1]) ||
        call->arguments[2] != Py_None || (keys = PyList_New(0)) == nullptr)
        return nullptr;
    const char *prefix = PyBytes_AS_STRING(call->arguments[1]);
    const Py_ssize_t size = PyBytes_GET_SIZE(call->arguments[1]);
    while (keys != nullptr && PyDict_Next(call->arguments[0], &position, &key, nullptr))
        if (!PyBytes_CheckExact(key) ||
            (PyBytes_GET_SIZE(key) >= size && memcmp(PyBytes_AS_STRING(key), prefix, (size_t)size) == 0 && PyList_Append(keys, key) < 0))
            Py_CLEAR(keys);
    if (keys != nullptr && (PyList_Sort(keys) < 0 || PyList_Reverse(keys) < 0))
        Py_CLEAR(keys);
    return keys;
}

/* Books.put(self, kind, key, row). */
PyObject *p2l_rows_put(const struct p2l_python_call *call)
{
    PyObject *table, *journal;
    int status;
    if (call->count != 4 || (table = get_attribute(call->arguments[1], TABLE)) == nullptr)
        return nullptr;
    journal = get_inner_dict(call->arguments[0], JOURNAL, table, 1);
    Py_DECREF(table);
    if (journal == nullptr)
        return nullptr;
    status = PyDict_SetItem(journal, call->arguments[2], call->arguments[3]);
    Py_DECREF(journal);
    return status < 0 ? nullptr : Py_NewRef(Py_None);
}

static int encode_entry(PyObject *journal, PyObject *key, PyObject *row, long max_bytes)
{
    PyObject *data;
    int is_done;
    if (PyBytes_Check(row))
        return PyBytes_GET_SIZE(row) <= max_bytes;
    Py_INCREF(key); /* The journal has only lent these two, and Python code runs now. */
    Py_INCREF(row);
    data = PyObject_CallMethodNoArgs(row, names[ENCODE]);
    is_done = data != nullptr && PyBytes_CheckExact(data) && PyBytes_GET_SIZE(data) <= max_bytes && PyDict_SetItem(journal, key, data) == 0;
    Py_XDECREF(data);
    Py_DECREF(row);
    Py_DECREF(key);
    return is_done;
}

/* _encode_journal(table, journal). Context: the size limit of a row. It may decline midway, since bytes are not encoded again. */
PyObject *p2l_rows_encode_journal(const struct p2l_python_call *call)
{
    const long max_bytes = as_natural(call->context[0]);
    PyObject *key, *row;
    Py_ssize_t position = 0;
    long width;
    if (call->count != 2 || !PyDict_CheckExact(call->arguments[1]) || (width = get_natural(call->arguments[0], KEY_WIDTH)) < 0)
        return nullptr;
    while (PyDict_Next(call->arguments[1], &position, &key, &row)) {
        if (!PyBytes_CheckExact(key) || PyBytes_GET_SIZE(key) != width)
            return nullptr;
        if (row != Py_None && !encode_entry(call->arguments[1], key, row, max_bytes))
            return nullptr;
    }
    Py_RETURN_NONE;
}
