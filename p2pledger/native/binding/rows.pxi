# Part of _core.pyx: the accelerators of rows. rows/rows.h says why they are written without Cython.

cdef extern from "rows/rows.h":
    tuple p2l_rows_types()


Accelerated, Conversion, Layout = p2l_rows_types()
