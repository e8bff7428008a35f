/* The calendars of markets (calendars.c), as market/conditions/calendars.py has them: its words mean the same here.
 *
 * Days count from 1970-01-01. Times are those of blocks, at most P2L_TIME_MAX: who asks sees to that. */

#ifndef P2L_CALENDARS_H
#define P2L_CALENDARS_H

#include "internal.h"

#define P2L_TIME_MAX ((uint64_t)1 << 62)

/* A list of days that ascend, each in front of `stride - 1` other numbers. */
struct p2l_days {
    const uint64_t *numbers;
    size_t count, stride;
};

struct p2l_calendar {
    uint8_t key[16];
    uint64_t version, utc_offset, opening_minute, cut_off_minute, settlement_minute, late;
    int real_time;
    unsigned weekend; /* a bit for each weekday */
    struct p2l_days holidays, working_days, closed_days;
    struct p2l_days half_days /* cut-off, settlement */, offset_changes /* time; offset */;
    uint64_t *numbers; /* of all lists */
    uint64_t cycle, netting, cycle_count; /* how its market settles (conditions/markets.py) */
    uint16_t cycle_minutes[96];
};

/* Those that were asked for, read once. */
enum { P2L_CALENDARS = 8 };
struct p2l_calendars {
    struct p2l_calendar known[P2L_CALENDARS];
};
/* The calendar of a name, or that of who names none; nullptr where the rules in Python have to judge: there is none, or memory
 * runs out. It stays until the next one is asked for. */
const struct p2l_calendar *p2l_calendar_find(struct p2l_calendars *calendars, const struct p2l_state *state,
                                             struct p2l_span name);
void p2l_calendars_free(struct p2l_calendars *calendars);

/* Whether a day was closed at short notice. Python postpones the instructions of such a day (timing/closures.py). */
int p2l_calendar_is_closed(const struct p2l_calendar *calendar, int64_t day);
int64_t p2l_calendar_day_of(const struct p2l_calendar *calendar, uint64_t time_ms);
int64_t p2l_calendar_business_day_from(const struct p2l_calendar *calendar, int64_t day);
int64_t p2l_calendar_opening_ms(const struct p2l_calendar *calendar, int64_t day);
int64_t p2l_calendar_cut_off_ms(const struct p2l_calendar *calendar, int64_t day);
/* The day on which what is meant for `day` settles if it is judged at this time; 0 where that is refused. */
int p2l_calendar_settlement_day(const struct p2l_calendar *calendar, int64_t day, uint64_t time_ms, int64_t *settles);
/* Until when what is meant for a day can be settled. */
int64_t p2l_calendar_expiry_ms(const struct p2l_calendar *calendar, int64_t day);
/* The first attempt of an instruction that is matched at this time, in a gross market from rules version 7 on. */
int64_t p2l_calendar_gross_attempt_ms(const struct p2l_calendar *calendar, int64_t day, uint64_t time_ms, int is_ready);
/* The same in any other case. */
int64_t p2l_calendar_first_attempt_ms(const struct p2l_calendar *calendar, int64_t day, uint64_t time_ms);

#endif
