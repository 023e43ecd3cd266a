// The CRC-32 (IEEE) that is stored after each value. storage/leveldb/row_checksum.ts verifies it.

#pragma once

#include "util/coding.h"

namespace pegasus {

// Entry [n][b] is the remainder of the byte b followed by n zero bytes.
struct CrcTables {
  uint32_t of[16][256] = {};

  constexpr CrcTables() {
    for (uint32_t byte = 0; byte < 256; byte++) {
      uint32_t sum = byte;
      for (auto& table : of) {
        for (int bit = 0; bit < 8; bit++) sum = (sum >> 1) ^ (sum & 1 ? 0xedb88320 : 0);
        table[byte] = sum;
      }
    }
  }
};

inline uint32_t Crc32(leveldb::Slice data, uint32_t seed = 0) {
  static const CrcTables tables;
  uint32_t sum = ~seed;
  for (; data.size() >= 16; data.remove_prefix(16)) {
    const uint64_t low = leveldb::DecodeFixed64(data.data()) ^ sum;
    const uint64_t high = leveldb::DecodeFixed64(data.data() + 8);
    sum = 0;
#pragma GCC unroll 8
    for (int i = 0; i < 8; i++) {
      sum ^= tables.of[15 - i][uint8_t(low >> 8 * i)] ^ tables.of[7 - i][uint8_t(high >> 8 * i)];
    }
  }
  for (size_t i = 0; i < data.size(); i++) sum = (sum >> 8) ^ tables.of[0][uint8_t(sum ^ data[i])];
  return ~sum;
}

}  // namespace pegasus
