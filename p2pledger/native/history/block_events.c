/* Puts the movements of a block in order, and makes their events and those of its instructions; see events.h. */

#include "history/events.h"

#include <stdlib.h>

size_t p2l_moves_bound(const struct p2l_columns *columns)
{
    size_t count = 0;
    for (size_t i = 0; i < columns->count; i++)
        count += columns->rows[i].bulk ? 2 * (size_t)columns->rows[i].operation_count : 0;
    return count;
}

size_t p2l_moves_of_columns(const struct p2l_columns *columns, const uint8_t *codes, int64_t first, struct p2l_move *moves,
                            size_t count)
{
    struct p2l_movements walk = {.columns = columns, .codes = codes, .end = columns->count};
    struct p2l_movement one;
    for (; p2l_movements_next(&walk, &one); count++) {
        struct p2l_move *move = &moves[count];
        *move = (struct p2l_move){.number = (uint32_t)((size_t)first + one.transaction + 1), .sequence = (uint32_t)count,
                                  .source = one.source, .target = one.target, .operation = (uint8_t)one.code,
                                  .has_reference = one.controller != nullptr, .amount = one.amount,
                                  .payment_reference = one.payment_reference};
        memcpy(move->asset, one.asset, 16);
        if (one.controller != nullptr)
            memcpy(move->reference, one.controller, 32);
    }
    return count;
}

static uint32_t number_of(int64_t first, const uint8_t *reported)
{
    return first < 0 ? 0 : (uint32_t)first + p2l_load32(reported) + 1;
}

size_t p2l_moves_of_report(struct p2l_span moved, int64_t first, struct p2l_move *moves, size_t count)
{
    for (size_t at = 0; at + P2L_MOVED <= moved.size; at += P2L_MOVED, count++) {
        const uint8_t *one = moved.data + at;
        struct p2l_move *move = &moves[count];
        *move = (struct p2l_move){.number = number_of(first, one), .sequence = (uint32_t)count, .reported = one,
                                  .source = one + 55, .target = one + 87, .operation = one[4], .left = one[5], .came = one[6],
                                  .has_reference = one[5] != BUCKET_FREE || one[6] != BUCKET_FREE,
                                  .amount = p2l_load64(one + 119)};
        memcpy(move->reference, one + 7, 32);
        memcpy(move->asset, one + 39, 16);
    }
    return count;
}

size_t p2l_touches_of_report(struct p2l_span written, int64_t first, struct p2l_touch *touches, size_t count)
{
    for (size_t at = 0; at + P2L_WRITTEN <= written.size; at += P2L_WRITTEN) {
        const uint8_t *one = written.data + at;
        touches[count++] = (struct p2l_touch){one + 5, number_of(first, one), one[4] == INSTRUCTIONS};
    }
    return count;
}

size_t p2l_touches_of_moves(const struct p2l_move *moves, size_t move_count, struct p2l_touch *touches, size_t count)
{
    for (const struct p2l_move *move = moves; move < moves + move_count; move++)
        if (move->reported != nullptr && move->has_reference)
            touches[count++] = (struct p2l_touch){move->reported + 7, move->number, 0};
    return count;
}

static int compare_moves(const void *one, const void *other)
{
    const struct p2l_move *left = one, *right = other;
    if (left->number != right->number)
        return left->number < right->number ? -1 : 1;
    return (left->sequence > right->sequence) - (left->sequence < right->sequence);
}

int p2l_block_events(struct p2l_events *events)
{
    int is_sorted = 1;
    events->journal.size = events->postings.size = events->marks.size = events->other_instructions.size = 0;
    for (size_t i = 0; i < events->move_count; i++) {
        events->moves[i].is_done = 0;
        is_sorted &= i == 0 || events->moves[i - 1].number <= events->moves[i].number;
    }
    if (!is_sorted)
        qsort(events->moves, events->move_count, sizeof *events->moves, compare_moves);
    if (!p2l_order_events(events))
        return 0;
    p2l_movement_events(events);
    return p2l_instruction_events(events);
}
