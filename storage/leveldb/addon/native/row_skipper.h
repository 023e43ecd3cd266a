// Passes over the rows that a restore certainly leaves unchanged, without copying them to
// JavaScript. That decides about every other row. docs/internals/backup-format.md, "Installing files".

#pragma once

#include "database.h"
#include "hash_key_filter.h"
#include "row_checksum.h"

namespace pegasus {

// The partition hash, CRC-64/NVME.
inline uint64_t Crc64(Slice data) {
  static constexpr struct Table {
    uint64_t of[256] = {};
    constexpr Table() {
      for (int byte = 0; byte < 256; byte++) {
        uint64_t sum = byte;
        for (int bit = 0; bit < 8; bit++) sum = (sum >> 1) ^ (sum & 1 ? 0x9a6c9329ac4bc9b5 : 0);
        of[byte] = sum;
      }
    }
  } table;
  uint64_t sum = ~uint64_t{0};
  for (size_t i = 0; i < data.size(); i++) sum = (sum >> 8) ^ table.of[uint8_t(sum ^ data[i])];
  return ~sum;
}

// The fields are those of `RowTest` in storage/engine/engine.ts.
struct RowSkipper {
  uint64_t index, count, live_at, counted_at, written_by;

  // Stops at the first row that fails the test, or after `kBytesMax`.
  Status Run(Database* db, const std::string& from, double* counted,
             std::optional<std::string>* next) const {
    const Database::Snapshot now = db->Now();
    RangeState range{{from, "\xff\xff"}};
    leveldb::ReadOptions options;
    options.fill_cache = false;
    const std::unique_ptr<leveldb::Iterator> rows(db->NewIterator(now, options, &range));
    size_t bytes = 0;
    for (rows->SeekToFirst(); rows->Valid(); rows->Next()) {
      const Slice key = rows->key(), value = rows->value();
      if (bytes > kBytesMax || !IsOwned(key) || !IsPlain(key, value)) {
        *next = key.ToString();
        break;
      }
      bytes += key.size() + value.size();
      *counted += IsLive(value, counted_at);
    }
    return rows->status();
  }

 private:
  static constexpr size_t kBytesMax = 16 << 20, kHeaderBytes = 12, kChecksumBytes = 4;

  static uint32_t Big32(const char* at) { return __builtin_bswap32(leveldb::DecodeFixed32(at)); }

  static bool IsLive(Slice value, uint64_t seconds) {
    const uint32_t expiry = Big32(value.data());
    return expiry == 0 || expiry > seconds;
  }

  // Empty hash keys, and those that start with 0xff, have other placement rules.
  bool IsOwned(Slice key) const {
    Slice hash_key = HashKeyOf(key);
    if (hash_key.size() <= 2 || uint8_t(hash_key[2]) == 0xff) return false;
    hash_key.remove_prefix(2);
    return Crc64(hash_key) % count == index;
  }

  bool IsPlain(Slice key, Slice value) const {
    if (value.size() < kHeaderBytes + kChecksumBytes) return false;
    const Slice row(value.data(), value.size() - kChecksumBytes);
    // The lowest byte has the cluster ID and the tombstone flag.
    const uint64_t tag = __builtin_bswap64(leveldb::DecodeFixed64(value.data() + 4));
    return uint8_t(tag) == 0 && tag >> 8 <= written_by && IsLive(value, live_at) &&
           Crc32(row, Crc32(key)) == Big32(row.data() + row.size());
  }
};

}  // namespace pegasus
