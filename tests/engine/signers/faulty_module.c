/* SoftHSM with the faults of real tokens. Files in the folder $FAULTS switch them on; each login adds a byte to "logins". */
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

typedef unsigned long ulong;
typedef ulong (*function)(ulong, ulong, ulong, ulong, ulong);
enum { TOKEN_INFO = 6, MECHANISMS = 7, LOGIN = 18, SIGN = 43, FUNCTIONS = 68 };
enum { FLAGS_AT = 96, FINAL_TRY = 0x20000, EDDSA = 0x1057, RSA_PKCS = 1, SESSION_HANDLE_INVALID = 0xb3 };
static struct list { unsigned char version[2]; function at[FUNCTIONS]; } *real, faulty;

static const char *path(const char *name) {
    static char text[4096];
    snprintf(text, sizeof text, "%s/%s", getenv("FAULTS"), name);
    return text;
}

static int is_on(const char *name) { return access(path(name), F_OK) == 0; }

static ulong token_info(ulong slot, ulong info, ulong c, ulong d, ulong e) {
    ulong result = real->at[TOKEN_INFO](slot, info, c, d, e);
    if (!result && is_on("final-try")) *(ulong *)(info + FLAGS_AT) |= FINAL_TRY;
    return result;
}

static ulong mechanisms(ulong slot, ulong list, ulong count, ulong d, ulong e) {
    ulong result = real->at[MECHANISMS](slot, list, count, d, e), *each = (ulong *)list;
    for (ulong at = 0; !result && list && is_on("no-eddsa") && at < *(ulong *)count; at++)
        if (each[at] == EDDSA) each[at] = RSA_PKCS;
    return result;
}

static ulong login(ulong a, ulong b, ulong c, ulong d, ulong e) {
    FILE *file = fopen(path("logins"), "a");
    fputc('.', file);
    fclose(file);
    return real->at[LOGIN](a, b, c, d, e);
}

static ulong sign(ulong a, ulong b, ulong c, ulong d, ulong e) {
    if (unlink(path("drop-session")) == 0) return SESSION_HANDLE_INVALID;
    if (unlink(path("crash")) == 0) _exit(1);
    if (is_on("hang")) sleep(600);
    return real->at[SIGN](a, b, c, d, e);
}

ulong C_GetFunctionList(struct list **out) {
    ((ulong(*)(struct list **))dlsym(dlopen(SOFTHSM, RTLD_NOW), "C_GetFunctionList"))(&real);
    faulty = *real;
    faulty.at[TOKEN_INFO] = token_info;
    faulty.at[MECHANISMS] = mechanisms;
    faulty.at[LOGIN] = login;
    faulty.at[SIGN] = sign;
    *out = &faulty;
    return 0;
}
