// One open LevelDB database, as a set of steps that never wait for background work and never start
// any. The caller decides when to flush and compact. docs/internals/storage.md, "The built addon".
//
// One write, one flush and one compaction may run at a time, beside any number of reads.

#pragma once

#include <memory>
#include <optional>
#include <unordered_set>

#include "bounded_iterator.h"
#include "db/db_impl.h"
#include "db/memtable.h"
#include "db/version_set.h"
#include "shared_cache.h"
#include "table_files.h"

namespace pegasus {

using leveldb::Slice;
using leveldb::Status;

constexpr int kLevels = leveldb::config::kNumLevels;

struct OpenOptions {
  size_t table_bytes;
  bool compression, fills_cache;
};

// JavaScript reads this as an array of doubles.
struct Statistics {
  double active_bytes, frozen_bytes, needs_compaction, obsolete_files, manifest_bytes, next_file;
  double written_bytes, cache_hits, cache_misses, is_manifest_broken, level0_files;
  double lacks_log;
  double level_bytes[kLevels];
};

// The files that overlap the keys from `start` to `end`, both included. Those with a number below
// `first_new_file` are called old.
struct FileRange {
  std::string start, end;
  uint64_t first_new_file;
};

class Database {
 public:
  // The memtables and files at one time. Holding them keeps their memory and disk space.
  struct Sources {
    std::shared_ptr<leveldb::MemTable> active, frozen;
    std::shared_ptr<leveldb::Version> version;
  };

  // It holds its own sources, so compactions keep only the newest version of a row. It must be
  // destroyed before its database.
  struct Snapshot {
    std::shared_ptr<const Sources> sources;
    leveldb::SequenceNumber sequence;
  };

  explicit Database(Disk* disk) : env_(disk) {}
  Status Open(const std::string& directory, const OpenOptions& options);
  ~Database();

  Disk* disk() const { return env_.disk; }
  Snapshot Now();
  Status Get(const Snapshot& snapshot, Slice key, leveldb::ValueSink* value);
  // It may read indexes, and the result must not outlive the snapshot or the range.
  leveldb::Iterator* NewIterator(const Snapshot& snapshot, leveldb::ReadOptions options,
                                 RangeState* range);
  uint64_t ApproximateSize(Slice start, Slice end);
  Statistics Measure();
  // Encodes the files of a snapshot as a manifest record.
  std::string Describe(const Snapshot& snapshot);
  std::vector<double> FileNumbers();
  void GetProperty(Slice name, std::string* text) { db_->GetProperty(name, text); }

  // Atomically adds operations, in the encoding of a mutation body, to the active memtable.
  void Write(Slice operations, bool adds_checksums);
  // Starts a new memtable. There must be no frozen one and no running write.
  void Freeze();
  // Makes the frozen memtable durable. After a failure it stays readable.
  Status Flush();

  // Compacts a file of the level that LevelDB considers most urgent, if any.
  Status Compact();
  // Merges the first files of a range into the next level, or rewrites its first old file in place.
  // `last_key` receives the largest key of those files, unless there are none.
  Status CompactRange(const FileRange& range, int level, bool is_in_place,
                      std::optional<std::string>* last_key);
  // Returns the deepest level of a range, and the bytes of its old files.
  std::vector<double> Survey(const FileRange& range);
  // Replaces the manifest with one that lists only the current files. It counts as a compaction.
  Status RenewManifest();
  // Deletes the compacted files that no snapshot holds.
  void DeleteObsoleteFiles();

  // While this is set, a compaction returns early and changes nothing.
  std::atomic<bool> is_interrupted{false};

 private:
  class Output;
  using Files = std::vector<leveldb::FileMetaData*>;

  // Asserts that no other step of its kind is running.
  class Step {
   public:
    explicit Step(std::atomic<bool>* is_running) : is_running_(is_running) {
      const bool was_running = is_running->exchange(true);
      assert(!was_running);
    }
    ~Step() { *is_running_ = false; }

   private:
    std::atomic<bool>* const is_running_;
  };

  std::shared_ptr<leveldb::MemTable> NewMemtable();
  uint64_t NewFileNumber();
  void DeleteTable(uint64_t number);
  // These two require `manifest_mutex_`.
  Status Commit(leveldb::VersionEdit* edit, bool is_flush);
  void PublishVersion(bool is_flush);
  static Files FilesIn(leveldb::Version* version, int level, const FileRange& range);
  template <typename Pick>
  Status RunCompaction(bool may_move, Pick pick);
  Status Merge(leveldb::Compaction* compaction, Output* output);

  std::atomic<uint64_t> cache_hits_{0}, cache_misses_{0}, written_bytes_{0}, manifest_bytes_{0};
  std::atomic<uint32_t> iterators_{0};
  std::atomic<bool> is_writing_{false}, is_flushing_{false}, is_compacting_{false};
  std::atomic<bool> is_manifest_broken_{false};
  // The last flush could not create its empty log, and has changed nothing.
  std::atomic<bool> lacks_log_{false};
  CacheClient blocks_{&caches.blocks, &cache_hits_, &cache_misses_};
  CacheClient indexes_{&caches.indexes, nullptr, &caches.index_misses};
  leveldb::ReadOptions point_reads_;
  TableEnv env_;
  std::unique_ptr<leveldb::DBImpl> db_;

  // Only compactions use these: what those of the oldest files may still write, the `written_bytes_`
  // that it reflects, and the input and output of the last merge.
  double age_credit_ = 0, credited_bytes_ = 0, merge_input_ = 0, merge_output_ = 0;

  // Serializes changes of the set of files. It is the only lock that is held during I/O, and reads
  // and writes do not take it. It comes before `db_->mutex_`.
  std::mutex manifest_mutex_;
  // After a failed append, it is unknown what the manifest holds, so nothing more is committed.
  Status manifest_status_;

  // Guarded by `db_->mutex_`.
  std::unordered_set<uint64_t> obsolete_;
  double level_bytes_[kLevels];

  // No other lock is taken under this one.
  std::mutex now_mutex_;
  Snapshot now_;
  leveldb::SequenceNumber frozen_sequence_;
};

}  // namespace pegasus
