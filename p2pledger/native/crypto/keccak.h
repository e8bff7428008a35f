/* The Keccak-f[1600] permutation (FIPS 202, section 3), and Ethereum's Keccak-256, whose padding is not SHA-3's. */

#ifndef P2L_KECCAK_H
#define P2L_KECCAK_H

#include <stddef.h>
#include <stdint.h>

/* Permutes 25 lanes, indexed by x + 5y. No branch or address depends on them. */
void p2l_keccak_permute(uint64_t lanes[25]);
void p2l_keccak256(const uint8_t *data, size_t size, uint8_t hash[32]);

#endif
