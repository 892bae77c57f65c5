// The bulk of a CRC-32 with carry-less multiplication. It is a part of addon.cc, and fast_crc32.ts does the rest.
#pragma once

#include <immintrin.h>

#include <cstddef>

namespace crc_folding {

constexpr size_t blockBytes = sizeof(__m128i), lanes = 4;

inline bool isSupported() { return __builtin_cpu_supports("pclmul"); }

/** Moves `sum` forward by the distance that `powers` stands for, and adds the block that lies there. */
__attribute__((target("pclmul"))) inline __m128i foldInto(__m128i sum, __m128i powers, __m128i next) {
  return _mm_clmulepi64_si128(sum, powers, 0x00) ^ _mm_clmulepi64_si128(sum, powers, 0x11) ^ next;
}

/** Reduces at least `lanes` blocks, and the CRC's initial value, to one block with the same remainder. */
__attribute__((target("pclmul"))) inline __m128i fold(const char* bytes, size_t count) {
  const auto load = [bytes](size_t at) { return _mm_loadu_si128(reinterpret_cast<const __m128i*>(bytes) + at); };
  // The powers of x that move a block by 64 and by 16 bytes, modulo the polynomial and with reversed bits.
  const __m128i by64 = _mm_set_epi64x(0x1c6e41596, 0x154442bd4), by16 = _mm_set_epi64x(0xccaa009e, 0x1751997d0);
  // Separate variables stay in registers, and the processor works on all of them at once.
  __m128i a = load(0) ^ _mm_cvtsi32_si128(-1), b = load(1), c = load(2), d = load(3);
  size_t at = lanes;
  for (; at + lanes <= count; at += lanes) {
    a = foldInto(a, by64, load(at));
    b = foldInto(b, by64, load(at + 1));
    c = foldInto(c, by64, load(at + 2));
    d = foldInto(d, by64, load(at + 3));
  }
  __m128i sum = foldInto(foldInto(foldInto(a, by16, b), by16, c), by16, d);
  for (; at < count; at++) sum = foldInto(sum, by16, load(at));
  return sum;
}

}  // namespace crc_folding
