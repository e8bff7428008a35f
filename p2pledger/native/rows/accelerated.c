/* The callable that tries an accelerator, and then its reference; see rows.h. In a class it binds like a function. */

#include "rows/rows.h"

#include <stddef.h>
#include <string.h>

enum { MAX_CONTEXT = 2 };

static const struct accelerator {
    const char *name;
    p2l_accelerator *run;
    int takes_keywords;
    PyTypeObject *context[MAX_CONTEXT + 1]; /* the type of each constant, up to a nullptr */
} ACCELERATORS[] = {
    {"init", p2l_rows_init, 1, {&P2L_LAYOUT_TYPE, &PyTuple_Type}},
    {"replace", p2l_rows_replace, 1, {&PyBaseObject_Type}},
    {"restore", p2l_rows_restore, 0, {&P2L_CONVERSION_TYPE}},
    {"decode", p2l_rows_decode, 0, {&P2L_CONVERSION_TYPE, &PyBaseObject_Type}},
    {"encode", p2l_rows_encode, 0, {&P2L_CONVERSION_TYPE, &PyBaseObject_Type}},
    {"key", p2l_rows_key, 0, {&PyLong_Type}},
    {"hash", p2l_rows_hash, 0, {nullptr}},
    {"read", p2l_rows_read, 0, {nullptr}},
    {"decode_any", p2l_rows_decode_any, 0, {&PyDict_Type}},
    {"get", p2l_rows_get, 0, {&PyBaseObject_Type}},
    {"numbered", p2l_rows_numbered, 0, {&PyBaseObject_Type}},
    {"written", p2l_rows_written, 0, {nullptr}},
    {"put", p2l_rows_put, 0, {nullptr}},
    {"encode_journal", p2l_rows_encode_journal, 0, {&PyLong_Type}},
};

struct accelerated {
    PyObject_HEAD
    vectorcallfunc call;
    const struct accelerator *accelerator;
    PyObject *reference, *context, *attributes;
};

static PyObject *accelerated_call(PyObject *callable, PyObject *const *arguments, size_t flags, PyObject *keywords)
{
    const struct accelerated *self = (const struct accelerated *)callable;
    if (keywords == nullptr || self->accelerator->takes_keywords) {
        const struct p2l_python_call call = {PySequence_Fast_ITEMS(self->context), arguments, PyVectorcall_NARGS(flags), keywords};
        PyObject *result = self->accelerator->run(&call);
        if (result != nullptr || PyErr_Occurred())
            return result;
    }
    return PyObject_Vectorcall(self->reference, arguments, flags, keywords);
}

static int accepts_context(const struct accelerator *accelerator, PyObject *context)
{
    Py_ssize_t i;
    for (i = 0; accelerator->context[i] != nullptr; i++)
        if (i == PyTuple_GET_SIZE(context) || !PyObject_TypeCheck(PyTuple_GET_ITEM(context, i), accelerator->context[i]))
            return 0;
    return i == PyTuple_GET_SIZE(context);
}

static PyObject *accelerated_new(PyTypeObject *type, PyObject *arguments, PyObject *keywords)
{
    static char *parameters[] = {"name", "reference", "context", nullptr};
    const struct accelerator *accelerator = nullptr;
    struct accelerated *self;
    PyObject *reference, *context;
    const char *name;
    if (!PyArg_ParseTupleAndKeywords(arguments, keywords, "sOO!", parameters, &name, &reference, &PyTuple_Type, &context))
        return nullptr;
    for (size_t i = 0; i < sizeof ACCELERATORS / sizeof *ACCELERATORS; i++)
        if (strcmp(name, ACCELERATORS[i].name) == 0)
            accelerator = &ACCELERATORS[i];
    if (accelerator == nullptr || !accepts_context(accelerator, context))
        return PyErr_Format(PyExc_ValueError, "there is no accelerator '%s' with this context", name);
    if ((self = (struct accelerated *)type->tp_alloc(type, 0)) == nullptr)
        return nullptr;
    self->call = accelerated_call;
    self->accelerator = accelerator;
    self->reference = Py_NewRef(reference);
    self->context = Py_NewRef(context);
    return (PyObject *)self;
}

static PyObject *accelerated_bind(PyObject *self, PyObject *instance, PyObject *Py_UNUSED(owner))
{
    return instance == nullptr || instance == Py_None ? Py_NewRef(self) : PyMethod_New(self, instance);
}

/* Like a function, it is pickled and copied by name. */
static PyObject *accelerated_reduce(PyObject *self, PyObject *Py_UNUSED(nothing))
{
    return PyObject_GetAttrString(self, "__qualname__");
}

static int accelerated_traverse(PyObject *callable, visitproc visit, void *arg)
{
    struct accelerated *self = (struct accelerated *)callable;
    Py_VISIT(self->reference);
    Py_VISIT(self->context);
    Py_VISIT(self->attributes);
    return 0;
}

static void accelerated_free(PyObject *callable)
{
    struct accelerated *self = (struct accelerated *)callable;
    PyObject_GC_UnTrack(callable);
    Py_XDECREF(self->reference);
    Py_XDECREF(self->context);
    Py_XDECREF(self->attributes);
    Py_TYPE(callable)->tp_free(callable);
}

static PyMethodDef METHODS[] = {{"__reduce__", accelerated_reduce, METH_NOARGS, nullptr}, {0}};
static PyGetSetDef PROPERTIES[] = {{"__dict__", PyObject_GenericGetDict, PyObject_GenericSetDict, nullptr, nullptr}, {0}};

static PyTypeObject ACCELERATED_TYPE = {
    PyVarObject_HEAD_INIT(nullptr, 0)
    .tp_name = "p2pledger._core.Accelerated",
    .tp_doc = "A Python function whose usual calls run in C.",
    .tp_basicsize = sizeof(struct accelerated),
    .tp_flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_HAVE_GC | Py_TPFLAGS_HAVE_VECTORCALL | Py_TPFLAGS_METHOD_DESCRIPTOR,
    .tp_new = accelerated_new,
    .tp_dealloc = accelerated_free,
    .tp_traverse = accelerated_traverse,
    .tp_call = PyVectorcall_Call,
    .tp_vectorcall_offset = offsetof(struct accelerated, call),
    .tp_descr_get = accelerated_bind,
    .tp_dictoffset = offsetof(struct accelerated, attributes),
    .tp_methods = METHODS,
    .tp_getset = PROPERTIES,
};

PyObject *p2l_rows_types(void)
{
    if (p2l_rows_intern_names() < 0 || PyType_Ready(&ACCELERATED_TYPE) < 0 || PyType_Ready(&P2L_CONVERSION_TYPE) < 0 ||
        PyType_Ready(&P2L_LAYOUT_TYPE) < 0)
        return nullptr;
    return PyTuple_Pack(3, &ACCELERATED_TYPE, &P2L_CONVERSION_TYPE, &P2L_LAYOUT_TYPE);
}
