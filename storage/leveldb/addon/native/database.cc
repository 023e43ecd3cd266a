// Opens a database, and implements its reads, writes, flushes and manifest.

#include "database.h"

#include <utility>

#include "db/builder.h"
#include "db/db_iter.h"
#include "db/filename.h"
#include "db/table_cache.h"
#include "hash_key_filter.h"
#include "row_checksum.h"
#include "table/merger.h"
#include "thread_pool.h"
#include "util/mutexlock.h"

namespace pegasus {

using namespace leveldb;

Status Database::Open(const std::string& directory, const OpenOptions& given) {
  static const FilterPolicy* const filter = new HashKeyFilter;
  Options options;
  options.env = &env_;
  options.filter_policy = filter;
  options.block_cache = &blocks_;
  options.table_cache = &indexes_;
  options.max_file_size = given.table_bytes;
  options.compression = given.compression ? kSnappyCompression : kNoCompression;
  point_reads_.fill_cache = given.fills_cache;
  DB* db;
  Status status = DB::Open(options, directory, &db);
  if (!status.ok()) return status;
  db_.reset(static_cast<DBImpl*>(db));
  // A replica replays its own log after a crash, so LevelDB's log stays empty.
  delete std::exchange(db_->log_, nullptr);
  delete std::exchange(db_->logfile_, nullptr);
  frozen_sequence_ = db_->versions_->LastSequence();
  now_ = {std::make_shared<Sources>(Sources{NewMemtable()}), frozen_sequence_};
  std::lock_guard lock(manifest_mutex_);
  PublishVersion(false);
  return status;
}

Database::~Database() {
  if (db_ == nullptr) return;
  assert(now_.sources.use_count() == 1);
  DeleteObsoleteFiles();
  for (double number : FileNumbers()) db_->table_cache_->Evict(number);
}

std::shared_ptr<MemTable> Database::NewMemtable() {
  auto* memtable = new MemTable(db_->internal_comparator_);
  memtable->Ref();
  // Freeing takes milliseconds, and the last user may be an event loop.
  return {memtable, [](MemTable* unused) { pools.writes.Submit([unused] { unused->Unref(); }); }};
}

uint64_t Database::NewFileNumber() {
  MutexLock lock(&db_->mutex_);
  return db_->versions_->NewFileNumber();
}

Database::Snapshot Database::Now() {
  std::lock_guard lock(now_mutex_);
  return now_;
}

Status Database::Get(const Snapshot& snapshot, Slice key, ValueSink* value) {
  const auto& [active, frozen, version] = *snapshot.sources;
  const LookupKey lookup(key, snapshot.sequence);
  Status status;
  if (active->Get(lookup, value, &status)) return status;
  if (frozen != nullptr && frozen->Get(lookup, value, &status)) return status;
  // LevelDB would compact files that gets search in vain, which rewrites up to 20 kB per get.
  Version::GetStats ignored;
  is_in_point_read = true;
  status = version->Get(point_reads_, lookup, value, &ignored);
  is_in_point_read = false;
  return status;
}

Iterator* Database::NewIterator(const Snapshot& snapshot, ReadOptions options, RangeState* range) {
  const auto& [active, frozen, version] = *snapshot.sources;
  const KeyRange& keys = range->keys;
  const Slice hash_key = keys.to ? CommonHashKey(keys.from, *keys.to) : Slice();
  const InternalKey start = Before(keys.from), end = Before(keys.to.value_or(""));
  const InternalKey filtered = Before(hash_key);
  options.fill_cache &= point_reads_.fill_cache;
  std::vector<Iterator*> parts;
  parts.reserve(kLevels);
  const auto add = [&](Iterator* rows) { parts.push_back(new BoundedIterator(rows, range)); };
  const auto overlaps = [&](const FileMetaData* file) {
    return file->largest.user_key().compare(keys.from) >= 0 &&
           keys.EndsAfter(file->smallest.user_key());
  };
  const auto add_file = [&](const FileMetaData* file) {
    if (!overlaps(file)) return;
    Table* table;
    Iterator* rows = db_->table_cache_->NewIterator(options, file->number, file->file_size, &table);
    const bool is_filtered = table != nullptr && !hash_key.empty();
    if (is_filtered && !table->MayHave(filtered.Encode(), start.Encode(), end.Encode())) delete rows;
    else add(rows);
  };
  add(active->NewIterator());
  if (frozen != nullptr) add(frozen->NewIterator());
  for (const FileMetaData* file : version->files_[0]) add_file(file);
  for (int level = 1; level < kLevels; level++) {
    const Files& files = version->files_[level];
    const size_t first = FindFile(db_->internal_comparator_, files, start.Encode());
    if (first + 1 < files.size() && overlaps(files[first + 1])) {
      add(version->NewConcatenatingIterator(options, level));
    } else if (first < files.size()) {
      add_file(files[first]);
    }
  }
  Iterator* merged = NewMergingIterator(&db_->internal_comparator_, parts.data(), parts.size());
  return NewDBIterator(db_.get(), BytewiseComparator(), merged, snapshot.sequence, ++iterators_);
}

uint64_t Database::ApproximateSize(Slice start, Slice end) {
  const Range range(start, end);
  uint64_t bytes;
  db_->GetApproximateSizes(&range, 1, &bytes);
  return bytes;
}

Statistics Database::Measure() {
  Statistics result{};
  {
    std::lock_guard lock(now_mutex_);
    const auto& [active, frozen, version] = *now_.sources;
    if (now_.sequence > frozen_sequence_) result.active_bytes = active->ApproximateMemoryUsage();
    if (frozen != nullptr) result.frozen_bytes = frozen->ApproximateMemoryUsage();
  }
  result.manifest_bytes = manifest_bytes_;
  result.written_bytes = written_bytes_;
  result.cache_hits = cache_hits_;
  result.cache_misses = cache_misses_;
  result.lacks_log = lacks_log_;
  result.is_manifest_broken = is_manifest_broken_;
  MutexLock lock(&db_->mutex_);
  result.needs_compaction = db_->versions_->NeedsCompaction();
  result.obsolete_files = obsolete_.size();
  result.next_file = db_->versions_->next_file_number_;
  result.level0_files = db_->versions_->NumLevelFiles(0);
  std::copy(level_bytes_, level_bytes_ + kLevels, result.level_bytes);
  return result;
}

std::string Database::Describe(const Snapshot& snapshot) {
  VersionEdit edit;
  edit.SetLastSequence(snapshot.sequence);
  edit.SetNextFile(Measure().next_file);
  for (int level = 0; level < kLevels; level++) {
    for (const FileMetaData* file : snapshot.sources->version->files_[level]) {
      edit.AddFile(level, file->number, file->file_size, file->smallest, file->largest);
    }
  }
  std::string record;
  edit.EncodeTo(&record);
  return record;
}

std::vector<double> Database::FileNumbers() {
  const Snapshot now = Now();
  std::vector<double> numbers;
  for (const Files& level : now.sources->version->files_) {
    for (const FileMetaData* file : level) numbers.push_back(file->number);
  }
  return numbers;
}

void Database::Write(Slice operations, bool adds_checksums) {
  const Step step(&is_writing_);
  auto [sources, sequence] = Now();
  std::string stored;
  while (!operations.empty()) {
    uint32_t tag;
    const bool has_key = GetVarint32(&operations, &tag) && tag / 2 <= operations.size();
    assert(has_key);
    const Slice key(operations.data(), tag / 2);
    operations.remove_prefix(key.size());
    const bool is_put = tag % 2 == 1;
    Slice value;
    const bool is_complete = !is_put || GetLengthPrefixedSlice(&operations, &value);
    assert(is_complete);
    if (is_put && adds_checksums) {
      stored.reserve(value.size() + 4);
      stored.assign(value.data(), value.size());
      PutFixed32(&stored, __builtin_bswap32(Crc32(value, Crc32(key))));
      value = stored;
    }
    sources->active->Add(++sequence, is_put ? kTypeValue : kTypeDeletion, key, value);
  }
  std::lock_guard lock(now_mutex_);
  now_.sequence = sequence;
}

void Database::Freeze() {
  const Step step(&is_writing_);
  std::lock_guard lock(now_mutex_);
  const auto& [active, frozen, version] = *now_.sources;
  assert(frozen == nullptr && now_.sequence > frozen_sequence_);
  now_.sources = std::make_shared<Sources>(Sources{NewMemtable(), active, version});
  frozen_sequence_ = now_.sequence;
}

Status Database::Flush() {
  const Step step(&is_flushing_);
  const std::shared_ptr<MemTable> frozen = Now().sources->frozen;
  assert(frozen != nullptr);
  const std::string& directory = db_->dbname_;
  // Each flush replaces the empty log, because a missing log reveals a truncated manifest.
  const uint64_t log = NewFileNumber();
  Status status = WriteStringToFile(db_->env_, "", LogFileName(directory, log));
  lacks_log_ = !status.ok();
  if (!status.ok()) return status;
  FileMetaData file;
  file.number = NewFileNumber();
  const std::unique_ptr<Iterator> rows(frozen->NewIterator());
  status = BuildTable(directory, db_->env_, db_->options_, db_->table_cache_, rows.get(), &file);
  if (!status.ok()) {
    db_->env_->DeleteFile(LogFileName(directory, log));
    return status;
  }
  written_bytes_ += file.file_size;

  std::lock_guard lock(manifest_mutex_);
  // The output of a running compaction could overlap the file in any level but 0.
  const int level = is_compacting_ ? 0
                                   : db_->versions_->current()->PickLevelForMemTableOutput(
                                         file.smallest.user_key(), file.largest.user_key());
  const uint64_t previous_log = db_->versions_->LogNumber();
  VersionEdit edit;
  edit.AddFile(level, file.number, file.file_size, file.smallest, file.largest);
  edit.SetLogNumber(log);
  status = Commit(&edit, true);
  if (status.ok()) db_->env_->DeleteFile(LogFileName(directory, previous_log));
  else db_->table_cache_->Evict(file.number);
  return status;
}

// LevelDB syncs the directory and then the manifest.
Status Database::Commit(VersionEdit* edit, bool is_flush) {
  if (!manifest_status_.ok()) return manifest_status_;
  const SequenceNumber sequence = Now().sequence;
  {
    MutexLock lock(&db_->mutex_);
    db_->versions_->SetLastSequence(sequence);
    manifest_status_ = db_->versions_->LogAndApply(edit, &db_->mutex_);
  }
  if (manifest_status_.ok()) PublishVersion(is_flush);
  else is_manifest_broken_ = true;
  return manifest_status_;
}

void Database::PublishVersion(bool is_flush) {
  VersionSet* versions = db_->versions_;
  uint64_t bytes;
  db_->env_->GetFileSize(DescriptorFileName(db_->dbname_, versions->ManifestFileNumber()), &bytes);
  manifest_bytes_ = bytes;
  {
    MutexLock lock(&db_->mutex_);
    versions->current()->Ref();
    for (int i = 0; i < kLevels; i++) level_bytes_[i] = versions->NumLevelBytes(i);
  }
  const std::shared_ptr<Version> version(versions->current(), [db = db_.get()](Version* unused) {
    MutexLock lock(&db->mutex_);
    unused->Unref();
  });
  // It is declared before the lock, so that it is released after it.
  std::shared_ptr<const Sources> previous;
  std::lock_guard lock(now_mutex_);
  previous = now_.sources;
  now_.sources = std::make_shared<Sources>(
      Sources{previous->active, is_flush ? nullptr : previous->frozen, version});
}

Status Database::RenewManifest() {
  const Step step(&is_compacting_);
  std::lock_guard lock(manifest_mutex_);
  if (!manifest_status_.ok()) return manifest_status_;
  VersionSet* versions = db_->versions_;
  const uint64_t number = NewFileNumber();
  const std::string path = DescriptorFileName(db_->dbname_, number);
  WritableFile* created;
  Status status = db_->env_->NewWritableFile(path, &created);
  if (!status.ok()) return status;
  std::unique_ptr<WritableFile> file(created);
  auto writer = std::make_unique<log::Writer>(created);
  VersionEdit counters;
  counters.SetLogNumber(versions->LogNumber());
  counters.SetNextFile(number + 1);
  counters.SetLastSequence(versions->LastSequence());
  std::string record;
  counters.EncodeTo(&record);
  status = versions->WriteSnapshot(writer.get());
  if (status.ok()) status = writer->AddRecord(record);
  if (status.ok()) status = file->Sync();
  if (status.ok()) status = SetCurrentFile(db_->env_, db_->dbname_, number);
  if (!status.ok()) {
    db_->env_->DeleteFile(path);
    return status;
  }
  delete std::exchange(versions->descriptor_log_, writer.release());
  delete std::exchange(versions->descriptor_file_, file.release());
  const uint64_t previous = std::exchange(versions->manifest_file_number_, number);
  // This syncs the directory. Until then, a power loss can bring back the previous CURRENT.
  VersionEdit nothing;
  status = Commit(&nothing, false);
  if (status.ok()) db_->env_->DeleteFile(DescriptorFileName(db_->dbname_, previous));
  return status;
}

void Database::DeleteTable(uint64_t number) {
  db_->table_cache_->Evict(number);
  db_->env_->DeleteFile(TableFileName(db_->dbname_, number));
}

void Database::DeleteObsoleteFiles() {
  std::unordered_set<uint64_t> unused;
  {
    MutexLock lock(&db_->mutex_);
    unused.swap(obsolete_);
    const Version* oldest = db_->versions_->dummy_versions_.next_;
    for (const Version* held = oldest; held != db_->versions_->current(); held = held->next_) {
      for (const Files& level : held->files_) {
        for (const FileMetaData* file : level) obsolete_.insert(unused.extract(file->number));
      }
    }
  }
  for (uint64_t number : unused) DeleteTable(number);
}

}  // namespace pegasus
