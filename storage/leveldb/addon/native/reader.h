// A snapshot of a database, and a position in it from which rows are read a page at a time.

#pragma once

#include "database.h"
#include "hash_key_filter.h"

namespace pegasus {

struct PageRequest {
  KeyRange keys;
  bool is_reverse, has_values;
  // The page ends when it has reached either.
  size_t rows_max, bytes_max;
};

// A short page is refused if it would exceed one of these.
struct PageLimits {
  // Each row counts with its key, its value and `row_bytes`.
  size_t bytes = SIZE_MAX, row_bytes = 0;
  size_t steps = SIZE_MAX;
  // For a block that is not cached.
  size_t block_bytes = SIZE_MAX;
};

// Keys and values are separate, so that a caller who keeps a key does not keep the values.
struct Page {
  // A byte that is 1 on the last page. Then for each row: the lengths of its key and its value as
  // little-endian u32, and its key.
  std::string keys{'\0'};
  std::string values;

  // A short page is one buffer: both parts, and then the size of the first as little-endian u32.
  std::string& Join() {
    const size_t size = keys.size();
    keys.reserve(size + values.size() + 4);
    leveldb::PutFixed32(&keys.append(values), size);
    return keys;
  }
};

class Reader {
 public:
  explicit Reader(std::shared_ptr<Database> source)
      : database(std::move(source)), snapshot(database->Now()) {}

  // Without `restarts`, the page follows the previous one. Only one call may run at a time.
  Status Read(const PageRequest& request, bool restarts, Page* page) {
    assert(restarts || rows_ != nullptr);
    if (restarts) range_.keys = request.keys;
    if (restarts && (rows_ == nullptr || !covered_.Contains(request.keys))) {
      covered_ = request.keys;
      leveldb::ReadOptions options;
      options.fill_cache = false;
      rows_.reset(database->NewIterator(snapshot, options, &range_));
    }
    return Fill(rows_.get(), request, restarts, {}, page);
  }

  // Keeps no position, and therefore no blocks. Those of a single hash key enter the cache.
  Status ReadShort(const PageRequest& request, const PageLimits& limits, Page* page) const {
    const auto& [from, to] = request.keys;
    leveldb::ReadOptions options;
    options.fill_cache = to && !CommonHashKey(from, *to).empty();
    options.block_bytes_max = limits.block_bytes;
    RangeState range{request.keys, limits.steps};
    const std::unique_ptr<leveldb::Iterator> rows(database->NewIterator(snapshot, options, &range));
    return Fill(rows.get(), request, true, limits, page);
  }

  const std::shared_ptr<Database> database;
  const Database::Snapshot snapshot;

 private:
  static Status Fill(leveldb::Iterator* rows, const PageRequest& request, bool restarts,
                     const PageLimits& limits, Page* page) {
    for (size_t count = 0, bytes = 0; count < request.rows_max && bytes < request.bytes_max;) {
      // It moves only when another row is wanted, because a move may pass many tombstones.
      if (count == 0 && restarts) request.is_reverse ? rows->SeekToLast() : rows->SeekToFirst();
      else if (rows->Valid()) request.is_reverse ? rows->Prev() : rows->Next();
      if (!rows->Valid()) {
        page->keys[0] = 1;
        break;
      }
      const Slice key = rows->key(), value = request.has_values ? rows->value() : Slice();
      bytes += key.size() + value.size();
      if (bytes + ++count * limits.row_bytes > limits.bytes) return Refusal();
      leveldb::PutFixed32(&page->keys, key.size());
      leveldb::PutFixed32(&page->keys, value.size());
      page->keys.append(key.data(), key.size());
      page->values.append(value.data(), value.size());
    }
    return rows->status();
  }

  // The iterator has only the files that overlap `covered_`.
  KeyRange covered_;
  RangeState range_;
  std::unique_ptr<leveldb::Iterator> rows_;
};

}  // namespace pegasus
