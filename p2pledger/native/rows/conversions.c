/* Converts between records and the plain values of the codec, as the functions that primitives/schema/schemas.py generates do. */

#include "rows/rows.h"

#include <string.h>

enum form { PLAIN, ENUMERATION, OPTIONAL, LIST, TUPLE, RECORD, UNSUPPORTED, FORM_COUNT };
static const char *const FORM_NAMES[FORM_COUNT] = {"plain", "enumeration", "optional", "list", "tuple", "record", "unsupported"};

struct conversion {
    PyObject_HEAD
    enum form form;
    PyObject *parts;           /* a tuple of conversions: one for each field, or one for all items */
    PyObject *members;         /* ENUMERATION: a dict of its members by value */
    struct p2l_layout *layout; /* RECORD, as are the next two */
    PyObject *counts;          /* the number of fields of each successive schema */
    PyObject *defaults;        /* the plain values of the fields after the first schema */
};

static const struct conversion *part_at(const struct conversion *conversion, Py_ssize_t index)
{
    return (const struct conversion *)PyTuple_GET_ITEM(conversion->parts, conversion->form == LIST ? 0 : index);
}

/* Schemas count from 1, as the versions of rows do. */
static Py_ssize_t field_count(const struct conversion *conversion, Py_ssize_t schema)
{
    return PyLong_AsSsize_t(PyTuple_GET_ITEM(conversion->counts, schema - 1));
}

static PyObject *default_at(const struct conversion *conversion, Py_ssize_t index)
{
    return PyTuple_GET_ITEM(conversion->defaults, index - field_count(conversion, 1));
}

static int is_valid_record(const struct conversion *conversion)
{
    Py_ssize_t last = -1;
    if (conversion->layout == nullptr || conversion->counts == nullptr || conversion->defaults == nullptr)
        return 0;
    for (Py_ssize_t schema = 1; schema <= PyTuple_GET_SIZE(conversion->counts); schema++) {
        const Py_ssize_t count = field_count(conversion, schema);
        if (count <= last)
            return 0;
        last = count;
    }
    return last == conversion->layout->count && last == PyTuple_GET_SIZE(conversion->parts) &&
           last == field_count(conversion, 1) + PyTuple_GET_SIZE(conversion->defaults);
}

/* The rest of this file relies on what is checked here. */
static int is_valid(const struct conversion *conversion)
{
    for (Py_ssize_t i = 0; i < PyTuple_GET_SIZE(conversion->parts); i++)
        if (!Py_IS_TYPE(PyTuple_GET_ITEM(conversion->parts, i), &P2L_CONVERSION_TYPE))
            return 0;
    switch (conversion->form) {
    case ENUMERATION:
        return conversion->members != nullptr;
    case OPTIONAL:
    case LIST:
        return PyTuple_GET_SIZE(conversion->parts) == 1;
    case RECORD:
        return is_valid_record(conversion);
    default:
        return conversion->form != FORM_COUNT;
    }
}

static PyObject *conversion_new(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
    static char *parameters[] = {"form", "parts", "members", "layout", "counts", "defaults", nullptr};
    PyObject *parts, *members = nullptr, *layout = nullptr, *counts = nullptr, *defaults = nullptr;
    struct conversion *conversion;
    const char *name;
    if (!PyArg_ParseTupleAndKeywords(arguments, keywords, "sO!|$O!O!O!O!", parameters, &name, &PyTuple_Type, &parts, &PyDict_Type,
                                     &members, &P2L_LAYOUT_TYPE, &layout, &PyTuple_Type, &counts, &PyTuple_Type, &defaults))
        return nullptr;
    if ((conversion = (struct conversion *)type->tp_alloc(type, 0)) == nullptr)
        return nullptr;
    while (conversion->form < FORM_COUNT && strcmp(name, FORM_NAMES[conversion->form]) != 0)
        conversion->form++;
    conversion->parts = Py_NewRef(parts);
    conversion->members = Py_XNewRef(members);
    conversion->layout = (struct p2l_layout *)Py_XNewRef(layout);
    conversion->counts = Py_XNewRef(counts);
    conversion->defaults = Py_XNewRef(defaults);
    if (is_valid(conversion))
        return (PyObject *)conversion;
    Py_DECREF(conversion);
    return PyErr_Format(PyExc_ValueError, "these arguments describe no conversion of the form '%s'", name);
}

static void conversion_free(PyObject *self)
{
    struct conversion *conversion = (struct conversion *)self;
    Py_XDECREF(conversion->parts);
    Py_XDECREF(conversion->members);
    Py_XDECREF(conversion->layout);
    Py_XDECREF(conversion->counts);
    Py_XDECREF(conversion->defaults);
    Py_TYPE(self)->tp_free(self);
}

PyTypeObject P2L_CONVERSION_TYPE = {
    PyVarObject_HEAD_INIT(nullptr, 0)
    .tp_name = "p2pledger._core.Conversion",
    .tp_doc = "How a field's value differs from the plain value that is encoded.",
    .tp_basicsize = sizeof(struct conversion),
    .tp_flags = Py_TPFLAGS_DEFAULT,
    .tp_new = conversion_new,
    .tp_dealloc = conversion_free,
};

/* Both directions. Like accelerators, they return a new reference, or nullptr for an error or to decline. */
typedef PyObject *converter(const struct conversion *conversion, PyObject *value);
static converter from_plain, to_plain;

static PyObject *convert_items(const struct conversion *conversion, PyObject *items, converter *convert)
{
    PyObject *converted;
    if (!PyTuple_CheckExact(items))
        return nullptr;
    if (conversion->form == TUPLE && PyTuple_GET_SIZE(items) != PyTuple_GET_SIZE(conversion->parts))
        return nullptr;
    if (conversion->form == LIST && part_at(conversion, 0)->form == PLAIN)
        return Py_NewRef(items);
    converted = PyTuple_New(PyTuple_GET_SIZE(items));
    for (Py_ssize_t i = 0; converted != nullptr && i < PyTuple_GET_SIZE(items); i++) {
        PyObject *item = convert(part_at(conversion, i), PyTuple_GET_ITEM(items, i));
        if (item == nullptr)
            Py_CLEAR(converted);
        else
            PyTuple_SET_ITEM(converted, i, item);
    }
    return converted;
}

static PyObject *find_member(const struct conversion *conversion, PyObject *value)
{
    return PyLong_Check(value) || PyUnicode_Check(value) ? PyDict_GetItemWithError(conversion->members, value) : nullptr;
}

/* Decoding ------------------------------------------------------------------------------------------------------ */

static PyObject *record_from_plain(const struct conversion *conversion, PyObject *const *values, Py_ssize_t count)
{
    const struct p2l_layout *layout = conversion->layout;
    PyObject *record;
    if (conversion->form != RECORD || count < field_count(conversion, 1) || count > layout->count)
        return nullptr;
    if ((record = layout->kind->tp_alloc(layout->kind, 0)) == nullptr)
        return nullptr;
    for (Py_ssize_t i = 0; i < layout->count; i++) {
        PyObject *field = from_plain(part_at(conversion, i), i < count ? values[i] : default_at(conversion, i));
        if (field == nullptr) {
            Py_DECREF(record);
            return nullptr;
        }
        *p2l_layout_slot(layout, record, i) = field;
    }
    return p2l_layout_finish(layout, record);
}

static PyObject *from_plain(const struct conversion *conversion, PyObject *value)
{
    switch (conversion->form) {
    case PLAIN:
        return Py_NewRef(value);
    case ENUMERATION:
        return Py_XNewRef(find_member(conversion, value));
    case OPTIONAL:
        return value == Py_None ? Py_NewRef(value) : from_plain(part_at(conversion, 0), value);
    case LIST:
    case TUPLE:
        return convert_items(conversion, value, from_plain);
    case RECORD:
        return PyTuple_CheckExact(value) ? record_from_plain(conversion, PySequence_Fast_ITEMS(value), PyTuple_GET_SIZE(value)) : nullptr;
    default:
        return nullptr;
    }
}

/* trusted_decoder_of(kind)(*values). Context: the conversion. */
PyObject *p2l_rows_restore(const struct p2l_python_call *call)
{
    return record_from_plain((const struct conversion *)call->context[0], call->arguments, call->count);
}

/* Whether a decoded row is a known version, followed by that version's number of fields. */
static int is_whole_row(const struct conversion *conversion, PyObject *values)
{
    long version;
    int overflow;
    if (!PyTuple_CheckExact(values) || PyTuple_GET_SIZE(values) == 0 || !PyLong_CheckExact(PyTuple_GET_ITEM(values, 0)))
        return 0;
    version = PyLong_AsLongAndOverflow(PyTuple_GET_ITEM(values, 0), &overflow);
    return version >= 1 && version <= PyTuple_GET_SIZE(conversion->counts) &&
           PyTuple_GET_SIZE(values) == 1 + field_count(conversion, version);
}

/* TableRow.decode(row). Context: the conversion, and decode_value. */
PyObject *p2l_rows_decode(const struct p2l_python_call *call)
{
    const struct conversion *conversion = (const struct conversion *)call->context[0];
    PyObject *values, *record = nullptr;
    if (conversion->form != RECORD || call->count != 1 || !PyBytes_CheckExact(call->arguments[0]))
        return nullptr;
    if ((values = PyObject_CallOneArg(call->context[1], call->arguments[0])) == nullptr)
        return p2l_rows_decline_invalid();
    if (is_whole_row(conversion, values))
        record = record_from_plain(conversion, PySequence_Fast_ITEMS(values) + 1, PyTuple_GET_SIZE(values) - 1);
    Py_DECREF(values);
    return record;
}

/* Encoding ------------------------------------------------------------------------------------------------------ */

/* The earliest schema that holds a record; 0 to decline. The reference tests the added fields of a row for truth, and compares
 * those of a nested record with their defaults. So this declines a value for which the two tests differ. */
static Py_ssize_t earliest_schema(const struct conversion *conversion, PyObject *record)
{
    for (Py_ssize_t schema = PyTuple_GET_SIZE(conversion->counts); schema > 1; schema--)
        for (Py_ssize_t i = field_count(conversion, schema - 1); i < field_count(conversion, schema); i++) {
            PyObject *field = Py_XNewRef(*p2l_layout_slot(conversion->layout, record, i));
            int is_set, is_default;
            if (field == nullptr)
                return 0;
            is_set = part_at(conversion, i)->form == OPTIONAL ? field != Py_None : PyObject_IsTrue(field);
            is_default = is_set < 0 ? -1 : PyObject_RichCompareBool(field, default_at(conversion, i), Py_EQ);
            Py_DECREF(field);
            if (is_default < 0 || is_set == is_default)
                return 0;
            if (is_set)
                return schema;
        }
    return 1;
}

/* The tuple of a record's plain values. That of a row begins with its version. */
static PyObject *record_to_plain(const struct conversion *conversion, PyObject *record, int is_row)
{
    PyObject *values, *value;
    Py_ssize_t schema, count;
    if (conversion->form != RECORD || !Py_IS_TYPE(record, conversion->layout->kind))
        return nullptr;
    if ((schema = earliest_schema(conversion, record)) == 0)
        return nullptr;
    count = field_count(conversion, schema);
    if ((values = PyTuple_New(is_row + count)) == nullptr)
        return nullptr;
    if (is_row) {
        if ((value = PyLong_FromSsize_t(schema)) == nullptr)
            goto fail;
        PyTuple_SET_ITEM(values, 0, value);
    }
    for (Py_ssize_t i = 0; i < count; i++) {
        PyObject *field = Py_XNewRef(*p2l_layout_slot(conversion->layout, record, i));
        value = field == nullptr ? nullptr : to_plain(part_at(conversion, i), field);
        Py_XDECREF(field);
        if (value == nullptr)
            goto fail;
        PyTuple_SET_ITEM(values, is_row + i, value);
    }
    return values;
fail:
    Py_DECREF(values);
    return nullptr;
}

static PyObject *to_plain(const struct conversion *conversion, PyObject *value)
{
    switch (conversion->form) {
    case PLAIN:
        return Py_NewRef(value);
    case ENUMERATION:
        if (find_member(conversion, value) != value)
            return nullptr;
        return PyLong_Check(value) ? PyNumber_Positive(value) : PyUnicode_FromObject(value);
    case OPTIONAL:
        return value == Py_None ? Py_NewRef(value) : to_plain(part_at(conversion, 0), value);
    case LIST:
    case TUPLE:
        return convert_items(conversion, value, to_plain);
    case RECORD:
        return record_to_plain(conversion, value, 0);
    default:
        return nullptr;
    }
}

/* TableRow.encode(self). Context: the conversion, and encode_value. */
PyObject *p2l_rows_encode(const struct p2l_python_call *call)
{
    PyObject *values, *data;
    if (call->count != 1)
        return nullptr;
    if ((values = record_to_plain((const struct conversion *)call->context[0], call->arguments[0], 1)) == nullptr)
        return nullptr;
    data = PyObject_CallOneArg(call->context[1], values);
    Py_DECREF(values);
    return data != nullptr ? data : p2l_rows_decline_invalid();
}
