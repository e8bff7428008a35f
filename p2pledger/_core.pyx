# cython: language_level=3, boundscheck=False, wraparound=False, auto_pickle=False, autotestdict=False
"""The compiled core: checks arguments, drops the interpreter's lock, calls the C of native/.

The same names, the same results and the same errors as _reference/, which explains them; _core.pyi is the typed
face. Where memory runs out in the middle of a write, MemoryError is raised and the branch is dropped.
"""

cimport cython
from cpython.buffer cimport PyBUF_WRITABLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.list cimport PyList_New
from cpython.long cimport PyLong_AsLongAndOverflow, PyLong_Check, PyLong_CheckExact
from cpython.memoryview cimport PyMemoryView_GET_BUFFER
from cpython.object cimport PyObject
from cpython.ref cimport Py_INCREF
from cpython.tuple cimport PyTuple_New, PyTuple_SET_ITEM
from cpython.unicode cimport PyUnicode_AsUTF8AndSize, PyUnicode_DecodeUTF8
from libc.errno cimport EBADMSG, ENOMEM
from libc.stdint cimport SIZE_MAX, int64_t, uint8_t, uint16_t, uint32_t, uint64_t
from libc.stdlib cimport calloc, free, malloc
from libc.string cimport memcpy, memset

from os import fsencode as _fsencode
from os import strerror as _strerror
from os import urandom as _urandom
from time import monotonic as _monotonic

from p2pledger._reference import arguments as _arguments
from p2pledger._reference import codec as _reference_codec
from p2pledger._reference.arguments import (
    as_challenge_size,
    as_codes,
    as_inner_product,
    as_items,
    as_proofs,
    as_range,
    as_search,
    as_terms,
    check_int,
    check_limits,
    flatten_proof,
)
from p2pledger._reference.evm import values as _evm
from p2pledger._reference.evm.arguments import check_account, check_bytes, check_call, check_system_answer
from p2pledger._reference.values import KEY_WIDTH_MAX as _KEY_WIDTH_MAX
from p2pledger._reference.values import NOT_A_POINT as _NOT_A_POINT
from p2pledger._reference.values import NOT_A_SCALAR as _NOT_A_SCALAR
from p2pledger._reference.values import SCAN_SIZE_MAX as _SCAN_SIZE_MAX
from p2pledger._reference.values import UINT64_MAX as _UINT64_MAX
from p2pledger._reference.values import VALUE_SIZE_MAX as _VALUE_SIZE_MAX
from p2pledger._reference.values import BranchInUse, Limits, MalformedBytes, PlainMovement, Proof, StateReleased, Verdict
from p2pledger._reference.values import with_reference as _with_reference
from p2pledger._reference.values import StateUnreadable as _StateUnreadable

# The parts share one namespace, with the imports above.
include "native/binding/declarations.pxi"
include "native/binding/arguments.pxi"
include "native/binding/codec.pxi"
include "native/binding/rows.pxi"
include "native/binding/frames.pxi"
include "native/binding/hashing.pxi"
include "native/binding/signatures.pxi"
include "native/binding/proofs.pxi"
include "native/binding/scanner.pxi"
include "native/binding/receipts.pxi"
include "native/binding/pages.pxi"
include "native/binding/state.pxi"
include "native/binding/branch.pxi"
include "native/binding/programs.pxi"
include "native/binding/history.pxi"


def levels():
    """The CPU levels that this implementation can run at here, slowest first."""
    return [p2l_level_name(i).decode() for i in range(p2l_level_count()) if p2l_level_available(i)]


def level():
    """The CPU level in use."""
    return p2l_level_name(p2l_level_get()).decode()


def set_level(name):
    """Forces a CPU level; for tests and measurements. ValueError if it is not one of `levels()`."""
    for i in range(p2l_level_count()):
        if p2l_level_name(i).decode() == name and p2l_level_set(i):
            return
    raise ValueError(f"level must be one of {levels()}, not {name!r}")


def _force_hashing(int variant):
    """For tests only: SHA-256 as on another CPU (p2l.h, p2l_hashing_force); False if this one cannot."""
    return bool(p2l_hashing_force(variant))


def _force_signatures(int variant):
    """For tests only: the same for signatures (p2l.h, p2l_ed25519_force)."""
    return bool(p2l_ed25519_force(variant))


def compiler():
    """What compiled the core: name and version; empty for the reference."""
    return p2l_compiler().decode()


def _fail_allocations_after(int64_t count):
    """For tests only: lets every allocation of the C core after the next `count` fail; a negative count ends it."""
    p2l_allocations_fail_after(count)


def _fail_one_allocation_after(int64_t count):
    """For tests only: as `_fail_allocations_after`, but later allocations succeed again."""
    p2l_allocation_fail_once_after(count)
