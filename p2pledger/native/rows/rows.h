/* Accelerators for the Python functions that read, decode, encode and copy rows (docs/internals/row-layer.md).
 *
 * An accelerator wraps a Python function, its *reference*, and handles the usual calls. It *declines* any other call by returning
 * nullptr without an exception, and the reference then runs. So every error about an argument or a row is the reference's own.
 * An accelerator declines only before it has done anything that must not happen twice, such as a metered read.
 *
 * This folder uses Python's C API, not Cython: Cython adds its frames to a traceback, and an error with a frame of the core stops
 * the node (market/containment.py). A rule's error that passes through here must stay the rule's. */

#ifndef P2L_ROWS_H
#define P2L_ROWS_H

#include <Python.h>

/* Where the instances of a slotted class keep their fields. */
struct p2l_layout {
    PyObject_HEAD
    PyTypeObject *kind;
    PyObject *positions; /* dict: name -> index */
    PyObject *check;     /* the name of the method that checks a new record, or nullptr */
    Py_ssize_t count, *offsets;
};
extern PyTypeObject P2L_LAYOUT_TYPE, P2L_CONVERSION_TYPE;

static inline PyObject **p2l_layout_slot(const struct p2l_layout *layout, PyObject *record, Py_ssize_t index)
{
    return (PyObject **)((char *)record + layout->offsets[index]);
}

/* Runs a filled record's __post_init__. Takes over the reference, and returns it or nullptr. */
PyObject *p2l_layout_finish(const struct p2l_layout *layout, PyObject *record);

/* One call. `context` has the constants that the accelerator was made with. The values of `keywords` follow the arguments. */
struct p2l_python_call {
    PyObject *const *context, *const *arguments;
    Py_ssize_t count;
    PyObject *keywords; /* a tuple of names, or nullptr */
};
/* Returns a new reference. nullptr is an error if an exception is set, and otherwise declines. */
typedef PyObject *p2l_accelerator(const struct p2l_python_call *call);

/* layouts.c */
p2l_accelerator p2l_rows_init, p2l_rows_replace;
/* conversions.c */
p2l_accelerator p2l_rows_restore, p2l_rows_decode, p2l_rows_encode;
/* access.c */
p2l_accelerator p2l_rows_key, p2l_rows_hash, p2l_rows_decode_any, p2l_rows_read, p2l_rows_get, p2l_rows_numbered, p2l_rows_put,
    p2l_rows_written, p2l_rows_encode_journal;

/* After a failed call without side effects: declines if the error is about the data, and lets others, such as MemoryError, pass. */
static inline PyObject *p2l_rows_decline_invalid(void)
{
    if (PyErr_ExceptionMatches(PyExc_ValueError) || PyErr_ExceptionMatches(PyExc_TypeError) ||
        PyErr_ExceptionMatches(PyExc_LookupError) || PyErr_ExceptionMatches(PyExc_AssertionError))
        PyErr_Clear();
    return nullptr;
}

/* Returns -1 on an error. */
int p2l_rows_intern_names(void);
/* Returns the tuple (Accelerated, Conversion, Layout). */
PyObject *p2l_rows_types(void);

#endif
