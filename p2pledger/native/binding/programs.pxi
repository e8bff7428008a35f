# Part of _core.pyx: Keccak and the interpreter of programs.

cdef extern from "crypto/keccak.h" nogil:
    void p2l_keccak256(const uint8_t *data, size_t size, uint8_t *hash)

cdef extern from "evm/evm.h":
    enum:
        P2L_EVM_HOST_FAILED
        P2L_EVM_VALUE_MISSING
        P2L_EVM_ENVIRONMENT
        P2L_EVM_SEED_WORDS
    struct p2l_evm_message:
        uint8_t environment[P2L_EVM_ENVIRONMENT][32]
        uint8_t sender[20]
        uint8_t target[20]
        uint8_t value[32]
        p2l_span data, code
        int64_t gas
        bint is_static, has_system
        const uint64_t *seed
    struct p2l_evm_account:
        p2l_span code
        uint8_t balance[32]
        bint has_nonce
    struct p2l_evm_system_call:
        const uint8_t *sender
        p2l_span data, output
        int64_t gas
        bint is_static, has_succeeded
        int depth
        uint64_t gas_used
    struct p2l_evm_end:
        int status
        int64_t gas_left, refund
        p2l_span output
        size_t pc
    struct p2l_evm_host:
        void *context
        int (*account)(void *, const uint8_t *, p2l_evm_account *) except -1
        int (*load)(void *, const uint8_t *, const uint8_t *, uint8_t *) except -1
        int (*system)(void *, p2l_evm_system_call *) except -1
        int (*undo)(void *, size_t) except -1
        int (*report_log)(void *, const uint8_t *, p2l_span, p2l_span) except -1
        int (*report_storage)(void *, const uint8_t *, const uint8_t *, const uint8_t *) except -1
        int (*report_balance)(void *, const uint8_t *, const uint8_t *) except -1
        int (*report_end)(void *, const p2l_evm_end *) except -1
    # A function of the host that fails leaves its exception set.
    int p2l_evm_run(const p2l_evm_host *host, const p2l_evm_message *message) except P2L_EVM_HOST_FAILED nogil

cdef uint64_t evm_seed[P2L_EVM_SEED_WORDS]
cdef bytes evm_seed_bytes = _urandom(sizeof(evm_seed))
memcpy(evm_seed, pointer(evm_seed_bytes), sizeof(evm_seed))
cdef tuple evm_statuses = tuple(_evm.Status)


def keccak256(data):
    """Return the Keccak-256 hash of some bytes."""
    cdef p2l_span span
    cdef object owner = borrow(data, "data", &span)
    cdef uint8_t hash[32]
    if span.size < 65536:  # getting the GIL back can take longer than the hash
        p2l_keccak256(span.data, span.size, hash)
    else:
        with nogil:
            p2l_keccak256(span.data, span.size, hash)
    return copied(hash, 32)


@cython.final
@cython.internal
cdef class ProgramRun:
    """The context of the callbacks. `answer` keeps the host's last bytes alive while C reads them."""

    cdef object host, result
    cdef bytes answer
    cdef list logs
    cdef dict storage, balances


cdef p2l_span evm_span(bytes data) noexcept:
    return p2l_span(pointer(data), PyBytes_GET_SIZE(data))


cdef int evm_copy(uint8_t *target, object value, Py_ssize_t size, str name) except -1:
    if type(value) is not bytes or PyBytes_GET_SIZE(value) != size:
        check_bytes(value, name, size)
    memcpy(target, pointer(value), size)
    return 0


cdef int evm_word(uint8_t *target, object number) except -1:
    if not number:
        memset(target, 0, 32)
        return 0
    return evm_copy(target, number.to_bytes(32, "big"), 32, "a word")


cdef int evm_account(void *context, const uint8_t *address, p2l_evm_account *account) except -1 with gil:
    cdef ProgramRun run = <ProgramRun> context
    run.answer, balance, account.has_nonce = check_account(run.host.account(copied(address, 20)))
    account.code = evm_span(run.answer)
    return evm_word(account.balance, balance)


cdef int evm_load(void *context, const uint8_t *address, const uint8_t *key, uint8_t *value) except -1 with gil:
    return evm_copy(value, (<ProgramRun> context).host.load(copied(address, 20), copied(key, 32)), 32, "a storage value")


cdef int evm_system(void *context, p2l_evm_system_call *call) except -1 with gil:
    cdef ProgramRun run = <ProgramRun> context
    request = _evm.SystemCall(
        copied(call.sender, 20), copied(call.data.data, call.data.size), call.gas, call.is_static, call.depth
    )
    call.has_succeeded, call.gas_used, run.answer = check_system_answer(run.host.system(request))
    call.output = evm_span(run.answer)
    return 0


cdef int evm_undo(void *context, size_t count) except -1 with gil:
    (<ProgramRun> context).host.undo(count)
    return 0


cdef int evm_report_log(void *context, const uint8_t *address, p2l_span topics, p2l_span data) except -1 with gil:
    cdef size_t i
    named = tuple([copied(topics.data + 32 * i, 32) for i in range(topics.size // 32)])
    (<ProgramRun> context).logs.append(_evm.Log(copied(address, 20), named, copied(data.data, data.size)))
    return 0


cdef int evm_report_storage(void *context, const uint8_t *address, const uint8_t *key, const uint8_t *value) except -1 with gil:
    (<ProgramRun> context).storage[copied(address, 20), copied(key, 32)] = copied(value, 32)
    return 0


cdef int evm_report_balance(void *context, const uint8_t *address, const uint8_t *balance) except -1 with gil:
    (<ProgramRun> context).balances[copied(address, 20)] = int.from_bytes(copied(balance, 32), "big")
    return 0


cdef int evm_report_end(void *context, const p2l_evm_end *end) except -1 with gil:
    cdef ProgramRun run = <ProgramRun> context
    output = copied(end.output.data, end.output.size)
    run.result = _evm.Result(
        evm_statuses[end.status], end.gas_left, end.refund, output, end.pc, run.logs, run.storage, run.balances
    )
    return 0


def run_program(host, environment, message, releases_gil=False):
    """Run a call to its end. Raises ValueError if the sender does not have the message's value.

    Blocks keep the GIL: a program may ask its host thousands of times, and each time would wait for it again.
    """
    cdef p2l_evm_message call
    cdef ProgramRun run = ProgramRun()
    cdef p2l_evm_host callbacks = p2l_evm_host(
        <void *> run, evm_account, evm_load, evm_system, evm_undo,
        evm_report_log, evm_report_storage, evm_report_balance, evm_report_end,
    )
    cdef bytes data, code
    cdef int status, i
    check_call(environment, message)
    run.host, run.logs, run.storage, run.balances = host, [], {}, {}
    timestamp, number, chain_id, call.has_system, coinbase, gas_price, gas_limit, base_fee, blob_fee, randao = environment
    words = timestamp, number, chain_id, int.from_bytes(coinbase, "big"), gas_price, gas_limit, base_fee, blob_fee, randao
    for i in range(P2L_EVM_ENVIRONMENT):
        evm_word(call.environment[i], words[i])
    sender, target, data, call.gas, value, call.is_static, code = message
    evm_copy(call.sender, sender, 20, "sender")
    evm_copy(call.target, target, 20, "target")
    evm_word(call.value, value)
    call.data = evm_span(data)
    call.code = p2l_span(NULL, 0) if code is None else evm_span(code)
    call.seed = evm_seed
    if releases_gil:
        with nogil:
            status = p2l_evm_run(&callbacks, &call)
    else:
        status = p2l_evm_run(&callbacks, &call)
    if status == P2L_EVM_VALUE_MISSING:
        raise ValueError("the sender does not have the message's value")
    if status != P2L_OK:
        raise MemoryError
    return run.result
