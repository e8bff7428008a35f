# Makes the interpreter count and check one level for each frame. See _reference/frames.py.

cdef extern from *:
    """
    static PyObject *p2l_frame_evaluate(PyThreadState *thread, struct _PyInterpreterFrame *frame, int throws)
    {
        if (!thread->tracing)
            return _PyEval_EvalFrameDefault(thread, frame, throws);
        /* Only some nodes have a tracer, a profiler or an audit hook, so the frames of these take no level. */
        thread->py_recursion_remaining++;
        PyObject *result = _PyEval_EvalFrameDefault(thread, frame, throws);
        thread->py_recursion_remaining--;
        return result;
    }

    /* The evaluator belongs to the interpreter, so runs in several threads share it. The GIL protects the count. */
    static void p2l_frame_add_runs(int change)
    {
        static int runs;
        static _PyFrameEvalFunction usual;
        PyInterpreterState *interpreter = PyInterpreterState_Get();
        if (runs == 0)
            usual = _PyInterpreterState_GetEvalFrameFunc(interpreter);
        runs += change;
        _PyInterpreterState_SetEvalFrameFunc(interpreter, runs ? p2l_frame_evaluate : usual);
    }
    """
    void p2l_frame_add_runs(int change)


def begin_exact_levels():
    p2l_frame_add_runs(1)


def end_exact_levels():
    p2l_frame_add_runs(-1)
