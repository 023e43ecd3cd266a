// A snapshot of a database, and a position in it from which rows are read a page at a time.

#pragma once

#include "database.h"

namespace pegasus {

struct PageRequest {
  // The range includes `from` and excludes `to`.
  std::string from;
  std::optional<std::string> to;
  // Without `restarts`, the page follows the previous one.
  bool is_reverse, has_values, restarts;
  size_t rows_max, bytes_max;
};

// Keys and values are separate, so that a caller who keeps a key does not keep the values.
struct Page {
  // A byte that is 1 on the last page. Then for each row: the lengths of its key and its value as
  // little-endian u32, and its key.
  std::string keys{'\0'};
  std::string values;
};

class Reader {
 public:
  explicit Reader(std::shared_ptr<Database> source)
      : database(std::move(source)), snapshot(database->Now()) {}

  // Only one call may run at a time.
  Status Read(const PageRequest& request, Page* page) {
    assert(request.restarts || rows_ != nullptr);
    for (size_t count = 0, bytes = 0; count < request.rows_max && bytes < request.bytes_max;) {
      // It moves only when another row is wanted, because a move may pass many tombstones.
      if (count == 0 && request.restarts) Start(request);
      else if (rows_->Valid()) request.is_reverse ? rows_->Prev() : rows_->Next();
      if (!IsInRange(request)) {
        page->keys[0] = 1;
        break;
      }
      const Slice key = rows_->key(), value = request.has_values ? rows_->value() : Slice();
      leveldb::PutFixed32(&page->keys, key.size());
      leveldb::PutFixed32(&page->keys, value.size());
      page->keys.append(key.data(), key.size());
      page->values.append(value.data(), value.size());
      bytes += key.size() + value.size();
      count++;
    }
    // An iterator steps over an unreadable block, so each page must be checked.
    return rows_->status();
  }

  const std::shared_ptr<Database> database;
  const Database::Snapshot snapshot;

 private:
  void Start(const PageRequest& request) {
    if (rows_ == nullptr) rows_.reset(database->NewIterator(snapshot));
    if (!request.is_reverse) return rows_->Seek(request.from);
    if (!request.to) return rows_->SeekToLast();
    // Seeking an inclusive bound itself avoids the tombstones that follow its row.
    const std::string& to = *request.to;
    rows_->Seek(Slice(to.data(), to.size() - (!to.empty() && to.back() == '\0')));
    if (!rows_->Valid()) rows_->SeekToLast();
    else if (rows_->key().compare(to) >= 0) rows_->Prev();
  }

  bool IsInRange(const PageRequest& request) const {
    return rows_->Valid() && rows_->key().compare(request.from) >= 0 &&
           (!request.to || rows_->key().compare(*request.to) < 0);
  }

  std::unique_ptr<leveldb::Iterator> rows_;
};

}  // namespace pegasus
