/* Constructs and copies frozen, slotted dataclasses, as primitives/deferred.py and primitives/frozen_records.py do. */

#include "rows/rows.h"

#include <structmember.h>

static int add_field(struct p2l_layout *layout, PyObject *name, Py_ssize_t index)
{
    PyObject *descriptor = PyObject_GetAttr((PyObject *)layout->kind, name), *position;
    const PyMemberDef *member = nullptr;
    int status;
    if (descriptor == nullptr)
        return -1;
    if (Py_IS_TYPE(descriptor, &PyMemberDescr_Type) && PyType_IsSubtype(layout->kind, PyDescr_TYPE(descriptor)))
        member = ((PyMemberDescrObject *)descriptor)->d_member;
    Py_DECREF(descriptor);
    if (member == nullptr || member->type != T_OBJECT_EX || member->flags != 0) {
        PyErr_Format(PyExc_TypeError, "%R is not a slot of %s", name, layout->kind->tp_name);
        return -1;
    }
    layout->offsets[index] = member->offset;
    if ((position = PyLong_FromSsize_t(index)) == nullptr)
        return -1;
    status = PyDict_SetItem(layout->positions, name, position);
    Py_DECREF(position);
    return status;
}

static PyObject *layout_new(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
    static char *parameters[] = {"kind", "names", "has_post_init", nullptr};
    struct p2l_layout *layout;
    PyTypeObject *kind;
    PyObject *names;
    int has_post_init;
    if (!PyArg_ParseTupleAndKeywords(arguments, keywords, "O!O!p", parameters, &PyType_Type, &kind, &PyTuple_Type, &names,
                                     &has_post_init))
        return nullptr;
    if (kind->tp_new != PyBaseObject_Type.tp_new)
        return PyErr_Format(PyExc_TypeError, "%s has its own __new__", kind->tp_name);
    if ((layout = (struct p2l_layout *)type->tp_alloc(type, 0)) == nullptr)
        return nullptr;
    layout->kind = (PyTypeObject *)Py_NewRef(kind);
    layout->count = PyTuple_GET_SIZE(names);
    if ((layout->offsets = PyMem_Calloc((size_t)layout->count, sizeof *layout->offsets)) == nullptr) {
        PyErr_NoMemory();
        goto fail;
    }
    if ((layout->positions = PyDict_New()) == nullptr)
        goto fail;
    if (has_post_init && (layout->check = PyUnicode_InternFromString("__post_init__")) == nullptr)
        goto fail;
    for (Py_ssize_t i = 0; i < layout->count; i++)
        if (add_field(layout, PyTuple_GET_ITEM(names, i), i) < 0)
            goto fail;
    return (PyObject *)layout;
fail:
    Py_DECREF(layout);
    return nullptr;
}

static void layout_free(PyObject *self)
{
    struct p2l_layout *layout = (struct p2l_layout *)self;
    Py_XDECREF(layout->kind);
    Py_XDECREF(layout->positions);
    Py_XDECREF(layout->check);
    PyMem_Free(layout->offsets);
    Py_TYPE(self)->tp_free(self);
}

/* Layouts and conversions are cached for the life of the process, so the garbage collector need not know them. */
PyTypeObject P2L_LAYOUT_TYPE = {
    PyVarObject_HEAD_INIT(nullptr, 0)
    .tp_name = "p2pledger._core.Layout",
    .tp_doc = "The slots of a record class, in the order of its fields.",
    .tp_basicsize = sizeof(struct p2l_layout),
    .tp_flags = Py_TPFLAGS_DEFAULT,
    .tp_new = layout_new,
    .tp_dealloc = layout_free,
};

PyObject *p2l_layout_finish(const struct p2l_layout *layout, PyObject *record)
{
    if (layout->check != nullptr) {
        PyObject *result = PyObject_CallMethodNoArgs(record, layout->check);
        if (result == nullptr)
            Py_CLEAR(record);
        Py_XDECREF(result);
    }
    return record;
}

/* Stores the keyword arguments. 0 if one names no field, or a field that is set already. */
static int fill_keywords(const struct p2l_layout *layout, PyObject *record, const struct p2l_python_call *call)
{
    for (Py_ssize_t i = 0; call->keywords != nullptr && i < PyTuple_GET_SIZE(call->keywords); i++) {
        PyObject *position = PyDict_GetItemWithError(layout->positions, PyTuple_GET_ITEM(call->keywords, i)), **slot;
        if (position == nullptr)
            return 0;
        slot = p2l_layout_slot(layout, record, PyLong_AsSsize_t(position));
        if (*slot != nullptr)
            return 0;
        *slot = Py_NewRef(call->arguments[call->count + i]);
    }
    return 1;
}

/* __init__(self, ...). Context: the layout, and the defaults of the last fields. */
PyObject *p2l_rows_init(const struct p2l_python_call *call)
{
    const struct p2l_layout *layout = (const struct p2l_layout *)call->context[0];
    PyObject *defaults = call->context[1], *record;
    const Py_ssize_t given = call->count - 1, required = layout->count - PyTuple_GET_SIZE(defaults);
    if (given < 0 || given > layout->count || !Py_IS_TYPE(call->arguments[0], layout->kind))
        return nullptr;
    record = call->arguments[0];
    for (Py_ssize_t i = 0; i < layout->count; i++)
        if (*p2l_layout_slot(layout, record, i) != nullptr)
            return nullptr;
    for (Py_ssize_t i = 0; i < given; i++)
        *p2l_layout_slot(layout, record, i) = Py_NewRef(call->arguments[1 + i]);
    if (!fill_keywords(layout, record, call))
        return nullptr;
    for (Py_ssize_t i = given; i < layout->count; i++) {
        PyObject **slot = p2l_layout_slot(layout, record, i);
        if (*slot != nullptr)
            continue;
        if (i < required)
            return nullptr;
        *slot = Py_NewRef(PyTuple_GET_ITEM(defaults, i - required));
    }
    if (p2l_layout_finish(layout, Py_NewRef(record)) == nullptr)
        return nullptr;
    Py_DECREF(record);
    Py_RETURN_NONE;
}

static PyObject *copy_record(const struct p2l_layout *layout, PyObject *original, const struct p2l_python_call *call)
{
    PyObject *record = layout->kind->tp_alloc(layout->kind, 0);
    int is_filled = record != nullptr && fill_keywords(layout, record, call);
    for (Py_ssize_t i = 0; is_filled && i < layout->count; i++) {
        PyObject **slot = p2l_layout_slot(layout, record, i);
        if (*slot == nullptr)
            *slot = Py_XNewRef(*p2l_layout_slot(layout, original, i));
        is_filled = *slot != nullptr;
    }
    if (is_filled)
        return p2l_layout_finish(layout, record);
    Py_XDECREF(record);
    return nullptr;
}

/* replace(record, **changes). Context: a function from a class to its layout, or to None. */
PyObject *p2l_rows_replace(const struct p2l_python_call *call)
{
    PyObject *found, *record = nullptr;
    const struct p2l_layout *layout;
    if (call->count != 1)
        return nullptr;
    if ((found = PyObject_CallOneArg(call->context[0], (PyObject *)Py_TYPE(call->arguments[0]))) == nullptr)
        return nullptr;
    layout = (const struct p2l_layout *)found;
    if (Py_IS_TYPE(found, &P2L_LAYOUT_TYPE) && Py_IS_TYPE(call->arguments[0], layout->kind))
        record = copy_record(layout, call->arguments[0], call);
    Py_DECREF(found);
    return record;
}
