// Confines the iterator of a memtable, file or level to a range. LevelDB's own iterators have no
// bounds, and would step over any number of tombstones after the last row of a range.

#pragma once

#include <memory>
#include <optional>

#include "db/dbformat.h"
#include "leveldb/iterator.h"

namespace pegasus {

using leveldb::Slice;
using leveldb::Status;

// It includes `from` and excludes `to`.
struct KeyRange {
  std::string from;
  std::optional<std::string> to;

  bool EndsAfter(Slice key) const { return !to || key.compare(*to) < 0; }
  bool Contains(const KeyRange& other) const {
    return from <= other.from && (!to || (other.to && *other.to <= *to));
  }
};

// Returns the internal key that precedes all versions of a key.
inline leveldb::InternalKey Before(Slice key) {
  return {key, leveldb::kMaxSequenceNumber, leveldb::kValueTypeForSeek};
}

// The status of a read that would exceed one of its limits.
inline Status Refusal() { return Status::NotSupported(Slice()); }

// What the iterators of one range share. All of them end when one has failed.
struct RangeState {
  KeyRange keys;
  // The moves that are left, including those over tombstones and old versions.
  size_t steps = SIZE_MAX;
  Status status;
};

// It moves in only one direction after each seek.
class BoundedIterator : public leveldb::Iterator {
 public:
  BoundedIterator(Iterator* rows, RangeState* range) : rows_(rows), range_(range) {}

  bool Valid() const override { return is_valid_; }
  Slice key() const override { return key_; }
  Slice value() const override { return rows_->value(); }
  Status status() const override { return range_->status; }

  void SeekToFirst() override { Seek(Before(range_->keys.from).Encode()); }
  void Seek(const Slice& target) override {
    if (range_->status.ok()) rows_->Seek(target);
    is_valid_ = Arrive() && range_->keys.EndsAfter(leveldb::ExtractUserKey(key_));
  }
  void Next() override {
    rows_->Next();
    is_valid_ = Arrive() && range_->keys.EndsAfter(leveldb::ExtractUserKey(key_));
  }

  void SeekToLast() override {
    if (range_->status.ok()) {
      if (range_->keys.to) rows_->Seek(Before(*range_->keys.to).Encode());
      if (range_->keys.to && rows_->Valid()) rows_->Prev();
      else if (rows_->status().ok()) rows_->SeekToLast();
    }
    is_valid_ = Arrive() && leveldb::ExtractUserKey(key_).compare(range_->keys.from) >= 0;
  }
  void Prev() override {
    rows_->Prev();
    is_valid_ = Arrive() && leveldb::ExtractUserKey(key_).compare(range_->keys.from) >= 0;
  }

 private:
  // Returns whether the last move has reached an entry.
  bool Arrive() {
    if (!range_->status.ok()) return false;
    if (!rows_->Valid()) {
      range_->status = rows_->status();
      return false;
    }
    if (range_->steps-- == 0) range_->status = Refusal();
    key_ = rows_->key();
    return range_->status.ok();
  }

  const std::unique_ptr<Iterator> rows_;
  RangeState* const range_;
  Slice key_;
  bool is_valid_ = false;
};

}  // namespace pegasus
