/* The rows in which two states differ, for callers that need no order (differences.c). */

#ifndef P2L_DIFFERENCES_H
#define P2L_DIFFERENCES_H

#include "p2l.h"

/* Gets a row as from p2l_cursors_differ. Returns 0 to stop. */
typedef int p2l_difference_visitor(void *context, struct p2l_span key, struct p2l_span was, struct p2l_span is);

/* Visits each differing row of a table once, in no particular order. Returns 0 if the visitor has stopped it. */
int p2l_differences_visit(const struct p2l_state *before, const struct p2l_state *after, unsigned table,
                          p2l_difference_visitor *visitor, void *context);

#endif
